// Package resend finds the events in a connector's retained WAL that their topics lack, and the older rows of lost
// topics, and sends them. See "Other topics" in the DESIGN.md of package recovery.
package resend

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"math"
	"os"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/connector/pastwal"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

const (
	// memory is how much the list of events, and the reading of a topic, may each use.
	memory = 16 << 20
	// clockSkew is how far the clocks of PostgreSQL and of the connector may differ.
	clockSkew = time.Hour
)

// Options configures Compare.
type Options struct {
	WAL    *pastwal.Reader // its checkpoint has the horizons of the publications
	Client *kafka.Client
	State  gapstate.State
	Cause  gapstate.KafkaLoss
	// Delivered is how far the connector is known to have delivered. Unless the Cause is TopicsDeleted, the topics may
	// have later events too.
	Delivered checkpoint.Position
	// IsIntact reports whether a topic is the one that got the events up to Delivered.
	IsIntact func(topic string) bool
	// Tables has, by OID, the tables whose topics may have changes after Delivered.
	Tables map[uint32]Table
	// Replay is the value of the header replay, or empty for none.
	Replay string
	// Sources are read with ReadRows.
	Sources  []Source
	ReadRows RowReader
}

// Comparison is the result of Compare. It must be closed.
type Comparison struct {
	Progress
	// Absent counts the records that Send sends, by topic.
	Absent map[string]int64
	// Older is how many of them are rows from before the WAL. Restoring is for gapstate.State.
	Older     int64
	Restoring map[uint32]map[string]gapstate.Window
	// Unread has the refusal for each Source that cannot be read.
	Unread []error
	// Outboxes is filled by Outbox.
	Outboxes map[uint32]*Outbox
	// Empty is how many of the absent events have an empty payload, and no row that could show another one.
	Empty int64
	// Late means that some of them will follow newer events.
	Late bool
	// Withheld counts the other events that the topics lack.
	Withheld map[Reason]int64
	// Dead lists those between Options.Delivered and Position that are dead letters, or cannot be routed.
	Dead []checkpoint.ChangeID
	// Gone lists the topics that may lack events from before the WAL: they are Unused, they lack an older row, or a
	// partition lacks its first event of the WAL.
	Gone []string
	// Unused lists the connector's topics that have never had a record. HasRecords means that another one has.
	Unused     []string
	HasRecords bool

	o       Options
	now     time.Time
	search  *absent.Search
	entries *fold.Spill // only its first part is used
	topics  []*topic
	numbers map[string]int32 // of topics
	letters map[string]bool  // see undelivered.Letters.ByPosition
	seed    maphash.Seed

	older   *older
	lost    map[string]bool      // the results of isLost
	kept    map[string]time.Time // those of scan.keptSince
	resumed map[string]bool      // the topics that a killed attempt has begun to restore
}

// Reason is why an event is not sent. Its text follows a number of events.
type Reason string

// The reasons.
const (
	Removed    Reason = "were removed by retention or compaction"
	Skipped    Reason = "were skipped by checkpoint set"
	Letter     Reason = "are dead letters"
	Unroutable Reason = "cannot be routed with this file"
	Emptied    Reason = "belong to partitions whose records were all removed"
	Unmirrored Reason = "precede those with which the mirror begins"
	Untimed    Reason = "precede the WAL, and their rows have no time"
	Overdue    Reason = "are older than the retention, although their rows are pending"
	Early      Reason = "precede the WAL, and their rows may have been skipped or sent to other topics"
	Unfilled   Reason = "got their payloads after the insert, and their rows are deleted"
	Unmatched  Reason = "cannot be told from the events of the WAL that cannot be routed"

	none Reason = "" // the event is sent, or its topic has it
)

// entry is an event, or the end of a transaction with events. It has a fixed size.
type entry struct {
	ID        checkpoint.ChangeID
	Committed int64 // in microseconds; 0 for a message outside a transaction
	End       checkpoint.LSN
	Kind      entryKind
	Topic     int32 // its number
	Partition int32
	Hash      int32  // of the key, as for its partition
	Key       uint64 // a hash
	Outbox    uint32 // its OID; 0 for a message
	Payload   outbox.Payload
}

type entryKind uint8

const (
	isEvent entryKind = iota
	isLetter
	isUnroutable
	isEnd // all others are numbered in the search
)

