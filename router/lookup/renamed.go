package lookup

import (
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// BindRenamed returns a copy of b in which attributes[index] of a table is bound to a name that it has had in the
// stream. bound is false if no entry of the table masks or excludes that name.
func BindRenamed(
	b *checkpoint.Bindings, configured map[string]router.ColumnOptions, rel *replication.Relation, name string,
	attributes []replication.Attribute, index int,
) (_ *checkpoint.Bindings, bound bool) {
	b = b.Clone()
	if b.Hidden == nil {
		b.Hidden = map[string][]checkpoint.HiddenTable{}
	}
	for entry, o := range configured {
		tables := slices.Clone(b.Hidden[entry])
		at := slices.IndexFunc(tables, func(t checkpoint.HiddenTable) bool { return t.OID == rel.OID })
		if o.Include = nil; !o.Hides(name) || at < 0 && !glob.Covers(entry, rel.Schema+"."+rel.Name) {
			continue
		}
		if at < 0 {
			at, tables = len(tables), append(tables, checkpoint.HiddenTable{OID: rel.OID})
		}
		t, columns := &tables[at], map[string][]int16{}
		maps.Copy(columns, t.Columns)
		columns[name] = append(slices.Clip(columns[name]), int16(index+1))
		t.Columns, t.Layout = columns, slices.Clip(t.Layout)
		for len(t.Layout) < len(attributes) {
			t.Layout = append(t.Layout, attributes[len(t.Layout)].Name)
		}
		b.Hidden[entry], bound = tables, true
	}
	return b, bound
}
