package membership

import (
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tablestate/memberstate"
	"github.com/walrelay/walrelay/internal/tablestate/policy"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
)

// A renamed table keeps its topic if that does not depend on the name. The topic then has its records under both
// names. The member of the former name stays in the checkpoint with the table's OID, and so proves whose they are.

// OtherNames returns the names that a table has had besides this one, unless another table has taken them.
func (m *Tracker) OtherNames(table string, oid uint32) (names []string) {
	for _, name := range m.everNamed[oid] {
		if next, waits := m.waiting[name]; waits && next.member.OID != oid {
			continue
		}
		if name != table && m.known[name].OID == oid {
			names = append(names, name)
		}
	}
	return names
}

// nameOf returns the name under which a table is captured, or "".
func (m *Tracker) nameOf(oid uint32) string {
	table := m.names[oid]
	if proof := m.view.proofs[table]; proof == nil || proof.OID != oid || memberstate.HasLeft(*proof) {
		return ""
	}
	return table
}

// Introduce gives a name a member, unless it has one. If the table has had another name, only a poll makes this one
// the name under which it is captured: it may have the other back by then.
func (m *Tracker) Introduce(table string, oid uint32) {
	if holder, known := m.known[table]; known {
		m.yieldTopic(holder.OID, oid)
		return
	}
	member := checkpoint.Member{OID: oid}
	if len(m.everNamed[oid]) > 0 {
		member.Left = new(m.view.lastPoll)
	}
	m.store(table, member)
}

// releaseTopic ends the claims of all tables that have had a name before its new owner, also between two polls. They
// would keep that owner out of the topic once it is renamed.
func (m *Tracker) releaseTopic(replaced checkpoint.Member) {
	if m.OnKeyChange == nil {
		return
	}
	m.OnKeyChange(replaced.OID)
	for _, guest := range replaced.Guests {
		m.OnKeyChange(guest)
	}
}

// yieldTopic ends a table's claim on its topic when the stream shows a successor under its name, as the next poll would.
// The router accepts a successor only under the name of the last record, which a rename may have outdated:
//
//	ALTER TABLE a RENAME TO b; /* a poll */ DROP TABLE b; CREATE TABLE b …; INSERT INTO b …
func (m *Tracker) yieldTopic(holder, successor uint32) {
	if m.OnKeyChange == nil || holder == successor {
		return
	}
	if renamed := len(m.everNamed[holder]) > 1; renamed {
		m.OnKeyChange(holder)
	}
}

// maxGuests limits Member.Guests. A job may create, fill and drop a table of the same name for years.
const maxGuests = 8

// noteGuest records that a table without a member has written under another table's name.
func (m *Tracker) noteGuest(table string, oid uint32) {
	guests := m.known[table].Guests
	if slices.Contains(guests, oid) {
		return
	}
	if len(guests) == maxGuests {
		m.removeName(table, guests[0])
		guests = guests[1:]
	}
	m.edit(table, func(member *checkpoint.Member) { member.Guests = append(slices.Clone(guests), oid) })
	m.addName(table, oid)
}

// usedOtherName reports whether a table that no member has was written or read under a name that is another's by now.
func (m *Tracker) usedOtherName(table string, oid uint32) bool {
	if p, scheduled := m.schedule.Progress(oid); scheduled && p.Table != table {
		return true
	}
	return slices.ContainsFunc(m.everNamed[oid], func(name string) bool { return name != table })
}

// endFormerName is for a table that keeps a new name.
func (m *Tracker) endFormerName(former, table string) {
	m.passDue(former, table)
	m.repairIfWarned(table, m.known[former].OID)
	if _, replaced := m.waiting[former]; !replaced {
		m.clearDue(former)
		m.leave(former)
	}
}

// repairIfWarned is for a table that takes a name back. A renamed table is repaired in place of its warnings, and that
// may not have begun under the other name:
//
//	ALTER TABLE a RENAME TO b; /* a poll; the repair of a is interrupted */ ALTER TABLE b RENAME TO a
func (m *Tracker) repairIfWarned(table string, oid uint32) {
	member := m.known[table]
	warnsWithoutRepair := len(m.Marks(table)) > 0 && member.Repair == nil
	if member.OID == oid && warnsWithoutRepair {
		m.markDue(table, oid, Need{policy.Gap, stale.WhyRenamedWarned}, m.view.lastPoll.LSN)
	}
}

// passDue makes what is due under a former name due under the current one.
func (m *Tracker) passDue(former, table string) {
	for _, n := range m.needs(former) {
		switch {
		case n == needFor(stale.WhyAlias): // the topic has those changes
		case n == needFor(stale.WhySweptRenamed): // its warning follows the rename
		case n == needFor(stale.WhyWrittenRenamed) && !m.rules.sameTopic(former, table): // the new topic is filled
		default:
			m.markDue(table, m.known[former].OID, n, max(m.due[former].streamAt, m.view.lastPoll.LSN))
		}
	}
}

// endDueOfUnusedNames ends the marks of the names that no table has. A table that takes one is read again anyway.
func (m *Tracker) endDueOfUnusedNames() {
	for _, name := range slices.Sorted(maps.Keys(m.due)) {
		if memberstate.IsCaptured(m.known[name]) {
			continue
		}
		if _, waits := m.waiting[name]; waits || m.unjudged[name] { // a table may have the name by now
			continue
		}
		if table := m.nameOf(m.known[name].OID); table != "" && m.rules.sameTopic(name, table) {
			m.passDue(name, table)
		}
		m.clearDue(name)
	}
}

// removeName undoes addName. With a table's last name, all that is known by its OID goes.
func (m *Tracker) removeName(table string, oid uint32) {
	m.everNamed[oid] = slices.DeleteFunc(m.everNamed[oid], func(name string) bool { return name == table })
	if len(m.everNamed[oid]) > 0 {
		return
	}
	delete(m.everNamed, oid)
	delete(m.names, oid)
	delete(m.sent, oid)
	delete(m.keyless, oid)
	delete(m.truncated, oid)
	delete(m.backlogs, oid)
	delete(m.eventsFrom, oid)
}

func (m *Tracker) addName(table string, oid uint32) {
	if !slices.Contains(m.everNamed[oid], table) {
		m.everNamed[oid] = append(m.everNamed[oid], table)
	}
}

// passNames gives the former names of a table to the one that replaces it, and so takes over the rows in its topic.
func (m *Tracker) passNames(table string, from, to uint32) {
	if from == 0 { // the name is new, or its table is unknown since checkpoint set
		return
	}
	for _, name := range m.OtherNames(table, from) {
		former := m.known[name]
		isSettled := memberstate.HasLeft(former) && former.Repair == nil
		if isSettled && !former.Outbox {
			former.OID = to
			m.putProof(name, former)
		}
	}
}
