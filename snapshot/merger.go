package snapshot

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// Options of a Merger.
type Options struct {
	// ImpliedKeys means that the records of a table may have keys even if Table.Key is nil.
	ImpliedKeys bool
	ChunkRows   int
	ChunkBytes  int64
	Readers     int // concurrent orders; twice as many chunks may be in flight
	// Order is auto or physical if tables may be read by pages. Otherwise they are read by key. A read that has
	// sent rows keeps its order.
	Order string
	// SlotSnapshot is the MVCC snapshot at the slot's creation, or zero if unknown. Transactions that it does not
	// see are in the stream.
	SlotSnapshot MVCC
	// Delivered is the position at the restart. The changes resent up to there rebuild the record of passed
	// changes. Nothing is read until they have passed.
	Delivered checkpoint.Position
	// MaxPassed limits the tracked changes of the tables that are being read, and the tracked transactions. A change with
	// a long key counts as several. The tables that wait share as many again. 0 means DefaultMaxPassed.
	MaxPassed int
	// MaxAgain limits the keys of a table that wait for a re-read. Beyond it, the whole table is re-read. 0 means
	// DefaultMaxAgain.
	MaxAgain int
	// MaxInserted limits the tracked inserts of an outbox table. 0 means DefaultMaxInserted.
	MaxInserted int
	// Flushed delays every chunk until the commits that it sees are on the primary's disk. It is needed when
	// streaming from a standby: a crash of the primary may lose those commits without ending the stream.
	Flushed bool
	// Replica means that the readers have ReaderOptions.Replica.
	Replica bool
	// Skip lists the operations that produce no record, except in outbox tables.
	Skip []replication.Op
	// Skips, if not nil, reports whether another change produces no record. It must not return false for such a change.
	Skips func(c *replication.Change) bool
	// MaySkip, if not nil, reports whether Skips can be true for an update of a table.
	MaySkip func(Table) bool
	// FirstRows, if not nil, returns the SQL condition that limits a snapshot without a request, or "".
	FirstRows func(Table) string
	// Omits is passed on to the orders. A change without these columns is complete.
	Omits func(*replication.Relation) []int
	// HidesKey, if not nil, is Table.HiddenKey for a key that a read has found or stored.
	HidesKey func(table string, key []string) bool
	// FindRenamed, if not nil, returns the indexes of an outbox table's columns in rows that have other names for them,
	// or nil.
	FindRenamed func(rel *replication.Relation, names []string) []int
	// Discover, if not nil, is called once for each table that appears in the stream without having been added. It
	// returns false if the table should not be read. It is called again if such a table gets a key before its read.
	Discover func(rel *replication.Relation) (Table, checkpoint.TableProgress, bool)
}

// Verdict is the Merger's decision on a streamed change.
type Verdict uint8

// The verdicts.
const (
	// Emit means that the change is emitted now.
	Emit Verdict = iota
	// Drop means that the rows to be read already contain the change. Only for tables that are read whole.
	Drop
	// Hold means that the change is emitted after the table's rows. Only for tables that are read whole.
	Hold
	// Unsent means that an outbox insert precedes its table's publication, and is no event. The read sends its row.
	Unsent
)

// Row is a row to emit as a read or, if Truncate is set, the truncate before a re-read.
type Row struct {
	Table    uint32
	Relation *replication.Relation
	Tuple    replication.Tuple // valid until the next call of Next
	Time     time.Time
	Xmin     checkpoint.XID // the row's MVCC snapshot sees every lower xid of its database
	Truncate bool
	Outbox   bool
	// Restarts is set on a truncate if the read may have emitted rows before, and starts over.
	Restarts bool
}

// ErrReadInterrupted means that the connection was lost while a table was being read whole. The rows read so far
// are invalid. The caller must end the session, and the next one reads the table from the beginning.
var ErrReadInterrupted = errors.New("the connection was lost while reading a table in a single transaction")

