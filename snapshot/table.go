package snapshot

import (
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

const (
	// retryAfter is the delay before retrying a read whose snapshot was too old.
	retryAfter = 100 * time.Millisecond
	// splitFrom is the table size, in chunks, from which several ranges are read concurrently.
	splitFrom = 16
)

// table is one table's snapshot.
type table struct {
	m     *Merger
	def   Table
	state checkpoint.TableState
	whole bool // read in one piece: see whole.go

	key      []string // key columns of the ranges and chunks; nil before the plan
	keyOrder string   // see sortsAlike
	ceiling  string   // TableProgress.Newest
	ranks    ranks    // sort before key
	ranges   []*span
	again    rereading
	rows     int64
	began    time.Time
	request  *checkpoint.Request
	// beside means that the stream waits for this outbox table's backlog only if beginning.holds is set.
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
	history
	inserted  inserted     // of an outbox table
	early     earlyInserts // of an outbox table
	beginning beginning    // of an outbox table
	sent      sent

	truncateDue bool // emit a truncate before the first row
	// firstOutdated means that a change has passed that the chunk before the truncate may not see.
	firstOutdated bool
	emitBefore    bool // emit changes before the truncate, because consumers have the table
	shape         *replication.Relation
	retryAt       time.Time
	supersedes    bool // the current change has dropped its rows from the chunks; see Merger.NotSent
	headway       headway
	growth        growth
	omitted       omittedColumns
	rewritten     uint32         // the last leaf whose file was replaced during its read
	databaseXmin  checkpoint.XID // see xmin.go
	keyIndex      keyCache
	chunkTime     time.Time // see distinguish
	mayRepeat     bool      // likewise

	// For tables that are read whole.
	snapshot    MVCC
	upTo        checkpoint.LSN // where the WAL ended at the snapshot
	own         MVCC           // the snapshot as the server reports it
	pauses      pauses
	opened      bool // snapshot is known
	rowsEmitted bool // the last row was emitted
	holdAll     bool // a change is held that no later one may overtake
	probed      bool // in this pause a snapshot has seen everything that has passed
	// streamedKeyless means that the table is read whole only because its first change in the stream had no key.
	streamedKeyless bool
}

// span is a range of keys or pages whose chunks are read sequentially.
type span struct {
	checkpoint.Range
	pages     *checkpoint.PageRange // if not nil, it replaces Range, and readFrom replaces readAfter
	readFrom  uint64
	readAfter []string // the last key that was read, delivered or not
	// end replaces a To of nil once it is known. Greater keys are newer than the read, and in the stream.
	end       []string
	pinned    *pinnedKeys // for the next order; nil: any key
	pinning   *keyFile    // for the next order, until all keys are pinned
	begun     bool        // it has had an order
	ordered   bool
	fullyRead bool   // the last chunk has arrived
	last      *chunk // the chunk being emitted; its cursor determines After
}

// rewind forgets what was read and not delivered.
func (s *span) rewind() {
	s.advance()
	s.readAfter, s.ordered, s.fullyRead, s.last = s.After, false, false, nil
	s.pinned, s.pinning = nil, nil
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
		m: m, def: def, state: p.State, whole: def.Whole, key: p.Key, keyOrder: p.KeyOrder,
		rows: p.Rows, began: p.Began, request: p.Request, beside: p.Beside, ceiling: p.Newest, ranks: p.Ranks,
		early:     earlyInserts{unpublished: p.Unpublished, first: p.FirstInsert, passed: noInsert},
		history:   history{passed: map[checkpoint.XID]*passed{}},
		suspended: p.Paused && p.State != checkpoint.TableDone && !def.Outbox, cancelled: p.Cancelled,
	}
	for _, key := range p.Again {
		t.list(joinKey(key), key, true)
	}
	for _, r := range p.Ranges {
		t.ranges = append(t.ranges, &span{Range: r, readAfter: r.After})
	}
	if len(p.Pages) > 0 && t.mayResumePages() {
		t.ranges = pageSpans(p.Pages...)
	}
	switch reading := p.State == checkpoint.TableReading; {
	case reading && !t.whole && !p.Whole:
		t.resumed = true // continue after the last delivered key
	case reading:
		// A whole read starts over after a restart. So does a table that gained or lost its key.
		t.state = checkpoint.TablePending
		t.key, t.ranges, t.rows = nil, nil, 0
		t.again.clear()
		t.truncateDue = true
		t.whole = t.whole || t.mayLeaveRowsOut()
	default:
		t.truncateDue = p.Request != nil && (p.Request.Replace || t.whole)
		t.emitBefore = t.truncateDue
	}
	t.headway.covered = t.rows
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
	p.Again = append(t.again.keys(), t.sent.partly...) // before the first chunk, too
	if t.state != checkpoint.TableReading {
		return p
	}
	p.Key, p.KeyOrder, p.Newest = t.key, t.keyOrder, t.ceiling
	for _, s := range t.ranges {
		s.advance()
		if s.pages == nil {
			p.Ranges = append(p.Ranges, s.Range)
		} else if !t.rereadsAll() {
			p.Pages = append(p.Pages, *s.pages)
		}
	}
	if p.Ranges != nil {
		p.Ranks = t.ranks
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
	if t.owesTruncate() {
		p = startingOver(p)
	}
	if p.Request != nil && len(p.Request.Parts) > 0 {
		p.Request = new(*p.Request)
		p.Request.Where = replication.InParts(p.Request.Parts)
	}
	if !t.hasHiddenKey() {
		return p
	}
	if p.Again = nil; p.State == checkpoint.TableReading && !p.Whole {
		if onlyCompletes := t.resumed && len(p.Ranges) == 0 && p.Request == nil; !onlyCompletes {
			p.Key, p.Rows = nil, 0 // see tablestate.LostKeys
		}
		p.State, p.Ranges, p.Pages, p.Newest, p.Ranks = checkpoint.TablePending, nil, nil, "", nil
	}
	return p
}

// hasHiddenKey reports whether the key by which the table is read has hidden columns. The table may have had another
// key, or none, when it was added:
//
//	ALTER TABLE a DROP CONSTRAINT a_pkey; /* a start */ ALTER TABLE a ADD PRIMARY KEY (email)
func (t *table) hasHiddenKey() bool {
	if t.def.HiddenKey {
		return true
	}
	hides := t.m.o.HidesKey
	if hides == nil || t.def.Outbox { // an outbox is read in an order of its own
		return false
	}
	return hides(t.def.String(), t.key)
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

// whole reports whether the span covers the whole table and has not started.
func (s *span) whole() bool {
	return s.pages == nil && s.After == nil && s.To == nil && s.readAfter == nil && !s.ordered
}
