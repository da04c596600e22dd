package lookup

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// An INHERITS child is bound to the entries of its parents, with its own column numbers. So its columns stay hidden
// after NO INHERIT, like those of a renamed table. Its own entries apply as well, and do not reach its parents.

// parentsFirst returns the tables in an order in which each child follows all that it inherits from.
func parentsFirst(tables []replication.NumberedTable, above map[uint32][]uint32) []replication.NumberedTable {
	return slices.SortedStableFunc(slices.Values(tables), func(a, b replication.NumberedTable) int {
		return len(above[a.OID]) - len(above[b.OID])
	})
}

// boundParent returns the binding of the nearest parent that an entry applies to.
func (c *Columns) boundParent(entry string, parents []uint32) (_ checkpoint.HiddenTable, found bool) {
	for _, oid := range parents {
		if at := slices.IndexFunc(c.Bound[entry], func(t checkpoint.HiddenTable) bool { return t.OID == oid }); at >= 0 {
			return c.Bound[entry][at], true
		}
	}
	return checkpoint.HiddenTable{}, false
}

// addChild binds a child to an entry of its parent. was is zero for a new child.
func (c *Columns) addChild(
	entry string, o router.ColumnOptions, was, parent checkpoint.HiddenTable, t replication.NumberedTable,
) {
	if was.OID == 0 { // the parent's hidden columns may have other names by now than the entry has
		was, _ = asPartition(t, parent)
	}
	o, bound, _ := bindTable(o, was, t) // the parent has the warnings
	o.Gone = append(o.Gone, missingColumns(o, bound)...)
	c.Bound[entry] = append(c.Bound[entry], bound)
	c.names[t.OID] += namesOf(bound, t)
	c.Options[t.String()] = c.Options[t.String()].Merge(o)
}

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

// WithInherited is Of, together with the rules of the tables above, which the table is or was a partition of.
func (c Columns) WithInherited(oid uint32, table string, above []uint32) router.ColumnOptions {
	o := c.Of(oid, table, nil)
	for _, at := range append([]uint32{oid}, above...) {
		for _, key := range c.optionKeys[at] {
			o = o.Merge(c.Options[key])
		}
	}
	return o
}