// Compare reads the WAL and the topics. It changes nothing.
func Compare(ctx context.Context, o Options) (*Comparison, error) {
	c := &Comparison{
		Progress: Progress{Position: o.Delivered}, Absent: map[string]int64{}, Withheld: map[Reason]int64{},
		o: o, now: time.Now(), entries: fold.NewSpill(os.TempDir(), memory*fold.Fan, 0), numbers: map[string]int32{},
		seed: maphash.MakeSeed(), older: newOlder(), lost: map[string]bool{}, resumed: map[string]bool{},
		Restoring: map[uint32]map[string]gapstate.Window{}, Outboxes: map[uint32]*Outbox{}, kept: map[string]time.Time{},
	}
	for oid, topics := range o.State.Restoring {
		c.Restoring[oid] = topics
		for topic := range topics {
			c.resumed[topic] = true
		}
	}
	if err := c.compare(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// Close releases the temporary files.
func (c *Comparison) Close() error {
	if c.search == nil {
		return nil
	}
	return errors.Join(c.search.Close(), c.entries.Close(), c.older.close())
}

func (c *Comparison) compare(ctx context.Context) error {
	wal, reader := c.o.WAL, fold.NewReader(c.o.Client, memory)
	letters, err := undelivered.NewLetters(reader, wal.Spec.Router, wal.Live)
	if err != nil {
		return err
	}
	known := gapstate.EventTopics(wal.Live, wal.Spec.Router)
	o := absent.Options{Reader: reader, ByPosition: true, UnknownIDs: c.o.Cause == gapstate.CheckpointMissing}
	o.Decode = func(_ context.Context, r *kgo.Record) (string, error) { return c.decode(r, letters), nil }
	if edited := c.o.State.EntriesSince; c.mayBeInWAL(edited) {
		o.OtherIDsUntil, o.OtherTopics = edited, known
	}
	c.search = absent.NewSearch(o)
	if err := c.readRows(ctx, letters); err != nil {
		return err
	}
	if err := c.readWAL(ctx); err != nil {
		return err
	}
	if c.letters, err = letters.ByPosition(ctx); err != nil {
		return &absent.ReadError{Topic: wal.Spec.Router.DeadLetterTopic, Err: err}
	}
	for _, name := range known {
		if !c.o.IsIntact(name) {
			c.number(name)
		}
	}
	for _, t := range c.topics {
		if err := t.describe(ctx, c.o.Client, reader); err != nil {
			return &absent.ReadError{Topic: t.name, Err: err}
		}
	}
	if err := c.search.Compare(ctx, func() {}); err != nil {
		return err
	}
	if err := c.addFound(); err != nil {
		return err
	}
	if err := c.findPosition(); err != nil {
		return err
	}
	if c.Progress, err = PassChanges(ctx, c.o, c.Position); err != nil {
		return err
	}
	if err := c.countRows(ctx, letters); err != nil {
		return err
	}
	return c.count()
}

// mayBeInWAL reports whether the WAL may have events that were delivered before a time.
func (c *Comparison) mayBeInWAL(t time.Time) bool {
	anchor := c.o.WAL.Live.Anchor
	isEarlier := anchor.LSN <= c.o.WAL.Oldest && t.Before(anchor.At.Add(-clockSkew))
	return !t.IsZero() && !isEarlier
}

// number returns the index of a topic in c.topics, and adds it if necessary.
func (c *Comparison) number(name string) int32 {
	n, known := c.numbers[name]
	if !known {
		n = int32(len(c.topics))
		c.numbers[name], c.topics = n, append(c.topics, newTopic(name))
	}
	return n
}

// readWAL fills the entries and the search.
func (c *Comparison) readWAL(ctx context.Context) error {
	wal, until := c.o.WAL, c.o.WAL.DB.WALEnd
	if c.o.Cause == gapstate.TopicsDeleted && c.older.count == 0 { // otherwise some rows may be left to the stream
		until = endOf(c.o.Delivered)
	}
	w := &walk{o: &c.o, topics: kafka.NewTopics(c.o.Client), dryRun: true}
	b, hasEvents := router.NewBatch(wal.Spec.Limits), false
	var failed error
	w.onEvent = func(id checkpoint.ChangeID, change *replication.Change) error {
		e := entry{ID: id}
		if change.Txn != nil {
			e.Committed = change.Txn.CommitTime.UnixMicro()
		}
		if change.Relation != nil {
			e.Outbox, e.Payload = change.Relation.OID, w.inserts.LastPayload()
		}
		b.Reset()
		err := w.route(ctx, change, b)
		if isUnroutableError(err) {
			return c.addFailed(e, isUnroutable)
		}
		if err != nil || b.Records() == 0 {
			return err
		}
		hasEvents = true
		b.Advance(c.o.Delivered, false)
		return c.addRecord(e, b)
	}
	w.onEnd = func(p checkpoint.Position) {
		if hasEvents && failed == nil {
			end := entry{Kind: isEnd, ID: checkpoint.ChangeID{CommitLSN: p.CommitLSN}, End: p.LSN}
			if !p.CommitTime.IsZero() {
				end.Committed = p.CommitTime.UnixMicro()
			}
			hasEvents, failed = false, c.add(end)
		}
	}
	err := w.run(ctx, wal.Oldest, until)
	return errors.Join(err, failed)
}

func (c *Comparison) add(e entry) error {
	data, err := binary.Append(nil, binary.LittleEndian, e)
	if err != nil {
		return err
	}
	return c.entries.Add(0, data)
}

// addFailed adds an event that cannot be sent with this file. An earlier file may have sent it, as when a column was
// renamed since, so its position is searched for.
func (c *Comparison) addFailed(e entry, kind entryKind) error {
	if err := c.search.Add(absent.Event{ID: []byte(noID), Position: []byte(e.ID.String())}); err != nil {
		return err
	}
	if !e.ID.Before(c.o.Delivered.Next()) {
		c.Outbox(e.Outbox).hasUnknownEvent = true
	}
	e.Kind = kind
	return c.add(e)
}

// addRecord adds the event whose record is the only one in b.
func (c *Comparison) addRecord(e entry, b *router.Batch) error {
	r := &b.Prefix()[0]
	name := r.Topic().Name
	if r.Dead() {
		return c.addFailed(e, isLetter)
	}
	record := recordOf(b)
	c.Outbox(e.Outbox).Topics[name] = true
	if err := c.noteInWAL(e.Outbox, record); err != nil {
		return err
	}
	if c.o.Cause == gapstate.TopicsDeleted && c.o.IsIntact(name) { // it need not be read
		return nil
	}
	e.Topic, e.Key = c.number(name), maphash.Bytes(c.seed, record.Key)
	e.Partition, _ = r.Partitions(record.Key)
	e.Hash = router.Partition(record.Key, math.MaxInt32)
	id := c.identify(&record)
	err := c.search.Add(absent.Event{
		Topic: name, ID: []byte(id), Key: record.Key, Value: record.Value, Position: []byte(e.ID.String()),
	})
	if err != nil {
		return err
	}
	return c.add(e)
}

// recordOf returns the only record in b.
func recordOf(b *router.Batch) kgo.Record {
	r := &b.Prefix()[0]
	record := kgo.Record{Topic: r.Topic().Name, Key: b.Key(r), Value: b.Value(r)}
	for i, end := r.Headers(); i < end; i++ {
		key, value := b.Header(i)
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: key, Value: value})
	}
	return record
}

