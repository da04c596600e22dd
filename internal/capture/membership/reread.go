package membership

import (
	"maps"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/capture/policy"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// Need is a table whose topic may not match it.
type Need struct {
	Table  snapshot.Table
	Origin policy.Origin
	Cause  string // such as policy.Gap
	Why    string // for messages
}

// CauseOf returns the cause of the repair that follows a replication.Difference.
func CauseOf(difference string) string {
	switch replication.Difference(difference) {
	case replication.DifferenceTable:
		return policy.Replaced
	case replication.DifferenceKey, replication.DifferenceSharedKey, differenceKeyAltered:
		return policy.Key
	case replication.DifferenceRewritten, replication.DifferenceColumn, replication.DifferenceEnum, differenceType:
		return policy.Rewrite
	case differenceName:
		return policy.Topic
	}
	return policy.Gap
}

func originOf(d replication.Difference) policy.Origin {
	if inDoubt(d) {
		return policy.Doubted
	}
	return policy.Detected
}

// Reread stores every difference whose poll the stream has passed. The stream has sent everything up to received.
// recoverable reports whether the marks of an outbox table show which of its events were sent.
//
// The caller must act on the needs before the next checkpoint. If restart is true, it must start a new session, which
// sends the missing events of an outbox table.
func (m *Tracker) Reread(
	received checkpoint.LSN, now time.Time, recoverable func(snapshot.Table) bool,
) (needs []Need, restart bool) {
	m.finishOutboxReads()
	for _, table := range slices.Sorted(maps.Keys(m.waiting)) {
		c := m.waiting[table]
		t, ok := m.schedule.Table(c.member.OID)
		if !ok || received < c.walEnd || m.lastPoll.LSN < c.pollAfter {
			continue // if the table has left again, the next poll reports it
		}
		if c.difference == replication.DifferenceSharedKey && m.postpone(c, now) {
			continue
		}
		log := m.log.With().Str("table", table).Str("why", string(c.difference)).Logger()
		switch {
		case c.difference == replication.DifferenceRewritten && c.rewrite != 0 && m.truncated[t.OID] == c.rewrite:
			// The new file comes from a truncate, which is in the stream.
		case t.Outbox && !c.unrecoverable && recoverable(t):
			// A read in progress finishes first.
			restart = restart || !m.schedule.Unfinished(t.OID)
			continue // not stored, so the next session finds the difference again
		case t.Outbox:
			m.reportMissingEvents(log, t, c)
		default:
			why := string(c.difference)
			needs = append(needs, Need{Table: t, Origin: originOf(c.difference), Cause: CauseOf(why), Why: why})
		}
		delete(m.waiting, table)
		c.member.Since = c.walEnd
		m.store(table, c.member)
	}
	m.advanceCleanPoll()
	return needs, restart
}

// sharedKeyPause is the time between a read and the next one that a shared key causes.
const sharedKeyPause = time.Minute

// postpone reports whether the re-read for a shared key must wait. Ordinary writes can cause one at any rate, so it
// never interrupts a read. Otherwise a large table might never be complete.
func (m *Tracker) postpone(c change, now time.Time) bool {
	if m.schedule.Unfinished(c.member.OID) {
		c.notBefore = now.Add(sharedKeyPause)
		m.waiting[c.table] = c
	}
	return now.Before(c.notBefore)
}

func newRequest(table string, now time.Time) *checkpoint.Request {
	id := policy.ForRepair.ID(checkpoint.NewRequestID(now))
	return &checkpoint.Request{ID: id, Tables: []string{table}, At: now}
}
