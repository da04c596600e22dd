package snapshot

import (
	"cmp"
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
		s.ordered = true
		o := &Order{Kind: OrderRange, Key: t.key, After: s.readAfter, To: s.To, span: s}
		if s.pages != nil {
			o.Pages = t.nextPages(i)
		}
		t.limits(o)
		if t.sent.on {
			o.Xmin, o.Since = true, t.m.o.SlotSnapshot
		}
		return o
	}
	if len(t.ranges) == 0 && len(t.rereadKeys) > 0 && t.m.pausedFor(t) && len(t.orders) == 0 && len(t.chunks) == 0 {
		return t.rereadOrder()
	}
	return nil
}

func (t *table) rereadOrder() *Order {
	n := min(len(t.rereadKeys), cmp.Or(t.rereadLimit, rereadsPerOrder))
	o := &Order{Kind: OrderKeys, Key: t.identity(), Keys: slices.Clone(t.rereadKeys[:n])}
	t.limits(o)
	return o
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
	o := &Order{Kind: OrderPlan, Pieces: 1, End: t.def.Outbox}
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
	t.key, t.shape = c.Shape.names(), c.Shape.Relation
	if !slices.Equal(former, t.identity()) || len(t.rereadKeys) > 0 && len(t.rereadKeys[0]) != len(former) {
		t.forgetKeys() // the key has changed, maybe since the checkpoint
	}
	t.ranges = nil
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
// skips those that the plan's snapshot sees, because every chunk is at least as new.
func (t *table) rereadMoved(plan MVCC) {
	columns := len(t.identity())
	for x, p := range t.passed {
		for i := range p.changes {
			if e := &p.changes[i]; !plan.Sees(x) && (e.moved || t.readsPages() && (e.incomplete || e.skipped)) {
				t.addReread(splitKey(e.key, columns))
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
func (t *table) startOver(now time.Time) {
	t.m.discardReads(t)
	t.key, t.ranges = nil, nil
	t.forgetKeys()
	t.state, t.resumed = checkpoint.TablePending, false
	t.markDirty()
	t.m.endPause(t, now)
}

// forgetKeys gives up what was tracked under a former key. Chunks must then see all that has passed.
func (t *table) forgetKeys() {
	t.rereadKeys, t.sent = nil, sent{}
	for _, p := range t.passed {
		t.requireVisible(p)
	}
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
	if c.Shape.Whole || !slices.Equal(c.Shape.names(), t.key) {
		t.m.recycle(c)
		t.startOver(now)
		return
	}
	if t.tooOld(c.Snapshot) {
		t.retryWith(t.overflow, c, now)
		return
	}
	if !o.Since.IsZero() && !c.Unbroken {
		t.sent = sent{}
		t.markDirty()
	}
	ch := newChunk(c)
	// A read of all keys may replace too many single ones. It can only replace those whose moves it sees.
	readsAll := o.Kind == OrderRange && o.Pages == nil && o.After == nil && o.To == nil
	for x, p := range t.passed {
		if c.Snapshot.Sees(x) {
			continue
		}
		if p.mustBeVisible {
			t.retryWith(x, c, now)
			return
		}
		t.firstOutdated = t.truncateDue
		if p.truncated {
			ch.dropAll()
		}
		for _, e := range p.changes {
			if t.supersede(ch, e); e.moved && readsAll {
				t.addReread(splitKey(e.key, len(t.identity())))
			}
			if o.Kind == OrderKeys { // c does not see the latest change of these keys
				ch.unresolved[e.key] = true
				ch.unresolved[e.old] = true
			}
		}
	}
	t.inserted.dropFrom(ch)
	if o.Kind == OrderKeys && !o.early && !t.rereadArrived(ch, now) {
		t.m.recycle(c)
		return
	}
	if o.Pages != nil || !t.chunkTime.IsZero() {
		t.distinguish(c)
	}
	if o.early { // ahead of the pages, or the keys would pile up behind them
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
	}
	t.chunks = append(t.chunks, ch)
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
	t.m.recycle(c)
}

// supersede drops the rows that a passed change has superseded.
func (t *table) supersede(ch *chunk, e passedChange) {
	if e.skipped {
		return
	}
	old := e.old
	if old == "" {
		old = e.key
	}
	if e.incomplete && ch.has(e.key) {
		// The change was emitted without a column that only this row has.
		t.addReread(splitKey(e.key, len(t.identity())))
	}
	ch.drop(old)
	if e.key != "" && e.key != old {
		ch.drop(e.key)
	}
}

// rereadArrived reports whether a chunk of re-read keys is usable: it must see all passed changes of those keys.
// Otherwise the keys that it does resolve are requested again on their own, during the same pause.
func (t *table) rereadArrived(ch *chunk, now time.Time) bool {
	stuck := func(k []string) bool { return ch.unresolved[joinKey(k)] }
	asked := ch.Order.Keys
	if !slices.ContainsFunc(asked, stuck) {
		t.rereadLimit, t.failures = 0, 0
		t.m.endPause(t, now)
		return true
	}
	var first, last [][]string
	for _, k := range t.rereadKeys {
		if stuck(k) {
			last = append(last, k)
		} else {
			first = append(first, k)
		}
	}
	t.rereadLimit = len(slices.DeleteFunc(slices.Clone(asked), stuck))
	t.rereadKeys = append(first, last...)
	if t.rereadLimit == 0 {
		t.retryAt = now.Add(retryAfter / 4)
	}
	return false
}

// wantsPause reports whether the stream must pause for this table.
func (t *table) wantsPause(now time.Time) bool {
	if now.Before(t.retryAt) || t.behind() || t.state != checkpoint.TablePending && t.state != checkpoint.TableReading {
		return false
	}
	if t.whole {
		return !t.opened && len(t.orders) == 0
	}
	return t.key != nil && len(t.ranges) == 0 && len(t.rereadKeys) > 0 && len(t.orders) == 0 && len(t.chunks) == 0
}

// pauseFailed postpones a read that did not get a recent enough snapshot during the pause.
func (t *table) pauseFailed(now time.Time) {
	for _, o := range t.orders {
		o.cancelled.Store(true)
	}
	t.orders = nil
	t.probed, t.replayed = false, MVCC{} // the stream does not pause again for a replica that is away
	t.failures++
	t.retryAt = now.Add(min(pauseAfter<<min(t.failures, 10), maxPauseAfter))
}

// next sets row to the table's next row to emit, and reports whether there is one.
func (t *table) next(row *Row) bool {
	if t.truncateDue && t.mayTruncate() {
		t.truncateDue = false
		t.state = checkpoint.TableReading
		t.markDirty()
		t.m.endPause(t, t.m.clock)
		// The truncate erases all earlier changes, so the chunks must contain their effects.
		for _, p := range t.passed {
			t.requireVisible(p)
		}
		if t.rereadKeys = nil; t.firstOutdated && !t.whole {
			t.m.discardReads(t)
		}
		*row = Row{Table: t.def.OID, Relation: t.shape, Truncate: true, Outbox: t.def.Outbox, Time: t.began}
		row.Restarts = !t.emitBefore || t.rows > 0
		return true
	}
chunks:
	for len(t.chunks) > 0 {
		ready := -1
		for i, ch := range t.chunks {
			if t.mayEmit(ch) && (ch.Order.span == nil || ch.first(t.chunks[:i])) {
				ready = i
				break
			}
		}
		if ready < 0 {
			return false
		}
		ch := t.chunks[ready]
		if s := ch.Order.span; s != nil {
			s.last = ch
		}
		for ch.cursor < ch.Rows.Len() {
			i := ch.cursor
			ch.cursor++
			t.markDirty()
			if ch.dropped(i) || t.skipSent(ch, i) {
				continue
			}
			if backlog := t.inBacklog(); t.deferRow(ch, i) {
				if backlog && t.beside {
					continue chunks // from now on, chunks wait for the stream
				}
				continue
			}
			if ch.Order.Kind == OrderKeys {
				key := ch.identityOf(i)
				t.rereadDone(key)
				delete(ch.unresolved, joinKey(key))
			}
			t.m.tuple = ch.Rows.Tuple(i, t.m.tuple)
			t.rows++
			*row = Row{Table: t.def.OID, Relation: ch.Shape.Relation, Tuple: t.m.tuple, Time: ch.Time,
				Xmin: cmp.Or(ch.own.Xmin, ch.Snapshot.Xmin), Outbox: t.def.Outbox}
			return true
		}
		t.finishChunk(ready)
	}
	return false
}

// deferRow postpones an outbox row that may also be in the stream, and reports whether it did. That is a row
// inserted, or only updated, by a transaction that the slot's snapshot does not see. Its key is re-read once the
// stream has shown which.
func (t *table) deferRow(ch *chunk, i int) bool {
	if !t.def.Outbox || len(ch.Xmins) == 0 || t.beside || t.m.o.SlotSnapshot.Sees(ch.Xmins[i]) {
		return false
	}
	t.rereadKeys, t.rereadSet = append(t.rereadKeys, ch.identityOf(i)), nil
	if len(t.rereadKeys) >= t.m.o.MaxAgain && !t.beside {
		t.endBacklog()
	}
	return true
}

// rereadDone removes a key from the keys to re-read.
func (t *table) rereadDone(key []string) {
	t.rereadKeys = slices.DeleteFunc(t.rereadKeys, func(a []string) bool { return slices.Equal(a, key) })
}

// endBacklog lets the stream run concurrently with the rest of an outbox table's read.
func (t *table) endBacklog() {
	t.beside = true
	t.markDirty()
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
	t.chunks = slices.Delete(t.chunks, i, i+1)
	t.markDirty()
	switch s := ch.Order.span; {
	case s != nil:
		s.advance()
		s.last = nil
		if ch.Pages != nil {
			t.openFile(s, *ch.Pages)
		}
		if ch.Last {
			t.ranges = slices.DeleteFunc(t.ranges, func(r *span) bool { return r == s })
			t.finishRanges()
		}
	case ch.Order.Kind == OrderKeys:
		for _, k := range ch.Order.Keys { // keys without a row, or whose row was dropped
			if t.rereadDone(k); ch.unresolved[joinKey(k)] {
				t.addReread(k)
			}
		}
	case t.whole && ch.Last:
		t.rowsEmitted = true
	}
	t.m.recycle(ch.Chunk)
}

// finishRanges moves an outbox table on to its deferred rows once all ranges are read.
func (t *table) finishRanges() {
	if len(t.ranges) > 0 {
		return
	}
	t.inserted = inserted{} // re-reads by key happen while the stream is paused
	if t.inBacklog() {
		t.endBacklog()
	}
}

// finished reports whether nothing is left to do.
func (t *table) finished() bool {
	return !t.whole && t.state == checkpoint.TableReading && t.key != nil && len(t.ranges) == 0 &&
		len(t.rereadKeys) == 0 &&
		len(t.orders) == 0 && len(t.chunks) == 0 && !t.truncateDue
}

func (t *table) finish() {
	t.state = checkpoint.TableDone
	t.markDirty()
	t.key, t.ranges, t.rereadKeys = nil, nil, nil
	t.passed, t.inserted, t.sent, t.request = nil, inserted{}, sent{}, nil
}
