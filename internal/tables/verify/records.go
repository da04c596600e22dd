package verify

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/snapshot"
)

// Format describes the record format of table topics.
type Format struct {
	Bare    bool     // format.envelope: false
	Schemas bool     // format.debezium.schemas-enable
	Added   []string // members of a bare row that are not columns
}

// records collects the records of a table's topic that are visible in a snapshot, and spills them by key.
type records struct {
	pass
	format       Format
	spelling     *spelling
	snapshot     snapshot.MVCC
	lsn          checkpoint.LSN  // every transaction that the snapshot sees ends at or before it
	visibleBelow checkpoint.LSN  // transactions that committed before it are known to be visible
	before       visibilityBound // taken between begin and the snapshot
	begin        fold.Offsets    // offsets before the snapshot was taken
	keyless      bool
	filler       *columnFiller // for a keyless table
	noColumns    bool          // the table has no columns; earlier releases wrote its rows as null
	owner        *fold.Owner
	neighbors    bool // other tables of this connector have records in the topic
	completing   bool // see tablePass.expectsCompletedRows
	threshold    uint64

	out         *fold.Spill
	latest      latestRecords
	truncated   map[int32]order
	snapshotLSN checkpoint.LSN // position of the last snapshot row
	last        map[int32]*partitionState
	report      *TableReport
	comparer    *comparison
	moved       *keySet // previous keys of rows whose key changed
	entry       []byte
	spelled     [2][]byte
	change      change
	hashed      [2][digestSize]byte
	restarted   bool // a snapshot started concurrently, or this pass cannot tell whether a record counts
}

// partitionState tracks the last record and the highest position read from a partition.
type partitionState struct {
	order     order
	highest   order
	seen      bool
	uncertain bool
	foreign   order // of the last record that was left out for its content
	// unreadable counts the records, up to lastUnreadable, that cannot be parsed. A later truncate clears them like
	// any other record: they may date from when the table had no key or the format was different.
	unreadable     TableReport
	lastUnreadable order
}

func (p *partitionState) advance(o order) {
	if o.comparePosition(p.highest) > 0 {
		p.highest = o
	}
}

const (
	headerPosition    = "position"
	headerReplay      = "replay"
	headerRepair      = "repair"
	headerPreviousKey = "previous-key"
	headerOldKey      = "__debezium.oldkey"
)

// add processes one record whose header does not name another table or connector.
func (s *records) add(r *kgo.Record) error {
	c := &s.change
	*c = change{order: order{partition: r.Partition, offset: r.Offset}}
	last := s.partition(r.Partition)
	s.headers(r, last)
	c.order.byPosition = s.comparer.keepsPosition(c.flags)
	s.comparer.accepted.add(s.comparer.topic, r)
	s.comparer.kept.add(s.comparer.topic, r)
	last.advance(c.order) // even if skipped, so that records without a position sort the same in every pass
	// A row from a connector snapshot that started after ours may be newer than our row.
	newer := c.order.seq == snapshotSeq && c.flags&flagNoPosition == 0 && r.Offset >= s.begin[r.Partition]
	if c.flags&flagMoved != 0 && !s.keyless {
		s.moved.add(s.hash(c.previous), false) // for every record: the next pass may need any of them
	}
	if s.skips(r) && !newer {
		return nil
	}
	var e fold.Envelope
	ok := true
	switch {
	case r.Value == nil:
	case s.format.Bare:
		e, ok = fold.ParseBare(r.Value, s.format.Schemas)
		if len(s.format.Added) > 0 {
			e.Before, e.After = s.withoutAdded(e.Before), s.withoutAdded(e.After)
		}
	default:
		e, ok = fold.ParseEnvelope(r.Value, s.format.Schemas)
	}
	if _, marked := s.owner.ByHeader(r); ok && !marked {
		if ours, err := s.mayBeOurs(r, &e, last); !ours {
			return err
		}
	}
	// The connector itself discards a search if the whole table is read.
	if newer && !s.completing && s.audit.search() == nil {
		s.restarted = true
	}
	if newer && s.skips(r) {
		return nil
	}
	if s.noColumns && s.format.Bare && e.Op == 'd' && e.Before == nil { // the text null is a row here
		e.Op, ok = 0, false
	}
	if !ok && s.noColumns && (s.format.Bare || e.Op != 0) {
		e.After, ok = []byte("{}"), true
		if e.Op == 0 {
			e.Op = 'c'
		}
	}
	if !ok && s.audit != nil {
		return s.garbage(r)
	} else if !ok {
		s.unreadable(r)
		return nil
	}
	seen, uncertain := s.sees(r, &e, last)
	seen, uncertain = s.window(seen, uncertain || newer)
	last.order, last.seen, last.uncertain = c.order, seen, uncertain
	if !seen {
		s.comparer.supersede(s.withoutSchema(r.Key))
		return nil
	}
	if uncertain {
		c.flags |= flagUncertain
	}
	s.report.Records++
	if s.audit != nil && s.digests {
		s.audit.countRecent(r)
	}
	if c.order.seq == snapshotSeq && c.flags&flagNoPosition == 0 {
		s.snapshotLSN = max(s.snapshotLSN, c.order.commit)
	}
	if e.Op == 't' {
		s.restarted = s.restarted || uncertain
		s.truncate(last)
		return nil
	}
	if t := s.comparer.truncates; t != nil && e.After != nil && !uncertain {
		t.observe(c, &e, r.Timestamp, s.owner.OtherTable(&e) || s.fromLostHistory(r, &e))
	}
	e.After = s.spelling.row(&s.spelled[0], e.After)
	if s.keyless {
		e.Before = s.spelling.row(&s.spelled[1], e.Before)
		return s.rows(r, &e)
	}
	return s.keyed(r, &e)
}

