package membership

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/tablestate/memberstate"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
	"github.com/walrelay/walrelay/snapshot"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// BeginEvents records that the inserts of a table are events from a change on. Call it after the first Update.
func (m *Tracker) BeginEvents(oid uint32, from checkpoint.ChangeID) {
	m.eventsFrom[oid] = from
	for _, name := range m.everNamed[oid] {
		if member := m.known[name]; member.OID == oid && member.Outbox {
			m.edit(name, func(member *checkpoint.Member) { member.EventsFrom = from })
		}
	}
}

// PrecedesEvents reports whether a change of a table is from before BeginEvents.
func (m *Tracker) PrecedesEvents(oid uint32, change checkpoint.ChangeID) bool {
	return change.Before(m.eventsFrom[oid])
}

// HasBegunAsOutbox reports whether a table is or was captured as an outbox, under a name that it still has a member for.
func (m *Tracker) HasBegunAsOutbox(oid uint32) bool {
	return slices.ContainsFunc(m.everNamed[oid], func(name string) bool {
		return m.known[name].OID == oid && m.known[name].Outbox
	})
}

// EndRows records that an ordinary table has become an outbox. Its topic is no longer written, so it is not repaired
// either. An earlier outbox of that name may still lack events.
func (m *Tracker) EndRows(t snapshot.Table) {
	m.edit(t.String(), func(member *checkpoint.Member) { member.Repair, member.Stale = nil, false })
	m.clearDue(t.String())
	m.RemoveMarks(t.String(), func(mark checkpoint.StaleMark) bool { return !stale.Events.Is(mark) })
}

// ReportRowsUnread warns that the existing rows of an outbox table are not read, because some may have their events.
func (m *Tracker) ReportRowsUnread(t snapshot.Table) {
	m.reportOnce(t, stale.GapRows,
		"it had rows when it became an outbox, and nothing shows which of them were sent as events")
}

// ReportFormerSchema warns that inserts under the former name of a new outbox table's schema are not sent as events.
func (m *Tracker) ReportFormerSchema(t snapshot.Table) {
	m.reportOnce(t, stale.GapSchema, "its schema had another name, and this PostgreSQL release does not show which "+
		"inserts followed the rename; they count as existing rows")
}

// reportOnce warns of missing events, unless that warning stands.
func (m *Tracker) reportOnce(t snapshot.Table, gap stale.Subject, why string) {
	if eventsMark(gap).In(m.known[t.String()]) {
		return
	}
	m.markEvents(t, gap, ": "+why)
	m.log.Error().Str("table", t.String()).Str("why", why).Str("hint", plan.VerifyCommand(t)).
		Msg(logmsg.OutboxEventsMissed)
}

// ReportDeletedEarly warns that rows of a new outbox table may have been deleted before it was published.
func (m *Tracker) ReportDeletedEarly(t snapshot.Table) {
	const why = "rows were deleted from it, perhaps before it was published"
	const hint = "to avoid that for new tables, see docs/outbox.md#use-an-outbox-per-tenant"
	m.MarkStale(t.String(), t.OID, eventsMark(stale.GapFirst), "the first events of outbox table "+t.String()+
		" may be missing, because "+why+"; have the application send them again, and end this with --dismiss; "+hint)
	m.log.Error().Str("table", t.String()).Str("why", why).Str("hint", hint).Msg(logmsg.OutboxEventsMissed)
}

// An outbox table can be set aside before it is first published, and the stream then lacks its events:
//
//  1. AwaitOutbox gives it a member that has left at no LSN. That is no warning, so it cannot be dismissed.
//  2. Its first proof replaces that member as for a new table, and is stored with a mark for stale.GapAside.
//  3. The start of a session, which can query the table, keeps or removes that warning with EndAside.

// AwaitOutbox records that an outbox table is set aside, unless it or its name has been captured. The time stays the
// same if the table is renamed, or is dropped and created again. Call it after Update.
func (m *Tracker) AwaitOutbox(table string, oid uint32) {
	member, known := m.known[table]
	// DROP TABLE outbox; CREATE TABLE outbox …
	recreated := memberstate.Of(member) == memberstate.Awaited && member.OID != oid
	if known && !recreated {
		return
	}
	if m.nameOf(oid) != "" { // ALTER TABLE outbox RENAME TO events: it has been captured under the former name
		return
	}
	since := m.view.lastPoll.At
	for _, name := range append(m.OtherNames(table, oid), table) {
		if earlier := m.known[name]; memberstate.Of(earlier) == memberstate.Awaited && earlier.Left.At.Before(since) {
			since = earlier.Left.At
		}
	}
	// Member.Outbox stays false, because that means that the table has sent events.
	member.OID, member.Left = oid, &checkpoint.CatalogPoll{At: since}
	m.putProof(table, member)
}

// WasStreamed reports whether a member stands for a table that was captured, or whose changes were dropped.
func WasStreamed(m checkpoint.Member) bool {
	if memberstate.Of(m) == memberstate.Awaited {
		return Dropped(m)
	}
	return m.OID != 0
}

// isAwaited reports whether old is from AwaitOutbox, and now is the first proof of that outbox table.
func isAwaited(old, now checkpoint.Member) bool {
	if memberstate.Of(old) != memberstate.Awaited || now.OID != old.OID {
		return false
	}
	return now.Outbox && memberstate.IsCaptured(now)
}

// markIfAwaited must follow the storing of a proof that was compared with old.
func (m *Tracker) markIfAwaited(table string, old, proof checkpoint.Member) {
	if !isAwaited(old, proof) {
		return
	}
	t := named(table)
	t.OID, t.Outbox = proof.OID, true
	m.markEvents(t, stale.GapAside, ": it was set aside from "+formatTime(old.Left.At)+" until it was first published")
}

// WasAside reports whether EndAside must be called for a table.
func (m *Tracker) WasAside(t snapshot.Table) bool {
	return t.Outbox && eventsMark(stale.GapAside).In(m.known[t.String()])
}

// EndAside decides about the warning of a table for which WasAside is true. lost means that the table may have had
// events that neither the stream nor its backlog has.
func (m *Tracker) EndAside(t snapshot.Table, lost bool) {
	marks := m.Marks(t.String())
	aside := marks[slices.IndexFunc(marks, eventsMark(stale.GapAside).Is)]
	m.RemoveMarks(t.String(), eventsMark(stale.GapAside).Is)
	switch {
	case !lost:
	case m.schedule.Wanted(t):
		m.ReportDeletedEarly(t)
	default:
		const why = "it was set aside before it was first published, and its existing rows are not read"
		m.MarkStale(t.String(), t.OID, eventsMark(stale.GapFirst), aside.Text)
		m.log.Error().Str("table", t.String()).Str("why", why).Str("hint", aside.Text).Msg(logmsg.OutboxEventsMissed)
	}
}
