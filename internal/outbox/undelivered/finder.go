package undelivered

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/registry"
)

// A page ends at either limit. Each page reads the topics of its events once.
const pageEvents, pageBytes = 20_000, 16 << 20

// Page is a part of the open letters of an outbox, in the order of their events.
type Page struct {
	Open   int64 // all open letters of the outbox, when the search began
	Events []Event
}

// Search passes the pages for an order to each, at least one. Finder.Search is such a function.
type Search func(ctx context.Context, outbox string, o Order, each func(Page) error) error

// Finder turns open letters into events. It is not safe for concurrent use.
type Finder struct {
	Letters
	Conn   *replication.Conn
	Router *router.Router
	Topics *kafka.Topics
	// Checkpoint and Publications are zero with polling.
	Checkpoint   checkpoint.Checkpoint
	Publications []string

	oids map[string]uint32 // by outbox, during Together
}

// Search implements the type of that name.
func (f *Finder) Search(ctx context.Context, outbox string, o Order, each func(Page) error) error {
	all, err := f.Find(ctx)
	if err != nil {
		return err
	}
	stubs := all[outbox].inOrder()
	prepare := f.complete
	if o.Action == Dismiss {
		prepare = f.findRows
		stubs = slices.DeleteFunc(stubs, func(s stub) bool { return s.millis > o.Until.UnixMilli() })
	}
	for {
		page := Page{Open: all[outbox].Open()}
		for size := 0; len(stubs) > 0 && len(page.Events) < pageEvents && size < pageBytes; stubs = stubs[1:] {
			e := Event{outbox: outbox, letter: stubs[0].place, checksum: stubs[0].checksum, outcome: outcomeDismissed}
			page.Events = append(page.Events, e)
			size += stubs[0].bytes
		}
		if len(page.Events) > 0 {
			if err := prepare(ctx, outbox, page.Events); err != nil {
				return err
			}
		}
		if err := each(page); err != nil || len(stubs) == 0 {
			return err
		}
	}
}

// complete gives each event its change, or the reason why it has none, and looks for it in its topic.
func (f *Finder) complete(ctx context.Context, outbox string, events []Event) error {
	from, err := f.openSource(ctx, outbox)
	if err != nil {
		return err
	}
	if from.beingRead {
		return ErrBeingRead
	}
	values, err := f.readLetters(ctx, events)
	if err != nil {
		return err
	}
	byTopic := map[string][]*Event{}
	for i := range events {
		e := &events[i]
		e.outcome = outcomeSent
		if e.err = from.restore(ctx, e, values[e.letter]); e.err == nil {
			byTopic[e.topic] = append(byTopic[e.topic], e)
		}
	}
	// A record that Kafka rejects would end the session.
	denied, err := f.Topics.Unwritable(ctx, slices.Collect(maps.Keys(byTopic)))
	if err != nil {
		return err
	}
	for topic, list := range byTopic {
		err := denied[topic]
		if err == nil {
			err = f.lookInTopic(ctx, topic, from.form, list)
		}
		for _, e := range list {
			e.err = errors.Join(e.err, err)
		}
	}
	return nil
}

// findRows finds the rows of dismissed events, which would stay pending. Polling has marked them with their letters.
func (f *Finder) findRows(ctx context.Context, outbox string, events []Event) error {
	if f.Checkpoint.After == nil {
		return nil
	}
	if _, marked := f.Checkpoint.After.Tables[f.Checkpoint.Members[outbox].OID]; !marked {
		return nil
	}
	from, err := f.openSource(ctx, outbox)
	if errors.Is(err, errNoEntry) { // its rows are gone with the table
		return nil
	} else if err != nil {
		return err
	}
	values, err := f.readLetters(ctx, events)
	for i := 0; i < len(events) && err == nil; i++ {
		err = from.findRow(ctx, &events[i], values[events[i].letter])
	}
	return err
}

func (f *Finder) readLetters(ctx context.Context, events []Event) (map[place][]byte, error) {
	values, start, end := map[place][]byte{}, fold.Offsets{}, fold.Offsets{}
	for i := range events {
		at := events[i].letter
		if first, known := start[at.partition]; !known || at.offset < first {
			start[at.partition] = at.offset
		}
		values[at], end[at.partition] = nil, max(end[at.partition], at.offset+1)
	}
	err := f.Reader.Read(ctx, f.Options.DeadLetterTopic, start, end, func(r *kgo.Record) error {
		at := place{r.Partition, r.Offset}
		if _, wanted := values[at]; wanted {
			values[at] = bytes.Clone(r.Value)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read dead-letter topic %s: %w", f.Options.DeadLetterTopic, err)
	}
	return values, nil
}

// lookInTopic finds the events that their topic has already.
func (f *Finder) lookInTopic(ctx context.Context, topic string, form *router.RowForm, events []*Event) error {
	byID := map[string][]*Event{}
	for _, e := range events {
		byID[e.id] = append(byID[e.id], e)
	}
	handle := func(r *kgo.Record) error {
		same := byID[EventID(r)]
		if len(same) == 0 || isForeign(r, f.Options.Name) {
			return nil
		}
		if err := f.decode(ctx, form, r); err != nil {
			return err
		}
		for _, e := range same {
			e.compare(r)
		}
		return nil
	}
	start, end, err := f.Reader.List(ctx, topic)
	if err == nil {
		err = f.Reader.Read(ctx, topic, start[topic], end[topic], handle)
	}
	if err != nil {
		return fmt.Errorf("check whether topic %s has it already: %w; that needs the ACL Read: %s",
			topic, err, problem.Sentence(f.Topics.AllowRead(topic)))
	}
	return nil
}

// decode replaces the parts of a record that are in the format of a schema registry.
func (f *Finder) decode(ctx context.Context, form *router.RowForm, r *kgo.Record) error {
	key, value := form.Registered()
	if !key && !value {
		return nil
	}
	client, _ := f.Options.Encoding.Registry.(*registry.Client)
	return client.Decode(ctx, r, key, value)
}

// compare handles a record with the event's id. If both key and value differ, it is from another outbox.
func (e *Event) compare(r *kgo.Record) {
	sameKey, sameValue := sha256.Sum256(r.Key) == e.key, sha256.Sum256(r.Value) == e.value
	switch {
	case e.outcome == outcomeFound:
	case sameKey && sameValue:
		e.outcome, e.err = outcomeFound, nil
	case sameKey, sameValue:
		e.err = fmt.Errorf("topic %s has a similar event with this id at offset %d of partition %d; if that is "+
			"another event, insert this one again with a new id", e.topic, r.Offset, r.Partition)
	}
}

// EventID returns the id of the event in a record, or "" if the record is no event.
func EventID(r *kgo.Record) string {
	for _, h := range r.Headers {
		if h.Key == "id" || h.Key == "ce_id" {
			return string(h.Value)
		}
	}
	return ""
}

// isForeign reports whether a record in a shared topic names another connector.
func isForeign(r *kgo.Record, connector string) bool {
	source := fold.Header(r, extras.SharingHeader)
	return source != nil && !bytes.HasPrefix(source, []byte(connector+"."))
}
