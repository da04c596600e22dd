package lineage

import (
	"cmp"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/replication"
)

// hiddenTable is what all entries of source.columns hide in a table.
type hiddenTable struct {
	checkpoint.HiddenTable
	// names holds every name that its hidden columns have had. The empty name stands for the columns that are yet to
	// come, which an include list hides.
	names []string
	// shared lists its entries that have been bound to other tables too.
	shared []string
}

func hiddenTables(bound map[string][]checkpoint.HiddenTable) map[uint32]*hiddenTable {
	all := map[uint32]*hiddenTable{}
	for _, entry := range slices.Sorted(maps.Keys(bound)) {
		for _, t := range bound[entry] {
			h := cmp.Or(all[t.OID], &hiddenTable{HiddenTable: t})
			if h.Retired != 0 { // a current binding has the current layout
				h.HiddenTable = t
			}
			h.names = slices.AppendSeq(h.names, maps.Keys(t.Columns))
			h.names = append(h.names, slices.Concat(slices.Collect(maps.Values(t.Names))...)...)
			if list := slices.Collect(maps.Keys(t.Included)); len(list) > 0 {
				listed := func(column string) bool { return glob.AnyColumn(list, column) }
				h.names = append(h.names, slices.DeleteFunc(append([]string{""}, t.Layout...), listed)...)
			}
			if len(bound[entry]) > 1 {
				h.shared = append(h.shared, entry)
			}
			slices.Sort(h.names)
			h.names, all[t.OID] = slices.Compact(h.names), h
		}
	}
	return all
}

// leavesOut reports whether the table has an include list that lacks a column.
func (h *hiddenTable) leavesOut(column string) bool {
	return len(h.Included) > 0 && !glob.AnyColumn(slices.Collect(maps.Keys(h.Included)), column)
}

// boundName returns the name that column n had when the table was bound, or "".
func boundName(t checkpoint.HiddenTable, n int16) string {
	if int(n) > len(t.Layout) {
		return ""
	}
	return t.Layout[n-1]
}

// hiddenNow adds the names that hidden columns have got since they were bound. One migration may add or rename such a
// column and copy its table, and the stream shows the copy first:
//
//	ALTER TABLE users RENAME ssn TO tax_id; CREATE TABLE users_copy AS TABLE users
func (t *Tracker) hiddenNow(f forest, tables []replication.NumberedTable) map[uint32]*hiddenTable {
	all := map[uint32]*hiddenTable{}
	maps.Copy(all, f.bound)
	for _, table := range tables {
		if !t.mayHideColumns(f, table) {
			continue
		}
		h := *cmp.Or(all[table.OID], &hiddenTable{})
		for n, name := range table.Columns {
			former := boundName(h.HiddenTable, n)
			if name == former || slices.Contains(h.names, name) {
				continue
			}
			renamed := former != "" && slices.Contains(h.names, former)
			if renamed || h.leavesOut(name) || t.rules.hides(table.String(), name) {
				h.names = slices.Sorted(slices.Values(append(slices.Clip(h.names), name)))
				all[table.OID] = &h
			}
		}
	}
	return all
}

// mayHideColumns saves looking at every column of every table under an entry such as "*.*", at every poll.
func (t *Tracker) mayHideColumns(f forest, table replication.NumberedTable) bool {
	if f.bound[table.OID] != nil {
		return true
	}
	was := f.shapes[table.OID]
	unchanged := was.table.String() == table.String() && slices.Equal(was.columns, columnNames(table))
	if unchanged && f.hidden[table.OID] == nil {
		return false
	}
	return glob.Any(t.rules.Hidden, table.String())
}

func columnNames(t replication.NumberedTable) []string { return slices.Sorted(maps.Values(t.Columns)) }
