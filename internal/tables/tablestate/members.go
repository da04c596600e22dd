package tablestate

import (
	"iter"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
)

// Members holds the member of each name, by schema.table, as of the next checkpoint.
type Members struct {
	known map[string]checkpoint.Member
	dirty map[string]struct{}
}

// Member returns a table's member as of the next checkpoint.
func (m *Members) Member(table string) checkpoint.Member { return m.known[table] }

// Lookup is Member, and reports whether the name has one.
func (m *Members) Lookup(table string) (checkpoint.Member, bool) {
	member, known := m.known[table]
	return member, known
}

// Len returns the number of members.
func (m *Members) Len() int { return len(m.known) }

// Edit changes fields that describe a table's topic, which a new proof keeps. A name without a member gets none.
func (m *Members) Edit(table string, change func(*checkpoint.Member)) {
	if member, known := m.known[table]; known {
		change(&member)
		m.known[table], m.dirty[table] = member, struct{}{}
	}
}

// StoreLayouts replaces the key layouts of a table's member.
func (m *Members) StoreLayouts(table string, layouts []checkpoint.KeyLayout) {
	m.Edit(table, func(member *checkpoint.Member) { member.Layouts = layouts })
}

// All returns the members as of the next checkpoint, by schema.table.
func (m *Members) All() iter.Seq2[string, checkpoint.Member] { return maps.All(m.known) }

// RepairedAsOf is [Repairs.ReadBegins] for a repair that sends the difference, and whose comparison began at lsn.
func (m *Members) RepairedAsOf(table string, lsn checkpoint.LSN) {
	m.Edit(table, func(member *checkpoint.Member) { member.ReadAt = lsn })
}

// SetTopic records where a captured table's records are sent, the form of their keys, and their placement.
func (m *Members) SetTopic(table string, topic checkpoint.Topic, keyForm, placement string) {
	member, known := m.known[table]
	if !known || checkpoint.HasLeft(member) {
		return
	}
	if member.Topic != topic || member.KeyForm != keyForm || member.Placement != placement {
		member.Topic, member.KeyForm, member.Placement = topic, keyForm, placement
		m.known[table], m.dirty[table] = member, struct{}{}
	}
}

// SetAudit stores what the audit knows about a table.
func (m *Members) SetAudit(table, a string) {
	m.Edit(table, func(member *checkpoint.Member) { member.Audit = a })
}

// SetContent stores what a table's records contain.
func (m *Members) SetContent(table, content string) {
	if m.known[table].Content != content {
		m.Edit(table, func(member *checkpoint.Member) { member.Content = content })
	}
}

// Dirty reports whether a member has changed since the last checkpoint.
func (m *Members) Dirty() bool { return len(m.dirty) > 0 }

// FormerKeysGone records that a name's topic has no key left that was written with these types.
func (m *Members) FormerKeysGone(table string, types []string) {
	if len(types) == 0 {
		return
	}
	m.Edit(table, func(member *checkpoint.Member) {
		member.FormerKeyTypes = slices.DeleteFunc(slices.Clone(member.FormerKeyTypes), func(former string) bool {
			return slices.Contains(types, former)
		})
	})
}
