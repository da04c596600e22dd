package lineage

import (
	"cmp"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
)

// This file finds the tables that a change of the configuration has left unprotected by accident.

// resumed is what the first Refresh after a Restore needs from the checkpoint.
type resumed struct {
	first   bool // no table was captured yet
	unknown bool // the release that wrote it did not record the captured tables
	// lost holds the tables whose entry is no longer in the configuration, or no longer hides one of their columns.
	lost  map[uint32]checkpoint.Doubt
	names map[uint32]memberNames
}

func newResumed(rules Rules, cp checkpoint.Checkpoint) *resumed {
	r := &resumed{
		first:   len(cp.Members) == 0 && cp.LastPoll.LSN == 0 && len(cp.Tables) == 0,
		unknown: !cp.IsZero() && cp.Bindings == nil && len(cp.Members) == 0,
		lost:    map[uint32]checkpoint.Doubt{},
		names:   rules.memberNames(cp.Members),
	}
	b := cp.Bindings.Clone()
	for oid, entry := range b.Filtered {
		if !slices.Contains(rules.Filtered, entry) {
			r.lost[oid] = checkpoint.Doubt{Why: LostEntry, Of: entry}
		}
	}
	for entry, tables := range b.Hidden {
		for _, t := range tables {
			if columns, all := rules.stillHides(entry, t); !all {
				r.lost[t.OID] = checkpoint.Doubt{Why: LostEntry, Of: entry, Columns: joinNames(columns)}
			}
		}
	}
	return r
}

// stillHides returns the existing columns that an entry has hidden in a table, and whether it still hides them all.
func (r Rules) stillHides(entry string, t checkpoint.HiddenTable) (columns []string, all bool) {
	all = true
	for configured, numbers := range t.Columns {
		for _, n := range numbers {
			name := boundName(t, n)
			if name == "" { // dropped
				continue
			}
			columns = append(columns, name)
			hidden := r.hides(entry, configured) || r.hides(entry, name)
			if !hidden || !slices.Contains(r.Hidden, entry) {
				all = false
			}
		}
	}
	slices.Sort(columns)
	return slices.Compact(columns), all
}

// unreleased returns those of the lost tables for which the change of their entry was not meant.
func (t *Tracker) unreleased(f forest, lost map[uint32]checkpoint.Doubt) map[uint32]checkpoint.Doubt {
	if len(lost) == 0 {
		return nil
	}
	left := map[string]bool{}   // the entries that a table has left, without getting a new one
	former := map[string]bool{} // the names that a hidden column has lost in any table
	for oid, s := range f.shapes {
		d, isLost := lost[oid]
		standsAlone := s.table.Parent == 0 && s.table.Inherits == ""
		if isLost && standsAlone && t.rules.hasLeftEntry(s.table, d.Of) {
			left[d.Of] = true
		}
		for _, column := range f.formerHiddenNames(oid) {
			former[column] = true
		}
	}
	kept := maps.Clone(lost)
	maps.DeleteFunc(kept, func(oid uint32, d checkpoint.Doubt) (released bool) {
		name, columns := f.tables[oid].String(), SplitNames(d.Columns)
		switch {
		case slices.ContainsFunc(f.inheritsFrom(oid), func(at uint32) bool { return lost[at].Of == d.Of }):
			return true // a child is withheld for as long as its parent waits
		case !glob.Covers(d.Of, name):
			return f.releasedWithAncestor(oid, columns)
		case !glob.IsPattern(d.Of):
			return true
		case left[d.Of]: // ALTER TABLE tenant_1.users RENAME TO people, and "tenant_*.users" was corrected too early
			return false
		}
		// The same with ALTER TABLE tenant_1.users RENAME ssn TO tax_id: this tenant still has ssn.
		notMigrated := func(column string) bool { return former[column] && !t.rules.hides(name, column) }
		return !slices.ContainsFunc(without(columns, f.formerHiddenNames(oid)), notMigrated)
	})
	return kept
}

// hasLeftEntry reports whether a table is renamed out of an entry, and has got no other:
//
//	ALTER TABLE tenant_1.users RENAME TO people
func (r Rules) hasLeftEntry(t checkpoint.BoundTable, entry string) bool {
	return !glob.Covers(entry, t.String()) && !r.mentions(t)
}

// releasedWithAncestor reports whether a table loses its protection together with the table that it had it from.
func (f forest) releasedWithAncestor(oid uint32, columns []string) bool {
	if f.attached[oid] {
		return true
	}
	if f.tables[oid].Parent == 0 { // ALTER TABLE … RENAME: the entry was its own
		return false
	}
	// DETACH PARTITION, and then DROP COLUMN on the partitioned table: the entry was only tidied up.
	for at := range f.ancestors(oid) {
		columns = without(columns, f.shapes[at].columns)
	}
	return len(columns) == 0
}

// formerHiddenNames returns the names of hidden columns that a table no longer has.
func (f forest) formerHiddenNames(oid uint32) []string {
	return without(cmp.Or(f.hidden[oid], &hiddenTable{}).names, f.shapes[oid].columns)
}