func (s *records) partition(id int32) *partitionState {
	if s.last[id] == nil {
		s.last[id] = &partitionState{}
	}
	return s.last[id]
}

// allKeys is the key of a truncate in a compacted topic, where Kafka rejects null keys. A string key can equal it.
const allKeys = "{}"

// skips reports whether this pass does not need the record's key.
func (s *records) skips(r *kgo.Record) bool {
	if s.only == nil && (s.audit == nil || !s.audit.partial) || s.keyless || len(r.Key) == 0 {
		return false
	}
	key := s.withoutSchema(r.Key)
	return string(key) != allKeys && (!s.only.has(s.hash(key)) || s.audit.outside(key))
}

// headers parses the position and flags from the record's headers.
func (s *records) headers(r *kgo.Record, last *partitionState) {
	c := &s.change
	c.flags = flagNoPosition
	c.order.commit, c.order.seq = last.highest.commit, last.highest.seq
	for i := range r.Headers {
		h := &r.Headers[i]
		switch h.Key {
		case headerPosition:
			if c.order.setPosition(h.Value) {
				c.flags &^= flagNoPosition
			}
		case headerRepair:
			c.flags |= flagRepair
		case headerReplay:
			c.flags |= flagReplayed
		case headerPreviousKey, headerOldKey:
			c.flags |= flagMoved
			c.previous = s.withoutSchema(h.Value)
		}
	}
	if c.order.seq == snapshotSeq {
		c.order.written = r.Timestamp.UnixMilli()
	}
}

// sees reports whether the record's transaction is visible in the snapshot. Tombstones and rows without an envelope
// have no xid. They use the result of the preceding record of the same change, or else their commit LSN. The LSN is
// uncertain near the snapshot, because a commit becomes visible shortly after it is written to the WAL.
func (s *records) sees(r *kgo.Record, e *fold.Envelope, last *partitionState) (seen, uncertain bool) {
	c := &s.change
	switch {
	case s.fromLostHistory(r, e):
		s.report.lostHistory = true
		mayStillRun := s.unbounded && c.order.commit < s.lsn
		s.restarted = s.restarted || mayStillRun
		return true, false
	case e.HasXID:
		return s.snapshot.Sees(e.XID), false
	case c.flags&flagNoPosition != 0:
		return true, r.Offset >= s.begin[r.Partition]
	case c.order.seq == snapshotSeq:
		return true, false
	case r.Value == nil && last.order.commit == c.order.commit && last.order.seq == c.order.seq:
		return last.seen, last.uncertain
	}
	return c.order.commit < s.lsn, c.order.commit >= s.visibleBelow
}

// fromLostHistory reports whether a record is from a transaction that this server has never committed, as after a
// restore. Consumers have applied it all the same. Any other transaction that was in the topic before the snapshot is
// in the WAL, and is visible unless it was still running.
func (s *records) fromLostHistory(r *kgo.Record, e *fold.Envelope) bool {
	return r.Offset < s.begin[r.Partition] && (s.change.order.commit >= s.lsn ||
		e.HasXID && !s.snapshot.Sees(e.XID) && !slices.Contains(s.before.running, uint32(e.XID)))
}