// decode is absent.Options.Decode.
func (c *Comparison) decode(r *kgo.Record, letters undelivered.Letters) string {
	if letters.IsForeign(r) {
		return ""
	}
	if n, compared := c.numbers[r.Topic]; compared {
		c.topics[n].addRecord(r)
	}
	if c.wasRestored(r) { // it is no event of the WAL, even if another outbox has one with its id
		return ""
	}
	return c.identify(r)
}

// noID stands for the id of a record that has none.
const noID = "no id"

// identify returns the id of an event, and removes the parts of its record that must not be compared. A format or a
// schema's id may have changed, so the value counts only if there is no id.
func (c *Comparison) identify(r *kgo.Record) string {
	id := undelivered.EventID(r)
	if id == "" {
		return noID
	}
	r.Value = nil
	if c.o.WAL.Spec.Router.Encoding.Key.Registered() {
		r.Key = nil
	}
	return id
}

// each passes the entries in commit order. An event comes with its verdict.
func (c *Comparison) each(visit func(entry, absent.Verdict) error) error {
	var events int64
	return c.entries.Parts[0].Each(func(data []byte) error {
		var e entry
		if _, err := binary.Decode(data, binary.LittleEndian, &e); err != nil {
			return fmt.Errorf("read the list of events: %w", err)
		}
		verdict := absent.Absent
		if e.Kind != isEnd {
			verdict = c.search.Verdict(events)
			events++
		}
		return visit(e, verdict)
	})
}

