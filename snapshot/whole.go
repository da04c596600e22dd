package snapshot

import (
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// Without a key, changes cannot be matched to rows. Such a table is read whole, under one snapshot S.
//
// Changes that pass before S is known are dropped, because S sees them: the stream pauses, and S is retaken until
// it sees all passed changes. After that, changes that S sees are dropped. Other inserts are new rows and are
// emitted immediately. Changes to existing rows are held until the rows have been emitted.

// becomeWhole switches a table from range reads to a whole read. Its changes have already been emitted, so a
// truncate comes first to avoid duplicate rows.
func (t *table) becomeWhole() {
	t.m.discardReads(t)
	t.whole, t.truncateDue, t.emitBefore = true, true, true
	t.state, t.resumed = checkpoint.TableReading, false // a restart begins with the truncate, too
	t.key, t.ranges = nil, nil
	t.forgetKeys()
	t.markDirty()
}

// gainsKey reports whether a new table has got a key before its read has begun, as after a load. It is then discovered
// anew, so that its further changes are not dropped. The wait for running transactions covers those that were.
func (t *table) gainsKey(rel *replication.Relation) bool {
	return t.streamedKeyless && !t.opened && !t.truncateDue && t.state != checkpoint.TableDone && rel.Key() != nil
}

// wholeChange returns the verdict on a change to a table that is read whole.
func (t *table) wholeChange(c *replication.Change) Verdict {
	if t.opened && !t.wholeSees() {
		t.settleWhole()
	}
	if !t.opened {
		if p := t.track(); p != nil {
			p.mustBeVisible = true
		}
		if t.emitBefore {
			return Emit // the truncate before the rows erases it
		}
		return Drop
	}
	if t.wholeSees() {
		return Drop
	}
	switch {
	case t.holdAll:
		return Hold
	case c.Op == replication.OpCreate && !t.rowsEmitted:
		return Emit
	case c.Op == replication.OpTruncate, t.def.Key != nil, t.m.o.ImpliedKeys, c.Relation.Key() != nil:
		t.holdAll = true // if records have keys, an insert must not overtake the delete of its key
	}
	return Hold
}

// unseenBy reports whether something has passed that c does not see.
func (t *table) unseenBy(c *Chunk) bool {
	required, _ := t.missing(c)
	return required != 0
}

// wholeOrder requests snapshots until one sees all passed changes, and then the rows. The stream is paused
// meanwhile.
func (t *table) wholeOrder() *Order {
	if t.opened || len(t.orders) > 0 || !t.m.pausedFor(t) {
		return nil
	}
	if !t.probed {
		return &Order{Kind: OrderSnapshot, Flushed: t.m.o.Flushed}
	}
	o := &Order{Kind: OrderWhole}
	t.limits(o)
	return o
}

// wholeArrived handles a snapshot or a piece of the table.
func (t *table) wholeArrived(c *Chunk, now time.Time) {
	if t.began.IsZero() {
		t.began = now
	}
	switch {
	case c.Order.Kind == OrderSnapshot:
		t.probed = !t.unseenBy(c)
		if !t.probed {
			t.retryAt = now.Add(retryAfter / 4)
		}
		t.m.recycle(c)
		return
	case !t.opened && t.unseenBy(c):
		// The stream resumed before this snapshot arrived.
		t.discardStale(c, now)
		return
	case !t.opened:
		t.opened, t.snapshot, t.upTo, t.own = true, c.Snapshot, c.LSN, c.own
		t.passed, t.tracked = map[checkpoint.XID]*passed{}, 0
		t.shape = c.Shape.Relation
		if !t.truncateDue {
			t.state = checkpoint.TableReading
			t.markDirty()
			t.m.endPause(t, now)
		}
	}
	if c.Rows.Len() == 0 && !c.Last {
		t.m.recycle(c)
		return
	}
	t.chunks = append(t.chunks, newChunk(c))
}

// mayTruncate reports whether the truncate may be emitted. It waits for the first rows, so that a table that cannot be
// read is not emptied. The snapshot of a whole read also contains all earlier changes.
func (t *table) mayTruncate() bool { return len(t.chunks) > 0 && (t.whole || t.mayEmit(t.chunks[0])) }

// Upcoming announces the stream's next transaction, before Begin. If a whole read sees neither it nor a later one, its
// rows may go first. The stream might otherwise reach the LSN of their snapshot only with that transaction's end.
func (m *Merger) Upcoming(txn *replication.Transaction) {
	for _, t := range m.active {
		unreplayed := m.o.Replica && txn.XID >= t.own.Xmax
		follows := txn.CommitLSN >= t.upTo || unreplayed
		if t.opened && follows {
			t.upTo = min(t.upTo, m.reached)
		}
	}
}

// owesTruncate reports whether a read has started over, and has yet to erase its earlier rows. Their changes may have
// been dropped since.
func (t *table) owesTruncate() bool {
	return t.state != checkpoint.TableDone && t.truncateDue && !t.emitBefore
}

// startingOver returns p as that of an interrupted whole read. A restart then begins with the truncate, whether or not
// the table has a key by then:
//
//	DROP INDEX a_id; /* a restart */ DELETE FROM a …; CREATE UNIQUE INDEX a_id ON a (id); /* a restart */
func startingOver(p checkpoint.TableProgress) checkpoint.TableProgress {
	p.State, p.Whole = checkpoint.TableReading, true
	return p
}

// mayLeaveRowsOut reports whether a read by key would be free to send only some rows: it has a condition, or an operator
// may cancel it without a warning. A whole read is free to do neither, so it can replace what a truncate erases.
func (t *table) mayLeaveRowsOut() bool {
	byKey := checkpoint.TableProgress{Request: t.request}
	return t.condition() != "" || byKey.Optional(false)
}
