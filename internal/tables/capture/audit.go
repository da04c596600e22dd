package capture

import (
	"slices"

	"github.com/walrelay/walrelay/internal/tables/repair"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

// auditHost is the tables as the audit sees them. The embedded fields have the other methods of audit.Host.
type auditHost struct {
	schedule  *snapshot.Schedule
	isBlocked func(snapshot.Table) bool
	*tablestate.Store
	*repair.Set
}

// Tables implements audit.Host.
func (g auditHost) Tables() []snapshot.Table {
	return slices.DeleteFunc(slices.Clone(g.schedule.Published), g.isBlocked)
}

// OnlyCompletes implements audit.Host.
func (g auditHost) OnlyCompletes(t snapshot.Table) bool {
	p, _ := g.schedule.Progress(t.OID)
	return !t.Outbox && g.Phase(t) == tablestate.Reading && tablestate.OnlyCompletes(g.Member(t.String()), p)
}

// Cancelled implements audit.Host.
func (g auditHost) Cancelled(t snapshot.Table) bool {
	p, _ := g.schedule.Progress(t.OID)
	firstReadCancelled := p.Cancelled && p.Request == nil // its rows stay unsent after a dismissal too
	return firstReadCancelled || stale.Cancelled.IsPending(g.Member(t.String()))
}

// RowsWhole implements audit.Host.
func (g auditHost) RowsWhole(table string) { g.ClearStale(table, stale.PartialRows, stale.Incomplete) }

// keyReader has the Merger read single rows, for the audit and for repairs.
type keyReader struct{ merger *snapshot.Merger }

// ReadKeys implements sweep.KeyReader. The stream has passed the insert of a missing event, so an outbox needs
// none of the Merger's care for a backlog.
func (g keyReader) ReadKeys(t snapshot.Table, columns []string, keys [][]string) {
	t.Key, t.Identity, t.Whole = columns, nil, false
	if t.Outbox {
		t.Outbox, t.Where, t.ByXmin, t.AsListed = false, "", false, true
	}
	g.merger.ReadKeys(t, keys)
}

// ReadsKeys implements sweep.KeyReader.
func (g keyReader) ReadsKeys(t snapshot.Table) bool { return g.merger.ReadsKeys(t.OID) }

// AddKeys implements sweep.KeyReader.
func (g keyReader) AddKeys(t snapshot.Table, columns []string, next func() [][]string) {
	g.merger.AddKeys(t.OID, columns, next)
}

// KeysLeft implements sweep.KeyReader.
func (g keyReader) KeysLeft(t snapshot.Table) [][]string {
	return g.merger.KeysLeft(t.OID)
}

// Wanted implements audit.Host.
func (g auditHost) Wanted(t snapshot.Table) bool { return g.schedule.Wanted(t) }
