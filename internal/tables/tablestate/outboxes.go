package tablestate

import (
	"fmt"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/snapshot"
)

// Outboxes holds where the events of each outbox table begin, and the warnings that events may be missing.
type Outboxes struct {
	members  *Members
	polls    *Polls
	names    *Names
	warnings *WarningMarks
	dues     *DueMarks
	schedule *snapshot.Schedule
	log      zerolog.Logger
}

// BeginEvents records that the inserts of a table are events from a change on. Call it after the first poll.
func (o *Outboxes) BeginEvents(oid uint32, from checkpoint.ChangeID) {
	o.names.eventsFrom[oid] = from
	for _, name := range o.names.AllNames(oid) {
		if member := o.members.Member(name); member.OID == oid && member.Outbox {
			o.members.Edit(name, func(member *checkpoint.Member) { member.EventsFrom = from })
		}
	}
}

// PrecedesEvents reports whether a change of a table is from before BeginEvents.
func (o *Outboxes) PrecedesEvents(oid uint32, change checkpoint.ChangeID) bool {
	return change.Before(o.names.eventsFrom[oid])
}

// HasBegunAsOutbox reports whether a table is or was captured as an outbox, under a name that it still has a member for.
func (o *Outboxes) HasBegunAsOutbox(oid uint32) bool {
	return slices.ContainsFunc(o.names.AllNames(oid), func(name string) bool {
		return o.members.Member(name).OID == oid && o.members.Member(name).Outbox
	})
}

// EndRows records that an ordinary table has become an outbox. Its topic is no longer written, so it is not repaired
// either. An earlier outbox of that name may still lack events.
func (o *Outboxes) EndRows(t snapshot.Table) {
	o.members.Edit(t.String(), func(member *checkpoint.Member) { member.Repair = nil })
	o.dues.ClearDue(t.String())
	o.warnings.RemoveMarks(t.String(), func(mark checkpoint.StaleMark) bool { return !stale.Events.Is(mark) })
}

// ReportRowsUnread warns that the existing rows of an outbox table are not read, because some may have their events.
func (o *Outboxes) ReportRowsUnread(t snapshot.Table) {
	o.reportOnce(t, stale.GapRows,
		"it had rows when it became an outbox, and nothing shows which of them were sent as events")
}

// ReportFormerSchema warns that inserts under the former name of a new outbox table's schema are not sent as events.
func (o *Outboxes) ReportFormerSchema(t snapshot.Table) {
	o.reportOnce(t, stale.GapSchema, "its schema had another name, and this PostgreSQL release does not show which "+
		"inserts followed the rename; they count as existing rows")
}

// reportOnce warns of missing events, unless that warning stands.
func (o *Outboxes) reportOnce(t snapshot.Table, gap stale.Subject, why string) {
	if eventsMark(gap).In(o.members.Member(t.String())) {
		return
	}
	o.markEvents(t, gap, ": "+why)
	o.log.Error().Str("table", t.String()).Str("why", why).Str("hint", snapshot.VerifyCommand(t)).
		Msg(logmsg.OutboxEventsMissed)
}

// ReportDeletedEarly warns that rows of a new outbox table may have been deleted before it was published.
func (o *Outboxes) ReportDeletedEarly(t snapshot.Table) {
	const why = "rows were deleted from it, perhaps before it was published"
	mark := stale.Mark{Kind: stale.Events, Subject: stale.GapFirst, Remedy: stale.AskApplication}
	o.warnings.MarkStale(t.String(), t.OID, mark,
		"the first events of outbox table "+t.String()+" may be missing, because "+why)
	o.log.Error().Str("table", t.String()).Str("why", why).Str("hint", mark.Hint(t.String())).
		Msg(logmsg.OutboxEventsMissed)
}

// An outbox table can be set aside before it is first published, and the stream then lacks its events:
//
//  1. AwaitOutbox gives it a member that has left at no LSN. That is no warning, so it cannot be dismissed.
//  2. Its first proof replaces that member as for a new table, and is stored with a mark for stale.GapAside.
//  3. The start of a session, which can query the table, keeps or removes that warning with EndAside.

// AwaitOutbox records that an outbox table is set aside, unless it or its name has been captured. The time stays the
// same if the table is renamed, or is dropped and created again. Call it after a poll.
func (o *Outboxes) AwaitOutbox(table string, oid uint32) {
	member, known := o.members.Lookup(table)
	// DROP TABLE outbox; CREATE TABLE outbox …
	recreated := checkpoint.StateOf(member) == checkpoint.MemberAwaited && member.OID != oid
	if known && !recreated {
		return
	}
	if o.names.NameOf(oid) != "" { // ALTER TABLE outbox RENAME TO events: it has been captured under the former name
		return
	}
	since := o.polls.LastPoll().At
	for _, name := range append(o.names.OtherNames(table, oid), table) {
		earlier := o.members.Member(name)
		if checkpoint.StateOf(earlier) == checkpoint.MemberAwaited && earlier.Left.At.Before(since) {
			since = earlier.Left.At
		}
	}
	// Member.Outbox stays false, because that means that the table has sent events.
	member.OID, member.Left = oid, &checkpoint.CatalogPoll{At: since}
	o.names.put(table, member)
}

