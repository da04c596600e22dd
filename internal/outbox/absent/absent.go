// Package absent finds the events that their topics lack, so that a command can send only those.
//
// The caller adds its events to a Search, which numbers them. It then calls Compare, goes through the same events
// again, and sends each whose Verdict is Absent. That sends no event twice if nobody else sends those events from
// before Compare until the last commit. See DESIGN.md.
package absent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
)

// Verdict is what the topics have of an event. If several apply, the greatest counts.
type Verdict uint8

// The values of Verdict.
const (
	Absent  Verdict = iota
	Similar         // a record may be this event in another form, or another event
	Present
)

// Event is what an event and its record have in common.
type Event struct {
	Topic      string // with ByPosition, empty if the event can only be in OtherTopics
	ID         []byte
	Key, Value []byte // as in router.Event
	Position   []byte // the header of that name; used only with Options.ByPosition
}

// Options configures a Search.
type Options struct {
	Reader undelivered.Reader
	// Decode returns the event id of a record, or "" if it is to be ignored. It gives the record's key and value the form
	// that they have in an Event.
	Decode func(context.Context, *kgo.Record) (id string, err error)
	// ByPosition is for events from the WAL. They are Present if a record has their id and position, and Similar if it
	// was made from their row. SharesIDs does not apply then.
	ByPosition bool
	// UnknownIDs, with ByPosition, means that any record may have got another id than its event has now.
	UnknownIDs bool

	// SharesIDs reports whether a record is known to come from the same outbox, so that its id alone identifies it in
	// its topic. In another topic, that takes a UUID.
	SharesIDs func(*kgo.Record) bool
	// OtherTopics are searched too, because the events may have gone there under earlier settings.
	OtherTopics []string
	// OtherIDsUntil is the time before which a record may have got another id than its event has now.
	OtherIDsUntil time.Time
	// CompactedUntil has, by topic, the time before which a record may have replaced the other events of its key.
	CompactedUntil map[string]time.Time
}

// Search compares events with their topics. It keeps a quarter of a byte for each event, and spills the rest to
// temporary files. It must be closed.
type Search struct {
	o      Options
	topics map[string]bool
	join   *join
	hasher hasher
}

// NewSearch returns a Search without events.
func NewSearch(o Options) *Search {
	return &Search{o: o, topics: map[string]bool{}, join: newJoin(), hasher: newHasher()}
}

// Close releases the temporary files.
func (s *Search) Close() error { return s.join.close() }

// ErrNoID is the error for an event whose record could not be recognized.
var ErrNoID = errors.New("an event has an empty id")

// Add adds the next event. The first one has the number 0.
func (s *Search) Add(e Event) error {
	if len(e.ID) == 0 {
		return ErrNoID
	}
	s.topics[e.Topic] = true
	if s.o.ByPosition {
		return s.join.addEvent(s.hasher.streamedTraits(e, s.o, true, !s.o.OtherIDsUntil.IsZero()))
	}
	return s.join.addEvent(s.hasher.traits(e, s.o, true, !s.o.OtherIDsUntil.IsZero(), !s.o.CompactedUntil[e.Topic].IsZero()))
}

// Topics returns the topics of the events, sorted.
func (s *Search) Topics() []string { return slices.Sorted(maps.Keys(s.topics)) }

// Compare reads the topics up to their present ends, and waits for transactions that are open there. A topic that does
// not exist has no events. onRecord is called for each record. Call Compare once, after the last Add.
func (s *Search) Compare(ctx context.Context, onRecord func()) error {
	if len(s.topics) == 0 {
		return nil
	}
	topics := slices.Concat(s.Topics(), s.o.OtherTopics)
	slices.Sort(topics)
	for _, topic := range slices.Compact(topics) {
		if topic == "" {
			continue
		}
		start, end, err := s.o.Reader.List(ctx, topic)
		if err == nil {
			err = s.o.Reader.Read(ctx, topic, start[topic], end[topic], func(r *kgo.Record) error {
				onRecord()
				return s.addRecord(ctx, topic, r)
			})
		}
		if err != nil {
			return &ReadError{Topic: topic, Err: err}
		}
	}
	return s.Join(ctx)
}

// AddRecord is for a caller that reads the topics itself, and then calls Join instead of Compare. e is a decoded record,
// and sharesIDs is as in Options. It does not support ByPosition.
func (s *Search) AddRecord(e Event, written time.Time, sharesIDs bool) error {
	compacted := written.Before(s.o.CompactedUntil[e.Topic])
	return s.join.addRecord(s.hasher.traits(e, s.o, sharesIDs, written.Before(s.o.OtherIDsUntil), compacted))
}

// Join sets the verdicts, after the last AddRecord.
func (s *Search) Join(ctx context.Context) error { return s.join.run(ctx) }

func (s *Search) addRecord(ctx context.Context, topic string, r *kgo.Record) error {
	id, err := s.o.Decode(ctx, r)
	if id == "" || err != nil {
		return err
	}
	e := Event{Topic: topic, ID: []byte(id), Key: r.Key, Value: r.Value, Position: fold.Header(r, "position")}
	if s.o.ByPosition {
		_, _, isRead, err := checkpoint.ParseHeader(string(e.Position))
		isRow := isRead || err != nil // polling writes no position
		return s.join.addRecord(s.hasher.streamedTraits(e, s.o, isRow, r.Timestamp.Before(s.o.OtherIDsUntil)))
	}
	sharesIDs := s.o.SharesIDs != nil && s.o.SharesIDs(r)
	return s.AddRecord(e, r.Timestamp, sharesIDs)
}

// Verdict returns the result of Compare for the event with a number.
func (s *Search) Verdict(event int64) Verdict { return s.join.verdicts.of(event) }

// ReadError is the error of Compare for a topic that could not be read to its end.
type ReadError struct {
	Topic string
	Err   error
}

// Error implements error.
func (e *ReadError) Error() string { return fmt.Sprintf("search topic %s: %v", e.Topic, e.Err) }

func (e *ReadError) Unwrap() error { return e.Err }
