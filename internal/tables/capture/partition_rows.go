package capture

import (
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/partitions"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// removedRows is the partitions.RemovedRows of the Coordinator.
type removedRows struct {
	parts
	audit *audit.Auditor
}

// Setting implements partitions.RemovedRows.
func (r removedRows) Setting(t snapshot.Table) string {
	return partitions.Setting(r.o.Planner.DroppedPartitions, t, r.o.Skip)
}

// Compare implements partitions.RemovedRows.
func (r removedRows) Compare(t snapshot.Table, doubt stale.Mark, text string) {
	r.repairs.CompareRemoved(t, doubt, text)
}

// Keep implements partitions.RemovedRows.
func (r removedRows) Keep(t snapshot.Table, reloaded bool) {
	r.audit.KeepPartition(t, time.Now(), reloaded)
}

// KeepUnknown implements partitions.RemovedRows. A table whose topic has a past, as after a reset or a time in which it
// was set aside, has a repair or a mark by now.
func (r removedRows) KeepUnknown(t snapshot.Table) {
	if tablestate.HasDoubt(r.members.Member(t.String())) || r.members.AwaitsReread(t.OID) {
		r.audit.ProtectRows(t)
	}
}

// Delete implements partitions.RemovedRows.
func (r removedRows) Delete(t snapshot.Table, why string) bool {
	if r.repairs.Describe(t).Key == nil {
		return false
	}
	r.members.MarkDue(t, tablestate.Need{Cause: tablestate.CausePartition, Why: stale.Subject(why)})
	return true
}

// leafStreamed is for a change that names its partition. The rows that leave an outbox are no events.
func (g *Coordinator) leafStreamed(c *replication.Change) {
	rel, selection := c.Relation, g.o.Planner.Selection
	if selection.Selects(rel.OID, rel.Schema, rel.Name) && !selection.IsOutbox(rel) {
		g.partitions.Streamed(c)
	}
}

// Due reports whether the next catalog poll has work even if the catalog is unchanged.
func (cw *CatalogWatcher) Due() bool { return cw.partitions.Due() }

// Unchanged records a catalog poll that was skipped. All xids below horizon had ended by then.
func (cw *CatalogWatcher) Unchanged(horizon checkpoint.XID) { cw.partitions.Unchanged(horizon) }
