package unsent

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/advise"
	"github.com/walrelay/walrelay/internal/fold"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox/evidence"
	"github.com/walrelay/walrelay/router"
)

// records is what the topics of an outbox have.
type records struct {
	topics   []*topic
	index    map[string]int // into topics, by name
	possible []*topic       // those of Search.possibleTopics, once there is a row

	// The fields from here on belong to readTopics, which may run beside readRows.
	read   int // topics so far
	spill  *fold.Spill
	buffer []byte
	unread error // why a topic could not be read

	last        entry         // the newest record that this connector has written; zero for none
	firsts      []entry       // its oldest record in each partition
	lastWasRead bool          // it is not from the stream, so its row can have any age
	undone      []UndoneEvent // of the commits that the server has just lost
	highestID   int64         // among this connector's records, if ids are numbers
	// reusedID is the lowest id that the server has given out again, or may.
	reusedID int64
}

// topicIndex returns the number of a topic, which readTopics then reads.
func (r *records) topicIndex(name string) int {
	i, known := r.index[name]
	if !known {
		name = strings.Clone(name)
		i, r.index[name], r.topics = len(r.topics), len(r.topics), append(r.topics, &topic{name: name})
	}
	return i
}

// readTopics spills the records of those known topics that are not read yet. Nobody writes the connector's events
// meanwhile.
func (s *Search) readTopics(ctx context.Context, known []*topic) error {
	for r := &s.records; r.read < len(known); r.read++ {
		if err := s.readOrRefuse(ctx, known[r.read], r.read); err != nil {
			return err
		}
	}
	return nil
}

// readOrRefuse is readTopic, but stores the refusal for a topic that may not be read. If no row leads to that topic, it
// only counts as one that has lost all its records.
func (s *Search) readOrRefuse(ctx context.Context, t *topic, index int) error {
	t.First, t.Complete = time.Now(), time.Now()
	if t.name == "" || router.ValidTopicName(t.name) != nil { // no event can have reached it
		return nil
	}
	err := s.readTopic(ctx, t, index)
	t.whole = t.whole && !s.hadOtherTopics
	switch {
	case kafka.TopicDenied(err) && index == otherTopic: // it may be retired, or another outbox's
	case kafka.TopicDenied(err):
		s.records.unread = advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("a row of outbox %s may be delivered already, and topic %s cannot be read", s.Name, t.name),
			Risk: "events would be sent twice, or after newer ones", Err: err,
		}, "allow that, and repeat the command: "+s.o.Finder.Topics.AllowRead(t.name))
	case err != nil:
		return fmt.Errorf("read topic %s: %w", t.name, err)
	}
	return nil
}

// mayHaveOtherTopics reports whether old rows may have gone to the topics of a former name of their table or schema.
func (s *Search) mayHaveOtherTopics() bool {
	template := s.o.Finder.Router.OutboxEntry(s.rows.Relation).Topic
	_, hasSent := s.o.Checkpoint.Members[s.Name]
	dependsOnName := strings.Contains(template, "{schema") || strings.Contains(template, "{table")
	return hasSent && dependsOnName
}

func (s *Search) readTopic(ctx context.Context, t *topic, index int) error {
	reader := s.o.Finder.Reader
	starts, ends, err := reader.List(ctx, t.name)
	if err != nil {
		return err
	}
	start, isNew := starts[t.name], s.o.Checkpoint.Partitions[t.name] == 0
	if len(start) == 0 { // it does not exist
		t.Uncut, t.whole = isNew, isNew && s.o.State.Entries != ""
		return nil
	}
	facts := evidence.TopicFacts{Start: start, Firsts: map[int32]time.Time{}}
	err = reader.Read(ctx, t.name, start, ends[t.name], func(r *kgo.Record) error {
		_, hasFirst := facts.Firsts[r.Partition]
		if !hasFirst {
			facts.Firsts[r.Partition] = r.Timestamp
		}
		return s.addRecord(ctx, t, index, r, !hasFirst)
	})
	if err != nil {
		return err
	}
	ids, err := s.o.Finder.Topics.CurrentIDs(ctx, []string{t.name})
	if err != nil {
		return err
	}
	if facts.Config, err = s.o.TopicConfig(ctx, t.name); err != nil {
		return err
	}
	facts.Recreated = s.o.State.Recreated(t.name, ids[t.name])
	now := t.First
	compactedUntil := s.o.State.CompactedUntil(t.name, now)
	t.Topic = facts.Describe(now).Since(compactedUntil, now)
	hasHoles := t.Compacted || compactedUntil.After(t.First)
	t.whole, t.hasUnmarked = t.Uncut && s.o.State.Topics[t.name] != "", t.hasUnmarked && !hasHoles
	return nil
}

