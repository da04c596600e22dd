package lineage

import (
	"iter"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
)

// This file answers whether the rows of a table are sent.

// ancestors yields the tables that a table is or was a partition of, nearest first.
func (f forest) ancestors(oid uint32) iter.Seq2[uint32, checkpoint.BoundTable] {
	return func(yield func(uint32, checkpoint.BoundTable) bool) {
		seen := []uint32{0, oid} // a former parent may have become a partition of its child
		for at := f.tables[oid].Parent; !slices.Contains(seen, at); at = f.tables[at].Parent {
			if seen = append(seen, at); !yield(at, f.tables[at]) {
				return
			}
		}
	}
}

// Selects reports whether source.tables captures a table under the given name.
func (t *Tracker) Selects(oid uint32, schema, table string) bool {
	selected, _ := t.decide(t.load(), oid, schema, table)
	return selected
}

// ExcludesByName reports whether source.tables excludes a table by its exact name.
func (t *Tracker) ExcludesByName(schema, table string) bool {
	return slices.Contains(t.rules.ExcludedNames, schema+"."+table)
}

// decide is Selects. excludedBy is the ancestor whose exclusion applies, or 0.
func (t *Tracker) decide(f forest, oid uint32, schema, table string) (selected bool, excludedBy uint32) {
	selected = t.rules.Match(schema, table)
	if t.rules.explicit(schema, table) {
		return selected, 0
	}
	if f.historyWithholds(oid, schema+"."+table) {
		return false, 0
	}
	if at := t.withholdingParent(f, oid); at != 0 {
		return false, at
	}
	if _, follows := f.roots[oid]; follows {
		selected = true
	}
	ownName := f.tables[oid].OwnName
	sent := selected && f.wasCaptured(oid)
	newlyDetached := !f.attached[oid] && !f.wasCaptured(oid) && !ownName
	for at, above := range f.ancestors(oid) {
		// CREATE TABLE people (LIKE users) PARTITION BY …; ALTER TABLE people ATTACH PARTITION users: people waits as a
		// copy of users, which must not stop users.
		if sent && f.waitsBecauseOf(above, oid) {
			above.Doubt = checkpoint.Doubt{}
		}
		if t.rules.withholds(above) {
			return false, at
		}
		// ALTER TABLE outbox DETACH PARTITION outbox_2025: those rows were sent as events.
		if newlyDetached && t.rules.isOutbox(above) {
			return false, at
		}
		if ownName && t.rules.matches(above) {
			selected = true
		}
		if t.rules.explicit(above.Schema, above.Name) {
			break
		}
	}
	return selected && !t.ignoresDetached(f, oid), 0
}

// waitsBecauseOf reports whether a parent waits because it lacks the entries of a partition, which still has them.
func (f forest) waitsBecauseOf(parent checkpoint.BoundTable, partition uint32) bool {
	d, b, h := parent.Doubt, f.tables[partition], f.bound[partition]
	switch {
	case d.Why != LikeHidden && d.Why != LikeFiltered:
		return false
	case d.Of == b.String():
		return true
	case parent.Dropped == 0:
		return false
	}
	// A dropped parent is not judged again, so its doubt may have a former name of the partition. The protection itself
	// counts then.
	if d.Why == LikeFiltered {
		return b.Filter != ""
	}
	return h != nil && containsAll(h.names, SplitNames(d.Columns))
}

// historyWithholds reports whether a table's own history keeps its rows under a name from being sent.
func (f forest) historyWithholds(oid uint32, name string) bool {
	b := f.tables[oid]
	if b.Name == "" || b.String() == name {
		return keptBack(b)
	}
	// The rows were written before an ALTER TABLE … RENAME.
	switch {
	case f.wasCapturedAs(oid, name):
		return false
	case waits(b), f.unsent[namedTable{oid, name}]:
		return true
	case b.Late && f.owners[name] != nil:
		// Between two polls: CREATE TABLE log, under a captured name; ALTER TABLE log SET SCHEMA archive, which is excluded.
		return false
	case b.Excluded && !b.Sent:
		return true
	}
	return f.replaces(oid)
}