// Merger merges chunks into the stream. It is pure: it has no I/O, clock or goroutine. A change has "passed" once
// it was given to Change.
//
// The goroutine that consumes the stream owns it, and calls in the order of events:
//
//   - Begin, Change and Reached for everything that the stream sends, including changes skipped as already
//     delivered;
//   - Saw and Arrived for the readers' results;
//   - Order for the next read, and Paused to learn whether the stream must pause;
//   - InsertAhead and ReachedAhead during such a pause, as long as NeedsLookAhead is true;
//   - Next for the rows to emit, only between source transactions.
//
// Invariants, for a change of transaction X and a chunk read under snapshot S:
//
//  1. If S sees X, the chunk's rows contain the change. They are only emitted once the stream has reached the
//     chunk's LSN, and so has passed X. A row is never followed by an older change.
//  2. If S does not see X, the change supersedes the row with its key, and the row is dropped from the chunk. That
//     happens immediately if the chunk is in memory, otherwise on arrival, using table.passed. X stays in
//     table.passed until every chunk that may still arrive is known to see it.
//  3. A superseding change that lacks a column gets it from the dropped row. If that row is not in memory, its key
//     is re-read before the table is done.
//  4. A skipped change supersedes nothing. If it changes the key, the new key is re-read.
type Merger struct {
	o           Options
	tables      map[uint32]*table
	queue       []*table // not done, in the order in which they are read; outbox tables first
	active      []*table // the queued tables that are being read
	ignored     map[uint32]bool
	dirty       []*table        // whose progress changed
	tracking    map[*table]bool // the queued tables that may have passed changes
	listedBytes int             // of the listed keys of all queued tables

	nextID      uint64
	nextWait    uint64
	outstanding map[uint64]*Order

	latest   MVCC           // the newest snapshot known
	covered  bool           // latest covers the slot's snapshot
	past     MVCC           // the newest snapshot whose visible transactions have all passed
	windows  []window       // snapshots newer than past
	start    checkpoint.LSN // of the stream
	reached  checkpoint.LSN // everything up to here has been sent
	ahead    checkpoint.LSN // see ReachedAhead
	xid      checkpoint.XID // of the open source transaction
	txn      checkpoint.XID // the same, as a chunk's Snapshot knows it: xid, or with a replica the commit LSN
	before   checkpoint.LSN // where it began
	open     bool
	changes  uint64     // numbers the changes of queued tables
	unseen   []passedAt // transactions that changed a queued table and that latest does not see
	overflow passedAt   // summary of those beyond MaxPassed: the largest xid and the first position

	failed     error     // why the Merger cannot continue
	clock      time.Time // the latest time passed in
	advancedAt time.Time // when a read last made progress
	pause      *pause
	nextPause  time.Time // the earliest time of the next pause
	recycled   []*Chunk
	row        Row
	lastChunk  *chunk // of row, for PutBack
	tuple      replication.Tuple
	scratch    []byte
}

// DefaultMaxPassed changes take about 50 MB. The limit is reached while the primary is unreachable, or if a replica
// lags by that many.
const DefaultMaxPassed = 500_000

// DefaultMaxAgain limits the keys to re-read that the checkpoint holds for a table.
const DefaultMaxAgain = 10_000

// passedAt is a transaction and the stream position before it.
type passedAt struct {
	xid     checkpoint.XID
	before  checkpoint.LSN
	changes uint64 // Merger.changes at that position
}

// window is a snapshot and the LSN at which all its visible transactions have passed.
type window struct {
	snapshot MVCC
	lsn      checkpoint.LSN
}

// pause is a pause of the stream for one table.
type pause struct {
	t     *table
	began time.Time // zero while a source transaction is still open
}

// NewMerger returns a Merger for a stream that starts at since.
func NewMerger(o Options, since checkpoint.LSN) *Merger {
	o.MaxPassed = cmp.Or(o.MaxPassed, DefaultMaxPassed)
	o.MaxAgain = cmp.Or(o.MaxAgain, DefaultMaxAgain)
	o.MaxInserted = cmp.Or(o.MaxInserted, DefaultMaxInserted)
	return &Merger{o: o, tables: map[uint32]*table{}, ignored: map[uint32]bool{}, outstanding: map[uint64]*Order{},
		tracking: map[*table]bool{}, start: since, reached: since}
}

