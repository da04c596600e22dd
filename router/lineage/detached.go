package lineage

import "github.com/walrelay/walrelay/checkpoint"

// ignoresDetached reports whether no pattern selects a table, because its rows were sent as those of its former parent.
// A table whose name has a topic of its own is never ignored, because consumers expect its changes there.
func (t *Tracker) ignoresDetached(f forest, oid uint32) bool {
	b := f.tables[oid]
	switch {
	case b.Parent == 0, f.attached[oid]:
		return false
	case b.OwnName, f.wasCaptured(oid), t.rules.namesTable(b):
		return false
	case f.owners[b.String()] != nil: // DETACH PARTITION orders_all; DROP TABLE orders; … RENAME TO orders
		return false
	}
	for _, above := range f.ancestors(oid) {
		if t.rules.matches(above) {
			return true
		}
	}
	return false
}

// restoreParents gives each stored partition its root as a parent. That reveals a DETACH while the connector was
// stopped, and spares the bindings an entry for each attached partition.
func (f forest) restoreParents(trees map[uint32]checkpoint.Tree) {
	for root, tree := range trees {
		if _, ownName := tree[root]; ownName { // such a tree lists ancestors
			continue
		}
		for oid := range tree {
			if !f.wasCaptured(oid) {
				f.tables[oid] = checkpoint.BoundTable{Parent: root}
			}
		}
	}
}
