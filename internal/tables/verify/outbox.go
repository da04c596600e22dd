package verify

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// events holds the state specific to an outbox table. Each row must have exactly one event, in the topic that it
// routes to.
type events struct {
	began   time.Time       // start of the table's snapshot; zero if there was none
	dead    map[string]bool // see undelivered.Letters.ByID
	setting string
	mark    int // the column that marks published rows; -1 for none
	table   outbox.Table
	doubt   *outbox.Doubt // why the table's column status is not used as its mark
	ignored time.Time     // see ignoredUntil

	skipsMarked bool // by marked-inserts: skip, or by an answer
	respells    bool // see appendSpelled
	expiry      eventExpiry
	moved       movedRows
}

// Values of the first byte of a row's value.
const (
	rowRequired  byte = iota
	rowOptional       // the row may predate the first start and never have been sent
	rowExpirable      // retention may have removed its event
	rowHistory        // like rowOptional, but no gap can have its event
)

// open initializes e from the table's columns.
func (e *events) open(ctx context.Context, c *tablePass) (err error) {
	if c.eventTopics == nil {
		c.eventTopics = map[string]bool{}
		if topic := c.form.Topic(); topic != "" {
			c.eventTopics[topic] = true // its rows may all be gone
		}
	}
	e.setting, _ = glob.Lookup(c.o.Snapshot.Outbox, c.table.String())
	e.skipsMarked = glob.Value(c.o.Router.SkipsMarked, c.table.String()) || c.member.HasLeftOutMarked()
	if entry := c.Router.OutboxEntry(c.rel); entry != nil {
		_, decoded := c.form.Registered()
		e.respells = entry.EventRouter && entry.JSONStrings && !decoded
	}
	if e.table, err = outbox.ReadTable(ctx, c.conn, c.Router, c.rel, connector.AfterKeep); err != nil {
		return fmt.Errorf("find the column that marks published rows: %w", err)
	}
	if e.setting == snapshot.BacklogPending {
		if e.doubt, err = e.table.CheckGuess(ctx, c.conn); err != nil {
			return err
		}
	}
	e.mark = slices.IndexFunc(c.rel.Columns, func(c replication.Column) bool { return c.Name == e.table.Mark })
	if e.doubt != nil {
		e.mark = -1 // a guess excuses no missing event
	}
	state, err := c.gapState(ctx)
	if err != nil {
		return err
	}
	e.ignored = c.ignoredUntil(state)
	if err := e.expiry.open(ctx, c, state); err != nil {
		return err
	}
	return e.moved.open(ctx, c)
}

// mayBeOlder reports whether a row may predate the connector's first start and have been skipped then. This is the
// case if it is marked, unless the mark is provably newer.
func (e *events) mayBeOlder(tuple replication.Tuple) bool {
	switch {
	case e.setting == "none":
		return true
	case e.setting == "all", e.mark < 0, tuple[e.mark].Kind != replication.ValueText:
		return false
	}
	text := string(tuple[e.mark].Text)
	if e.table.Values != nil {
		return e.table.IsPublished(text)
	}
	at, ok := outbox.ParseTime(text)
	return !ok || e.began.IsZero() || at.Before(e.began)
}

// row spills the event expected for a row. beforeGap is as for need.
func (e *events) row(ctx context.Context, c *tablePass, tuple replication.Tuple, beforeGap bool) error {
	event, err := c.form.Event(tuple)
	if errors.As(err, new(*router.RouteError)) && c.origin(tuple, beforeGap) != rowRequired {
		if c.first() {
			c.report.excuse(c.origin(tuple, beforeGap))
		}
		return nil
	}
	if err != nil {
		return c.unencodable(err)
	}
	if event.LeftOut {
		return nil
	}
	c.eventTopics[event.Topic] = true
	if err := e.expiry.observe(ctx, c, event, tuple); err != nil {
		return err
	}
	c.value = appendEventKey(c.value[:0], event.Topic, event.ID)
	n := len(c.value)
	hash := c.hash(c.value)
	if !c.sample.offer(hash) || !c.only.has(hash) {
		return nil
	}
	flag, err := c.need(ctx, event.Topic, tuple, beforeGap)
	if err != nil {
		return err
	}
	number, err := e.moved.addRow(c, event)
	if err != nil {
		return err
	}
	c.value = binary.AppendUvarint(append(c.value, flag), number)
	at := len(c.value)
	c.value = e.appendSpelled(c.value, event.Key, event.Value)
	if c.digests {
		c.value = append(c.value[:at], c.digest(&c.hashed, c.value[at:])...)
	}
	return c.put(hash, row{key: c.value[:n], value: c.value[n:], id: c.rowID(tuple)})
}