// Add adds a table with its progress. A new table is pending if it is safe to read, or waiting if it needs Release
// first. A finished table may be added again for a request.
func (m *Merger) Add(def Table, p checkpoint.TableProgress) {
	if old := m.tables[def.OID]; old != nil {
		m.discardReads(old)
		m.dequeue(old)
		p.Paused = old.suspended && !old.removed // an automatic re-read does not overrule the operator
	}
	t := newTable(m, def, p)
	m.tables[def.OID] = t
	delete(m.ignored, def.OID)
	if p.State == checkpoint.TableDone {
		return
	}
	t.again.countIn(&m.listedBytes)
	m.nextWait++
	t.wait = Wait{OID: def.OID, Number: m.nextWait}
	t.since = m.reached
	t.early.complete = def.Outbox && m.reached == m.start && !m.open
	t.noteFirstInsert()
	if m.open {
		t.since = min(t.since, m.before)
	}
	at, _ := slices.BinarySearchFunc(m.queue, t.rank()+1,
		func(q *table, rank int) int { return cmp.Compare(q.queueRank, rank) })
	t.queueRank = t.rank()
	m.queue = slices.Insert(m.queue, at, t)
}

// Remove removes a table that was dropped or is no longer published or captured. Its progress is discarded, so it
// is read from the beginning if it returns.
func (m *Merger) Remove(oid uint32) {
	t := m.tables[oid]
	if t == nil {
		return
	}
	m.discardReads(t)
	m.dequeue(t)
	t.state, t.removed = checkpoint.TableDone, true
	t.markDirty()
}

// dequeue removes a table from the queue.
func (m *Merger) dequeue(t *table) {
	t.again.countIn(nil)
	delete(m.tracking, t)
	m.queue = slices.DeleteFunc(m.queue, func(q *table) bool { return q == t })
	m.active = slices.DeleteFunc(m.active, func(q *table) bool { return q == t })
	if m.pause != nil && m.pause.t == t {
		m.pause = nil
	}
	if len(m.queue) == 0 {
		m.unseen, m.overflow = nil, passedAt{}
	}
}

// discardReads cancels a table's orders and discards its chunks.
func (m *Merger) discardReads(t *table) {
	for _, o := range t.orders {
		o.cancelled.Store(true)
	}
	t.orders = nil
	for _, c := range t.chunks {
		m.recycle(c.Chunk)
	}
	t.chunks, t.replayed = nil, MVCC{}
	for i := range t.ranges {
		t.ranges[i].rewind()
	}
}

// Wait identifies one wait of a table for transactions to end. Each wait has its own number and set of
// transactions.
type Wait struct {
	OID    uint32
	Number uint64
}

// Release ends a wait, so that the table can be read. Call it when the transactions older than its publication
// change or request have ended.
func (m *Merger) Release(w Wait) {
	if t := m.tables[w.OID]; t != nil && t.wait == w && t.state == checkpoint.TableWaiting {
		t.state = checkpoint.TablePending
		t.markDirty()
	}
}

// Active reports whether any table is not done.
func (m *Merger) Active() bool { return len(m.queue) > 0 }

// Known returns a table's progress; false if it is not known.
func (m *Merger) Known(oid uint32) (checkpoint.TableProgress, bool) {
	t := m.tables[oid]
	if t == nil || t.unknown() {
		return checkpoint.TableProgress{}, false
	}
	return t.progress(), true
}

// Err returns an error if the Merger cannot continue after a Change.
func (m *Merger) Err() error { return m.failed }

// Begin opens a source transaction; before is the LSN up to which the stream has sent
// everything.
func (m *Merger) Begin(xid checkpoint.XID, before checkpoint.LSN) {
	m.xid, m.before, m.open = xid, before, true
}

// delivered reports whether the change was delivered before the restart.
func (m *Merger) delivered(c *replication.Change) bool {
	d := m.o.Delivered
	if c.Txn == nil {
		return false
	}
	return d.HasTransaction(c.Txn.CommitLSN) || c.Seq < d.Skip(c.Txn.CommitLSN)
}

// resending reports whether the stream is still resending delivered changes.
func (m *Merger) resending() bool {
	d := m.o.Delivered
	return m.reached < d.LSN || !d.Cut.IsZero() && m.reached <= d.Cut.CommitLSN
}

