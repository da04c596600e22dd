package capture

import (
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/capture/signals"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// control pauses, resumes or cancels reads. The result enters the same checkpoint that accepts the request.
func (g *Coordinator) control(r checkpoint.Request, now time.Time) (applied bool) {
	if r.Action == checkpoint.ActionApprove || r.Action == checkpoint.ActionDismiss {
		return g.decide(r, now)
	}
	if r.Action == checkpoint.ActionRepair || r.Action == checkpoint.ActionAccept {
		return g.requestAudit(r)
	}
	var tables []snapshot.Table
	g.merger.Each(func(t snapshot.Table, p checkpoint.TableProgress) {
		if (len(r.Tables) == 0 || slices.Contains(r.Tables, t.String())) && !signals.Spares(r, p) {
			tables = append(tables, t)
		}
	})
	for _, t := range tables {
		applied = g.controlTable(r.Action, t, now) || applied
	}
	g.recycle()
	g.report.Changed()
	return applied
}

// decide approves what waits, or dismisses warnings. A table that is set aside may have those too.
func (g *Coordinator) decide(r checkpoint.Request, now time.Time) (applied bool) {
	for _, name := range r.Tables {
		i := slices.IndexFunc(g.schedule.Published, func(t snapshot.Table) bool { return t.String() == name })
		if r.Action == checkpoint.ActionDismiss {
			dismissed, keeps := g.repairs.Dismiss(name)
			if m := g.members.Member(name); keeps && !m.Outbox {
				schema, table, _ := strings.Cut(name, ".")
				g.audit.KeepRows(snapshot.Table{OID: m.OID, Schema: schema, Name: table}, now)
			}
			applied = applied || dismissed
		} else if i >= 0 {
			applied = g.repairs.Approve(g.schedule.Published[i]) || applied
		}
	}
	return applied
}

func (g *Coordinator) controlTable(a checkpoint.Action, t snapshot.Table, now time.Time) bool {
	log := g.o.Logger.With().Str("table", t.String()).Logger()
	before, _ := g.merger.Known(t.OID)
	switch {
	case a == checkpoint.ActionPause && g.merger.Suspend(t.OID, now): // the Reporter logs it, also after a restart
	case a == checkpoint.ActionResume && g.merger.Resume(t.OID):
		log.Info().Msg("snapshot resumed")
	case a == checkpoint.ActionCancel && g.merger.Cancel(t.OID):
		if before.Optional(g.partitions.Has(t.OID)) {
			log.Info().Int64("rows", before.Rows).Msg(logmsg.SnapshotCancelled)
			break
		}
		g.members.ReadCancelled(t)
		log.Error().Int64("rows", before.Rows).Str("hint", plan.RepairCommand(t)).
			Msg(logmsg.SnapshotCancelled + "; the topic may not match the table until it is read again")
	default:
		return false
	}
	delete(g.rows.held, t.OID) // the next read contains these changes
	return true
}

// failRequest cancels an operator's read with a condition if the server rejects it, and reports whether it did.
// The topic loses nothing, whereas setting the table aside would cause a truncate and a full read.
func (g *Coordinator) failRequest(t snapshot.Table, err error) bool {
	p, _ := g.merger.Known(t.OID)
	conditional := p.Optional(g.partitions.Has(t.OID)) && p.Request.Where != ""
	if !conditional || !replication.IsServer(err) || !g.merger.Cancel(t.OID) {
		return false
	}
	g.report.Changed()
	// The server's message may quote a hidden column.
	g.o.Logger.Error().Str("table", t.String()).Str("request", p.Request.ID).Str("where", p.Request.Where).
		Int64("rows", p.Rows).Str("sqlstate", replication.CodeOf(err)).Msg(logmsg.RequestFailed)
	return true
}