// appendEventKey appends the lookup key of an event. The separator is a newline, which topic names cannot contain.
func appendEventKey(dst []byte, topic string, id []byte) []byte {
	return append(append(append(dst, topic...), '\n'), id...)
}

func appendEvent(dst, key, value []byte) []byte {
	dst = fold.AppendBytes(dst, key)
	if value == nil {
		return append(dst, 0)
	}
	return append(append(dst, 1), value...)
}

// cutEvent returns an event's key and value. The value is nil for a tombstone.
func cutEvent(b []byte) (key, value []byte) {
	key, b = fold.CutBytes(b)
	if b[0] == 0 {
		return key, nil
	}
	return key, b[1:]
}

// readTopics spills the events of every topic that a row routes to.
func (e *events) readTopics(ctx context.Context, c *tablePass, out *fold.Spill) error {
	letters, err := c.sharedLetters(ctx)
	if err != nil {
		return err
	}
	e.moved.letters = *letters
	if e.dead, _, err = letters.ByID(ctx, c.table.String(), c.form.IDColumn()); err != nil {
		return err
	}
	topics := slices.Sorted(maps.Keys(c.eventTopics))
	c.report.Topic = strings.Join(topics, ",")
	if len(topics) > maxFound {
		c.report.Topic = fmt.Sprintf("%s and %d more", strings.Join(topics[:maxFound], ","), len(topics)-maxFound)
	}
	topics = append(topics, e.moved.searched()...)
	slices.Sort(topics) // see readTogether
	for _, topic := range slices.Compact(topics) {
		if c.eventTopics[topic] {
			err = readEvents(ctx, c, topic, (&eventRecords{topic: topic, c: c, out: out}).add)
		} else {
			err = e.moved.readOther(ctx, c, topic)
		}
		if err != nil {
			return err
		}
	}
	return e.moved.finish(ctx)
}

// sharedLetters is like letters, but all outboxes get the same until the checkpoint is read again. What they read has
// every letter up to that checkpoint.
func (v *run) sharedLetters(ctx context.Context) (*undelivered.Letters, error) {
	if v.known == nil || v.since.letters == nil {
		letters, err := v.letters(ctx)
		if err != nil {
			return nil, err
		}
		v.since.letters = &letters
	}
	return v.since.letters, nil
}

// readEvents calls handle for each decoded record of an event topic.
func readEvents(ctx context.Context, c *tablePass, topic string, handle recordHandler) error {
	exists := false
	err := c.readTopic(ctx, topic, func(_, _ fold.Offsets) (recordHandler, error) {
		exists = true
		return withoutForeign(c.owner, c.decoded(ctx, handle)), nil
	})
	switch {
	case !exists && checkpoint.IsRefusal(err):
		return nil // its events are missing
	case err != nil:
		return err
	}
	return c.checkRetained(ctx, topic)
}

// eventRecords collects the records of one topic.
type eventRecords struct {
	topic  string
	c      *tablePass
	out    *fold.Spill
	key    []byte
	entry  []byte
	hashed [2][digestSize]byte
}

