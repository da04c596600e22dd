package membership

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// This file has what a rename means for the marks of a table.

// usedOtherName reports whether a table that no member has was written or read under a name that is another's by now.
func (m *Tracker) usedOtherName(table string, oid uint32) bool {
	if p, scheduled := m.schedule.Progress(oid); scheduled && p.Table != table {
		return true
	}
	return slices.ContainsFunc(m.state.AllNames(oid), func(name string) bool { return name != table })
}

// endFormerName is for a table that keeps a new name.
func (m *Tracker) endFormerName(former, table string) {
	m.passDue(former, table)
	m.repairIfWarned(table, m.state.Member(former).OID)
	if _, replaced := m.waiting[former]; !replaced {
		m.state.ClearDue(former)
		m.leave(former)
	}
}

// repairIfWarned is for a table that takes a name back. A renamed table is repaired in place of its warnings, and that
// may not have begun under the other name:
//
//	ALTER TABLE a RENAME TO b; /* a poll; the repair of a is interrupted */ ALTER TABLE b RENAME TO a
func (m *Tracker) repairIfWarned(table string, oid uint32) {
	member := m.state.Member(table)
	warnsWithoutRepair := len(m.state.Marks(table)) > 0 && member.Repair == nil
	if member.OID == oid && warnsWithoutRepair {
		need := tablestate.Need{Cause: tablestate.CauseGap, Why: stale.WhyRenamedWarned}
		m.state.MarkDueAt(table, oid, need, m.state.LastPoll().LSN)
	}
}

// passDue makes what is due under a former name due under the current one.
func (m *Tracker) passDue(former, table string) {
	for _, n := range m.state.Needs(former) {
		switch {
		case n == tablestate.NeedFor(stale.WhyAlias): // the topic has those changes
		case n == tablestate.NeedFor(stale.WhySweptRenamed): // its warning follows the rename
		case n == tablestate.NeedFor(stale.WhyWrittenRenamed) && !m.rules.sameTopic(former, table):
			// The new topic is filled.
		default:
			m.state.PassDue(former, table, n)
		}
	}
}

// endDueOfUnusedNames ends the marks of the names that no table has. A table that takes one is read again anyway.
func (m *Tracker) endDueOfUnusedNames() {
	for _, name := range m.state.DueNames() {
		if checkpoint.IsCaptured(m.state.Member(name)) {
			continue
		}
		if _, waits := m.waiting[name]; waits || m.unjudged[name] { // a table may have the name by now
			continue
		}
		if table := m.state.NameOf(m.state.Member(name).OID); table != "" && m.rules.sameTopic(name, table) {
			m.passDue(name, table)
		}
		m.state.ClearDue(name)
	}
}
