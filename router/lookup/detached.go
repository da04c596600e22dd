package lookup

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// HasPartitioned reports whether any bound table is or was partitioned.
func HasPartitioned(bound map[string][]checkpoint.HiddenTable) bool {
	for _, tables := range bound {
		if slices.ContainsFunc(tables, func(t checkpoint.HiddenTable) bool { return t.Partitioned }) {
			return true
		}
	}
	return false
}

// candidateTables returns the tables that match one of the patterns, and the former partitions among known. Current
// partitions are left out: they follow their root.
func candidateTables(
	ctx context.Context, conn *replication.Conn, patterns []string, known map[uint32]checkpoint.BoundTable,
) (oids []uint32, err error) {
	var oid uint32
	var name string
	err = postgres.RelistEach(ctx, conn, []any{&oid, &name}, func() {
		if known[oid].Parent != 0 || glob.Any(patterns, name) {
			oids = append(oids, oid)
		}
	}, `
SELECT c.oid, n.nspname || '.' || c.relname
  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
 WHERE c.relkind IN ('r', 'p') AND c.relpersistence <> 't' AND NOT c.relispartition AND c.oid >= 16384
   AND ($1 OR c.oid = ANY ($2))`, len(patterns) > 0, slices.Collect(maps.Keys(known)))
	if err != nil {
		return nil, fmt.Errorf("list the tables of source.columns: %w", err)
	}
	return oids, nil
}

// addDetached adds the former partitions among tables to the entries of their roots in b.Hidden.
func addDetached(
	b *checkpoint.Bindings, configured map[string]router.ColumnOptions, tables []replication.NumberedTable,
) {
	for _, t := range tables {
		if _, own := configured[t.String()]; own || b.Tables[t.OID].Parent == 0 {
			continue
		}
		var above []uint32
		for at := b.Tables[t.OID].Parent; at != 0 && !slices.Contains(above, at); at = b.Tables[at].Parent {
			above = append(above, at)
		}
		for entry, bound := range b.Hidden {
			at := slices.IndexFunc(bound, func(h checkpoint.HiddenTable) bool { return slices.Contains(above, h.OID) })
			if at >= 0 && !slices.ContainsFunc(bound, func(h checkpoint.HiddenTable) bool { return h.OID == t.OID }) {
				if part, complete := asPartition(t, bound[at]); complete {
					b.Hidden[entry] = append(slices.Clip(bound), part)
				}
			}
		}
	}
}

// asPartition returns the binding of t, a former partition of root. complete is false if t lacks a hidden column that
// root has. It may have been renamed, so the router must not rely on the numbers.
func asPartition(t replication.NumberedTable, root checkpoint.HiddenTable) (_ checkpoint.HiddenTable, complete bool) {
	part := checkpoint.HiddenTable{OID: t.OID, Columns: map[string][]int16{}, Layout: Layout(t), Detached: true}
	part.Included, complete = root.Included, true
	for name, numbers := range root.Columns {
		names, exists := append([]string{name}, root.Names[0]...), false
		for _, n := range numbers {
			names = append(names, formerNames(root, n, "")...)
			exists = exists || int(n) <= len(root.Layout) && root.Layout[n-1] != ""
		}
		for _, n := range slices.Sorted(maps.Keys(t.Columns)) {
			if slices.Contains(names, t.Columns[n]) {
				part.Columns[name] = append(part.Columns[name], n)
			}
		}
		complete = complete && (!exists || part.Columns[name] != nil || root.Included != nil)
	}
	return part, complete
}

// asSuccessor binds the columns of t that have a name of a hidden column in the tables whose name t has taken.
func asSuccessor(t replication.NumberedTable, before []checkpoint.HiddenTable) checkpoint.HiddenTable {
	bound := checkpoint.HiddenTable{Columns: map[string][]int16{}}
	for _, old := range before {
		part, _ := asPartition(t, old)
		for name, numbers := range part.Columns {
			bound.Columns[name] = slices.Compact(slices.Sorted(slices.Values(append(numbers, bound.Columns[name]...))))
		}
	}
	return bound
}
