package capture

import (
	"github.com/walrelay/walrelay/internal/capture/membership"
	"github.com/walrelay/walrelay/internal/capture/repair"
	"github.com/walrelay/walrelay/snapshot"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// auditHost is the tables as the audit sees them. The embedded fields have the other methods of audit.Host.
type auditHost struct {
	merger   *snapshot.Merger
	schedule *plan.Schedule
	*membership.Tracker
	*repair.Set
}

// Tables implements audit.Host.
func (g auditHost) Tables() []snapshot.Table { return g.schedule.Published }

// ReadKeys implements audit.Host. The stream has passed the insert of a missing event, so an outbox needs none of the
// Merger's care for a backlog.
func (g auditHost) ReadKeys(t snapshot.Table, columns []string, keys [][]string) {
	t.Key, t.Identity, t.Whole = columns, nil, false
	if t.Outbox {
		t.Outbox, t.Where = false, ""
	}
	g.merger.ReadKeys(t, keys)
}

// ReadsKeys implements audit.Host.
func (g auditHost) ReadsKeys(t snapshot.Table) bool { return g.merger.ReadsKeys(t.OID) }

// Wanted implements audit.Host.
func (g auditHost) Wanted(t snapshot.Table) bool { return g.schedule.Wanted(t) }
