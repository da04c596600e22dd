package lookup

import (
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// An include list hides columns in two ways:
//
//  1. The router sends no column whose name is not in the list. That needs no state and no catalog.
//  2. The columns that the list leaves out when it is written or changed are excluded, and followed by their numbers
//     like any excluded column. So they stay hidden even under a name from the list.
//
// A column that is added later is sent once it has a name from the list. That is how a listed column is replaced.

// bindIncluded is bindTable for options with an include list.
func bindIncluded(
	o router.ColumnOptions, was checkpoint.HiddenTable, t replication.NumberedTable,
) (router.ColumnOptions, checkpoint.HiddenTable, []string) {
	configured, current := o, slices.Collect(maps.Values(t.Columns))
	was.Columns = stillHidden(o, was, t)
	leftOut := slices.Collect(maps.Keys(was.Columns))
	if !slices.Equal(slices.Sorted(maps.Keys(was.Included)), slices.Sorted(slices.Values(o.Include))) {
		leftOut = append(leftOut, current...)
	}
	o.Exclude = slices.Clone(o.Exclude)
	for _, name := range slices.Sorted(slices.Values(leftOut)) {
		if !glob.AnyColumn(o.Include, name) && !slices.Contains(o.Exclude, name) {
			o.Exclude = append(o.Exclude, name)
		}
	}
	o, bound, _ := bindHidden(o, was, t)
	var warnings []string
	bound.Included = map[string]bool{}
	for _, name := range o.Include {
		exists := slices.Contains(current, name)
		bound.Included[name] = exists || was.Included[name]
		switch former := formerName(bound, name, t); {
		case former != "" && !slices.Contains(o.Include, former):
			warnings = append(warnings, fmt.Sprintf("column %q was left out as %q, and stays hidden; "+
				"to send it, add %[2]q to include and to gone", name, former))
			o.Exclude = append(o.Exclude, name) // even if the name has a mask
		case former != "":
			warnings = append(warnings, fmt.Sprintf("column %q is %q now, and stays hidden; correct the name",
				former, name))
		case !exists && was.Included[name] && !slices.Contains(configured.Gone, name):
			warnings = append(warnings, fmt.Sprintf("included column %q was dropped or renamed, and is not sent; "+
				"remove it, or add it to gone and its new name to include", name))
			o.Gone = append(o.Gone, name)
		}
	}
	o.Gone = append(o.Gone, mayBeMissing(o)...)
	o.Gone = slices.Compact(slices.Sorted(slices.Values(o.Gone)))
	return o, bound, warnings
}

// mayBeMissing returns the names that an include list may have before their migration. If such a name is misspelled, a
// column is missing from the records, but nothing leaks. That does not hold for a name to exclude or mask.
func mayBeMissing(o router.ColumnOptions) []string {
	return slices.DeleteFunc(slices.Clone(o.Include), func(name string) bool {
		_, masked := o.Masks[name]
		return masked || slices.Contains(o.Exclude, name)
	})
}

// stillHidden returns was.Columns without the columns that the operator has just added to the include list.
func stillHidden(o router.ColumnOptions, was checkpoint.HiddenTable, t replication.NumberedTable) map[string][]int16 {
	before := slices.Collect(maps.Keys(was.Included))
	added := func(name string) bool { return !glob.AnyColumn(before, name) && glob.AnyColumn(o.Include, name) }
	columns := map[string][]int16{}
	for name, numbers := range was.Columns {
		_, masked := o.Masks[name]
		if !masked && !glob.AnyColumn(before, name) && !slices.Contains(o.Exclude, name) {
			numbers = slices.DeleteFunc(slices.Clone(numbers), func(n int16) bool { return added(t.Columns[n]) })
			if added(name) || len(numbers) == 0 {
				continue
			}
		}
		columns[name] = numbers
	}
	return columns
}

// formerName returns the other name by which the column that has this name now is hidden, or "".
func formerName(bound checkpoint.HiddenTable, name string, t replication.NumberedTable) string {
	hasName := func(n int16) bool { return t.Columns[n] == name }
	for _, former := range slices.Sorted(maps.Keys(bound.Columns)) {
		if former != name && slices.ContainsFunc(bound.Columns[former], hasName) {
			return former
		}
	}
	return ""
}
