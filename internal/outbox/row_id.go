package outbox

import (
	"cmp"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// rowID identifies a streamed row, or a boundary between two. A resent row may have another seq, because the new
// walsender sends more or fewer rows of other tables. So its place takes precedence, if both sides have one.
type rowID struct {
	checkpoint.ChangeID
	at checkpoint.Place
}

func idOf(c *replication.Change, at Progress) rowID {
	return rowID{checkpoint.ChangeID{CommitLSN: c.Txn.CommitLSN, Seq: c.Seq}, at.Row}
}

// nextID returns the first row that is not delivered at p.
func nextID(p checkpoint.Position) rowID {
	next := rowID{ChangeID: p.Next()}
	if !p.Cut.IsZero() && !p.CutAt.IsZero() {
		next.at = checkpoint.Place{LSN: p.CutAt.LSN, Rows: p.CutAt.Rows + 1}
	}
	return next
}

func (r rowID) compare(o rowID) int {
	if r.CommitLSN != o.CommitLSN || r.at.IsZero() || o.at.IsZero() {
		return r.Compare(o.ChangeID)
	}
	return cmp.Or(r.at.LSN.Compare(o.at.LSN), cmp.Compare(r.at.Rows, o.at.Rows))
}

func (r rowID) before(o rowID) bool { return r.compare(o) < 0 }

// markFrom returns the entry of a table whose rows are marked from r on.
func (r rowID) markFrom() checkpoint.AfterTable {
	return checkpoint.AfterTable{From: r.ChangeID, FromAt: r.at}
}

func fromOf(t checkpoint.AfterTable) rowID { return rowID{t.From, t.FromAt} }

func doneOf(a checkpoint.After) rowID { return rowID{a.Done, a.DoneAt} }
