package snapshot

import (
	"math"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// Bounds of what a table keeps in memory, and in the checkpoint.
const (
	// maxPassedKeys limits the tracked keys of one transaction. Beyond it, chunks that do not see the transaction
	// are re-read.
	maxPassedKeys = 50_000
	// rereadsPerOrder limits the keys that are re-read at once while the stream is paused.
	rereadsPerOrder = 100
	// retryAfter is the delay before retrying a read whose snapshot was too old.
	retryAfter = 100 * time.Millisecond
	// pauseAfter is how long the stream runs after an unsuccessful pause. It doubles each time, up to
	// maxPauseAfter.
	pauseAfter    = time.Second
	maxPauseAfter = time.Minute
	// splitFrom is the table size, in chunks, from which several ranges are read concurrently.
	splitFrom = 16
)

// table is one table's snapshot.
type table struct {
	m     *Merger
	def   Table
	state checkpoint.TableState
	whole bool // read in one piece: see whole.go

	key        []string // key columns of the ranges and chunks; nil before the plan
	ranges     []*span
	rereadKeys [][]string
	rereadSet  map[string]struct{} // superset of rereadKeys, joined; nil until built
	rows       int64
	began      time.Time
	request    *checkpoint.Request
	// beside means that the stream no longer waits for this outbox table's backlog.
	beside  bool
	removed bool
	dirty   bool // the progress changed

	// onlyKeys is set for a read of Merger.ReadKeys. It is the progress that the table keeps.
	onlyKeys *checkpoint.TableProgress
	// resumed means that the read continues from a checkpoint.
	resumed bool
	// See Merger.Suspend and Merger.Cancel.
	suspended, cancelled bool

	wait      Wait           // while it is waiting
	queueRank int            // in the queue
	since     checkpoint.LSN // of an outbox: the stream position from which its inserts are remembered
	orders    []*Order       // outstanding, not cancelled
	chunks    []*chunk       // in memory, in the order of arrival
	replayed  MVCC           // what a replica's next chunk must see; see behind
	passed    map[checkpoint.XID]*passed
	// tracked counts the changes and transactions in passed. If there are too many, overflow replaces them: a chunk
	// must then see every xid up to it.
	tracked  int
	overflow checkpoint.XID
	inserted inserted     // of an outbox table
	early    earlyInserts // of an outbox table
	sent     sent

	truncateDue bool // emit a truncate before the first row
	// firstOutdated means that a change has passed that the chunk before the truncate may not see.
	firstOutdated bool
	emitBefore    bool // emit changes before the truncate, because consumers have the table
	shape         *replication.Relation
	retryAt       time.Time
	failures      int // consecutive unsuccessful pauses
	rereadLimit   int // how many keys to re-read in this pause; 0: as many as possible
	keyIndex      keyCache
	chunkTime     time.Time // see distinguish

	// For tables that are read whole.
	snapshot    MVCC
	upTo        checkpoint.LSN // where the WAL ended at the snapshot
	xmax        checkpoint.XID // of the server's own snapshot
	opened      bool           // snapshot is known
	rowsEmitted bool           // the last row was emitted
	holdAll     bool           // a change is held that no later one may overtake
	probed      bool           // in this pause a snapshot has seen everything that has passed
	// streamedKeyless means that the table is read whole only because its first change in the stream had no key.
	streamedKeyless bool
}

// passed holds the passed changes of one transaction to a table.
type passed struct {
	changes   []passedChange
	truncated bool
	// mustBeVisible means that a chunk is unusable unless it sees the transaction.
	mustBeVisible bool
}

type passedChange struct {
	old, key   string // empty old: the same as key; empty key: deleted
	incomplete bool   // emitted with a missing column
	// moved marks a change without a complete record whose row may not be in any chunk that the change supersedes.
	moved bool
	// skipped marks an update without a record. It drops no row.
	skipped bool
}

// span is a range of keys or pages whose chunks are read sequentially.
type span struct {
	checkpoint.Range
	pages     *checkpoint.PageRange // if not nil, it replaces Range, and readFrom replaces readAfter
	readFrom  uint64
	readAfter []string // the last key that was read, delivered or not
	ordered   bool
	fullyRead bool   // the last chunk has arrived
	last      *chunk // the chunk being emitted; its cursor determines After
}

// rewind forgets what was read and not delivered.
func (s *span) rewind() {
	s.advance()
	s.readAfter, s.ordered, s.fullyRead, s.last = s.After, false, false, nil
	if s.pages != nil {
		s.readFrom = s.pages.From
	}
}

// advance sets After to the cursor of the chunk being emitted.
func (s *span) advance() {
	switch {
	case s.last == nil || s.last.cursor == 0:
	case s.pages != nil:
		s.pages.From = s.last.places[s.last.cursor-1] + 1
	default:
		s.After = s.last.keyOf(s.last.cursor - 1)
	}
}

func newTable(m *Merger, def Table, p checkpoint.TableProgress) *table {
	t := &table{
		m: m, def: def, state: p.State, whole: def.Whole, key: p.Key, rereadKeys: slices.Clone(p.Again),
		rows: p.Rows, began: p.Began, request: p.Request, beside: p.Beside,
		early:     earlyInserts{unpublished: p.Unpublished, first: p.FirstInsert, passed: noInsert},
		passed:    map[checkpoint.XID]*passed{},
		suspended: p.Paused && p.State != checkpoint.TableDone && !def.Outbox, cancelled: p.Cancelled,
	}
	for _, r := range p.Ranges {
		t.ranges = append(t.ranges, &span{Range: r, readAfter: r.After})
	}
	if len(p.Pages) > 0 && t.mayReadPages() {
		t.ranges = pageSpans(p.Pages...)
	}
	switch reading := p.State == checkpoint.TableReading; {
	case reading && !t.whole && !p.Whole:
		t.resumed = true // continue after the last delivered key
	case reading:
		// A whole read starts over after a restart. So does a table that gained or lost its key.
		t.state = checkpoint.TablePending
		t.key, t.ranges, t.rereadKeys, t.rows = nil, nil, nil, 0
		t.truncateDue = true
	default:
		t.truncateDue = p.Request != nil && (p.Request.Replace || t.whole)
		t.emitBefore = t.truncateDue
	}
	t.sent.on = p.Streamed && t.state != checkpoint.TableDone && t.maySkipSent()
	return t
}

// markDirty records that the progress changed.
func (t *table) markDirty() {
	if !t.dirty {
		t.dirty = true
		t.m.dirty = append(t.m.dirty, t)
	}
}

// rank returns the priority in the queue: outbox backlogs first, then other outbox tables, then started tables.
func (t *table) rank() int {
	switch {
	case t.inBacklog():
		return 0
	case t.def.Outbox:
		return 1
	case t.state == checkpoint.TableReading:
		return 2
	case t.state == checkpoint.TablePending:
		return 3
	}
	return 4
}

// inBacklog reports whether rows from before the slot must be emitted before the stream.
func (t *table) inBacklog() bool {
	return t.def.Outbox && !t.beside && t.m.o.SlotSnapshot.Xmax > 0 && t.state != checkpoint.TableWaiting &&
		t.state != checkpoint.TableDone
}

func (t *table) progress() checkpoint.TableProgress {
	if t.removed {
		return checkpoint.TableProgress{}
	}
	if t.onlyKeys != nil {
		return *t.onlyKeys
	}
	p := checkpoint.TableProgress{
		Table: t.def.String(), State: t.state, Paused: t.suspended, Cancelled: t.cancelled,
		Whole: t.whole, Rows: t.rows, Began: t.began, Request: t.request, Beside: t.beside, Streamed: t.sent.on,
	}
	if t.state != checkpoint.TableDone {
		p.FirstInsert, p.Unpublished = t.early.first, t.early.unpublished
	}
	p.Again = append(slices.Clone(t.rereadKeys), t.sent.partly...) // before the first chunk, too
	if t.state != checkpoint.TableReading {
		return p
	}
	p.Key = t.key
	for _, s := range t.ranges {
		s.advance()
		if s.pages == nil {
			p.Ranges = append(p.Ranges, s.Range)
		} else if !t.rereadsAll() {
			p.Pages = append(p.Pages, *s.pages)
		}
	}
	if p.Pages != nil {
		p.Ranges = []checkpoint.Range{{}}
	}
	return p
}

// stored returns the progress for the checkpoint, without hidden keys. Nor does it have the bounds of partitions,
// which may be long, and name columns that can be renamed.
func (t *table) stored() checkpoint.TableProgress {
	p := t.progress()
	if p.Request != nil && len(p.Request.Parts) > 0 {
		p.Request = new(*p.Request)
		p.Request.Where = replication.InParts(p.Request.Parts)
	}
	if !t.def.HiddenKey {
		return p
	}
	if p.Again = nil; p.State == checkpoint.TableReading && !p.Whole {
		p.State, p.Key, p.Ranges, p.Pages, p.Rows = checkpoint.TablePending, nil, nil, nil, 0
	}
	return p
}

// floor returns a snapshot that is no newer than that of any chunk that may still arrive.
func (t *table) floor() MVCC {
	switch {
	case len(t.orders) > 0:
		return t.orders[0].floor
	case t.behind():
		return MVCC{Xmin: math.MaxUint64, Xmax: math.MaxUint64}
	}
	return t.nextFloor()
}

// nextFloor returns the floor of an order that is issued now.
func (t *table) nextFloor() MVCC {
	if t.m.o.Replica {
		return t.replayed
	}
	return t.m.latest
}

// prune stops tracking the transactions that all future chunks see.
func (t *table) prune() {
	if len(t.passed) == 0 {
		return
	}
	floor := t.floor()
	for x, p := range t.passed {
		if floor.Sees(x) {
			t.tracked -= 1 + len(p.changes)
			delete(t.passed, x)
		}
	}
}

// tooOld reports whether a snapshot may not see all transactions up to overflow.
func (t *table) tooOld(s MVCC) bool { return t.overflow > 0 && s.Xmin <= t.overflow }

// checkOverflow replaces passed with overflow if it is too large.
func (t *table) checkOverflow() {
	if t.tracked <= t.m.o.MaxPassed {
		return
	}
	for x := range t.passed {
		t.overflow = max(t.overflow, x)
	}
	t.overflow = max(t.overflow, t.m.txn)
	clear(t.passed)
	t.tracked = 0
}

// track returns the entry of the open transaction in passed, or nil if it needs none.
func (t *table) track() *passed {
	p := t.passed[t.m.txn]
	if p == nil {
		if t.floor().Sees(t.m.txn) {
			return nil
		}
		p = &passed{}
		t.passed[t.m.txn] = p
		t.tracked++
		if t.checkOverflow(); t.tracked == 0 {
			return nil
		}
	}
	return p
}

// change handles a change to a table that is read by ranges.
func (t *table) change(c *replication.Change) {
	if t.def.Outbox && c.Op != replication.OpCreate {
		return // later changes to a row do not undo its event
	}
	if c.Op == replication.OpTruncate {
		for _, ch := range t.chunks {
			if !ch.Snapshot.Sees(t.m.txn) {
				ch.dropAll()
			}
		}
		if len(t.rereadKeys) > 0 && !t.m.resending() { // a resent truncate must not clear keys added after it
			t.rereadKeys = nil
			t.markDirty()
		}
		if t.state != checkpoint.TableReading {
			for _, p := range t.passed {
				for i := range p.changes {
					p.changes[i].moved = false
				}
			}
		}
		if p := t.track(); p != nil {
			p.truncated = true
		}
		return
	}
	index := t.keyIndex.of(c.Relation, t.identity())
	if index == nil {
		t.keyMissing()
		return
	}
	oldKey, newKey := t.changedKeys(c, index)
	for _, ch := range t.chunks {
		if ch.Snapshot.Sees(t.m.txn) {
			continue
		}
		if row := ch.find(oldKey); row >= 0 {
			if !t.m.maySee(ch.LSN, ch.own.Xmax) { // otherwise the row may have the value of a later change
				ch.fill(c, row)
			}
			if newKey != "" && incomplete(c) { // it was not filled, or the column has another name or type here
				t.addReread(splitKey(newKey, len(index)))
			}
		}
		ch.drop(oldKey)
		if newKey != "" {
			ch.drop(newKey)
		}
	}
	if t.def.Outbox && c.Op == replication.OpCreate {
		t.trackInsert(c, newKey)
		t.cancelReread(newKey)
		for _, ch := range t.chunks {
			ch.drop(newKey)
		}
	}
	lacking := incomplete(c)
	if lacking && !t.m.delivered(c) { // a delivered change is already in the stored progress
		t.sentPartly(newKey, len(index))
	}
	moved := lacking && (c.Op == replication.OpCreate || newKey != oldKey || t.readsPages())
	t.trackChange(c, passedChange{old: oldKey, key: newKey, incomplete: lacking, moved: moved})
}

// skipped handles a change that produces no record. It matters if it can move a row from an unread range into one that
// was read, so that no chunk has it. That is a key change, or any update in physical order.
func (t *table) skipped(c *replication.Change) {
	if t.whole || c.Op != replication.OpUpdate {
		return
	}
	index := t.keyIndex.of(c.Relation, t.identity())
	if index == nil {
		t.keyMissing()
	} else if oldKey, newKey := t.changedKeys(c, index); oldKey != newKey {
		t.trackChange(c, passedChange{old: oldKey, key: newKey, moved: true, skipped: true})
	} else if (t.key == nil || t.truncateDue) && t.mayReadPages() { // for rereadMoved, or firstOutdated
		t.trackChange(c, passedChange{old: oldKey, key: newKey, skipped: true})
	} else if !t.resumed || !t.m.delivered(c) {
		t.displaced(newKey)
	}
}

// trackChange records a change for the chunks that may still arrive, and schedules the re-read of a moved row.
func (t *table) trackChange(c *replication.Change, e passedChange) {
	e.moved = e.moved && t.onlyKeys == nil // no range is read, so none can miss the row
	// A row that has entered a row filter needs its values even if the read, once it begins, leaves it out.
	entered := e.moved && c.Op == replication.OpCreate && !t.def.Outbox && t.condition() != ""
	if (entered || e.moved && t.state == checkpoint.TableReading) && !(t.resumed && t.m.delivered(c)) {
		// The key of a delivered change is in the stored progress, or has been re-read.
		t.addReread(splitKey(e.key, len(t.identity())))
	}
	p := t.track()
	if p == nil || p.mustBeVisible {
		return
	}
	if t.request != nil && t.request.Replace && t.m.resending() {
		// It may have been emitted before the truncate, so the rows must contain it.
		t.requireVisible(p)
		return
	}
	if len(p.changes) >= maxPassedKeys {
		t.requireVisible(p)
		return
	}
	if e.old == e.key {
		e.old = ""
	}
	p.changes = append(p.changes, e)
	t.tracked++
	t.checkOverflow()
}

// trackInsert tracks a streamed outbox row while ranges remain to be read.
func (t *table) trackInsert(c *replication.Change, key string) {
	if t.key == nil {
		t.inserted.add(c, key, nil, nil)
	} else if n := len(t.ranges); n > 0 {
		t.inserted.add(c, key, t.key, t.ranges[n-1].To)
	}
	if len(t.inserted.keys) > t.m.o.MaxInserted && t.m.failed == nil {
		t.m.failed = t.tooManyInserts()
	}
}

// keyMissing handles a change that lacks the chunks' key columns, after DDL.
func (t *table) keyMissing() {
	for _, ch := range slices.Clone(t.chunks) {
		if !ch.Snapshot.Sees(t.m.txn) {
			t.discardChunk(ch)
		}
	}
	if p := t.track(); p != nil {
		t.requireVisible(p)
	}
	if t.sent.on {
		t.sent = sent{}
		t.markDirty()
	}
}

// requireVisible makes chunks unusable unless they see the transaction.
func (t *table) requireVisible(p *passed) {
	t.tracked -= len(p.changes)
	p.mustBeVisible, p.changes = true, nil
}

// discardChunk discards a chunk and all other reads of its range, because a range is delivered in order.
func (t *table) discardChunk(ch *chunk) {
	s := ch.Order.span
	if s != nil {
		for _, o := range t.orders {
			if o.span == s {
				o.cancelled.Store(true)
			}
		}
		t.orders = slices.DeleteFunc(t.orders, func(o *Order) bool { return o.Cancelled() })
		s.rewind()
	}
	t.chunks = slices.DeleteFunc(t.chunks, func(q *chunk) bool {
		drop := q == ch || s != nil && q.Order.span == s
		if drop {
			t.m.recycle(q.Chunk)
		}
		return drop
	})
}

// identity returns the columns that match a change to its row.
func (t *table) identity() []string {
	if t.def.Identity != nil {
		return t.def.Identity
	}
	if t.key != nil {
		return t.key
	}
	return t.def.Key
}

// changedKeys returns the keys before and after a change, joined; the new one is empty for
// a delete.
func (t *table) changedKeys(c *replication.Change, index []int) (oldKey, newKey string) {
	b := t.m.scratch[:0]
	if len(c.New) > 0 {
		b = appendKey(b, c.New, c.Old, index)
		newKey = string(b)
	}
	if len(c.Old) > 0 {
		b = appendKey(b[:0], c.Old, c.Old, index)
		oldKey = string(b)
	} else {
		oldKey = newKey
	}
	t.m.scratch = b
	return oldKey, newKey
}

// incomplete reports whether a change lacks a column: an unchanged value that is not in the old row or key either.
func incomplete(c *replication.Change) bool {
	for i := range c.New {
		if c.New[i].Kind != replication.ValueUnchanged {
			continue
		}
		if len(c.Old) > 0 && c.Old[i].Kind == replication.ValueText && (!c.OldIsKey || c.Relation.Columns[i].Identity) {
			continue
		}
		return true
	}
	return false
}

// addReread schedules a re-read of a key.
func (t *table) addReread(key []string) {
	t.markDirty()
	t.sent.forget(key)
	if t.rereadsAll() {
		return
	}
	for _, ch := range t.chunks {
		if ch.unresolved != nil {
			ch.unresolved[joinKey(key)] = true
		}
	}
	if slices.ContainsFunc(t.rereadKeys, func(k []string) bool { return slices.Equal(k, key) }) {
		return
	}
	t.rereadKeys, t.rereadSet = append(t.rereadKeys, key), nil
	if len(t.rereadKeys) > t.m.o.MaxAgain && !t.def.Outbox {
		t.rereadKeys, t.sent = nil, sent{}
		t.ranges = append(t.ranges, &span{})
	}
}

// cancelReread cancels the re-read of an outbox row that the stream has sent. If the row is not delivered, the
// stream sends it again.
func (t *table) cancelReread(key string) {
	if len(t.rereadKeys) == 0 {
		return
	}
	if t.rereadSet == nil {
		t.rereadSet = make(map[string]struct{}, len(t.rereadKeys))
		for _, k := range t.rereadKeys {
			t.rereadSet[joinKey(k)] = struct{}{}
		}
	}
	if _, ok := t.rereadSet[key]; ok {
		delete(t.rereadSet, key)
		t.rereadDone(splitKey(key, len(t.identity())))
		t.markDirty()
	}
}

// rereadsAll reports whether a full re-read is scheduled after the table's ranges.
func (t *table) rereadsAll() bool {
	n := len(t.ranges)
	return n > 1 && t.ranges[n-1].whole()
}

// whole reports whether the span covers the whole table and has not started.
func (s *span) whole() bool {
	return s.pages == nil && s.After == nil && s.To == nil && s.readAfter == nil && !s.ordered
}