func (s *eventRecords) add(r *kgo.Record) error {
	x := change{kind: kindSet, flags: flagNoPosition, order: order{partition: r.Partition, offset: r.Offset}}
	var id, seq []byte
	for i := range r.Headers {
		switch h := &r.Headers[i]; h.Key {
		case "id", "ce_id":
			if id == nil { // a later one is a member of headers-from
				id = h.Value
			}
		case "aggregate_seq":
			seq = h.Value
		case headerReplay:
			x.flags |= flagReplayed
		case headerPosition:
			if x.order.setPosition(h.Value) {
				x.flags &^= flagNoPosition
			}
		}
	}
	if id == nil {
		return nil // written by another producer
	}
	if err := s.c.events.moved.addRecord(s.c, s.topic, r); err != nil {
		return err
	}
	s.c.report.Records++
	s.c.comparison.accepted.add(s.topic, r)
	s.key = appendEventKey(s.key[:0], s.topic, id)
	if hash, wanted := s.wants(); wanted {
		n := len(s.key)
		s.key = s.c.events.appendSpelled(s.key, r.Key, r.Value)
		x.key, x.row = s.key[:n], s.c.digest(&s.hashed[1], s.key[n:])
		if err := s.put(hash, &x); err != nil {
			return err
		}
	}
	if len(r.Key) == 0 || x.flags&flagReplayed != 0 {
		return nil
	}
	// Add a second entry, keyed by aggregate, for the order check.
	s.key = append(appendEventKey(s.key[:0], s.topic, aggregateMark), r.Key...)
	hash, wanted := s.wants()
	if !wanted {
		return nil
	}
	x.key, x.row = s.key, s.c.events.withAggregate(seq, r)
	x.flags |= flagAggregate
	return s.put(hash, &x)
}

// aggregateMark is the key prefix of the entries for the order check. PostgreSQL text cannot contain it.
var aggregateMark = []byte{0}

func isAggregate(changes []change) bool {
	return len(changes) > 0 && changes[0].flags&flagAggregate != 0
}

// wants reports whether the key is one to be compared.
func (s *eventRecords) wants() (hash uint64, wanted bool) {
	hash = s.c.hash(s.key)
	return hash, hash <= s.c.comparison.threshold && s.c.only.has(hash)
}

func (s *eventRecords) put(hash uint64, x *change) error {
	if s.c.digests {
		binary.LittleEndian.PutUint64(s.hashed[0][:], hash)
		x.key = s.hashed[0][:]
	}
	s.entry = x.append(s.entry[:0])
	return s.out.Add(hash, s.entry)
}

// findOutOfOrder finds events that follow a later event of the same aggregate in a partition. It compares
// positions, or aggregate seqs if an event has no position. A seq that decreases while positions increase is not an
// error: the application committed in that order. The rows of a backlog are the exception; see sequences.
func findOutOfOrder(changes []change, found func(*change)) {
	if len(changes) == 1 {
		return
	}
	slices.SortFunc(changes, func(a, b change) int {
		return cmp.Or(cmp.Compare(a.order.partition, b.order.partition), cmp.Compare(a.order.offset, b.order.offset))
	})
	seen, numbered := map[order]bool{}, sequences{}
	var latest *change
	largest := int64(math.MinInt64)
	for i := range changes {
		x := &changes[i]
		if i > 0 && changes[i-1].order.partition != x.order.partition {
			latest, largest = nil, math.MinInt64 // there is no order across partitions
			clear(numbered)
		}
		seq, _, counted := parseSequence(x.row)
		back := numbered.add(x)
		if x.flags&flagNoPosition != 0 {
			back = counted && seq < largest
		} else {
			p := order{commit: x.order.commit, seq: x.order.seq}
			switch {
			case seen[p] && p.seq != snapshotSeq: // reported as a duplicate instead
			case latest != nil && x.order.comparePosition(latest.order) < 0:
				back = true
			default:
				latest = x
			}
			seen[p] = true
		}
		if counted {
			largest = max(largest, seq)
		}
		if back {
			found(x)
		}
	}
}

