package snapshot

import (
	"cmp"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
)

// A replica's snapshot does not list the running transactions, but commits become visible there in the order of the
// WAL. So the Merger knows a transaction by its commit LSN, and a chunk by two LSNs. DESIGN.md has the argument.
//
//  1. The chunk sees every commit before Chunk.Snapshot, and none from Chunk.LSN on.
//  2. A commit in between is in doubt. It supersedes rows like an unseen one, but takes no columns from them. A whole
//     read cannot drop rows, so it takes another snapshot.
//  3. A table's read begins once the replica has all that the primary had committed by then. No later chunk is older.

// committedBefore returns the Snapshot of a chunk that was read after the replica had replayed up to lsn.
func committedBefore(lsn checkpoint.LSN) MVCC {
	return MVCC{Xmin: checkpoint.XID(lsn), Xmax: checkpoint.XID(lsn)}
}

// behind reports whether the replica must catch up before the table is read. Until that is ordered, no change needs to
// be tracked.
func (t *table) behind() bool { return t.m.o.Replica && t.replayed.IsZero() }

// catchUpOrder returns the only order of a table that is behind. Its floor is zero. The read begins with it, because
// no chunk needs to see a later commit, such as that of an ATTACH PARTITION.
func (t *table) catchUpOrder(now time.Time) *Order {
	if len(t.orders) > 0 {
		return nil
	}
	if t.began.IsZero() {
		t.began = now
	}
	return &Order{Kind: OrderSnapshot}
}

// replayTo returns what the replica must have replayed for the order. end is the end of the primary's WAL. Only the
// first one counts, or a replica with a steady lag would never catch up.
func (o *Order) replayTo(end checkpoint.LSN) checkpoint.LSN {
	if o.needs == 0 {
		o.needs = cmp.Or(checkpoint.LSN(o.floor.Xmin), end)
	}
	return o.needs
}

// maySee reports whether a chunk with this LSN and xmax may see the open transaction, although its Snapshot does not.
// The xmax matters if replay is delayed: it then stands right before a commit most of the time.
func (m *Merger) maySee(lsn checkpoint.LSN, xmax checkpoint.XID) bool {
	return m.o.Replica && checkpoint.LSN(m.txn) < lsn && m.xid < xmax
}

// wholeSees reports whether the snapshot of a whole read certainly sees the open transaction. A replica's xmin settles
// most doubts: every lower xid had ended.
func (t *table) wholeSees() bool {
	return t.snapshot.Sees(t.m.txn) || t.m.maySee(t.upTo, t.own.Xmin)
}

// settleWhole gives up the snapshot of a whole read if it may see the open transaction. No row has been emitted then,
// because the stream has not reached upTo, and every change has been dropped.
func (t *table) settleWhole() {
	if t.m.maySee(t.upTo, t.own.Xmax) {
		// The stream is level with the replica, so the next snapshot follows at once.
		replayed := committedBefore(checkpoint.LSN(t.m.txn) + 1)
		t.m.discardReads(t)
		t.replayed, t.m.nextPause, t.headway.refused = replayed, time.Time{}, true
		t.opened, t.probed, t.emitBefore = false, false, false
	} else if t.m.o.Replica {
		t.upTo = min(t.upTo, checkpoint.LSN(t.m.txn)) // it does not see a later commit either
	}
}
