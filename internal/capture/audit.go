package capture

import (
	"context"
	"errors"

	"github.com/walrelay/walrelay/internal/capture/membership"
	"github.com/walrelay/walrelay/internal/capture/partitions"
	"github.com/walrelay/walrelay/internal/capture/policy"
	"github.com/walrelay/walrelay/internal/capture/repair"
	"github.com/walrelay/walrelay/internal/capture/sweep"
	"github.com/walrelay/walrelay/internal/verify/audit"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// auditHost is the tables as the audit sees them.
type auditHost struct {
	merger     *snapshot.Merger
	schedule   *plan.Schedule
	members    *membership.Tracker
	partitions *partitions.Tracker
	repairs    *repair.Set
}

// Tables implements audit.Host.
func (g auditHost) Tables() []snapshot.Table { return g.schedule.Published }

// Busy implements audit.Host.
func (g auditHost) Busy(t snapshot.Table) bool {
	return g.repairs.State(t).Busy() || g.partitions.Changing(t.OID)
}

// Unread implements audit.Host.
func (g auditHost) Unread(t snapshot.Table) bool { return !g.schedule.Wanted(t) }

// Stale implements audit.Host.
func (g auditHost) Stale(t snapshot.Table) bool { return len(g.members.Marks(t.String())) > 0 }

// EventsSent implements audit.Host.
func (g auditHost) EventsSent(t snapshot.Table) { g.members.EventsSent(t.String()) }

// Load implements audit.Host.
func (g auditHost) Load(table string) string { return g.members.Member(table).Audit }

// Store implements audit.Host.
func (g auditHost) Store(table, state string) { g.members.SetAudit(table, state) }

// Describe implements audit.Host.
func (g auditHost) Describe(t snapshot.Table) sweep.Table { return g.repairs.Describe(t) }

// HoldDeletes implements audit.Host.
func (g auditHost) HoldDeletes(t sweep.Table, o sweep.Outcome) {
	g.repairs.HoldDeletes(t, policy.Request, o)
}

// ReadKeys implements audit.Host. The stream has passed the insert of a missing event, so an outbox needs none of the
// Merger's care for a backlog.
func (g auditHost) ReadKeys(t snapshot.Table, columns []string, keys [][]string) {
	if t.Key, t.Identity, t.Whole = columns, nil, false; t.Outbox {
		t.Outbox, t.Where = false, ""
	}
	g.merger.ReadKeys(t, keys)
}

// ReadsKeys implements audit.Host.
func (g auditHost) ReadsKeys(t snapshot.Table) bool { return g.merger.ReadsKeys(t.OID) }

// emitRepair routes a row of the audit, which c has. One that would stop the connector stays a difference.
func (g *Coordinator) emitRepair(ctx context.Context, out Output, c *replication.Change) (bool, error) {
	c.Read.Repair = &replication.Repair{Reason: audit.Reason}
	table := g.merger.Label(c.Relation.OID)
	routed, err := out.RouteChange(ctx, c)
	if stop, unfit := errors.AsType[*router.StopError](err); unfit {
		g.o.Logger.Error().Err(stop.Err).Str("table", table).Str("key", stop.Key).Msg("the audit cannot send a row")
		return false, nil
	}
	if routed {
		g.audit.Sent(table)
	}
	return routed, err
}
