package tablestate

import (
	"maps"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/snapshot"
)

// Whatever finds that a topic may be wrong sets a mark of the kind stale.Due, and does nothing else. The name is then
// due. Only repair.Set.Reconcile takes these marks. They are no warnings, so the status does not have them, and neither
// a truncate nor a dismissal ends them.

// Need is why a table's topic may not match it.
type Need struct {
	Cause stale.Cause // such as CauseGap, or stale.InDoubt or stale.Unaccounted
	Why   stale.Subject
}

// Certain reports whether the topic must be taken to be wrong.
func (n Need) Certain() bool { return n.Cause != stale.InDoubt && n.Cause != stale.Unaccounted }

func (n Need) weight() int { return CauseWeight(n.Cause) }

// IsSharedKey reports whether two rows have shared a deferrable key.
func (n Need) IsSharedKey() bool { return n.Why == stale.WhySharedKey }

// NeedFor returns the need that follows a difference. The catalog does not show whether ALTER TABLE had a USING clause,
// or what happened while a key was missing. Every record may still be right then, so the table is only in doubt.
func NeedFor(why stale.Subject) Need {
	if why == stale.WhyRewritten || why == stale.WhyKeyAltered || why == stale.WhyUnpolledColumn {
		return Need{stale.InDoubt, why}
	}
	return Need{CauseOf(why), why}
}

// dueName is what the marks of a due name say, and what they wait for.
type dueName struct {
	needs []Need
	// streamAt must be passed by the stream, and pollAt by a poll. After a restart, the first poll stands for both.
	streamAt, pollAt checkpoint.LSN
	resumed          bool
	notBefore        time.Time // see postpone
}

func (d *dueName) awaitPoll(lsn checkpoint.LSN) { d.pollAt = max(d.pollAt, lsn) }

// dueNames holds the due names, by schema.table.
type dueNames map[string]*dueName

// DueMarks holds the marks that no repair has decided about yet, and hands them out when they wait for nothing.
// A mark is taken only after the stream has passed it. An earlier change in the stream may have been undone by a
// change that the stream missed.
type DueMarks struct {
	members  *Members
	polls    *Polls
	names    *Names
	warnings *WarningMarks
	findings Findings
	schedule *snapshot.Schedule
	log      zerolog.Logger

	due dueNames
}

// resume reads the marks of a stored member.
func (due dueNames) resume(table string, member checkpoint.Member) {
	var needs []Need
	for _, mark := range stale.Due.Pending(member) {
		needs = append(needs, Need{mark.Cause, mark.Subject})
	}
	if needs != nil {
		due[table] = &dueName{needs: needs, resumed: true}
	}
}

// stored returns the stored form of a name's needs. They are no warnings, and so have no text.
func (due dueNames) stored(table string) (marks []checkpoint.StaleMark) {
	for _, n := range due.needs(table) {
		mark := stale.Mark{Kind: stale.Due, Cause: n.Cause, Subject: n.Why}
		marks = append(marks, mark.WithText(""))
	}
	return marks
}

func (due dueNames) needs(table string) []Need {
	if d := due[table]; d != nil {
		return d.needs
	}
	return nil
}

// Needs returns what is due for a name.
func (m *DueMarks) Needs(table string) []Need { return m.due.needs(table) }

// DueNames returns the names that are due, sorted.
func (m *DueMarks) DueNames() []string { return slices.Sorted(maps.Keys(m.due)) }

// MarkDue records that a table's topic may not match it. The table is in the phase AwaitsStream until TakeDue.
func (m *DueMarks) MarkDue(t snapshot.Table, n Need) { m.MarkDueAt(t.String(), t.OID, n, 0) }

// MarkDueAfterPoll is MarkDue for a need that waits until a poll and the stream have passed lsn.
func (m *DueMarks) MarkDueAfterPoll(t snapshot.Table, n Need, lsn checkpoint.LSN) {
	m.MarkDueAt(t.String(), t.OID, n, lsn)
	m.due[t.String()].awaitPoll(lsn)
}

// MarkDueAt is MarkDue for a need that waits until the stream has passed lsn.
func (m *DueMarks) MarkDueAt(table string, oid uint32, n Need, lsn checkpoint.LSN) {
	d := m.due[table]
	if d == nil {
		d = &dueName{}
		m.due[table] = d
	}
	d.streamAt = max(d.streamAt, lsn)
	if !slices.Contains(d.needs, n) {
		d.needs = append(d.needs, n)
		m.names.Introduce(table, oid)
		m.warnings.setMarks(table, m.warnings.Marks(table))
	}
}

// MarkStreamed is MarkDueAt for DDL that a record shows. A poll must follow too, which finds how the table is by then.
func (m *DueMarks) MarkStreamed(table string, oid uint32, why stale.Subject, lsn checkpoint.LSN) {
	m.MarkDueAt(table, oid, NeedFor(why), lsn)
	m.due[table].awaitPoll(lsn)
}

// PassDue makes a need of a table's former name due under the current one.
func (m *DueMarks) PassDue(former, table string, n Need) {
	m.MarkDueAt(table, m.members.Member(former).OID, n, max(m.due[former].streamAt, m.polls.LastPoll().LSN))
}