// compare compares the records of one event with its row.
func (e *events) compare(c *comparison, w *worker, key []byte, changes []change, rows []row) {
	name, id, _ := bytes.Cut(key, []byte{'\n'})
	topic := string(name)
	shown := func() Value { return bytes.Join([][]byte{name, bytes.TrimPrefix(id, aggregateMark)}, []byte(" ")) }
	if isAggregate(changes) {
		// Positions may have gone backwards for good, as in a move to another cluster. So the events after
		// --accept-duplicates are compared only with each other.
		for _, accepted := range []bool{true, false} {
			part := slices.DeleteFunc(slices.Clone(changes), func(x change) bool {
				return c.accepted.covers(topic, x.order) != accepted
			})
			findOutOfOrder(part, func(x *change) {
				w.addLasting(Difference{Kind: kindDisordered, Key: shown(), Where: x.order.in(topic)}, accepted)
			})
		}
		return
	}
	slices.SortFunc(changes, func(a, b change) int { return a.order.compare(b.order) })
	x := delivered(changes)
	for i := range changes {
		if y := &changes[i]; y != x && y.flags&flagReplayed == 0 {
			_, value := cutEvent(y.row)
			w.addLasting(Difference{Kind: kindDoubled, Key: shown(), Topic: value, Where: y.order.in(topic)},
				c.accepted.covers(topic, x.order) && c.accepted.covers(topic, y.order))
		}
	}
	_, hasLetter := e.dead[string(id)]
	for _, r := range rows {
		w.report.Compared++
		wantKey, want := cutEvent(r.event())
		switch {
		case x == nil && hasLetter:
			w.report.deadLetters++
		case x == nil && r.value[0] != rowRequired:
			w.report.excuse(r.value[0])
		case x == nil && e.moved.has(r):
			why := []string{"it is in another topic"}
			w.report.add(Difference{Kind: kindDiffering, Key: shown(), Table: want, Columns: why}, false)
		case x == nil:
			w.report.add(Difference{Kind: kindMissing, Key: shown(), Table: want}, false)
		default:
			gotKey, got := cutEvent(x.row)
			if bytes.Equal(gotKey, wantKey) && bytes.Equal(got, want) && (got == nil) == (want == nil) {
				w.report.Equal++
				continue
			}
			d := Difference{Kind: kindDiffering, Key: shown(), Table: want, Topic: got, Where: x.order.in(topic)}
			if !bytes.Equal(gotKey, wantKey) {
				d.Columns = append(d.Columns, fmt.Sprintf("key %q instead of %q", gotKey, wantKey))
			}
			w.report.add(d, false)
		}
	}
}

// compareDigests counts the events that match and defers the others to the next pass.
func (e *events) compareDigests(c *comparison, w *worker, key []byte, changes []change, rows []row) {
	if isAggregate(changes) {
		disordered := false
		findOutOfOrder(changes, func(*change) { disordered = true })
		if disordered {
			c.deferKey(w, key)
		}
		return
	}
	originals := 0
	for i := range changes {
		if changes[i].flags&flagReplayed == 0 {
			originals++
		}
	}
	x := delivered(changes)
	switch {
	case originals <= 1 && len(rows) == 0:
	case originals <= 1 && x != nil && len(rows) == 1 && bytes.Equal(x.row, rows[0].event()):
		w.report.Compared++
		w.report.Equal++
	case x == nil && len(rows) == 1 && rows[0].value[0] != rowRequired && len(e.dead) == 0:
		w.report.Compared++
		w.report.excuse(rows[0].value[0])
	default:
		c.deferKey(w, key)
	}
}

// excuse counts a row that has no event, and may need none.
func (t *TableReport) excuse(need byte) {
	switch need {
	case rowExpirable:
		t.expirable++
	case rowHistory:
		t.history++
	default:
		t.unverified++
	}
}

// delivered returns the record to compare: the original if the topic has it, otherwise a replayed copy, otherwise
// nil.
func delivered(changes []change) *change {
	for i := range changes {
		if changes[i].flags&flagReplayed == 0 {
			return &changes[i]
		}
	}
	if len(changes) > 0 {
		return &changes[0]
	}
	return nil
}
