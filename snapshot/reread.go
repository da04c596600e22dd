package snapshot

import (
	"cmp"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// A key is listed if consumers may lack a value of its row. DESIGN.md has the argument.
//
//  1. A re-read must see the changes that passed before the key was listed. That goal does not move.
//  2. The values of later updates are kept with the key, and replace those that were read. So the row is sent as it is
//     at that point of the stream, however often it changes, and the stream does not wait.
//  3. A key leaves the list without a read if the stream sends its complete row, or its delete.

const (
	// rereadsPerOrder limits the keys in one query.
	rereadsPerOrder = 500
	// maxRangeKeyBytes limits the size of the keys that ranges list.
	maxRangeKeyBytes = 256 << 10
	// maxListBytes limits the listed keys of one table. Above maxListsBytes for all tables, each has an equal share.
	maxListBytes, maxListsBytes = 4 << 20, 32 << 20
	// earlyShare of a full list may wait for the end of the ranges.
	earlyShare = 20
)

// rereading is a table's state for re-reads of single keys.
type rereading struct {
	rereadList
	perOrder int // keys in the next order; 0: rereadsPerOrder
	retryAt  time.Time
	// rows and bytes were re-read since a range last finished a chunk.
	rows, bytes int
	// completed is the key that the current change has taken off the list; see table.unsent.
	completed *reread
	// listedAt is when the stream last listed a key after the ranges had ended.
	listedAt time.Time
	// served means that a re-read has ended since Merger.takeTurns last looked.
	served bool
}

// list lists a joined key, unless it is listed.
func (t *table) list(joined string, key []string, fromRange bool) {
	if t.again.byKey[joined] == nil {
		t.again.add(&reread{key: key, joined: joined, fromRange: fromRange, after: t.m.changes, newest: t.newest})
	}
}

// addReread schedules a re-read of a joined key. With too many keys, it schedules a read of all.
func (t *table) addReread(joined string, fromRange bool) {
	key := splitKey(joined, len(t.identity()))
	t.markDirty()
	t.sent.forget(key)
	if t.rereadsAll() {
		return
	}
	overflows := !fromRange && t.again.byKey[joined] == nil && t.listFull()
	t.list(joined, key, fromRange)
	if len(t.ranges) == 0 {
		t.again.listedAt = t.m.clock
	}
	if overflows {
		t.again.clear()
		t.sent = sent{}
		t.ranges = append(t.ranges, &span{})
		t.startsOver(causeTooManyKeys)
	}
}

// listFull reports whether a read of all keys replaces the list if the stream adds one more.
func (t *table) listFull() bool {
	l := &t.again
	if l.len() >= t.m.o.MaxAgain || l.keyBytes >= maxListBytes {
		return true
	}
	return t.m.listedBytes >= maxListsBytes && l.keyBytes >= t.m.listShare()
}

// ListFull is table.listFull.
func (m *Merger) ListFull(oid uint32) bool {
	t := m.tables[oid]
	return t != nil && t.listFull()
}

func (m *Merger) listShare() int { return maxListsBytes / max(1, len(m.queue)) }

// unlist removes r, which may be nil.
func (t *table) unlist(r *reread) {
	if !r.listed() {
		return
	}
	t.again.remove(r)
	t.markDirty()
}

// relist lists a key anew, without values. Its re-read must then see all that has passed so far. r may be nil.
func (t *table) relist(r *reread) {
	if r.listed() {
		t.again.remove(r)
		t.list(r.joined, r.key, r.fromRange)
	}
}

func (t *table) relistAll() {
	for _, r := range slices.Collect(t.again.all()) {
		t.relist(r)
	}
}

// follow applies a change to the listed keys. It reports whether the change has given a listed row another key.
func (t *table) follow(c *replication.Change, e passedChange) (moved bool) {
	from, to := t.again.byKey[e.old], t.again.byKey[e.key]
	if from == nil && to == nil {
		return false
	}
	inPlace := c.Op == replication.OpUpdate && e.old == e.key
	switch {
	case t.m.delivered(c): // a later change may have listed the key
		t.relist(from)
		t.relist(to)
	case !e.incomplete && !e.skipped:
		t.unlist(from)
		t.unlist(to)
		t.again.completed = cmp.Or(to, from)
	case inPlace:
		t.keepValues(to, c)
	case c.Op == replication.OpUpdate && to == nil:
		t.rekey(from, c, e.key)
	default:
		t.relist(to)
		t.unlist(from)
	}
	return from != nil && e.key != "" && e.key != e.old
}

// keepValues keeps the values of an update with its listed key. Only the tables that are being read have memory for that.
func (t *table) keepValues(r *reread, c *replication.Change) {
	if !slices.Contains(t.m.active, t) || !t.again.store(r, c, t.m.txn, t.m.o.ChunkBytes) {
		t.relist(r)
	}
}

// unsent lists a key again, because the change that has completed its row got no record. That change has every value,
// so a re-read that is under way stays usable.
func (t *table) unsent(c *replication.Change, old, key string) {
	r := t.again.completed
	t.again.completed = nil
	switch {
	case r == nil:
	case c.Op == replication.OpUpdate && old == key:
		t.again.add(r)
		t.keepValues(r, c)
	default:
		t.addReread(key, false)
	}
}

// crowded reports whether ranges must wait before they list another key. They leave half of the list to the stream.
func (t *table) crowded() bool {
	l, limit := &t.again, t.m.o.MaxAgain
	return l.fromRanges >= max(1, limit/2) || l.rangeBytes >= maxRangeKeyBytes || l.len() >= limit
}

// mayReread reports whether an order for keys may be issued. A table has one at a time.
func (t *table) mayReread(now time.Time) bool {
	switch {
	case t.again.len() == 0, t.state != checkpoint.TableReading, t.key == nil, t.truncateDue, t.behind():
		return false
	case now.Before(t.retryAt), !t.again.retryAt.IsZero():
		return false
	}
	return !slices.ContainsFunc(t.orders, func(o *Order) bool { return o.Kind == OrderKeys }) &&
		!slices.ContainsFunc(t.chunks, func(ch *chunk) bool { return ch.Order.Kind == OrderKeys })
}

// earlyRereads returns an order for keys while ranges are left, or nil. Unless the ranges wait for them, keys get one
// chunk's worth for each chunk of a range, and occupy no reader with a wait for the replica.
func (t *table) earlyRereads(now time.Time) *Order {
	switch o := &t.m.o; {
	case !t.mayReread(now), len(t.ranges) == 0, t.def.Outbox:
		return nil
	case slices.ContainsFunc(t.chunks, t.waitsForRoom):
		return t.rereadOrder(true)
	case t.again.len() <= o.MaxAgain/earlyShare && t.again.keyBytes <= maxListBytes/earlyShare:
		return nil
	case t.again.rows >= o.ChunkRows, int64(t.again.bytes) >= o.ChunkBytes:
		return nil
	}
	return t.rereadOrder(false)
}

// rereadOrder returns an order for the oldest keys. Unless it may wait, it has only those that a replica is known to be
// ready for, and is nil without any.
func (t *table) rereadOrder(mayWait bool) *Order {
	var asked []question
	for r := range t.again.all() {
		if len(asked) == cmp.Or(t.again.perOrder, rereadsPerOrder) {
			break
		}
		if t.m.o.Replica && !mayWait && !t.replayed.Sees(r.newest) {
			if r.moved != (move{}) { // it is newer than its place says
				continue
			}
			break
		}
		asked = append(asked, r.ask())
	}
	if asked == nil {
		return nil
	}
	o := &Order{Kind: OrderKeys, Key: t.identity(), rereads: asked}
	for _, q := range asked {
		o.Keys = append(o.Keys, q.row.key)
		if t.m.o.Replica {
			o.needs = max(o.needs, checkpoint.LSN(t.replayed.Xmin), checkpoint.LSN(q.since.xid)+1)
		}
	}
	t.limits(o)
	return o
}

// rereadArrived finds the keys that a chunk answers: those of which it sees every change from before they were listed.
// The others go to the back of the list.
func (t *table) rereadArrived(ch *chunk, now time.Time) {
	ch.asked = make(map[string]*reread, len(ch.Order.rereads))
	since := make(map[string]uint64, len(ch.Order.rereads))
	for _, q := range ch.Order.rereads {
		ch.asked[q.key], since[q.key] = q.row, q.since.number
	}
	postponed := 0
	postpone := func(key string, unseen uint64) {
		if r := ch.asked[key]; r.listed() && unseen <= since[key] {
			ch.asked[key] = nil
			t.again.order.MoveToBack(r.place)
			postponed++
		}
	}
	if !t.def.Outbox { // an insert takes its key off the list, and other changes do not count
		t.eachUnseen(ch, postpone)
	}
	if postponed > 0 {
		t.again.retryAt = now.Add(retryAfter)
		t.headway.refused = true
	}
	// The server reads ahead, so an order that is cut at its size wastes work.
	if ch.Last {
		t.again.perOrder = min(2*t.again.perOrder, rereadsPerOrder)
	} else {
		t.again.perOrder = max(1, ch.Rows.Len())
	}
	t.again.rows += len(ch.Order.Keys)
	t.again.bytes += ch.Rows.Bytes()
}

// eachUnseen calls f with the key and the number of each passed change that a re-read does not see. A change whose key
// is unknown counts for all keys.
func (t *table) eachUnseen(ch *chunk, f func(key string, number uint64)) {
	firstUnknown := t.m.changes + 1
	for x, p := range t.passed {
		if ch.Snapshot.Sees(x) {
			continue
		}
		if p.keysUnknown || p.truncated {
			firstUnknown = min(firstUnknown, p.first)
		}
		for _, e := range p.changes {
			f(e.key, e.number)
			f(e.old, e.number)
		}
	}
	for _, q := range ch.Order.rereads {
		f(q.key, firstUnknown)
		if ch.lacks(t.forgotten) && ch.lacks(q.since) {
			f(q.key, 0)
		}
	}
}

// answers reports whether a row of ch, with the values of r, is the current one. r is from ch.asked.
func (ch *chunk) answers(r *reread) bool {
	return r.listed() && r.fits(ch.Shape.Relation) && ch.precedes(r.moved)
}

// finishReread handles the keys of a re-read that have got no record.
func (t *table) finishReread(ch *chunk) {
	t.again.served = true
	for _, q := range ch.Order.rereads {
		switch r := ch.asked[q.key]; {
		case !r.listed():
		case r.moved != (move{}), ch.has(q.key): // its key or its columns have changed
			t.relist(r)
		case ch.Last: // it has no row
			t.rereadDone(r)
		}
	}
}

// rereadDone removes a key that was read.
func (t *table) rereadDone(r *reread) {
	t.unlist(r)
	if r.fromRange {
		t.advanced()
	}
}

// rereadsAll reports whether a full re-read is scheduled after the table's ranges.
func (t *table) rereadsAll() bool {
	n := len(t.ranges)
	return n > 1 && t.ranges[n-1].whole()
}