// Due is a table whose marks can be acted on, with the weightiest of its needs.
type Due struct {
	Table snapshot.Table
	Need
	All []Need
}

// TakeDue removes and returns the marks that wait for nothing. The stream has sent everything up to received. The
// caller must act on them before the next checkpoint.
func (m *DueMarks) TakeDue(received checkpoint.LSN, now time.Time) (list []Due) {
	for _, table := range m.DueNames() {
		if !m.hasPassed(table, received) {
			continue
		}
		need := slices.MaxFunc(m.due[table].needs, func(a, b Need) int { return a.weight() - b.weight() })
		if need.Cause == stale.Unaccounted && m.schedule.Unfinished(m.members.Member(table).OID) {
			continue
		}
		t, published := m.publishedAs(table)
		if !published || m.postpone(t, now) {
			continue
		}
		if !t.Outbox {
			list = append(list, Due{t, need, m.Needs(table)})
		}
		m.ClearDue(table)
	}
	return list
}

// ClearDue ends the due marks of a name without acting on them.
func (m *DueMarks) ClearDue(table string) {
	if m.due[table] != nil {
		delete(m.due, table)
		m.warnings.setMarks(table, m.warnings.Marks(table))
	}
}

// hasPassed reports whether the stream and the polls have passed the marks of a name. A stream that lags may still
// bring rows whose deletes were never published, and the repair must follow those.
func (m *DueMarks) hasPassed(table string, received checkpoint.LSN) bool {
	d := m.due[table]
	if d.resumed && received < m.polls.FirstPoll() {
		return false
	}
	if received < d.streamAt || m.polls.LastPoll().LSN < d.pollAt {
		return false
	}
	return m.polls.IsCurrent(table, received)
}

// publishedAs returns the table that the last poll found under a name.
func (m *DueMarks) publishedAs(table string) (snapshot.Table, bool) {
	oid := m.members.Member(table).OID
	if next, waits := m.findings.Proof(table); waits {
		oid = next.OID
	}
	t, published := m.schedule.Table(oid)
	return t, published && t.String() == table
}

// sharedKeyPause is the time between a read and the next one that a shared key causes.
const sharedKeyPause = time.Minute

// postpone reports whether the re-read for a shared key must wait. Ordinary writes can cause one at any rate, so it
// never interrupts a read. Otherwise a large table might never be complete.
func (m *DueMarks) postpone(t snapshot.Table, now time.Time) bool {
	d := m.due[t.String()]
	if !slices.ContainsFunc(d.needs, Need.IsSharedKey) || slices.ContainsFunc(d.needs, Need.isUrgent) {
		return false
	}
	if m.schedule.Unfinished(t.OID) {
		d.notBefore = now.Add(sharedKeyPause)
	}
	return now.Before(d.notBefore)
}

// isUrgent reports whether a need is neither unfounded nor put off.
func (n Need) isUrgent() bool { return n.Certain() && !n.IsSharedKey() }

// AwaitsReread reports whether a table may be about to be re-read.
func (m *DueMarks) AwaitsReread(oid uint32) bool {
	if m.findings.Differs(oid) {
		return true
	}
	return len(m.due) > 0 && slices.ContainsFunc(m.Needs(m.names.NameOf(oid)), Need.Certain)
}

// Superseded reports whether a re-read is certain to replace the changes of a table that the stream sends now.
func (m *DueMarks) Superseded(table string) bool {
	if !slices.ContainsFunc(m.Needs(table), Need.isUrgent) {
		return false
	}
	t, published := m.publishedAs(table)
	if !published || t.Outbox {
		return false
	}
	return m.schedule.Wanted(t)
}

// IsUnaccounted reports whether a table has a mark because of records from before its first proof.
func (m *DueMarks) IsUnaccounted(oid uint32) bool {
	return slices.ContainsFunc(m.Needs(m.names.NameOf(oid)), func(n Need) bool { return n.Cause == stale.Unaccounted })
}

// SweepMissedTable has the repair of a table repeated, if the polls still find the table under this name. Neither a
// poll nor a record may show that it has had another:
//
//	ALTER TABLE a RENAME TO b; /* the sweep */ ALTER TABLE b RENAME TO a
func (m *DueMarks) SweepMissedTable(table string, oid uint32, received checkpoint.LSN) {
	if m.names.NameOf(oid) == table {
		m.MarkStreamed(table, oid, stale.WhySweptRenamed, received)
	}
}

// KeysChanged records that a table's new records may not replace those in its topic.
func (m *DueMarks) KeysChanged(t snapshot.Table) {
	m.warnings.MarkStale(t.String(), t.OID, stale.Mark{Kind: stale.OtherKeys, Remedy: stale.Replace},
		staleText(t.String(), "its keys changed"))
	m.log.Warn().Str("table", t.String()).
		Msg("record keys now have Debezium's bytes; updates and deletes may not replace the topic's earlier records")
	m.MarkDue(t, Need{Cause: CauseKey, Why: stale.WhyKeyBytes})
}
