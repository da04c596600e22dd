package membership

import (
	"cmp"
	"maps"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// Leave records that a table is set aside. It is re-read when it returns.
//
// A captured table counts as Dropped from now on, because it may leave the publication. The stream would then not show
// what is lost.
func (m *Tracker) Leave(oid uint32) {
	maps.DeleteFunc(m.waiting, func(_ string, f finding) bool { return f.member.OID == oid })
	table := m.state.NameOf(oid)
	if table == "" {
		return
	}
	m.leave(table)
	if !m.state.Member(table).Outbox { // the gap of an outbox has its own recovery
		m.state.MarkDropped(table, oid)
	}
}

// Drop records that a change of a table that is set aside was dropped, even if the table was never captured.
func (m *Tracker) Drop(table string, oid uint32) {
	member := m.state.Member(table)
	hasLeft := member.OID == oid && checkpoint.HasLeft(member)
	staysMarked := tablestate.Dropped(member) && member.Repair == nil // the end of a repair would remove the mark
	if hasLeft && staysMarked {
		return
	}
	m.store(table, checkpoint.Member{OID: oid, Left: cmp.Or(member.Left, new(m.state.LastTrue(table)))})
	m.state.MarkDropped(table, oid)
}
