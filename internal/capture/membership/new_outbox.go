package membership

import (
	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/capture/policy"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// BecomeOutbox records that the changes of an ordinary table are events from a position on. Its topic is no longer
// written, so it is not repaired either. Call it after the first Update.
func (m *Tracker) BecomeOutbox(t snapshot.Table, from checkpoint.ChangeID) {
	m.eventsFrom[t.OID] = from
	m.edit(t.String(), func(member *checkpoint.Member) {
		member.EventsFrom, member.Repair, member.Stale = from, nil, false
	})
	m.clearDue(t.String())
	m.ClearStale(t.String())
}

// SentAsRow reports whether a change of an outbox table is from its time as an ordinary table. The stream resends such
// a change if its delivery was not confirmed.
func (m *Tracker) SentAsRow(c *replication.Change) bool {
	from, ok := m.eventsFrom[c.Relation.OID]
	return ok && c.Txn != nil && checkpoint.ChangeID{CommitLSN: c.Txn.CommitLSN, Seq: c.Seq}.Before(from)
}

// ReportRowsSent warns that an outbox table was an ordinary table for a while, and that the events of that time are
// not sent.
func (m *Tracker) ReportRowsSent(t snapshot.Table) {
	const why = "it had no outbox entry for a while, and no mark shows which of its rows were sent as events"
	hint := plan.VerifyCommand(t)
	m.markEvents(t, "as rows", ": "+why)
	m.log.Error().Str("table", t.String()).Str("why", why).Str("hint", hint).Msg(logmsg.OutboxEventsMissed)
}

// ReportDeletedEarly warns that rows of a new outbox table may have been deleted before it was published.
func (m *Tracker) ReportDeletedEarly(t snapshot.Table) {
	const why = "rows were deleted from it, perhaps before it was published"
	const hint = "to avoid that for new tables, see docs/outbox.md#use-an-outbox-per-tenant"
	m.MarkStale(t.String(), t.OID, string(policy.PendingEvents)+"first", "the first events of outbox table "+t.String()+
		" may be missing, because "+why+"; have the application send them again, and end this with --dismiss; "+hint)
	m.log.Error().Str("table", t.String()).Str("why", why).Str("hint", hint).Msg(logmsg.OutboxEventsMissed)
}
