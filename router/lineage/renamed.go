package lineage

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
)

// This file finds the tables that a rename has taken out of the configuration (DESIGN, invariant 11). It also covers
// ALTER TABLE … SET SCHEMA and ALTER SCHEMA … RENAME.

// Stopped is a table that was sent under a former name, and about whose current name the configuration says nothing.
type Stopped struct {
	OID          uint32
	Table, Was   string
	FormerOutbox bool
}

// StoppedByRename returns such tables, ordered by name.
func (t *Tracker) StoppedByRename() (list []Stopped) {
	f := t.load()
	for oid, b := range f.tables {
		if b.RenamedFrom != "" && b.Dropped == 0 {
			list = append(list, Stopped{oid, b.String(), b.RenamedFrom, f.outboxes[oid] != ""})
		}
	}
	slices.SortFunc(list, func(a, b Stopped) int { return cmp.Compare(a.Table, b.Table) })
	return list
}

// IsStoppedByRename reports whether StoppedByRename has a table.
func (t *Tracker) IsStoppedByRename(oid uint32) bool { return t.load().tables[oid].RenamedFrom != "" }

// followRenames sets BoundTable.RenamedFrom in f, which follows old.
func (t *Tracker) followRenames(f, old forest, c catalog) {
	inUse := make(map[string]bool, len(c.tables))
	for oid := range c.tables {
		inUse[f.tables[oid].String()] = true
	}
	for oid := range c.tables {
		b := f.tables[oid]
		former := cmp.Or(b.RenamedFrom, t.sentAs(old, oid, b.String()))
		if former == "" {
			continue
		}
		// If a table has the former name, the rename was taken back, or the table was replaced.
		if inUse[former] || t.answersRename(f, oid) {
			former = ""
		}
		b.RenamedFrom = former
		f.tables[oid] = b
	}
}

// sentAs returns the name under which f knows a table as sent, unless that is its current name.
func (t *Tracker) sentAs(f forest, oid uint32, current string) string {
	if f.resumed != nil {
		members := f.resumed.names[oid]
		if members.captured != "" {
			return members.captured
		}
		// The table was set aside, or a recovery has come between.
		if members.selected != "" && !f.wasCapturedAs(oid, current) {
			return members.selected
		}
	}
	was := f.tables[oid]
	if was.Name == "" || was.String() == current || f.hasNameOfRoot(oid) {
		return ""
	}
	if selected, _ := t.decide(f, oid, was.Schema, was.Name); selected || t.rules.isOutbox(was) {
		return was.String()
	}
	return ""
}

// answersRename reports whether the configuration selects or excludes a table under its current name.
func (t *Tracker) answersRename(f forest, oid uint32) bool {
	b := f.tables[oid]
	selected, excludedBy := t.decide(f, oid, b.Schema, b.Name)
	switch {
	case selected, t.rules.isOutbox(b):
		return true
	case f.hasNameOfRoot(oid): // ATTACH PARTITION has rules of its own
		return true
	case f.outboxes[oid] != "": // no pattern selects a former outbox, and a file for events alone excludes "*.*"
		return t.ExcludesByName(b.Schema, b.Name)
	}
	return t.rules.matches(b) || t.rules.excludes(b) || excludedBy != 0
}

// hasNameOfRoot reports whether a table is a partition whose rows the stream has under another table's name.
func (f forest) hasNameOfRoot(oid uint32) bool { return f.attached[oid] && !f.tables[oid].OwnName }

// memberNames are two names of one table in a checkpoint. Each may be empty.
type memberNames struct {
	captured string
	selected string // it has left, but the configuration still has it
}

func (r Rules) memberNames(members map[string]checkpoint.Member) map[uint32]memberNames {
	byOID := map[uint32]memberNames{}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		m := members[name]
		names := byOID[m.OID]
		switch schema, table, _ := strings.Cut(name, "."); {
		case checkpoint.IsCaptured(m):
			names.captured = name
		case r.Match(schema, table), glob.Any(r.Outboxes, name):
			names.selected = name
		}
		byOID[m.OID] = names
	}
	return byOID
}
