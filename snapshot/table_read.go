package snapshot

import (
	"maps"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
)

// order returns the table's next read order, or nil.
func (t *table) order(now time.Time) *Order {
	if now.Before(t.retryAt) {
		return nil
	}
	t.retryAt = time.Time{}
	switch t.state {
	case checkpoint.TablePending, checkpoint.TableReading:
	default:
		return nil
	}
	if t.pauses.rehearses {
		return t.rehearsalOrder(now)
	}
	if t.behind() {
		return t.catchUpOrder(now)
	}
	if t.whole {
		return t.wholeOrder()
	}
	if t.key == nil {
		return t.planOrder(now)
	}
	if t.truncateDue && len(t.orders)+len(t.chunks) > 0 {
		return nil // the truncate waits for one chunk, and the others for the truncate
	}
	if t.readsPages() && t.rereadsAll() {
		t.readByKey() // in physical order, the keys could overflow again and again
		return t.order(now)
	}
	for i, s := range t.ranges {
		if s.ordered || s.fullyRead || t.inMemoryOf(s) >= 2 {
			continue
		}
		if i > 0 && s.whole() {
			continue // a full re-read runs alone, after the other ranges
		}
		if !s.begun && s.whole() {
			t.requireMoves() // this read may replace too many single keys
		}
		s.ordered, s.begun = true, true
		o := &Order{Kind: OrderRange, Key: t.key, After: s.readAfter, To: s.To, span: s, keyOrder: t.keyOrder}
		o.ceiling, o.ranks = t.ceiling, t.ranks
		if s.readAfter != nil {
			t.fixRest(o, s)
		}
		if s.pages != nil {
			o.Pages = t.nextPages(i)
		}
		t.limits(o)
		if t.sent.on {
			o.Xmin, o.Since = true, t.m.o.SlotSnapshot
		}
		return o
	}
	if len(t.ranges) == 0 && t.mayReread(now) {
		return t.rereadOrder(true)
	}
	return nil
}

func (t *table) limits(o *Order) {
	o.Rows, o.Bytes = t.m.o.ChunkRows, t.m.o.ChunkBytes
	o.Xmin = t.inBacklog()
	o.Flushed = o.Xmin || t.m.o.Flushed
}

func (t *table) planOrder(now time.Time) *Order {
	if len(t.orders) > 0 {
		return nil
	}
	o := &Order{Kind: OrderPlan, Pieces: 1, End: t.def.Outbox, asksCeiling: t.beginning.bySequence}
	if t.def.Estimate >= int64(splitFrom*t.m.o.ChunkRows) && !t.def.Outbox {
		o.Pieces = t.m.o.Readers
	}
	if t.mayReadPages() {
		o.order = t.m.o.Order
	}
	if t.began.IsZero() {
		t.began = now
	}
	return o
}

// planned handles the result of an OrderPlan and splits the table into ranges.
func (t *table) planned(c *Chunk) {
	if t.onlyKeys != nil {
		t.plannedKeys(c)
		return
	}
	if c.Shape.Estimate >= 0 {
		t.def.Estimate = c.Shape.Estimate
	}
	if c.Shape.Whole || len(c.Shape.Key) == 0 {
		t.becomeWhole()
		return
	}
	former := t.identity()
	t.key, t.keyOrder, t.shape = c.Shape.names(), c.keyOrder, c.Shape.Relation
	otherWidth := func(key []string) bool { return len(key) != len(former) }
	if !slices.Equal(former, t.identity()) || slices.ContainsFunc(t.again.keys(), otherWidth) {
		t.forgetKeys() // the key has changed, maybe since the checkpoint
	}
	t.ranges, t.ceiling, t.ranks = nil, c.ceiling, c.ranks
	var after []string
	for _, k := range c.Splits {
		t.ranges = append(t.ranges, &span{Range: checkpoint.Range{After: after, To: k}, readAfter: after})
		after = k
	}
	if c.Pages != nil {
		t.ranges = pageSpans(checkpoint.PageRange{})
	} else if !c.Order.End || c.End != nil {
		t.ranges = append(t.ranges, &span{Range: checkpoint.Range{After: after, To: c.End}, readAfter: after})
	}
	if !t.truncateDue {
		t.state = checkpoint.TableReading
		t.markDirty()
		t.rereadMoved(c.Snapshot)
		t.finishRanges()
	}
}

// rereadMoved schedules re-reads for the rows that were moved without a complete record before the first chunk. It
// skips those that the plan's snapshot sees, because every chunk is at least as new. Chunks must see the changes
// whose keys are unknown.
func (t *table) rereadMoved(plan MVCC) {
	t.requireWhere(func(passedChange) bool { return false })
	for _, x := range slices.Sorted(maps.Keys(t.passed)) {
		if plan.Sees(x) {
			continue
		}
		for i, e := range t.passed[x].changes {
			if t.readsPages() {
				e.moved = e.incomplete || e.skipped
			}
			if e.moved {
				t.passed[x].changes[i].moved = true // for requireMoves
				t.addReread(e.key, false)
			}
		}
	}
}

