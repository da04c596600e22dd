package tablestate

import (
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/snapshot"
)

// That a table's topic may be stale is stored in one place, the marks of its member. The status only shows them.

// WarningMarks holds the marks that the status shows. Each stays until something ends it; see DESIGN.md.
type WarningMarks struct {
	members  *Members
	names    *Names
	due      dueNames // only read, because a member stores both in one list
	schedule *snapshot.Schedule

	status *Warnings
	shown  map[string]shownMarks // by schema.table
	doubts bool                  // false if no table awaits a comparison
}

// HasDoubt reports whether a table's topic is being repaired, or has a mark. Rows that the file skips leave no doubt
// about what was delivered.
func HasDoubt(m checkpoint.Member) bool {
	isDoubt := func(mark checkpoint.StaleMark) bool { return !stale.MarkedInserts.Is(mark) }
	return m.Repair != nil || slices.ContainsFunc(m.Marks, isDoubt)
}

func staleText(table, why string) string {
	return "the topic of " + table + " may have stale rows, because " + why
}

// Marks returns why the topic of a table may be stale, as of the next checkpoint.
func (m *WarningMarks) Marks(table string) []checkpoint.StaleMark {
	return stale.Warnings(m.members.Member(table).Marks)
}

// MarkStale records that the topic of a table may not match it. text says what has happened. It replaces an earlier
// one of the same mark. The mark stays until it is cleared, a truncate is sent, or a later repair is finished.
func (m *WarningMarks) MarkStale(table string, oid uint32, mark stale.Mark, text string) {
	m.names.Introduce(table, oid)
	if stored := mark.WithText(text); !slices.Contains(m.Marks(table), stored) {
		m.RemoveMarks(table, mark.Is)
		m.setMarks(table, stale.WithoutSurplus(append(m.Marks(table), stored)))
	}
}

// ClearStale removes the marks of these kinds, or all if there are none. It reports whether it removed any.
func (m *WarningMarks) ClearStale(table string, kinds ...stale.Kind) bool {
	return m.RemoveMarks(table, func(mark checkpoint.StaleMark) bool {
		return len(kinds) == 0 || slices.Contains(kinds, stale.Parse(mark).Kind)
	})
}

// RemoveMarks removes the marks for which remove is true, and reports whether there were any.
func (m *WarningMarks) RemoveMarks(table string, remove func(checkpoint.StaleMark) bool) bool {
	marks := m.Marks(table)
	if !slices.ContainsFunc(marks, remove) {
		return false
	}
	m.setMarks(table, slices.DeleteFunc(slices.Clone(marks), remove))
	return true
}

// setMarks stores the warnings of a name, and what is due for it.
func (m *WarningMarks) setMarks(table string, marks []checkpoint.StaleMark) {
	marks = slices.Concat(marks, m.due.stored(table))
	if len(marks) == 0 {
		marks = nil
	}
	m.members.Edit(table, func(member *checkpoint.Member) { member.Marks = marks })
	m.doubts = m.doubts || marks != nil
	m.show(table, true)
}

// shownMarks are the lines that the status has for one table.
type shownMarks struct {
	oid   uint32
	marks []checkpoint.StaleMark
}

// ShowMarks puts the marks of the tables that are published or set aside into the status, and no others.
func (m *WarningMarks) ShowMarks(aside map[uint32]bool) {
	var published map[uint32]bool // most polls find no mark
	for table, member := range m.members.All() {
		if len(stale.Warnings(member.Marks)) == 0 {
			continue
		}
		if published == nil {
			published = map[uint32]bool{}
			for _, t := range m.schedule.Published {
				published[t.OID] = true
			}
		}
		m.show(table, published[member.OID] || aside[member.OID])
	}
}

// HideMarks removes the marks of a name from the status.
func (m *WarningMarks) HideMarks(table string) { m.show(table, false) }

func (m *WarningMarks) show(table string, visible bool) {
	was, now := m.shown[table], shownMarks{m.members.Member(table).OID, m.Marks(table)}
	for _, mark := range slices.Concat(was.marks, now.marks) { // an earlier session may have shown the latter
		stillApplies := was.oid == now.oid && slices.Contains(now.marks, mark)
		if !visible || !stillApplies {
			m.status.remove(stale.Line(table, mark), was.oid, now.oid)
		}
	}
	delete(m.shown, table)
	if !visible {
		return
	}
	for _, mark := range now.marks {
		m.status.add(now.oid, ProblemOf(table, m.members.Member(table), mark))
	}
	m.shown[table] = now
}

// ReadCancelled records that a table's topic may lack rows.
func (m *WarningMarks) ReadCancelled(t snapshot.Table) {
	m.MarkStale(t.String(), t.OID, stale.Mark{Kind: stale.Cancelled, Remedy: stale.Replace},
		"the topic may lack rows of "+t.String()+": its snapshot was cancelled")
}

// Missed records that a table needs a re-read, which the configuration does not allow.
func (m *WarningMarks) Missed(t snapshot.Table, why stale.Subject) {
	m.MarkStale(t.String(), t.OID, stale.Mark{Kind: stale.Missed, Remedy: stale.Replace},
		"the stream may have missed changes of "+t.String()+": "+why.String())
}

// InDoubt reports whether any table is still to be compared with its topic.
func (m *WarningMarks) InDoubt() bool {
	if m.doubts {
		m.doubts = false
		for _, member := range m.members.All() {
			m.doubts = m.doubts || InDoubt(member)
		}
	}
	return m.doubts
}

// Unswept records that rows which are gone cannot be removed from a table's topic.
func (m *WarningMarks) Unswept(table string, oid uint32, why string, remedy stale.Remedy) {
	m.MarkStale(table, oid, stale.Mark{Kind: stale.Unswept, Remedy: remedy}, staleText(table, why))
}

// MarkDropped records that changes of a table were dropped while it was set aside.
func (m *WarningMarks) MarkDropped(table string, oid uint32) {
	m.MarkStale(table, oid, stale.Mark{Kind: stale.Dropped, Remedy: stale.ReplaceIfUnread},
		"changes of "+table+" were dropped while it was set aside, so its topic is incomplete")
}

// Named returns a table whose String is table.
func Named(table string) snapshot.Table {
	schema, name, _ := strings.Cut(table, ".")
	return snapshot.Table{Schema: schema, Name: name}
}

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
		"or accept the topic with "+stale.Dropped.Dismissal("TABLE"),
		"or exclude the table under source.tables")
}
