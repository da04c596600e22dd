package membership

import (
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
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
	r := &checkpoint.Request{ID: tablestate.ForRepair.ID(checkpoint.NewRequestID(now)), Tables: []string{c.table}, At: now}
	if !m.state.Outboxes.InBacklog(t.OID) { // older unmarked rows were skipped on purpose or dead-lettered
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

// FinishOutboxReads updates the members whose backlog or recovery is done. It must precede each checkpoint.
func (m *Tracker) FinishOutboxReads() {
	m.state.Outboxes.FinishBacklogs()
	for _, c := range m.waiting {
		if p, _ := m.schedule.Progress(c.member.OID); c.recovering && p.State == checkpoint.TableDone {
			m.storeFinding(c)
		}
	}
}

func (m *Tracker) reportMissingEvents(t snapshot.Table, c finding) {
	if p, _ := m.schedule.Progress(t.OID); p.State == "" {
		m.schedule.Set(t, checkpoint.TableProgress{Table: c.table, State: checkpoint.TableDone})
		if m.state.Outboxes.InBacklog(t.OID) { // the rest of the backlog is missing too
			c.since = checkpoint.CatalogPoll{}
		}
	}
	hint := snapshot.VerifyCommand(t)
	m.state.Outboxes.ReportGap(t, c.since, c.walEnd, c.why())
	m.log.Error().Str("table", c.table).Stringer("why", c.why()).
		Time("from", c.since.At).Time("to", m.state.LastPoll().At).
		Stringer("from_lsn", c.since.LSN).Stringer("to_lsn", c.walEnd).Str("hint", hint).Msg(logmsg.OutboxEventsMissed)
}
