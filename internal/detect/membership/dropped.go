package membership

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/advise"
	"github.com/walrelay/walrelay/internal/tablestate/memberstate"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
)

// Dropped reports whether changes of a table were dropped, and its topic is neither repaired nor accepted since.
func Dropped(member checkpoint.Member) bool {
	return slices.ContainsFunc(member.Marks, stale.Dropped.Is)
}

// RefuseDropped returns the error of a command that must not succeed while these tables are Dropped, or nil.
func RefuseDropped(tables ...string) error {
	if len(tables) == 0 {
		return nil
	}
	return advise.With(&checkpoint.Refusal{
		What: "changes of " + strings.Join(slices.Compact(slices.Sorted(slices.Values(tables))), ", ") +
			" were dropped while set aside",
		Risk: "they are not in Kafka",
	},
		"fix what walrelay check reports, and let walrelay run read the table again (without automatic "+
			"snapshots: walrelay snapshot --table TABLE --replace)",
		"or accept the topic with walrelay snapshot --dismiss --table TABLE",
		"or exclude the table under source.tables")
}

// Captured reports whether a catalog poll has found a table captured, and it has not left since.
func (m *Tracker) Captured(oid uint32) bool {
	member := m.known[m.names[oid]]
	return member.OID == oid && memberstate.Of(member) == memberstate.Proven
}

// Leave records that a table is set aside. It is re-read when it returns.
//
// A captured table counts as Dropped from now on, because it may leave the publication. The stream would then not show
// what is lost.
func (m *Tracker) Leave(oid uint32) {
	maps.DeleteFunc(m.waiting, func(_ string, f finding) bool { return f.member.OID == oid })
	table := m.nameOf(oid)
	if table == "" {
		return
	}
	m.leave(table)
	if !m.known[table].Outbox { // the gap of an outbox has its own recovery
		m.markDropped(table, oid)
	}
}

// Drop records that a change of a table that is set aside was dropped, even if the table was never captured.
func (m *Tracker) Drop(table string, oid uint32) {
	member := m.known[table]
	hasLeft := member.OID == oid && memberstate.HasLeft(member)
	staysMarked := Dropped(member) && member.Repair == nil // the end of a repair would remove the mark
	if hasLeft && staysMarked {
		return
	}
	m.store(table, checkpoint.Member{OID: oid, Left: cmp.Or(member.Left, new(m.view.lastTrue(table)))})
	m.markDropped(table, oid)
}

func (m *Tracker) markDropped(table string, oid uint32) {
	m.MarkStale(table, oid, stale.Mark{Kind: stale.Dropped},
		"changes of "+table+" were dropped while it was set aside, so its topic is incomplete; "+
			"if it is not read again when it returns, repair with: "+repairCommand(table))
}
