package lineage

import (
	"slices"
	"sync/atomic"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
)

// Families implements source.children: follow. A family is a selected table, its root, with all tables that inherit
// from it. Each is captured as a table of its own, into the root's topic.
//
// Selection and topics go by name everywhere, so a Tracker publishes the names here at each Refresh. Families is safe
// for concurrent use.
type Families struct {
	// Selects is source.tables, without the children that it brings along.
	Selects func(schema, table string) bool

	roots atomic.Pointer[map[string]extras.FamilyRoot] // by schema.table
}

// Root returns the root of a table's family, which may be the table itself. ok is false if it has no family.
func (fs *Families) Root(schema, table string) (root extras.FamilyRoot, ok bool) {
	if roots := fs.roots.Load(); roots != nil {
		root, ok = (*roots)[schema+"."+table]
	}
	return root, ok
}

// findRoots returns the root of each child that follows one. A dropped child still does, for its rows in the WAL.
func (t *Tracker) findRoots(f forest) map[uint32]uint32 {
	roots := map[uint32]uint32{}
	for oid, b := range f.tables {
		if b.Inherits == "" || t.rules.excludes(b) || t.rules.isOutbox(b) {
			continue
		}
		if root := t.rootOf(f, oid); root != oid {
			roots[oid] = root
		}
	}
	return roots
}

// rootOf climbs from each table to the nearest selected one above it. Among several parents, that is the first.
func (t *Tracker) rootOf(f forest, oid uint32) uint32 {
	leads := func(at uint32) bool {
		b := f.tables[at]
		return t.rules.Families.Selects(b.Schema, b.Name) && !t.rules.isOutbox(b)
	}
	for range f.inheritsFrom(oid) { // no path is longer
		above := f.inheritsFrom(oid)
		i := slices.IndexFunc(above, leads)
		if i < 0 {
			break
		}
		oid = above[i]
	}
	return oid
}

// publish replaces the names with those of f.roots.
func (fs *Families) publish(f forest) {
	byName, current := map[string]extras.FamilyRoot{}, map[uint32]extras.FamilyRoot{}
	for child, oid := range f.roots {
		root := extras.FamilyRoot{OID: oid, Schema: f.tables[oid].Schema, Name: f.tables[oid].Name}
		current[child], current[oid] = root, root
		for _, name := range append([]string{f.tables[child].String()}, f.captured[child]...) {
			byName[name] = root
		}
		byName[root.String()] = root
	}
	// ALTER TABLE child RENAME TO b; CREATE TABLE child …: a name belongs to the table that has it now.
	for oid, b := range f.tables {
		if b.Dropped != 0 {
			continue
		}
		delete(byName, b.String())
		if root, ok := current[oid]; ok {
			byName[b.String()] = root
		}
	}
	fs.roots.Store(&byName)
}

// Root returns the table whose topic a child uses, or "".
func (t *Tracker) Root(oid uint32) string {
	f := t.load()
	if root, follows := f.roots[oid]; follows {
		return f.tables[root].String()
	}
	return ""
}

// Followers returns the names of the children that are selected with a table, at any depth, also the dropped ones.
func (t *Tracker) Followers(parent string) (names []string) {
	f := t.load()
	isParent := func(at uint32) bool { return f.tables[at].String() == parent }
	for oid := range f.roots {
		b := f.tables[oid]
		if slices.ContainsFunc(f.inheritsFrom(oid), isParent) && t.Selects(oid, b.Schema, b.Name) {
			names = append(names, b.String())
		}
	}
	slices.Sort(names)
	return names
}

// FollowsChildren reports whether source.children is follow.
func (t *Tracker) FollowsChildren() bool { return t.rules.Families != nil }

// RootOID returns the table whose topic a child uses, or 0.
func (t *Tracker) RootOID(oid uint32) uint32 { return t.load().roots[oid] }

// Exists reports whether the last Refresh has found a table. dropped is checkpoint.BoundTable.Dropped.
func (t *Tracker) Exists(oid uint32) (exists bool, dropped checkpoint.LSN) {
	b, seen := t.load().tables[oid]
	return seen && b.Dropped == 0, b.Dropped
}