// addRecord spills a record. isFirst means that it is the oldest of its partition.
func (s *Search) addRecord(ctx context.Context, t *topic, index int, record *kgo.Record, isFirst bool) error {
	id, err := s.rows.Decode(ctx, record)
	if id == "" || err != nil {
		return err
	}
	r, e := &s.records, s.newEntry(index, []byte(id), record.Key, record.Value)
	e.micros, e.seq = record.Timestamp.UnixMicro(), number(fold.Header(record, "aggregate_seq"))
	commit, _, wasRead, err := checkpoint.ParseHeader(string(fold.Header(record, "position")))
	e.own = err == nil && s.o.Finder.IsOwn(record)
	if !e.own {
		return e.put(r.spill, &r.buffer)
	}
	if index == otherTopic { // it may be another outbox's, so it shows nothing about this one
		isUndone := s.o.Undone.Has(commit, record.Timestamp) || s.o.State.Undone.Has(commit, record.Timestamp)
		if isUndone && !wasRead {
			return nil
		}
		return e.put(r.spill, &r.buffer)
	}
	n := number([]byte(id))
	r.highestID = max(r.highestID, n)
	// A new event can have the id, key and payload of one that the server has lost. The row of a read is older than
	// the position of its record.
	if !wasRead && s.o.Undone.Has(commit, record.Timestamp) {
		r.undone = append(r.undone, newUndoneEvent(id, record))
		r.reusedID = min(r.reusedID, n)
		return nil
	}
	if !wasRead && s.o.State.Undone.Has(commit, record.Timestamp) {
		return nil
	}
	e.streamed = !wasRead
	if isFirst {
		r.firsts = append(r.firsts, e)
	}
	if commit < s.markedTo {
		t.hasUnmarked = true
	}
	if e.micros >= r.last.micros {
		r.last, r.lastWasRead, s.history.hasLastSent = e, wasRead, commit == s.o.Checkpoint.Position.CommitLSN
	}
	return e.put(r.spill, &r.buffer)
}

// recordIndex has the records of one part of a Spill, by id.
type recordIndex struct {
	records  []entry
	last     map[uint64]int // by id, the number of its last record, counted from 1
	previous []int          // for each record, the number of the one before it with the same id, or 0
}

// load replaces the records.
func (x *recordIndex) load(from *fold.Spill, part int) error {
	x.records, x.previous = x.records[:0], x.previous[:0]
	clear(x.last)
	return eachEntry(from.Parts[part:part+1], func(e entry) error {
		e.keys = nil
		x.records, x.previous = append(x.records, e), append(x.previous, x.last[e.id])
		x.last[e.id] = len(x.records)
		return nil
	})
}

// matched is what a topic has under the id of a row's event.
type matched struct {
	match    match
	written  time.Time // of the last record that is equal
	streamed bool      // that record is from this connector's stream
}

// find looks for a row's event. Another outbox of the connector may use the same ids, unless the row's is alone.
func (x *recordIndex) find(e entry, alone bool) (best matched) {
	for n := x.last[e.id]; n > 0; n = x.previous[n-1] {
		record := &x.records[n-1]
		sameKey, sameValue := record.key == e.key, record.value == e.value
		sameContent, isOwnID := sameKey && sameValue, record.own && alone && e.flags&hasUUID != 0
		switch {
		case record.topic != e.topic: // an UPDATE may have changed the column that chooses the topic
			if sameContent || isOwnID {
				best.match = max(best.match, similar)
			}
		case sameContent:
			if best.match != equal || record.time().After(best.written) {
				best = matched{equal, record.time(), record.streamed}
			}
		case !record.own: // a shard's
		case alone, sameKey, sameValue:
			best.match = max(best.match, similar)
		}
	}
	return best
}