// names returns the names of the key columns.
func (s *Shape) names() []string {
	names := make([]string, len(s.Key))
	for i, at := range s.Key {
		names[i] = s.Relation.Columns[at].Name
	}
	return names
}

// startOver restarts the table's snapshot because its key changed.
func (t *table) startOver() {
	t.m.discardReads(t)
	t.key, t.ranges = nil, nil
	t.forgetKeys()
	t.state, t.resumed = checkpoint.TablePending, false
	t.markDirty()
	t.startsOver(causeKeyChanged)
}

// forgetKeys gives up what was tracked under a former key. Chunks must then see all that has passed.
func (t *table) forgetKeys() {
	t.again.clear()
	t.sent = sent{}
	t.requireAll()
}

func (t *table) inMemoryOf(s *span) int {
	n := 0
	for _, ch := range t.chunks {
		if ch.Order.span == s {
			n++
		}
	}
	return n
}

// arrived handles the result of an OrderRange or OrderKeys. It drops the rows that passed changes have superseded.
func (t *table) arrived(c *Chunk, now time.Time) {
	o := c.Order
	if o.span != nil {
		o.span.ordered = false
	}
	if c.Shape.Whole || !slices.Equal(c.Shape.names(), t.key) || !sortsAlike(o.keyOrder, c.keyOrder) {
		t.m.recycle(c)
		t.startOver()
		return
	}
	if t.keyOrder == "" {
		t.keyOrder = c.keyOrder
	}
	required, unknown := t.missing(c)
	if required == 0 && o.Kind == OrderRange && !o.pins {
		required = t.await(unknown, c.Snapshot)
	}
	if required != 0 {
		t.retryWith(required, c, now)
		return
	}
	if !o.Since.IsZero() && !c.Unbroken {
		t.sent = sent{}
		t.markDirty()
	}
	ch := newChunk(c)
	t.applyPassed(ch, unknown != 0)
	t.distinguish(c)
	if o.Kind == OrderKeys { // ahead of the ranges, or the keys would pile up behind them
		t.rereadArrived(ch, now)
		t.chunks = slices.Insert(t.chunks, 0, ch)
		return
	}
	if s := o.span; s != nil {
		if n := c.Rows.Len(); n > 0 && s.pages != nil {
			s.readFrom = c.places[n-1] + 1
		} else if n > 0 {
			s.readAfter = ch.keyOf(n - 1)
		}
		s.fullyRead = c.Last
		t.pinnedArrived(c)
		if o.End {
			s.end = c.End
		}
	}
	t.chunks = append(t.chunks, ch)
}

// await returns the transaction for which a range's chunk is read again, or 0. unknown is the newest with unknown keys
// that s lacks. One wait gets past a single large transaction. If others follow, the chunk is used for its keys.
func (t *table) await(unknown checkpoint.XID, s MVCC) checkpoint.XID {
	if unknown == 0 || t.awaited == 0 {
		t.awaited = unknown
	}
	if s.Sees(t.awaited) {
		return 0
	}
	return t.awaited
}

// applyPassed applies the passed changes that a new chunk does not see. unknown means that some of their keys are.
func (t *table) applyPassed(ch *chunk, unknown bool) {
	if unknown {
		ch.states = slices.Repeat([]rowState{rowOwed}, ch.Rows.Len())
		t.firstOutdated = t.truncateDue
	}
	for x, p := range t.passed {
		if ch.Snapshot.Sees(x) {
			continue
		}
		t.firstOutdated = t.truncateDue
		if p.truncated {
			ch.dropAll()
		}
		for _, e := range p.changes {
			ch.supersede(e)
		}
	}
	t.inserted.dropFrom(ch)
}

// retryWith discards a chunk that lacks the transaction x. On a replica, later orders wait for x. Their readers then
// report one that stays behind, instead of reading the same rows again and again.
func (t *table) retryWith(x checkpoint.XID, c *Chunk, now time.Time) {
	if s := committedBefore(checkpoint.LSN(x) + 1); t.m.o.Replica && later(s, t.replayed) {
		t.replayed = s
	}
	t.discardStale(c, now)
}

// discardStale discards a chunk whose snapshot is too old, and schedules a retry.
func (t *table) discardStale(c *Chunk, now time.Time) {
	if c.Order.span != nil {
		c.Order.span.ordered = false
	}
	if c.Order.Kind == OrderWhole {
		c.Order.cancelled.Store(true)
		t.orders, t.probed = nil, false
	}
	t.retryAt = now.Add(retryAfter)
	t.headway.refused = true
	t.m.recycle(c)
}

