package snapshot

import (
	"math"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
)

const (
	// maxPassedKeys limits the tracked keys of one transaction on the primary, where it is soon visible.
	maxPassedKeys = 50_000
	// passedKeyBytes of a change's keys count as one more change against Options.MaxPassed.
	passedKeyBytes = 64
)

// history holds the passed changes of a table that a chunk may not see. When it is full, it gives up their keys, and
// then their transactions.
type history struct {
	passed  map[checkpoint.XID]*passed
	tracked int            // the transactions in passed, and their weights
	newest  checkpoint.XID // the greatest transaction that has changed the table

	// Two bounds replace the transactions that were given up. A chunk is unusable unless it sees all up to overflow.
	// Unless it sees all up to forgotten, any of its rows may have changed.
	overflow, forgotten bound
	// awaited is the transaction with unknown keys for which a chunk is being read again, or 0.
	awaited checkpoint.XID
}

// passed holds the passed changes of one transaction to a table.
type passed struct {
	changes   []passedChange
	weight    int    // of changes
	first     uint64 // the number of its first change, or a lower one
	truncated bool
	// keysUnknown means that changes was given up.
	keysUnknown bool
	// mustBeVisible means that a chunk is unusable unless it sees the transaction.
	mustBeVisible bool
}

type passedChange struct {
	old, key   string // joined; key is empty for a delete
	number     uint64 // see Merger.changes
	incomplete bool   // emitted with a missing column
	// moved marks a change without a complete record whose row may not be in any chunk that the change supersedes.
	moved bool
	// skipped marks a change without a record. It drops no row.
	skipped bool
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
			t.tracked -= 1 + p.weight
			delete(t.passed, x)
		}
	}
}

// bound stands for some passed changes, by their greatest transaction and number. With an xid of 0, there are none.
type bound struct {
	xid    checkpoint.XID
	number uint64
}

func (b *bound) raise(to bound) { b.xid, b.number = max(b.xid, to.xid), max(b.number, to.number) }

// lacks reports whether c may not see all changes of b. The xmin alone would wait for every older transaction of the
// cluster.
func (c *Chunk) lacks(b bound) bool {
	return b.xid > 0 && c.Snapshot.Xmin <= b.xid && c.Order.seen < b.number
}

// seenChanges returns the number up to which an order that is issued now sees all changes.
func (m *Merger) seenChanges() uint64 {
	if m.o.Replica {
		return 0
	}
	seen := m.changes
	if len(m.unseen) > 0 {
		seen = m.unseen[0].changes
	}
	if m.overflow.xid > 0 {
		seen = min(seen, m.overflow.changes)
	}
	return seen
}

// track returns the entry of the open transaction in passed, or nil if it needs none.
func (t *table) track() *passed {
	t.makeRoom()
	p := t.passed[t.m.txn]
	if p == nil && !t.floor().Sees(t.m.txn) {
		p = &passed{first: t.m.changes}
		t.passed[t.m.txn] = p
		t.tracked++
		t.m.tracking[t] = true
	}
	return p
}

// remember records a change for the chunks that may still arrive.
func (t *table) remember(e passedChange) {
	p := t.track()
	switch {
	case p == nil, p.mustBeVisible:
	case t.m.resending() && t.request != nil && t.request.Replace:
		t.requireVisible(p) // it may have been emitted before the truncate, so the rows must contain it
	case t.m.resending() && e.moved:
		t.requireVisible(p) // the checkpoint lacks its key if requireMoves has covered it
	case p.keysUnknown:
	case !t.m.o.Replica && len(p.changes) >= maxPassedKeys:
		t.forgetChanges(p)
	default:
		weight := 1 + (len(e.old)+len(e.key))/passedKeyBytes
		e.number = t.m.changes
		p.changes = append(p.changes, e)
		p.weight += weight
		t.tracked += weight
	}
}

// makeRoom frees at least half of a full history. The tables that are being read share the limit, and so do
// those that wait.
func (t *table) makeRoom() {
	sharing := len(t.m.active)
	if !slices.Contains(t.m.active, t) {
		sharing = len(t.m.queue) - len(t.m.active)
	}
	limit := t.m.o.MaxPassed / max(1, sharing)
	if t.tracked <= limit {
		return
	}
	for _, p := range t.passed {
		t.forgetChanges(p)
	}
	if t.tracked <= limit/2 {
		return
	}
	for x, p := range t.passed {
		if p.mustBeVisible {
			t.overflow.raise(bound{x, t.m.changes})
		} else {
			t.forgotten.raise(bound{x, t.m.changes})
		}
	}
	clear(t.passed)
	t.tracked = 0
}

// forgetChanges gives up the keys of a transaction.
func (t *table) forgetChanges(p *passed) {
	t.tracked -= p.weight
	p.keysUnknown, p.changes, p.weight = true, nil, 0
}

// requireVisible makes chunks unusable unless they see the transaction. Only single events may cause that, never
// ordinary writes: a replica with a steady lag would not catch up.
func (t *table) requireVisible(p *passed) {
	t.forgetChanges(p)
	p.mustBeVisible = true
}

// requireWhere is requireVisible for the transactions with a matching change, and those whose changes are unknown.
func (t *table) requireWhere(match func(passedChange) bool) {
	t.overflow.raise(t.forgotten)
	for _, p := range t.passed {
		if p.keysUnknown || slices.ContainsFunc(p.changes, match) {
			t.requireVisible(p)
		}
	}
}

// requireMoves makes chunks unusable unless they see every move so far. Those keys need not be listed then.
func (t *table) requireMoves() { t.requireWhere(func(e passedChange) bool { return e.moved }) }

// requireAll makes chunks unusable unless they see all that has passed.
func (t *table) requireAll() {
	t.overflow.raise(t.forgotten)
	for _, p := range t.passed {
		t.requireVisible(p)
	}
}

// missing returns the greatest transaction that c must see and does not, and the greatest with unknown keys that it
// does not see. Each is 0 if there is none.
func (t *table) missing(c *Chunk) (required, unknown checkpoint.XID) {
	if c.lacks(t.overflow) {
		required = t.overflow.xid
	}
	if c.lacks(t.forgotten) {
		unknown = t.forgotten.xid
	}
	for x, p := range t.passed {
		switch {
		case c.Snapshot.Sees(x):
		case p.mustBeVisible:
			required = max(required, x)
		case p.keysUnknown:
			unknown = max(unknown, x)
		}
	}
	return required, unknown
}
