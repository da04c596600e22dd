package verify

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// recordHandler may modify the record.
type recordHandler = func(*kgo.Record) error

// topicRead is a pass's request for the records of a topic.
type topicRead struct {
	pass  *tablePass
	topic string
	// open is called with the topic's offsets, unless it does not exist.
	open   func(start, end fold.Offsets) (recordHandler, error)
	handle recordHandler
	err    error
}

// readTopic reads a topic up to its present end. It returns the refusal of listOffsets.
func (c *tablePass) readTopic(ctx context.Context, topic string, open func(start, end fold.Offsets) (recordHandler, error)) error {
	read := &topicRead{pass: c, topic: topic, open: open}
	if c.await == nil {
		c.serve(ctx, []*topicRead{read}, nil)
	} else {
		c.await(read)
	}
	return read.err
}

// serve reads one topic for one or more passes, and sets their errors.
func (v *run) serve(ctx context.Context, reads []*topicRead, common *commonEvents) {
	topic := reads[0].topic
	start, end, err := v.listOffsets(ctx, topic)
	var opened []*topicRead
	for _, read := range reads {
		if read.err = err; err == nil {
			read.handle, read.err = read.open(start, end)
		}
		if read.err == nil {
			opened = append(opened, read)
		}
	}
	switch len(opened) {
	case 0:
	case 1:
		opened[0].err = v.Topics.Read(ctx, topic, start, end, opened[0].handle)
	default:
		f := newFanOut(ctx, opened, common)
		err := v.Topics.Read(ctx, topic, start, end, f.add)
		f.finish(err)
	}
}

// fanOut passes each record to the reads that it can concern. The error of one does not end the others.
type fanOut struct {
	reads    []*topicRead
	bySource map[string][]*topicRead // for a record with that extras.SharingHeader
	marked   []*topicRead            // for each record with that header
	unmarked []*topicRead            // for each record without it
	// deputies has the reads for which a commonForm takes those.
	deputies map[*commonForm][]*topicRead

	record  kgo.Record
	headers []kgo.RecordHeader
}

func newFanOut(ctx context.Context, reads []*topicRead, common *commonEvents) *fanOut {
	f := &fanOut{reads: reads, bySource: map[string][]*topicRead{}, deputies: map[*commonForm][]*topicRead{}}
	for _, read := range reads {
		c := read.pass
		if c.sharesKeys() {
			f.marked = append(f.marked, read)
		} else {
			for _, source := range c.owner.Sources() {
				f.bySource[source] = append(f.bySource[source], read)
			}
		}
		if !c.table.Outbox || !c.digests {
			f.unmarked = append(f.unmarked, read)
			continue
		}
		form := common.join(c)
		if f.deputies[form] == nil {
			f.unmarked = append(f.unmarked, form.open(ctx, read.topic))
		}
		f.deputies[form] = append(f.deputies[form], read)
	}
	return f
}

func (f *fanOut) add(r *kgo.Record) error {
	source := fold.Header(r, extras.SharingHeader)
	if source == nil {
		f.pass(r, f.unmarked)
		return nil
	}
	f.pass(r, f.bySource[string(source)])
	f.pass(r, f.marked)
	return nil
}

func (f *fanOut) pass(r *kgo.Record, reads []*topicRead) {
	for _, read := range reads {
		if read.err == nil {
			f.record, f.headers = *r, append(f.headers[:0], r.Headers...)
			f.record.Headers = slices.Clip(f.headers)
			read.err = read.handle(&f.record)
		}
	}
}

// finish takes the error of the topic.
func (f *fanOut) finish(err error) {
	for form, reads := range f.deputies {
		for _, read := range reads {
			read.pass.report.Records += form.pass.report.Records
			read.err = cmp.Or(read.err, form.read.err)
		}
	}
	for _, read := range f.reads {
		read.err = cmp.Or(read.err, err)
	}
}
