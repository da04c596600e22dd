package capture

import (
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
)

// countedCut doubts the tables of a transaction whose cut has no place. Its count may have included other changes than
// the server sends now, so some may be skipped or repeated.
type countedCut struct {
	parts
	resumed checkpoint.Position
	doubted map[uint32]bool
}

// check must see every row change.
func (k *countedCut) check(c *replication.Change) {
	oid := c.Relation.OID
	if k.resumed.Cut.IsZero() || !k.resumed.CutAt.IsZero() || c.Txn.CommitLSN != k.resumed.Cut.CommitLSN || k.doubted[oid] {
		return
	}
	k.doubted[oid] = true
	switch t, published := k.schedule.Table(oid); {
	case !published:
	case t.Outbox:
		mark := stale.Mark{Kind: stale.Events, Subject: stale.GapCut, Remedy: stale.SendAfterCut}
		k.members.MarkStale(t.String(), oid, mark,
			fmt.Sprintf("events of %s may be missing or repeated: %s", t, stale.WhyCountedCut))
	default:
		k.members.MarkDue(t, tablestate.Need{Cause: stale.InDoubt, Why: stale.WhyCountedCut})
	}
}
