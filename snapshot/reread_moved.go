package snapshot

import (
	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// A listed row may change its key during its re-read. If the chunk certainly does not see that change, it has the row
// under the key that was asked for. The new key is then a later value like any other.

// question is what an order asks about a listed row.
type question struct {
	row   *reread
	key   string // joined
	since bound  // the changes that the chunk must see
}

// move is a transaction that has changed a listed row's key. The zero value is none.
type move struct{ txn, xid checkpoint.XID }

// ask returns the question for the next order. A table has one such order at a time.
func (r *reread) ask() question {
	r.moved = move{}
	return question{r, r.joined, bound{r.newest, r.after}}
}

// rekey lists a row under the key that c has given it. It keeps its place in the list.
func (t *table) rekey(r *reread, c *replication.Change, joined string) {
	t.again.rekey(r, joined)
	t.sent.forget(r.key)
	t.markDirty()
	r.after, r.newest = t.m.changes, t.newest
	if r.moved == (move{}) {
		r.moved = move{t.m.txn, t.m.xid}
	}
	t.keepValues(r, c)
}

// precedes reports whether the chunk certainly does not see m.
func (ch *chunk) precedes(m move) bool {
	if m == (move{}) {
		return true
	}
	inDoubt := ch.Order.onReplica && checkpoint.LSN(m.txn) < ch.LSN && m.xid < ch.own.Xmax // see Merger.maySee
	return !ch.Snapshot.Sees(m.txn) && !inDoubt
}