// truncate discards the earlier records of the partition.
func (s *records) truncate(last *partitionState) {
	c := &s.change
	if t, ok := s.truncated[c.order.partition]; !ok || c.order.follows(t) {
		s.truncated[c.order.partition] = c.order
	}
	if c.order.compare(last.lastUnreadable) > 0 {
		last.unreadable = TableReport{}
	}
}

func (s *records) unreadable(r *kgo.Record) {
	if !s.first() {
		return // counted in the first pass
	}
	o := s.change.order
	if t, ok := s.truncated[r.Partition]; ok && o.compare(t) <= 0 {
		return
	}
	last := s.last[r.Partition]
	if o.compare(last.lastUnreadable) > 0 {
		last.lastUnreadable = o
	}
	last.unreadable.add(Difference{Kind: kindUnreadable, Key: r.Key, Topic: r.Value, Where: o.in(s.comparer.topic)}, false)
}

// count adds the unreadable records that no truncate has cleared to the report.
func (s *records) count() {
	for _, partition := range slices.Sorted(maps.Keys(s.last)) {
		s.report.addCounts(&s.last[partition].unreadable)
	}
}

// keyed spills a record of a table with a key.
func (s *records) keyed(r *kgo.Record, e *fold.Envelope) error {
	c := &s.change
	c.key, c.op = s.withoutSchema(r.Key), e.Op
	if c.key == nil {
		s.unreadable(r)
		return nil
	}
	switch {
	case r.Value == nil:
		c.kind = kindTombstone
	case e.Op == 'd':
		c.kind = kindDelete
	default:
		c.row = s.comparer.markTrimmed(r, e.After)
		if c.order.seq == snapshotSeq && !s.format.Bare && s.audit == nil { // only verify looks for doubled rows
			c.sum = s.hash(r.Value)
		}
	}
	return s.put()
}

// withoutSchema strips the Kafka Connect schema wrapper from a key.
func (s *records) withoutSchema(key []byte) []byte {
	if s.format.Schemas && len(key) > 0 {
		if payload := fold.Member(key, `"payload"`); payload != nil {
			return payload
		}
	}
	return key
}

// rows spills a record of a keyless table as a removed row, an added row, or both.
func (s *records) rows(r *kgo.Record, e *fold.Envelope) error {
	c := &s.change
	if r.Value == nil {
		return nil // a Debezium tombstone carries no information
	}
	c.flags &^= flagMoved
	c.op = e.Op
	if c.order.seq == snapshotSeq {
		c.sum = 0 // rows of one chunk may be equal
	}
	if e.Op == 'u' || e.Op == 'd' {
		if e.Before == nil {
			s.unreadable(r)
			return nil
		}
		c.kind = kindDelete
		c.key, _ = s.filler.complete(e.Before)
		if err := s.put(); err != nil {
			return err
		}
	}
	if e.After == nil {
		return nil
	}
	var lacked bool
	c.kind = kindSet
	c.key, lacked = s.filler.complete(e.After)
	if lacked {
		c.flags |= flagFilled
	}
	return s.put()
}

func (s *records) put() error {
	c := &s.change
	hash := s.hash(c.key)
	if hash > s.threshold || !s.only.has(hash) {
		return nil
	}
	s.prepareForSearch(c)
	if s.digests {
		binary.LittleEndian.PutUint64(s.hashed[0][:], hash)
		c.key = s.hashed[0][:]
		c.row = s.rowDigest(c)
		c.flags, c.previous = c.flags&^flagMoved, nil
	}
	s.entry = c.append(s.entry[:0])
	if s.audit != nil && !s.keyless && c.flags&flagUncertain == 0 && !s.isFirstRead(c) {
		return s.hold(hash)
	}
	return s.out.Add(hash, s.entry)
}

// withoutAdded returns a bare row without the added fields, which follow its columns.
func (s *records) withoutAdded(row []byte) []byte {
	if row != nil && s.noColumns {
		return []byte("{}")
	}
	for m := fold.Object(row); ; {
		at := m.At
		name, _, more := m.Next()
		if !more {
			return row
		}
		if slices.Contains(s.format.Added, string(name[1:len(name)-1])) {
			return append(slices.Clip(bytes.TrimSuffix(row[:at], []byte(","))), '}')
		}
	}
}