// replaces reports whether a table has taken the name of another captured table. Its rows are read under that name.
func (f forest) replaces(oid uint32) bool {
	name := f.tables[oid].String()
	polled := slices.ContainsFunc(f.owners[name], func(other uint32) bool { return other != oid })
	return polled || f.writers.hasOther(name, oid)
}

// SelectsName is Selects for the existing table with a name. Without such a table, only the name counts.
func (t *Tracker) SelectsName(schema, table string) bool {
	for oid, b := range t.load().tables {
		if b.Schema == schema && b.Name == table && b.Dropped == 0 {
			return t.Selects(oid, schema, table)
		}
	}
	return t.rules.Match(schema, table)
}

// Inherits reports whether match accepts a table that oid is or was a partition of, or the root that it follows.
func (t *Tracker) Inherits(oid uint32, match func(schema, table string) bool) bool {
	f := t.load()
	if root, follows := f.roots[oid]; follows && match(f.tables[root].Schema, f.tables[root].Name) {
		return true
	}
	for _, above := range f.ancestors(oid) {
		if match(above.Schema, above.Name) {
			return true
		}
	}
	return false
}

// StandsAlone reports whether a captured name is known, and no table that had it is partitioned or has had a parent.
func (t *Tracker) StandsAlone(table string) bool {
	f := t.load()
	for _, oid := range f.owners[table] {
		hasParent := len(t.Ancestors(oid)) > 0 || len(f.inheritsFrom(oid)) > 0
		if f.partitioned[oid] || hasParent {
			return false
		}
	}
	return len(f.owners[table]) > 0
}

// Attached reports whether a table is a partition now.
func (t *Tracker) Attached(oid uint32) bool { return t.load().attached[oid] }

// leaves yields the attached partitions that hold rows and are published under their own name.
func (f forest) leaves() iter.Seq2[uint32, checkpoint.BoundTable] {
	return func(yield func(uint32, checkpoint.BoundTable) bool) {
		parents := map[uint32]bool{}
		for oid := range f.attached {
			parents[f.tables[oid].Parent] = true
		}
		for oid := range f.attached {
			b := f.tables[oid]
			if !b.OwnName || parents[oid] {
				continue
			}
			if !yield(oid, b) {
				return
			}
		}
	}
}

// ByLeaf returns the tables whose partitions are published under their own names, and how many of those are selected.
func (t *Tracker) ByLeaf() map[uint32]int {
	f, roots := t.load(), map[uint32]int{}
	for oid, b := range f.leaves() {
		n := 0
		if selected, _ := t.decide(f, oid, b.Schema, b.Name); selected {
			n = 1
		}
		for at := range f.ancestors(oid) {
			roots[at] += n
		}
	}
	return roots
}

// Leaves returns the names of the selected partitions of root that are published under their own name.
func (t *Tracker) Leaves(root string) (names []string) {
	isRoot := func(schema, table string) bool { return schema+"."+table == root }
	for oid, b := range t.load().leaves() {
		if t.Inherits(oid, isRoot) && t.Selects(oid, b.Schema, b.Name) {
			names = append(names, b.String())
		}
	}
	slices.Sort(names)
	return names
}

// Withheld returns the detached partitions that only an inherited exclusion keeps from being captured, by the name of
// the excluded table.
func (t *Tracker) Withheld() map[string][]string {
	f, byRoot := t.load(), map[string][]string{}
	for _, oid := range slices.Sorted(maps.Keys(f.tables)) {
		b := f.tables[oid]
		detached := b.Parent != 0 && !f.attached[oid]
		if !detached || b.Dropped != 0 {
			continue
		}
		if !t.rules.Match(b.Schema, b.Name) {
			continue
		}
		if _, at := t.decide(f, oid, b.Schema, b.Name); at != 0 {
			byRoot[f.tables[at].String()] = append(byRoot[f.tables[at].String()], b.String())
		}
	}
	return byRoot
}

// Ancestors returns the tables that a table is or was a partition of.
func (t *Tracker) Ancestors(oid uint32) (above []uint32) {
	for at := range t.load().ancestors(oid) {
		above = append(above, at)
	}
	return above
}
