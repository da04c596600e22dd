package unsent

import (
	"context"
	"hash/maphash"
	"math"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
)

// logs has the records of all topics that a Group has read. One read serves every outbox, because nobody writes the
// connector's events meanwhile.
type logs struct {
	o      Options
	seed   maphash.Seed
	byName map[logName]*topicLog
	count  int // of the reads
	spill  *fold.Spill
	buffer []byte
}

// logName is a topic, and the parts of its records that a schema registry decodes.
type logName struct {
	topic      string
	registered [2]bool
}

// topicLog is what the read of a topic has found, whichever outbox asks.
type topicLog struct {
	absent.Retention
	number   int   // counted from 1
	err      error // that has ended the read
	whole    bool  // as in topic
	hasHoles bool  // from compaction

	// These are as in records, and describe only this connector's.
	last                     entry
	firsts                   []entry
	undone                   []UndoneEvent
	highestID, reusedID      int64
	lowestCommit, lastCommit checkpoint.LSN
}

func newLogs(o Options) *logs {
	return &logs{o: o, seed: maphash.MakeSeed(), byName: map[logName]*topicLog{}, spill: fold.NewSpill(os.TempDir(), spillMemory, 0)}
}

func (l *logs) newEntry(topic int, id, key, value []byte) entry {
	hash := func(b []byte) uint64 { return maphash.Bytes(l.seed, b) }
	return entry{id: hash(id), key: hash(key), value: hash(value), topic: topic}
}

// of returns the log of a topic, in the form of an outbox's rows. It reads the topic if necessary.
func (l *logs) of(ctx context.Context, topic string, rows *undelivered.Rows) *topicLog {
	name := logName{topic, rows.Registered}
	if t := l.byName[name]; t != nil {
		return t
	}
	l.count++
	t := &topicLog{number: l.count, highestID: none, reusedID: math.MaxInt64, lowestCommit: math.MaxUint64}
	t.First, t.Complete = time.Now(), time.Now()
	if t.err = l.read(ctx, t, topic, rows); ctx.Err() == nil { // an error in one outbox's rows cancels the read
		l.byName[name] = t
	}
	return t
}

func (l *logs) read(ctx context.Context, t *topicLog, name string, rows *undelivered.Rows) error {
	o := &l.o
	starts, ends, err := o.Finder.Reader.List(ctx, name)
	if err != nil {
		return err
	}
	_, wasAccepted := o.State.Accepted[name] // recover --accept-kafka removes a topic without records from Partitions
	start, isNew := starts[name], o.Checkpoint.Partitions[name] == 0 && !wasAccepted
	hadNoEvent := isNew && o.State.Entries != ""
	if len(start) == 0 { // it does not exist
		t.Uncut, t.whole = isNew, hadNoEvent
		return nil
	}
	facts := absent.TopicFacts{Start: start, Firsts: map[int32]time.Time{}}
	err = o.Finder.Reader.Read(ctx, name, start, ends[name], func(r *kgo.Record) error {
		_, hasFirst := facts.Firsts[r.Partition]
		if !hasFirst {
			facts.Firsts[r.Partition] = r.Timestamp
		}
		id, err := rows.Decode(ctx, r)
		if id == "" || err != nil {
			return err
		}
		return l.add(t, id, r, !hasFirst)
	})
	if err != nil {
		return err
	}
	ids, err := o.Finder.Topics.CurrentIDs(ctx, []string{name})
	if err != nil {
		return err
	}
	if facts.Config, err = o.TopicConfig(ctx, name); err != nil {
		return err
	}
	facts.Recreated = o.State.Recreated(name, ids[name])
	now := t.First
	compactedUntil := o.State.CompactedUntil(name, now)
	t.Retention = facts.Describe(now).Since(compactedUntil, now)
	isUnused := hadNoEvent && len(facts.Firsts) == 0 // its ID is stored with its first event
	hasKnownPast := o.State.Topics[name] != "" || isUnused
	t.whole, t.hasHoles = t.Uncut && hasKnownPast, t.Compacted || compactedUntil.After(t.First)
	return nil
}

// add spills a decoded record. isFirst means that it is the oldest of its partition.
func (l *logs) add(t *topicLog, id string, record *kgo.Record, isFirst bool) error {
	e := l.newEntry(t.number, []byte(id), record.Key, record.Value)
	e.micros, e.seq = record.Timestamp.UnixMicro(), number(fold.Header(record, "aggregate_seq"))
	commit, _, wasRead, err := checkpoint.ParseHeader(string(fold.Header(record, "position")))
	e.own = err == nil && l.o.Finder.IsOwn(record)
	if !e.own {
		return e.put(l.spill, &l.buffer)
	}
	n := number([]byte(id))
	t.highestID = max(t.highestID, n)
	// A new event can have the id, key and payload of one that the server has lost. The row of a read is older than
	// the position of its record.
	if !wasRead && l.o.Undone.Has(commit, record.Timestamp) {
		t.undone = append(t.undone, newUndoneEvent(id, record))
		t.reusedID = min(t.reusedID, n)
		return nil
	}
	if !wasRead && l.o.State.Undone.Has(commit, record.Timestamp) {
		return nil
	}
	e.streamed, t.lowestCommit = !wasRead, min(t.lowestCommit, commit)
	if isFirst {
		t.firsts = append(t.firsts, e)
	}
	if e.micros >= t.last.micros {
		t.last, t.lastCommit = e, commit
	}
	return e.put(l.spill, &l.buffer)
}
