package survey

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/replication"
)

// This file compares the lists of a file, such as that of init --exact, with the tables and columns that exist.

// listsEveryTable reports whether a misspelled table is neither sent nor overlooked. The file may then have a table
// before its migration.
func (s *Surveyor) listsEveryTable() bool {
	isPattern := func(e Entry) bool { return e.Path == EntryTables && !e.Excludes && e.Exact == "" }
	matchesAll := s.o.Publications.Match("*", "*") // Entries lacks "*.*"
	return s.o.Router.Unlisted != nil && !matchesAll && !slices.ContainsFunc(s.o.Entries, isPattern)
}

// unlistedTables returns the warnings of source.unlisted: warn about tables.
func (s *Surveyor) unlistedTables(ctx context.Context, v *Result) (warnings []problem.Problem, err error) {
	unlisted := s.o.Router.Unlisted
	if unlisted == nil {
		return nil, nil
	}
	tables := tablesWith(v.all, func(t replication.Table) bool {
		hasParent := len(s.lineage.Ancestors(t.OID))+len(s.lineage.InheritsFrom(t.OID)) > 0 // see treeWarnings
		return !hasParent && !s.selects(t.Schema, t.Name) && unlisted(t.Schema, t.Name)
	})
	if len(tables) == 0 {
		return nil, nil
	}
	columns, err := ReadColumns(ctx, v.in.Conn, oidsOf(tables))
	if err != nil {
		return nil, err
	}
	for _, oid := range slices.Sorted(maps.Keys(columns)) { // a table without columns has nothing to withhold
		name := tables[oid].String()
		w := warnAbout("table-withheld", name, "table %s is withheld, because source.tables does not list it", name)
		w.Code, w.Kind = problem.Undecided, w.Kind+tables[oid].Name // only tenants share a line
		entry := FirstEntry(EntryKey(name), columns[oid], true)
		if former := v.entryOf(oid); former != "" { // a new entry would release what that one hides
			entry = "the rules of " + former + " for its new name"
		}
		w.Remedy = fmt.Sprintf("under source.tables, add %s to leave it out, or %s to send it; "+
			"to send it, also add %s under source.columns",
			quoting.YAML("!"+TablePattern(name)), quoting.YAML(TablePattern(name)), entry)
		if slices.ContainsFunc(columns[oid], func(c Column) bool { return c.Key && c.Secret }) {
			w.Remedy += "; " + GuessableHash
		}
		warnings = append(warnings, w)
	}
	return warnings, nil
}

// entryOf returns the entry of source.columns that was written for a table, under any of its names, or "".
func (v *Result) entryOf(oid uint32) string {
	for _, entry := range slices.Sorted(maps.Keys(v.Columns.Bound)) {
		for _, t := range v.Columns.Bound[entry] {
			if t.OID == oid && !glob.IsPattern(entry) {
				return entry
			}
		}
	}
	return ""
}

// awaitedColumns names the included columns that no table of their entry has had yet. They may be misspelled.
func (s *Surveyor) awaitedColumns(v *Result) (warnings []problem.Problem) {
	for _, entry := range slices.Sorted(maps.Keys(v.Columns.Bound)) {
		o := s.o.Router.Columns[entry]
		for _, name := range o.Include {
			known := glob.IsPattern(entry) || glob.IsPattern(name) || slices.Contains(o.Gone, name)
			for _, t := range v.Columns.Bound[entry] {
				known = known || t.Included[name]
			}
			if !known {
				warnings = append(warnings, noteAbout("included-column-missing",
					entry, "source.columns includes column %q of %s, which does not "+
						"exist; run its migration, or correct the name", name, entry))
			}
		}
	}
	return warnings
}