// Change handles a row change of the transaction that Begin opened. It fills unchanged TOAST values into c.New if a
// chunk in memory has them.
func (m *Merger) Change(c *replication.Change) Verdict {
	t := m.tables[c.Relation.OID]
	if t == nil && m.o.Discover != nil && !m.ignored[c.Relation.OID] || t != nil && t.gainsKey(c.Relation) {
		t = m.discover(c.Relation)
	}
	if t == nil || t.state == checkpoint.TableDone {
		return Emit
	}
	if t.def.Outbox && c.Op == replication.OpCreate && !t.passInsert(c) {
		return Unsent
	}
	if n := len(m.unseen); !m.latest.Sees(m.xid) && (n == 0 || m.unseen[n-1].xid != m.xid) {
		if n >= m.o.MaxPassed {
			// Too many to track individually. They are released together, once all are visible.
			if m.overflow.xid == 0 {
				m.overflow.before, m.overflow.changes = m.before, m.changes
			}
			m.overflow.xid = max(m.overflow.xid, m.xid)
		} else {
			m.unseen = append(m.unseen, passedAt{m.xid, m.before, m.changes})
		}
	}
	if m.txn = m.xid; m.o.Replica {
		m.txn = checkpoint.XID(c.Txn.CommitLSN)
	}
	m.changes++
	t.newest, t.again.completed = max(t.newest, m.txn), nil
	t.supersedes = false
	if t.truncateDue && len(t.chunks) > 0 && !t.chunks[0].Snapshot.Sees(m.txn) {
		t.firstOutdated = true
	}
	if !t.def.Outbox && (slices.Contains(m.o.Skip, c.Op) || m.o.Skips != nil && m.o.Skips(c)) {
		t.skipped(c)
		return Emit // the router counts it
	}
	if t.whole {
		return t.wholeChange(c)
	}
	t.change(c)
	return Emit
}

// discover adds a table that the stream has introduced, if it should be read. It returns the table, or nil.
func (m *Merger) discover(rel *replication.Relation) *table {
	def, p, ok := m.o.Discover(rel)
	switch known := m.tables[rel.OID]; {
	case ok:
		m.Add(def, p)
		t := m.tables[rel.OID]
		t.streamedKeyless = def.Whole && def.Key == nil
		t.markDirty()
	case known != nil:
		known.streamedKeyless = false
	default:
		m.ignored[rel.OID] = true
	}
	return m.tables[rel.OID]
}

// Reached records that the stream has sent everything that ends at or before lsn, and that no source transaction is
// open.
func (m *Merger) Reached(lsn checkpoint.LSN) {
	wasResending := m.resending()
	m.open = false
	m.reached = max(m.reached, lsn)
	if wasResending && !m.resending() {
		for _, t := range m.queue {
			if t.noteFirstInsert() {
				t.markDirty()
			}
		}
	}
	m.closeWindows()
}

// closeWindows closes the windows whose LSN the stream has reached.
func (m *Merger) closeWindows() {
	n := 0
	for n < len(m.windows) && m.windows[n].lsn <= m.reached {
		m.past = m.windows[n].snapshot
		n++
	}
	m.windows = slices.Delete(m.windows, 0, n)
}

// openWindow records the window of a chunk.
func (m *Merger) openWindow(s MVCC, lsn checkpoint.LSN) {
	newest := m.past
	if n := len(m.windows); n > 0 {
		newest = m.windows[n-1].snapshot
	}
	if lsn == 0 || !later(s, newest) {
		return
	}
	m.windows = append(m.windows, window{s, lsn})
	m.closeWindows()
}

// hasPassed reports whether every transaction that s sees has passed. lsn is at or after the end of their commit
// records. It is also enough that a snapshot covering s has passed. So on an idle server, which flushes WAL late,
// only one chunk waits for the flush. A replica's snapshot may see more than s says, so it opens no window.
func (m *Merger) hasPassed(s MVCC, lsn checkpoint.LSN) bool {
	return m.reached >= lsn || m.past.Covers(s)
}

// Saw records an MVCC snapshot of the primary. It may come from any connection and any time.
func (m *Merger) Saw(s MVCC) {
	if later(s, m.latest) {
		m.latest = s
	}
	m.covered = m.covered || m.latest.Covers(m.o.SlotSnapshot)
	m.unseen = slices.DeleteFunc(m.unseen, func(p passedAt) bool { return m.latest.Sees(p.xid) })
	if m.latest.Xmin > m.overflow.xid {
		m.overflow = passedAt{}
	}
	for t := range m.tracking {
		if t.prune(); len(t.passed) == 0 {
			delete(m.tracking, t)
		}
	}
}

