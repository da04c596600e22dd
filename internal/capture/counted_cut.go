package capture

import (
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/tablestate"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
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
		k.members.MarkStale(t.String(), oid, stale.Mark{Kind: stale.Events, Subject: stale.GapCut}, fmt.Sprintf(
			"events of %s may be missing or repeated: %s; find and send the missing ones with: "+
				"walrelay verify -c FILE --table %s --repair; with after: delete, the skipped rows stay until you delete them",
			t, stale.WhyCountedCut, quoting.Shell(t.String())))
	default:
		k.members.MarkDue(t, tablestate.Need{Cause: stale.InDoubt, Why: stale.WhyCountedCut})
	}
}
