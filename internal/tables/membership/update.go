package membership

import (
	"cmp"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// This file takes the findings of polls into the checkpoint.

// View returns what the next poll must compare the catalog with.
func (m *Tracker) View() *View { return &View{m.rules, m.state.Proofs()} }

// Update applies the result of a catalog poll. Call StorePassed afterwards.
func (m *Tracker) Update(r *Report) {
	earlier, missed, streaming := maps.Clone(m.waiting), m.missed, m.state.FirstPoll() != 0
	findings, unjudged := m.validFindings(r)
	questioned := slices.Collect(maps.Keys(unjudged))
	for _, f := range findings {
		questioned = append(questioned, f.base)
	}
	m.state.Polled(r.poll, questioned)
	clear(m.waiting)
	m.unjudged, m.missed, m.shared.columns = unjudged, map[string]bool{}, r.deferrable
	for table, f := range earlier {
		if unjudged[table] {
			m.waiting[table] = f
		}
	}
	var harmless []finding
	for _, f := range findings {
		f.difference = cmp.Or(f.difference, m.unseenDifference(f, earlier[f.table]))
		neverFound := checkpoint.HasLeft(f.member) && f.member.Entries == nil
		firstMiss := neverFound && !missed[f.table]
		switch {
		case streaming && firstMiss:
			// CREATE TABLE …; INSERT …: the stream has the row before a poll can see its commit.
			m.missed[f.table] = true
		case f.difference == replication.DifferenceNone && !f.columnCameAndWent:
			harmless = append(harmless, f)
		default:
			m.await(f, earlier[f.table], r.Early)
		}
	}
	for _, f := range harmless {
		f.member.Since = cmp.Or(m.state.Member(f.table).Since, f.walEnd)
		m.storeFinding(f)
	}
	m.endDueOfUnusedNames()
}

// Judged reports whether the last poll has compared a name with its stored proof. Otherwise the next one does.
func (m *Tracker) Judged(table string) bool { return !m.unjudged[table] }

// validFindings returns the findings whose proofs are still the stored ones, and the names that r says nothing about.
func (m *Tracker) validFindings(r *Report) (valid []finding, unjudged map[string]bool) {
	unjudged = map[string]bool{}
	for _, f := range r.locked {
		unjudged[f.table], unjudged[f.base] = true, true
	}
	for table := range m.state.All() {
		if r.view.proofs.ByName[table] != m.state.Proof(table) {
			unjudged[table] = true
		}
	}
	for _, f := range r.findings {
		if f.base == "" && m.isOnlyNamed(f.table, f.member.OID) {
			// The stream has introduced the same table during the poll. Its read must not begin without this proof.
			delete(unjudged, f.table)
		}
		captured := m.state.NameOf(f.member.OID)
		hasUnjudgedName := unjudged[f.table] || unjudged[f.base] || unjudged[captured]
		if !hasUnjudgedName {
			valid = append(valid, f)
			continue
		}
		unjudged[f.table] = true
		if f.base != "" {
			unjudged[f.base] = true
		}
	}
	return valid, unjudged
}

// isOnlyNamed reports whether a table is captured under a name, and has no proof yet.
func (m *Tracker) isOnlyNamed(table string, oid uint32) bool {
	return m.state.NameOf(oid) == table && m.state.Member(table).Entries == nil
}

// unseenDifference returns a difference that the two proofs of a finding do not show.
func (m *Tracker) unseenDifference(f, earlier finding) replication.Difference {
	switch {
	case checkpoint.HasLeft(f.member):
	case f.member.Outbox && m.skipsRows(m.state.Member(f.table), f.member):
		return replication.DifferenceTable
	case f.member.Outbox:
		// DROP TABLE outbox; CREATE TABLE outbox …: the events that the first table has missed are still missing.
		return earlier.difference
	case inDoubt(earlier.difference):
		// ALTER TABLE … USING …; VACUUM FULL: later DDL may hide what a poll has seen.
		return earlier.difference
	case f.base == "" && m.usedOtherName(f.table, f.member.OID):
		return differenceName
	}
	return replication.DifferenceNone
}

// skipsRows reports whether an outbox table replaces another, was published later, and its rows are not read.
func (m *Tracker) skipsRows(old, now checkpoint.Member) bool {
	if !old.Outbox || old.OID == now.OID {
		return false
	}
	t, published := m.schedule.Table(now.OID)
	snapshotsAreOff := published && !m.schedule.Wanted(t)
	return snapshotsAreOff && !slices.Equal(old.Entries, now.Entries)
}

// await keeps a finding out of the checkpoint until the stream has passed its poll.
func (m *Tracker) await(f, earlier finding, isEarly bool) {
	if earlier.difference == f.difference && sameProof(earlier.member, f.member) {
		f = earlier // or a stream that lags would never pass it
		if !isEarly {
			f.repeated++
		}
	} else if isEarly {
		f.repeated = -1 // the next regular poll counts as the first
	}
	m.waiting[f.table] = f
	// The mark outlasts the finding, which ends if the DDL is undone.
	needsRepair := isCertain(f.difference) && !f.losesKey() // DROP CONSTRAINT a_pkey: the next key may be the same
	if needsRepair && !f.member.Outbox {
		m.state.MarkDueAt(f.table, f.member.OID, f.need(), f.walEnd)
	}
}

// StorePassed stores each finding whose poll the stream has passed, with its mark. The stream has sent everything up to
// received. recoverable reports whether the marks of an outbox table show which of its events were sent.
//
// If restart is true, the caller must start a new session, which sends the missing events of an outbox table.
func (m *Tracker) StorePassed(received checkpoint.LSN, recoverable func(snapshot.Table) bool) (stored, restart bool) {
	m.FinishOutboxReads()
	for _, table := range slices.Sorted(maps.Keys(m.waiting)) {
		f := m.waiting[table]
		if received < f.walEnd || m.unjudged[table] {
			continue
		}
		if f.mayRegainKey() { // ALTER TABLE a DROP CONSTRAINT a_pkey; /* a poll */ ALTER TABLE a ADD PRIMARY KEY …
			continue
		}
		t, published := m.schedule.Table(f.member.OID)
		switch {
		case !published: // it has been set aside; the next poll does not repeat the finding
			continue
		case f.difference == replication.DifferenceNone:
		case m.isStreamedTruncate(f):
		case t.Outbox && !f.unrecoverable && recoverable(t):
			restart = restart || !m.schedule.Unfinished(t.OID) // a read in progress finishes first
			continue                                           // not stored, so the next session finds it again
		case t.Outbox:
			m.reportMissingEvents(t, f)
		default:
			m.state.MarkDueAt(table, t.OID, f.need(), f.walEnd)
		}
		f.member.Since, stored = f.walEnd, true
		m.storeFinding(f)
	}
	return stored, restart
}

// isStreamedTruncate reports whether a table's new file comes from a TRUNCATE, which is in the stream. The stream
// may have a later one by now. That has removed the file's rows, wherever they came from.
func (m *Tracker) isStreamedTruncate(f finding) bool {
	if f.difference != replication.DifferenceRewritten || f.rewrite == 0 {
		return false
	}
	last := m.truncated[f.member.OID]
	return last.xid == f.rewrite || last.commit >= f.walEnd
}

// storeFinding stores a new proof. A table is captured under one name, so its former name leaves.
func (m *Tracker) storeFinding(f finding) {
	delete(m.waiting, f.table)
	former := m.state.NameOf(f.member.OID)
	keyTypes := m.keyTypesUnder(cmp.Or(former, f.base), f)
	hasOtherName := former != "" && former != f.table
	if hasOtherName && checkpoint.IsCaptured(f.member) { // ALTER TABLE a RENAME TO b
		m.endFormerName(former, f.table)
	}
	early := isFirstProofAfterRecords(m.state.Member(f.table), f.member)
	old := m.state.Member(f.base)
	var nameReused bool
	f.member.UnpolledColumns, nameReused = matchUnpolledColumns(old, f)
	m.store(f.table, f.member)
	m.addFormerKeyTypes(f.table, keyTypes)
	m.state.Outboxes.MarkIfAwaited(f.table, old, f.member)
	if nameReused {
		m.state.MarkDueAt(f.table, f.member.OID, tablestate.NeedFor(stale.WhyUnpolledColumn), f.walEnd)
	}
	if early {
		m.markIfUnread(f.member.OID)
	}
}

// Refiltered reports whether a table is Superseded, and may have been published with another row filter until then.
func (m *Tracker) Refiltered(table string) bool {
	f, waits := m.waiting[table]
	if !waits || !m.state.Superseded(table) {
		return false
	}
	return !slices.Equal(m.state.Member(table).Entries, f.member.Entries)
}
