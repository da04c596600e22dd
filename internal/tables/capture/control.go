package capture

import (
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// controls applies an operator's requests that order no read, and ends the reads whose failure harms no topic.
type controls struct {
	parts
	audit  *audit.Auditor
	report *snapshot.Reporter
	gaps   *gaps
}

// apply pauses, resumes or cancels reads, comparisons and sweeps. The result enters the checkpoint that accepts r.
func (c *controls) apply(r checkpoint.Request, now time.Time) (applied bool) {
	if r.Action == checkpoint.ActionApprove || r.Action == checkpoint.ActionDismiss {
		return c.decide(r, now)
	}
	if r.Action == tablestate.DismissNamed {
		return c.dismissNamed(r, now)
	}
	if r.Action == gapstate.AcceptTopics {
		return c.gaps.acceptTopics(r)
	}
	if r.Action == gapstate.Dismiss {
		return c.gaps.dismissLosses(r.At)
	}
	if r.Action == checkpoint.ActionRepair || r.Action == checkpoint.ActionAccept {
		return c.requestAudit(r)
	}
	var tables []snapshot.Table
	c.merger.Each(func(t snapshot.Table, p checkpoint.TableProgress) {
		named := len(r.Tables) == 0 || slices.Contains(r.Tables, t.String())
		if named && !Spares(r, p) && !tablestate.ScansBeside(c.members.Member(t.String()), p) {
			tables = append(tables, t)
		}
	})
	for _, t := range tables {
		applied = c.controlTable(r.Action, t, now) || applied
	}
	c.repairs.Follow()
	for _, t := range c.schedule.Published {
		named := len(r.Tables) == 0 || slices.Contains(r.Tables, t.String())
		if named && !Spares(r, checkpoint.TableProgress{}) {
			applied = c.repairs.Control(r.Action, t) || applied
		}
	}
	c.report.Changed()
	return applied
}

// decide approves what waits, or dismisses all warnings of tables. A table that is set aside may have those too. Only
// releases up to 0.11.0 write such a dismissal, which may wait in the checkpoint topic through an upgrade.
func (c *controls) decide(r checkpoint.Request, now time.Time) (applied bool) {
	for _, name := range r.Tables {
		i := slices.IndexFunc(c.schedule.Published, func(t snapshot.Table) bool { return t.String() == name })
		if r.Action == checkpoint.ActionDismiss {
			applied = c.dismiss(name, c.members.Marks(name), now) || applied
		} else if i >= 0 {
			applied = c.repairs.Approve(c.schedule.Published[i]) || applied
		}
	}
	return applied
}

// dismissNamed ends the warnings that the operator has seen, and no others.
func (c *controls) dismissNamed(r checkpoint.Request, now time.Time) (applied bool) {
	if tablestate.StoredLosses(c.gaps.state.Losses).NamedBy(r) {
		applied = c.gaps.endLosses()
	}
	if c.gaps.dismissIncidents(func(i gapstate.Incident) bool { return tablestate.StoredIncident(i).NamedBy(r) }) {
		applied = true
		c.o.Logger.Warn().Str("request", r.ID).Strs("tables", r.Tables).Msg(logmsg.StaleDismissed)
	}
	for _, name := range r.Tables {
		for _, w := range tablestate.StoredWarnings(name, c.members.Marks(name)) {
			if !w.NamedBy(r) {
				continue
			}
			isOther := func(mark checkpoint.StaleMark) bool { return !w.Has(mark) }
			applied = c.dismiss(name, slices.DeleteFunc(slices.Clone(c.members.Marks(name)), isOther), now) || applied
		}
	}
	return applied
}

// dismiss ends these marks of a table, and stores what the operator accepts with them. It reports whether there are any.
func (c *controls) dismiss(name string, marks []checkpoint.StaleMark, now time.Time) bool {
	if len(marks) == 0 {
		return false
	}
	c.gaps.beforeDismissal(name, marks, now)
	keeps := c.repairs.Dismiss(name, marks)
	if m := c.members.Member(name); keeps && !m.Outbox {
		schema, table, _ := strings.Cut(name, ".")
		c.audit.KeepRows(snapshot.Table{OID: m.OID, Schema: schema, Name: table}, now)
	}
	return true
}

func (c *controls) controlTable(a checkpoint.Action, t snapshot.Table, now time.Time) bool {
	log := c.o.Logger.With().Str("table", t.String()).Logger()
	before, _ := c.merger.Known(t.OID)
	var applied bool
	switch a {
	case checkpoint.ActionPause:
		applied = c.merger.Suspend(t.OID, now)
	case checkpoint.ActionResume:
		applied = c.merger.Resume(t.OID)
	case checkpoint.ActionCancel:
		applied = c.merger.Cancel(t.OID)
	}
	switch {
	case !applied:
		return false
	case a == checkpoint.ActionPause: // the Reporter logs it, also after a restart
	case a == checkpoint.ActionResume:
		log.Info().Msg("snapshot resumed")
	case before.Optional(c.partitions.Has(t.OID)):
		c.markWaiting(t, before)
		log.Info().Int64("rows", before.Rows).Msg(logmsg.SnapshotCancelled)
	default:
		c.members.ReadCancelled(t)
		log.Error().Int64("rows", before.Rows).Str("hint", snapshot.RepairCommand(t)).
			Msg(logmsg.SnapshotCancelled + "; the topic may not match the table until it is read again")
	}
	delete(c.held, t.OID) // the next read contains these changes
	return true
}

// markWaiting is for a cancelled read that was optional. The keys that waited in it may be those of entering rows.
func (c *controls) markWaiting(t snapshot.Table, p checkpoint.TableProgress) {
	if len(p.Again) > 0 && t.Where != "" {
		c.markEntered(t, "their read was cancelled")
	}
}

// failRequest cancels an operator's read with a condition if the server rejects it, and reports whether it did.
// The topic loses nothing, whereas setting the table aside would cause a truncate and a full read.
func (c *controls) failRequest(t snapshot.Table, err error) bool {
	p, _ := c.merger.Known(t.OID)
	conditional := p.Optional(c.partitions.Has(t.OID)) && p.Request.Where != ""
	if !conditional || !replication.IsServer(err) {
		return false
	}
	cancelled := c.merger.Cancel(t.OID)
	if !cancelled {
		return false
	}
	c.markWaiting(t, p)
	c.report.Changed()
	// The server's message may quote a hidden column.
	c.o.Logger.Error().Str("table", t.String()).Str("request", p.Request.ID).Str("where", p.Request.Where).
		Int64("rows", p.Rows).Str("sqlstate", replication.CodeOf(err)).Msg(logmsg.RequestFailed)
	return true
}

// requestAudit passes an operator's request to the audit, and reports whether that had an effect.
func (c *controls) requestAudit(r checkpoint.Request) (applied bool) {
	for _, t := range c.schedule.Published {
		switch {
		case !slices.Contains(r.Tables, t.String()):
		case r.Action == checkpoint.ActionAccept && c.audit.AcceptDuplicates(t, r.At):
			c.o.Logger.Warn().Str("request", r.ID).Stringer("table", t).Time("until", r.At).Msg("duplicates accepted")
			applied = true
		case r.Action == checkpoint.ActionRepair && c.audit.Request(t):
			c.o.Logger.Info().Str("request", r.ID).Stringer("table", t).Msg("repair requested; comparing the table")
			applied = true
		}
	}
	return applied
}

// failRepair ends a read of the audit that the server has rejected. It reports whether it did. The table stays
// captured, and still differs.
func (c *controls) failRepair(t snapshot.Table, err error) bool {
	if !c.merger.ReadsKeys(t.OID) {
		return false
	}
	c.merger.ReadKeys(t, nil)
	if c.repairs.Interrupt(t, "the rows that differ cannot be read: SQLSTATE "+replication.CodeOf(err)) {
		return true
	}
	// The server's message may quote a hidden column.
	c.o.Logger.Error().Stringer("table", t).Str("sqlstate", replication.CodeOf(err)).
		Msg("the audit cannot read the rows of a repair")
	return true
}
