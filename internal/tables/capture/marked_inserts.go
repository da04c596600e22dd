package capture

import (
	"fmt"

	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/replication"
)

// SkippedInsert warns that marked-inserts: skip has left the row of c out. Only an operator knows whether the row is a
// copy or a new event, so the warning stays until it is dismissed. It commits with the position after the row.
func (r *PartialRows) SkippedInsert(c *replication.Change) {
	table, mark := c.Relation.Schema+"."+c.Relation.Name, stale.Mark{Kind: stale.MarkedInserts, Remedy: stale.SendMarked}
	if t, published := r.schedule.Table(c.Relation.OID); published { // it may have been renamed since
		table = t.String()
	}
	if mark.In(r.members.Member(table)) {
		return
	}
	r.members.MarkStale(table, c.Relation.OID, mark, fmt.Sprintf(
		"marked-inserts: skip has left out rows of outbox table %s that were inserted already marked, first at %s",
		table, c.Txn.CommitLSN))
}
