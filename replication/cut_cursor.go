package replication

import (
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
)

// This file finds the place inside a source transaction at which delivery stopped.
//
// Two walsenders may send different changes of one transaction. pgoutput caches whether and how a table is published,
// so it may apply a later ALTER PUBLICATION to the transaction's earlier rows, or not. A count of changes therefore
// identifies no place. A checkpoint.Place does, because the server sends a transaction in the order of its WAL records.

// CutCursor follows the changes of one source transaction.
//
// Invariants, once Locate has seen a change:
//
//  1. Its Seq is below the stored cut's Changes if and only if it lies before that cut. So other code may compare
//     Seq with Position.Skip.
//  2. The changes after the cut are numbered from Changes on, so positions only grow.
type CutCursor struct {
	stored, next     checkpoint.Cut // the one at the start, if any, and the one after the last change that follows it
	storedAt, nextAt checkpoint.Place
	commitTime       time.Time
	seen             checkpoint.Place
	count            uint64
	// inTruncate means that the last change was a truncate. More tables may follow in its WAL record.
	inTruncate bool
}

// NewCutCursor returns the CutCursor of a transaction. delivered is the position at its start.
func NewCutCursor(txn *Transaction, delivered checkpoint.Position) CutCursor {
	k := CutCursor{next: checkpoint.Cut{CommitLSN: txn.CommitLSN}, commitTime: txn.CommitTime}
	if delivered.Cut.CommitLSN == txn.CommitLSN {
		k.stored, k.storedAt = delivered.Cut, delivered.CutAt
		k.next, k.nextAt = k.stored, k.storedAt
	}
	return k
}

// Locate must be called for each change of the transaction, before anything reads its Seq. It renumbers the change,
// and reports whether it lies before the stored cut.
func (k *CutCursor) Locate(c *Change) (delivered bool) {
	if c.LSN != k.seen.LSN {
		k.seen = checkpoint.Place{LSN: c.LSN}
	}
	isMessage := c.Op == OpMessage
	if !isMessage {
		k.seen.Rows++
	}
	k.count++
	if k.beforeCut(c.Op) {
		c.Seq = min(k.count, k.stored.Changes) - 1
		return true
	}
	last := &k.nextAt
	if last.LSN != c.LSN {
		*last = checkpoint.Place{LSN: c.LSN}
	}
	last.Rows, last.Message = max(last.Rows, k.seen.Rows), last.Message || isMessage
	c.Seq = k.next.Changes
	k.next.Changes++
	k.inTruncate = c.Op == OpTruncate
	return false
}

func (k *CutCursor) beforeCut(op Op) bool {
	switch last := k.storedAt; {
	case k.stored.Changes == 0:
		return false
	case last.IsZero():
		return k.count <= k.stored.Changes
	case k.seen.LSN != last.LSN:
		return k.seen.LSN < last.LSN
	case op == OpMessage:
		return last.Message
	case op == OpTruncate: // see MayCut
		return last.Rows > 0
	default:
		return k.seen.Rows <= last.Rows
	}
}

// Row returns the place of the last change, if that is a row.
func (k *CutCursor) Row() checkpoint.Place { return k.seen }

// Changes returns the number of changes so far, including those before the stored cut.
func (k *CutCursor) Changes() uint64 { return k.next.Changes }

// Cut returns p, cut after the last change.
func (k *CutCursor) Cut(p checkpoint.Position) checkpoint.Position {
	return checkpoint.Position{
		LSN: p.LSN, CommitLSN: k.next.CommitLSN, CommitTime: k.commitTime, Cut: k.next, CutAt: k.nextAt,
	}
}

// MayCut reports whether the transaction may be cut after the last change. The tables of one TRUNCATE share a WAL
// record, and another walsender may list other tables. So they stay in one batch.
func (k *CutCursor) MayCut() bool { return !k.inTruncate }

// ByCount reports whether the stored cut has only a number of changes, as in formats before 1.4.
func (k *CutCursor) ByCount() bool { return k.stored.Changes > 0 && k.storedAt.IsZero() }

// Commit returns a refusal if the transaction has ended before the stored cut was found.
func (k *CutCursor) Commit(txn *Transaction) error {
	if !k.ByCount() || k.count >= k.stored.Changes {
		return nil
	}
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("the checkpoint counts %d delivered changes of the transaction with commit LSN %s, "+
			"but the server sends only %d", k.stored.Changes, txn.CommitLSN, k.count),
		Risk: "it is not known which of them were delivered",
	},
		fmt.Sprintf("walrelay checkpoint set -c FILE --lsn %s continues after the transaction", txn.EndLSN),
		"walrelay verify -c FILE --repair then sends what is missing")
}
