package membership

import (
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/tablestate/policy"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
	"github.com/walrelay/walrelay/snapshot"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// If an outbox table was not published for a while, the stream lacks its events of that time:
//
//	ALTER PUBLICATION p DROP TABLE outbox; INSERT INTO outbox …; ALTER PUBLICATION p ADD TABLE outbox
//
// They can be recovered from the table if walrelay marks the rows that it delivers. An unmarked row written since then
// is either a missing event, or one that the stream sends again after a restart, because nothing is confirmed before it
// is marked. The Merger distinguishes the two, as it does for a new outbox table.
//
// The old member stays in the checkpoint until that read is done. A stored request would not be enough, because a
// table's progress is discarded if it leaves the publication again. So every session finds the gap and starts the read
// from the beginning, which also covers any later gap. The marks show what earlier reads have sent.

// BeginBacklog records that the existing rows of an outbox table are being read. If a gap interrupts that read, the
// recovery sends the rest of them too.
func (m *Tracker) BeginBacklog(oid uint32) {
	m.backlogs[oid] = true
	m.storeAgain(oid)
}

// HasGap reports whether t is an outbox table that may have missed events since a known transaction horizon.
func (m *Tracker) HasGap(t snapshot.Table) bool {
	c, ok := m.waiting[t.String()]
	return ok && t.Outbox && c.since.Horizon != 0
}

// Recover returns the request that reads the missed events of a table for which HasGap is true. The caller must
// schedule it before the next checkpoint.
func (m *Tracker) Recover(t snapshot.Table, now time.Time) *checkpoint.Request {
	c := m.waiting[t.String()]
	m.log.Warn().Str("table", c.table).Time("from", c.since.At).
		Stringer("from_lsn", c.since.LSN).Stringer("to_lsn", c.walEnd).
		Msg(logmsg.OutboxRecovery)
	r := &checkpoint.Request{ID: policy.ForRepair.ID(checkpoint.NewRequestID(now)), Tables: []string{c.table}, At: now}
	if !m.backlogs[t.OID] { // older unmarked rows were skipped on purpose or dead-lettered
		r.Where = fmt.Sprintf("age(xmin) BETWEEN 0 AND age('%d'::xid)", uint32(c.since.Horizon))
	}
	c.recovering = true
	m.waiting[c.table] = c
	return r
}

// EndRecovery records that the session's start has recovered what it could. The remaining gaps cause no restart,
// except those that wait for a read.
func (m *Tracker) EndRecovery() {
	for table, c := range m.waiting {
		c.unrecoverable = !m.schedule.Unfinished(c.member.OID)
		m.waiting[table] = c
	}
}

// finishOutboxReads updates the members whose backlog or recovery is done.
func (m *Tracker) finishOutboxReads() {
	done := func(oid uint32) bool {
		p, _ := m.schedule.Progress(oid)
		return p.State == checkpoint.TableDone
	}
	for oid := range m.backlogs {
		if done(oid) {
			delete(m.backlogs, oid)
			m.storeAgain(oid)
		}
	}
	for _, c := range m.waiting {
		if c.recovering && done(c.member.OID) {
			m.storeFinding(c)
		}
	}
}

// storeAgain brings Member.Backlog up to date.
func (m *Tracker) storeAgain(oid uint32) {
	for table, member := range m.known {
		if member.OID == oid && member.Backlog != m.backlogs[oid] {
			m.edit(table, func(member *checkpoint.Member) { member.Backlog = m.backlogs[oid] })
		}
	}
}

func (m *Tracker) reportMissingEvents(t snapshot.Table, c finding) {
	if p, _ := m.schedule.Progress(t.OID); p.State == "" {
		m.schedule.Set(t, checkpoint.TableProgress{Table: c.table, State: checkpoint.TableDone})
		if m.backlogs[t.OID] { // the rest of the backlog is missing too
			c.since = checkpoint.CatalogPoll{}
		}
	}
	hint := plan.VerifyCommand(t)
	window := stale.Window{From: c.since.At, To: m.view.lastPoll.At, Horizon: c.since.Horizon}
	m.markEvents(t, stale.GapAt(c.walEnd, window), fmt.Sprintf(" between %s and %s (%s to %s): %s",
		formatTime(c.since.At), formatTime(m.view.lastPoll.At), c.since.LSN, c.walEnd, c.why()))
	m.log.Error().Str("table", c.table).Stringer("why", c.why()).
		Time("from", c.since.At).Time("to", m.view.lastPoll.At).
		Stringer("from_lsn", c.since.LSN).Stringer("to_lsn", c.walEnd).Str("hint", hint).Msg(logmsg.OutboxEventsMissed)
}

// ReportStaleWalsender warns that an outbox table is read at lsn, while the walsender may still skip its events.
func (m *Tracker) ReportStaleWalsender(t snapshot.Table, lsn checkpoint.LSN) {
	const why = "this minor release of PostgreSQL may skip them for a while after the table is published; update it"
	m.markEvents(t, stale.Subject(lsn.String()), fmt.Sprintf(" after %s: %s", lsn, why))
	m.log.Error().Str("table", t.String()).Str("why", why).Str("hint", plan.VerifyCommand(t)).
		Msg(logmsg.OutboxEventsMissed)
}

func eventsMark(gap stale.Subject) stale.Mark { return stale.Mark{Kind: stale.Events, Subject: gap} }

func (m *Tracker) markEvents(t snapshot.Table, gap stale.Subject, details string) {
	dismiss := "walrelay snapshot -c FILE --dismiss --table " + quoting.Shell(t.String())
	remedy := "list them with: " + plan.VerifyCommand(t) +
		"; add --repair to send them; if none is missing, run: " + dismiss
	if !m.schedule.Wanted(t) {
		remedy = "send them with: " + plan.VerifyCommand(t) + " --repair; if that cannot tell them from the rows that " +
			"snapshot: none has skipped, insert those that have no event again, then run: " + dismiss
	}
	m.MarkStale(t.String(), t.OID, eventsMark(gap), fmt.Sprintf(
		"events of outbox table %s may be missing%s; %s", t, details, remedy))
}

// EventsSent records that every row of an outbox table has its event.
func (m *Tracker) EventsSent(table string) { m.RemoveMarks(table, stale.Events.Is) }

// formatTime formats a time for a message. The zero time means that it is unknown.
func formatTime(t time.Time) string {
	if t.IsZero() {
		return "an unknown time"
	}
	return t.UTC().Format("2006-01-02 15:04:05Z")
}