// WasStreamed reports whether a member stands for a table that was captured, or whose changes were dropped.
func WasStreamed(m checkpoint.Member) bool {
	if checkpoint.StateOf(m) == checkpoint.MemberAwaited {
		return Dropped(m)
	}
	return m.OID != 0
}

// MarkIfAwaited must follow the storing of a proof that was compared with old.
func (o *Outboxes) MarkIfAwaited(table string, old, proof checkpoint.Member) {
	if !IsAwaited(old, proof) {
		return
	}
	t := Named(table)
	t.OID, t.Outbox = proof.OID, true
	o.markEvents(t, stale.GapAside, ": it was set aside from "+formatTime(old.Left.At)+" until it was first published")
}

// IsAwaited reports whether old is from AwaitOutbox, and now is the first proof of that outbox table.
func IsAwaited(old, now checkpoint.Member) bool {
	if checkpoint.StateOf(old) != checkpoint.MemberAwaited || now.OID != old.OID {
		return false
	}
	return now.Outbox && checkpoint.IsCaptured(now)
}

// WasAside reports whether EndAside must be called for a table.
func (o *Outboxes) WasAside(t snapshot.Table) bool {
	return t.Outbox && eventsMark(stale.GapAside).In(o.members.Member(t.String()))
}

// EndAside decides about the warning of a table for which WasAside is true. lost means that the table may have had
// events that neither the stream nor its backlog has.
func (o *Outboxes) EndAside(t snapshot.Table, lost bool) {
	marks := o.warnings.Marks(t.String())
	aside := marks[slices.IndexFunc(marks, eventsMark(stale.GapAside).Is)]
	o.warnings.RemoveMarks(t.String(), eventsMark(stale.GapAside).Is)
	switch {
	case !lost:
	case o.schedule.Wanted(t):
		o.ReportDeletedEarly(t)
	default:
		const why = "it was set aside before it was first published, and its existing rows are not read"
		mark := stale.Parse(aside)
		mark.Subject = stale.GapFirst
		o.warnings.MarkStale(t.String(), t.OID, mark, aside.Text)
		o.log.Error().Str("table", t.String()).Str("why", why).Str("hint", stale.Line(t.String(), aside)).
			Msg(logmsg.OutboxEventsMissed)
	}
}

// BeginBacklog records that the existing rows of an outbox table are being read. If a gap interrupts that read, the
// recovery sends the rest of them too.
func (o *Outboxes) BeginBacklog(oid uint32) {
	o.names.backlogs[oid] = true
	o.storeAgain(oid)
}

// InBacklog reports whether BeginBacklog was called for a table, and that read is not done.
func (o *Outboxes) InBacklog(oid uint32) bool { return o.names.backlogs[oid] }

// FinishBacklogs updates the members whose backlog is done.
func (o *Outboxes) FinishBacklogs() {
	for oid := range o.names.backlogs {
		if p, _ := o.schedule.Progress(oid); p.State == checkpoint.TableDone {
			delete(o.names.backlogs, oid)
			o.storeAgain(oid)
		}
	}
}

// storeAgain brings Member.Backlog up to date.
func (o *Outboxes) storeAgain(oid uint32) {
	for table, member := range o.members.All() {
		if member.OID == oid && member.Backlog != o.names.backlogs[oid] {
			o.members.Edit(table, func(member *checkpoint.Member) { member.Backlog = o.names.backlogs[oid] })
		}
	}
}

// ReportGap warns that the stream lacks the events of an outbox table from the poll since until the WAL's end at to.
func (o *Outboxes) ReportGap(t snapshot.Table, since checkpoint.CatalogPoll, to checkpoint.LSN, why stale.Subject) {
	window := stale.Window{From: since.At, To: o.polls.LastPoll().At, Horizon: since.Horizon}
	o.markEvents(t, stale.GapAt(to, window), fmt.Sprintf(" between %s and %s (%s to %s): %s",
		formatTime(window.From), formatTime(window.To), since.LSN, to, why))
}

// ReportStaleWalsender warns that an outbox table is read at lsn, while the walsender may still skip its events.
func (o *Outboxes) ReportStaleWalsender(t snapshot.Table, lsn checkpoint.LSN) {
	const why = "this minor release of PostgreSQL may skip them for a while after the table is published; update it"
	o.markEvents(t, stale.Subject(lsn.String()), fmt.Sprintf(" after %s: %s", lsn, why))
	o.log.Error().Str("table", t.String()).Str("why", why).Str("hint", snapshot.VerifyCommand(t)).
		Msg(logmsg.OutboxEventsMissed)
}

func eventsMark(gap stale.Subject) stale.Mark { return stale.Mark{Kind: stale.Events, Subject: gap} }

func (o *Outboxes) markEvents(t snapshot.Table, gap stale.Subject, details string) {
	mark := stale.Mark{Kind: stale.Events, Subject: gap, Remedy: stale.ListEvents}
	if !o.schedule.Wanted(t) {
		mark.Remedy = stale.SendOrChoose
	}
	o.warnings.MarkStale(t.String(), t.OID, mark, "events of outbox table "+t.String()+" may be missing"+details)
}

// formatTime formats a time for a message. The zero time means that it is unknown.
func formatTime(t time.Time) string {
	if t.IsZero() {
		return "an unknown time"
	}
	return t.UTC().Format("2006-01-02 15:04:05Z")
}
