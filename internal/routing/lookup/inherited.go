package lookup

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// MayBeInherited reports whether a relation may be a new INHERITS child of a bound table. A child has all columns of its
// parent, so it has one that the parent hides, or all that the parent was last seen with.
func (c Columns) MayBeInherited(rel *replication.Relation) bool {
	names := map[string]bool{"": true} // a dropped column in a layout
	for _, column := range rel.Columns {
		names[column.Name] = true
	}
	mayBeParent := func(t checkpoint.HiddenTable) bool {
		for _, numbers := range t.Columns {
			for _, n := range numbers {
				if int(n) <= len(t.Layout) && t.Layout[n-1] != "" && names[t.Layout[n-1]] {
					return true
				}
			}
		}
		return !slices.ContainsFunc(t.Layout, func(name string) bool { return !names[name] })
	}
	for _, tables := range c.Bound {
		if slices.ContainsFunc(tables, mayBeParent) {
			return true
		}
	}
	return false
}
