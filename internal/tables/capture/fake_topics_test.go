package capture

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/snapshot"
)

// requestLog holds the requests in the checkpoint topic, by offset. Deleted ones have no ID.
type requestLog []checkpoint.Request

func (l requestLog) from(offset int64) snapshot.RequestBatch {
	deleted := func(r checkpoint.Request) bool { return r.ID == "" }
	return snapshot.RequestBatch{
		Requests: slices.DeleteFunc(slices.Clone(l[offset:]), deleted), From: offset, Next: int64(len(l)),
	}
}

func (l requestLog) delete(id string) {
	l[slices.IndexFunc(l, func(r checkpoint.Request) bool { return r.ID == id })].ID = ""
}

// fakeTopics holds committed records. It implements sweep.Topics.
type fakeTopics struct {
	records   []kgo.Record // in the order of their commits
	ends      map[string]fold.Offsets
	starts    map[string]fold.Offsets
	forbidden bool // reading is not authorized
}

func (f *fakeTopics) commit(r kgo.Record) {
	if f.ends == nil {
		f.ends = map[string]fold.Offsets{}
	}
	if f.ends[r.Topic] == nil {
		f.ends[r.Topic] = fold.Offsets{}
	}
	for partition := range r.Partition {
		f.ends[r.Topic][partition] += 0
	}
	r.Offset = f.ends[r.Topic][r.Partition]
	f.ends[r.Topic][r.Partition]++
	f.records = append(f.records, r)
}

// expire removes the oldest n records, as retention does.
func (f *fakeTopics) expire(n int) {
	if f.starts == nil {
		f.starts = map[string]fold.Offsets{}
	}
	for _, r := range f.records[:n] {
		if f.starts[r.Topic] == nil {
			f.starts[r.Topic] = fold.Offsets{}
		}
		f.starts[r.Topic][r.Partition] = r.Offset + 1
	}
	f.records = f.records[n:]
}

// mirror replaces the topics by copies of their records, whose offsets no longer show what has expired.
func (f *fakeTopics) mirror() {
	records := f.records
	f.records, f.starts, f.ends = nil, nil, nil
	for _, r := range records {
		f.commit(r)
	}
}

func (f *fakeTopics) List(_ context.Context, topics ...string) (start, end map[string]fold.Offsets, _ error) {
	start, end = map[string]fold.Offsets{}, map[string]fold.Offsets{}
	for _, topic := range topics {
		start[topic], end[topic] = fold.Offsets{}, fold.Offsets{}
		for partition, offset := range f.ends[topic] {
			start[topic][partition], end[topic][partition] = f.starts[topic][partition], offset
		}
	}
	return start, end, nil
}

func (f *fakeTopics) Read(
	_ context.Context, topic string, start, end fold.Offsets, handle func(*kgo.Record) error,
) error {
	for _, r := range f.records {
		if r.Topic != topic || r.Offset < start[r.Partition] || r.Offset >= end[r.Partition] {
			continue
		}
		if f.forbidden {
			return kerr.TopicAuthorizationFailed
		}
		if err := handle(&r); err != nil {
			return err
		}
	}
	return nil
}
