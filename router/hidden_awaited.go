package router

import (
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/replication"
)

// AwaitedEntries are the entries of source.columns whose tables do not exist yet. A migration may be about to create
// such a table, or its name may be misspelled. So no other table is sent that the entry could be meant for.
type AwaitedEntries map[string]ColumnOptions

// Awaited returns the entries that have ColumnOptions.Awaited.
func Awaited(entries map[string]ColumnOptions) AwaitedEntries {
	awaited := AwaitedEntries{}
	for name, o := range entries {
		if o.Awaited {
			awaited[name] = o
		}
	}
	return awaited
}

// Check returns a refusal if one of the entries may be meant for a table. own has the table's rules, and may be nil.
func (a AwaitedEntries) Check(rel *replication.Relation, own *ColumnOptions) error {
	if len(a) == 0 {
		return nil
	}
	table, columns := rel.Schema+"."+rel.Name, columnNames(rel)
	for _, name := range slices.Sorted(maps.Keys(a)) {
		if glob.IsPattern(name) {
			if column := a[name].lackedBy(columns); column != "" && glob.Covers(name, table) {
				return RefuseUnmatched(name, column)
			}
			continue
		}
		hasEntry := name == table || own != nil && own.Named
		if hasEntry || !a[name].fits(columns) || !a[name].hidesMore(own, columns) {
			continue
		}
		return advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("source.columns names %s, and there is no such table, but %s has its columns", name, table),
			Risk: "if the name is misspelled, those columns would be sent in clear",
		},
			"correct the name",
			fmt.Sprintf(`if a migration will create that table, add %s: {include: ["*"]} to source.columns, `+
				"to send this table as it is", quoting.YAMLKey(table)))
	}
	return nil
}

// RefuseUnmatched returns the refusal of a hidden column that no table of an entry has had.
func RefuseUnmatched(entry, column string) *checkpoint.Refusal {
	return &checkpoint.Refusal{
		What:   fmt.Sprintf("source.columns hides column %q of %s, and there is no such column", column, entry),
		Risk:   "the intended column would be sent in clear",
		Remedy: "correct the name; if the column is added later, list it under gone as well",
	}
}

// lackedBy returns a column that o hides by its exact name, and that is neither among columns nor gone, or "".
func (o ColumnOptions) lackedBy(columns []string) string {
	for _, name := range slices.Concat(o.Exclude, slices.Sorted(maps.Keys(o.Masks))) {
		exists := slices.ContainsFunc(columns, func(column string) bool { return glob.CoversColumn(name, column) })
		if !exists && !glob.IsPattern(name) && !slices.Contains(o.Gone, name) {
			return name
		}
	}
	return ""
}

// fits reports whether a table has all the columns that o names. If o lists them all as gone, it fits no table.
func (o ColumnOptions) fits(columns []string) bool {
	named := slices.Concat(o.Include, o.Exclude, slices.Collect(maps.Keys(o.Masks)))
	named = slices.DeleteFunc(named, func(name string) bool { return slices.Contains(o.Gone, name) })
	for _, name := range named {
		if !slices.ContainsFunc(columns, func(column string) bool { return glob.CoversColumn(name, column) }) {
			return false
		}
	}
	return len(named) > 0
}

// hidesMore reports whether o would hide anything in a table that its own rules send in clear. own may be nil.
func (o ColumnOptions) hidesMore(own *ColumnOptions, columns []string) bool {
	if !o.includesAll("*") { // it hides later columns too
		return true
	}
	return slices.ContainsFunc(columns, func(column string) bool {
		return o.Hides(column) && !own.omits(column) && !own.follows(column)
	})
}
