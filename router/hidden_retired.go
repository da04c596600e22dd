package router

import (
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
)

// A retired binding has dropped columns that Options.Columns no longer names. They are left out of the changes that
// were committed before checkpoint.HiddenTable.Retired. Later changes are routed as if it had never existed.

// hides reports whether any table has hidden columns.
func (r *Router) hides() bool { return len(r.o.Columns)+len(r.retired) > 0 }

// expireRetired discards the retired bindings that do not apply from a commit on, and the plans that may use them.
func (r *Router) expireRetired(commit checkpoint.LSN) {
	for len(r.retired) > 0 && r.retired[0].Retired <= commit {
		r.retired, r.last = r.retired[1:], nil
		clear(r.plans)
		clear(r.readPlans)
	}
}

// retiredOf returns the retired bindings of a table, of the tables in above, and of those linked by Partition.
func (r *Router) retiredOf(oid uint32, above []uint32) (found []checkpoint.HiddenTable) {
	for _, t := range r.retired {
		if t.OID == oid || slices.Contains(above, t.OID) || slices.Contains(r.related[oid], t.OID) {
			found = append(found, t)
		}
	}
	return found
}

// retiredGuard returns the guard with which a retired binding protects a table. Its masks are not stored, because they
// may have secrets. So a column is masked only if configured has a mask for it again.
func retiredGuard(t checkpoint.HiddenTable, oid uint32, configured ColumnOptions) *guard {
	g := newGuard(ColumnOptions{Include: slices.Sorted(maps.Keys(t.Included))}, nil)
	for name, numbers := range t.Columns {
		r := configured.rule(name)
		r.omit = r.mask == nil
		g.hidden = g.hidden.with(name, r)
		for _, n := range numbers {
			for _, former := range t.Names[n] {
				g.hidden = g.hidden.with(former, r)
			}
		}
	}
	if t.OID == oid {
		g.bind(t)
	} else {
		g.dropped = len(t.Columns) > 0
	}
	return g
}
