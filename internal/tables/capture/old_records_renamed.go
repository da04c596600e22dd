package capture

import (
	"context"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/tables/content"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
)

// checkNames marks a table if a change shows a renamed column. If the deploy is rolled back, no poll may ever see that:
//
//	ALTER TABLE a RENAME label TO title; UPDATE a …; ALTER TABLE a RENAME title TO label
func (r *oldRecords) checkNames(ctx context.Context, c *replication.Change) error {
	rel := c.Relation
	if r.checked[rel.OID] == rel {
		return nil
	}
	if r.o.Planner.Checkpoint.Position.HasTransaction(c.Txn.CommitLSN) {
		return nil
	}
	r.checked[rel.OID] = rel
	polled := r.layouts[rel.OID]
	if !polled.Misses(rel.Columns) {
		return nil
	}
	t, captured := r.schedule.Table(rel.OID)
	member := r.members.Member(t.String())
	unpolled := func(c replication.Column) bool {
		return !strings.Contains(member.Columns, catalogsql.HashColumn(c.Name))
	}
	if !captured || r.stored[t.String()].oid != rel.OID || !slices.ContainsFunc(rel.Columns, unpolled) {
		return nil
	}
	stored, err := content.Parse(member.Content)
	if err != nil {
		return err
	}
	current, err := r.currentLayout(ctx, rel.OID)
	if err != nil || !stored.ShowsRename(polled, current, rel.Columns) {
		return err
	}
	if r.schedule.Wanted(t) {
		need := tablestate.Need{Cause: stale.InDoubt, Why: stale.WhyValueLacking}
		r.members.MarkDueAfterPoll(t, need, c.Txn.CommitLSN+1)
	} else {
		r.mark(t, stale.WhyValueLacking, nil, r.schedule.Wanted(t))
	}
	return nil
}
