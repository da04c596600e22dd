package membership

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// A renamed table keeps its topic if that does not depend on the name. The topic then has its records under both
// names. The member of the former name stays in the checkpoint with the table's OID, and so proves whose they are.

// OtherNames returns the names that a table has had besides this one, unless another table has taken them.
func (m *Tracker) OtherNames(table string, oid uint32) (names []string) {
	for _, name := range m.everNamed[oid] {
		next, waits := m.waiting[name]
		if name != table && m.known[name].OID == oid && (!waits || next.member.OID == oid) {
			names = append(names, name)
		}
	}
	return names
}

// nameStreamed stores a name under which the stream sends a table to its topic. No poll may ever see that name.
func (m *Tracker) nameStreamed(table string, rel *replication.Relation) {
	name := rel.Schema + "." + rel.Name
	if _, known := m.known[name]; !known && m.rules.sameTopic(table, name) {
		m.store(name, checkpoint.Member{OID: rel.OID, Left: new(m.cleanPoll)})
	}
}

// addMember stores a name unless it is known. If the table is captured under another one, only a poll may change that:
// it may have its name back by then.
func (m *Tracker) addMember(table string, oid uint32) {
	if _, known := m.known[table]; known {
		return
	}
	member := checkpoint.Member{OID: oid}
	if _, captured := m.ongoing(oid); captured {
		member.Left = new(m.cleanPoll)
	}
	m.store(table, member)
}

func (m *Tracker) addName(table string, oid uint32) {
	if !slices.Contains(m.everNamed[oid], table) {
		m.everNamed[oid] = append(m.everNamed[oid], table)
	}
}

// passNames gives the former names of a table to the one that replaces it, and so takes over the rows in its topic.
func (m *Tracker) passNames(table string, from, to uint32) {
	for _, name := range m.OtherNames(table, from) {
		if former := m.known[name]; former.Left != nil && !former.Outbox && former.Repair == nil {
			former.OID = to
			m.known[name], m.dirty[name] = former, struct{}{}
			m.addName(name, to)
		}
	}
}