// next sets row to the table's next row to emit, and reports whether there is one.
func (t *table) next(row *Row) bool {
	if t.truncateDue && t.mayTruncate() {
		t.truncateDue = false
		t.state = checkpoint.TableReading
		t.markDirty()
		t.m.endPause(t, t.m.clock)
		// The truncate erases all earlier changes, so the chunks must contain their effects.
		t.requireAll()
		t.again.clear()
		if t.firstOutdated && !t.whole {
			t.m.discardReads(t)
		}
		*row = Row{Table: t.def.OID, Relation: t.shape, Truncate: true, Outbox: t.def.Outbox, Time: t.began}
		row.Restarts = !t.emitBefore || t.rows > 0
		return true
	}
	for {
		at := slices.IndexFunc(t.chunks, t.ready)
		if at < 0 {
			return false
		}
		ch := t.chunks[at]
		if s := ch.Order.span; s != nil {
			s.last = ch
		}
		if ch.cursor == ch.Rows.Len() {
			t.finishChunk(at)
		} else if t.takeRow(ch) {
			t.rows++
			t.m.lastChunk = ch
			*row = Row{Table: t.def.OID, Relation: ch.Shape.Relation, Tuple: t.m.tuple, Time: ch.Time,
				Xmin: ch.rowXmin(), Outbox: t.def.Outbox}
			return true
		}
	}
}

// ready reports whether the chunk's cursor may advance.
func (t *table) ready(ch *chunk) bool {
	if !t.mayEmit(ch) || t.waitsForRoom(ch) || t.waitsForLookAhead(ch) {
		return false
	}
	return ch.Order.span == nil || ch.first(t.chunks[:slices.Index(t.chunks, ch)])
}

// waitsForRoom reports whether a range's next row must be listed, and the list has no room for it.
func (t *table) waitsForRoom(ch *chunk) bool {
	return ch.Order.span != nil && ch.cursor < ch.Rows.Len() && ch.state(ch.cursor) == rowOwed && t.crowded()
}

// takeRow advances the chunk's cursor by one row. If that row is to be emitted, it sets Merger.tuple and returns true.
func (t *table) takeRow(ch *chunk) bool {
	i := ch.cursor
	ch.cursor++
	t.markDirty()
	if ch.Order.Kind != OrderKeys {
		t.stepped()
		t.headway.covered++
	} else if r, asked := ch.asked[ch.joinedKey(i)]; asked { // otherwise the key has another spelling, like 1.0 for 1
		return t.takeReread(ch, i, r)
	}
	switch state := ch.state(i); {
	case state == rowDropped, t.skipSent(ch, i), t.deferRow(ch, i):
		return false
	case state == rowOwed:
		t.addReread(ch.joinedKey(i), true)
		return false
	}
	t.m.tuple = ch.Rows.Tuple(i, t.m.tuple)
	return true
}

// takeReread is takeRow for the row of a listed key.
func (t *table) takeReread(ch *chunk, i int, r *reread) bool {
	if !ch.answers(r) {
		return false
	}
	t.m.tuple = ch.Rows.Tuple(i, t.m.tuple)
	r.apply(t.m.tuple, ch.Snapshot)
	t.rereadDone(r)
	return true
}

// first reports whether no chunk of the same range precedes this one.
func (ch *chunk) first(before []*chunk) bool {
	return !slices.ContainsFunc(before, func(b *chunk) bool { return b.Order.span == ch.Order.span })
}

// mayEmit reports whether all transactions that the chunk sees have passed.
func (t *table) mayEmit(ch *chunk) bool {
	if t.inBacklog() {
		return true // its rows are older than the stream
	}
	if t.whole {
		return t.m.hasPassed(t.snapshot, t.upTo)
	}
	return t.m.hasPassed(ch.Snapshot, ch.LSN)
}

// finishChunk releases a chunk after its last row was emitted.
func (t *table) finishChunk(i int) {
	ch := t.chunks[i]
	t.chunks, t.m.lastChunk = slices.Delete(t.chunks, i, i+1), nil
	t.markDirty()
	switch s := ch.Order.span; {
	case s != nil:
		s.advance()
		s.last = nil
		t.stepped()
		t.again.rows, t.again.bytes = 0, 0
		if ch.Pages != nil {
			t.openFile(s, *ch.Pages)
		}
		if ch.Last {
			t.ranges = slices.DeleteFunc(t.ranges, func(r *span) bool { return r == s })
			t.finishRanges()
		}
	case ch.Order.Kind == OrderKeys:
		t.finishReread(ch)
	case t.whole && ch.Last:
		t.rowsEmitted = true
	}
	t.m.recycle(ch.Chunk)
}

// finishRanges moves an outbox table on to its listed keys once all ranges are read.
func (t *table) finishRanges() {
	if len(t.ranges) > 0 {
		return
	}
	t.inserted = inserted{} // from here on, an insert takes its key off the list
	if t.inBacklog() {
		t.endBacklog()
	}
}

// finished reports whether nothing is left to do.
func (t *table) finished() bool {
	return !t.whole && t.state == checkpoint.TableReading && t.key != nil && len(t.ranges) == 0 &&
		t.again.len() == 0 && !t.awaitsStream() &&
		len(t.orders) == 0 && len(t.chunks) == 0 && !t.truncateDue
}

func (t *table) finish() {
	t.state = checkpoint.TableDone
	t.markDirty()
	t.again.countIn(nil)
	t.key, t.ranges, t.again = nil, nil, rereading{}
	t.passed, t.inserted, t.sent, t.request = nil, inserted{}, sent{}, nil
}