// addFound passes each topic the events that it has.
func (c *Comparison) addFound() error {
	return c.each(func(e entry, verdict absent.Verdict) error {
		if e.Kind == isEvent && verdict != absent.Absent {
			c.topics[e.Topic].addFound(e)
		}
		return nil
	})
}

// findPosition moves c.Position past the last transaction of which the topics have an event. The stream would send that
// event again.
func (c *Comparison) findPosition() error {
	if c.o.Cause == gapstate.TopicsDeleted { // the checkpoint is exact, and a running connector goes on from there
		return nil
	}
	ahead := false
	return c.each(func(e entry, verdict absent.Verdict) error {
		switch {
		case e.Kind != isEnd && e.ID.Before(c.Position.Next()):
		case e.Kind != isEnd:
			_, hasLetter := c.letters[e.ID.String()]
			ahead = ahead || verdict == absent.Present || hasLetter
		case ahead:
			ahead, c.Position = false, checkpoint.Position{LSN: e.End, CommitLSN: e.ID.CommitLSN}
			if e.Committed != 0 {
				c.Position.CommitTime = time.UnixMicro(e.Committed)
			}
		}
		return nil
	})
}

// judge reports whether an entry is to be sent. Otherwise it returns why, if the topic lacks its event.
func (c *Comparison) judge(e entry, verdict absent.Verdict) (send bool, _ Reason) {
	if e.Kind == isEnd || verdict != absent.Absent || !e.ID.Before(c.Position.Next()) {
		return false, none
	}
	isUnsent, hasLetter := c.letters[e.ID.String()]
	switch {
	case c.o.State.WasSkipped(e.ID):
		return false, Skipped
	case isUnsent, hasLetter && e.Kind != isEvent:
		return false, Letter
	case e.Kind == isUnroutable, e.Kind == isLetter && c.o.Cause == gapstate.TopicsDeleted:
		return false, Unroutable
	case e.Kind == isLetter: // it was lost with the cluster
		return true, none
	}
	t, wasDelivered := c.topics[e.Topic], e.ID.Before(c.o.Delivered.Next())
	switch {
	case wasDelivered && c.o.IsIntact(t.name), t.hasRemoved(e, c.now):
		return false, Removed
	case wasDelivered && c.o.Cause == gapstate.CheckpointMissing && t.mayBeEmptied(e):
		return false, Emptied // nothing shows that this is another topic
	case c.o.Cause == gapstate.CheckpointCopied && t.beginsAfter(e, slot{0, e.Partition}) && !c.o.State.WarnsOfDeletion(t.name):
		return false, Unmirrored // its source may have removed it, by size for example
	case wasDelivered && e.Payload == outbox.Placeholder:
		return false, Unfilled
	}
	return true, none
}

// count fills in the rest of the result.
func (c *Comparison) count() error {
	err := c.each(func(e entry, verdict absent.Verdict) error {
		send, why := c.judge(e, verdict)
		if why != none {
			c.Withheld[why]++
			c.Outbox(e.Outbox).Withheld[why]++
		}
		if why == Emptied || why == Unmirrored {
			c.Outbox(e.Outbox).Lacking[c.topics[e.Topic].name] = true
		}
		becomesLetter := send && e.Kind == isLetter
		if isDead := becomesLetter || why == Letter || why == Unroutable; isDead && !e.ID.Before(c.o.Delivered.Next()) {
			c.Dead = append(c.Dead, e.ID)
		}
		if e.Kind != isEvent {
			if send {
				c.Absent[c.o.WAL.Spec.Router.DeadLetterTopic]++
			}
			return nil
		}
		t := c.topics[e.Topic]
		if send {
			c.Absent[t.name]++
			c.Late = c.Late || t.hasLater(e)
		}
		if send && e.Payload != outbox.Committed {
			c.Empty++
		}
		if lacksFirst := send && !t.judged[e.Partition]; lacksFirst {
			c.Gone = append(c.Gone, t.name)
		}
		t.judged[e.Partition] = true
		return nil
	})
	for _, t := range c.topics {
		c.HasRecords = c.HasRecords || !t.isUnused()
		if t.isUnused() && c.o.WAL.Live.Partitions[t.name] > 0 && !c.o.State.WasGivenUp(t.name) {
			c.Unused = append(c.Unused, t.name)
		}
	}
	c.Gone = slices.Compact(slices.Sorted(slices.Values(append(c.Gone, c.Unused...))))
	return err
}