// later reports whether a was taken after b. A visible transaction never becomes invisible.
func later(a, b MVCC) bool {
	if a.Xmax != b.Xmax {
		return a.Xmax > b.Xmax
	}
	if a.Xmin != b.Xmin {
		return a.Xmin > b.Xmin
	}
	return len(a.Running) < len(b.Running)
}

// Arrived handles the result of an order. The Merger owns the chunk until Recycle returns it.
func (m *Merger) Arrived(c *Chunk, now time.Time) error {
	m.clock = now
	o := c.Order
	last := o.Kind != OrderWhole || c.Last || c.Err != nil || c.Gone || c.Broken
	if last {
		delete(m.outstanding, o.ID)
	}
	t := m.tables[o.Table.OID]
	if t != nil && last {
		t.orders = slices.DeleteFunc(t.orders, func(q *Order) bool { return q == o })
	}
	if o.Cancelled() || t == nil {
		m.recycle(c)
		return nil
	}
	if c.Err != nil {
		m.recycle(c)
		return fmt.Errorf("read table %s: %w", o.Table, c.Err)
	}
	if c.Broken {
		m.recycle(c)
		return fmt.Errorf("read table %s: %w", o.Table, ErrReadInterrupted)
	}
	if c.Gone {
		m.recycle(c)
		m.Remove(o.Table.OID)
		return nil
	}
	t.databaseXmin = max(t.databaseXmin, o.databaseXmin)
	if m.o.Replica {
		if later(c.Snapshot, t.replayed) {
			t.replayed = c.Snapshot
		}
		if o.floor.IsZero() { // the order was only to catch up
			m.recycle(c)
			return nil
		}
		defer t.prune()
	} else if !c.Snapshot.IsZero() {
		m.openWindow(c.Snapshot, c.LSN)
		defer m.Saw(c.Snapshot)
	}
	if !m.o.Replica && (o.Kind != OrderPlan || o.End) && !c.Snapshot.Covers(m.o.SlotSnapshot) {
		// A transaction that committed before the slot was created is not in the stream. It is not visible yet
		// either, because it waits for a synchronous standby.
		t.discardStale(c, now)
		return nil
	}
	switch o.Kind {
	case OrderPlan:
		if t.whole {
			t.rehearsed(c, now)
		} else {
			t.planned(c)
		}
		m.recycle(c)
	case OrderRange, OrderKeys:
		t.arrived(c, now)
	case OrderWhole, OrderSnapshot:
		t.wholeArrived(c, now)
	default:
		return fmt.Errorf("read table %s: unknown read order kind %d", o.Table, o.Kind)
	}
	return nil
}

func (m *Merger) recycle(c *Chunk) { m.recycled = append(m.recycled, c) }

// Recycle returns a chunk that is no longer used, or nil.
func (m *Merger) Recycle() *Chunk {
	n := len(m.recycled)
	if n == 0 {
		return nil
	}
	c := m.recycled[n-1]
	m.recycled = m.recycled[:n-1]
	return c
}

// Next returns the next row to emit, in the order of its range. Call it only between source transactions.
// Progress counts the returned rows as delivered.
func (m *Merger) Next() (*Row, bool) {
	if m.open {
		return nil, false
	}
	backlog := m.backlog()
	for _, t := range m.active {
		if backlog && !t.inBacklog() {
			continue
		}
		if t.next(&m.row) {
			return &m.row, true
		}
	}
	for i := 0; i < len(m.active); i++ {
		if t := m.active[i]; t.finished() {
			t.finish()
			m.dequeue(t)
			i--
		}
	}
	m.takeTurns()
	return nil, false
}

// Released returns a table whose held changes may now be emitted. The caller emits them and then calls HeldOut,
// which completes the table's progress.
func (m *Merger) Released() (oid uint32, ok bool) {
	for _, t := range m.active {
		if t.whole && t.rowsEmitted {
			return t.def.OID, true
		}
	}
	return 0, false
}

// HeldOut records that all held changes of the table have been emitted.
func (m *Merger) HeldOut(oid uint32) {
	if t := m.tables[oid]; t != nil && t.rowsEmitted {
		t.finish()
		m.dequeue(t)
	}
}
