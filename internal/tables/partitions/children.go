package partitions

import (
	"cmp"
	"maps"
	"slices"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
)

// This file accounts for the rows that leave a table with one of its INHERITS children, under source.children:
// follow. DROP TABLE and NO INHERIT send no deletes, and a repair of the parent covers only records that are its own.
//
// So the checkpoint lists the names under which children write to the topic of their root. When a child has departed,
// the root adopts its records. They are then rows that the root lacks, like those of a dropped partition: verify reports
// them, and a repair deletes them. Only the root's own rows are read for that, and usually it has none.
//
// Invariants:
//
//  1. A record enters the topic only with a checkpoint that lists its name, and not as departed. A sweep asks for the
//     adopted names after it has noted the topic's end, so it never adopts a row of a child that exists.
//  2. A child departs only after the stream has passed it, and in the checkpoint that has the root's mark.
//  3. An adoption ends with the root's last mark and repair. The rows are then deleted, or accepted.

// Lineage is what the catalog has shown. *lineage.Tracker implements it.
type Lineage interface {
	// RootOID returns the table whose topic a child uses, or 0.
	RootOID(oid uint32) uint32
	// Exists reports whether a table exists. Otherwise dropped is an LSN after its drop, or 0 if that is not known.
	Exists(oid uint32) (exists bool, dropped checkpoint.LSN)
	InheritsFrom(oid uint32) []uint32
	Name(oid uint32) string
}

// Roots acts on the tables that children follow.
type Roots interface {
	// SameTopic reports whether the records of two names go to the same topic.
	SameTopic(a, b string) bool
	// Successor returns the captured table that has the name of a former root, or 0. known is false once the checkpoint
	// has forgotten the name.
	Successor(name string) (oid uint32, known bool)
	// Captures reports whether a table is selected, and goes to the topic of root under its current name.
	Captures(root, oid uint32) bool
	// Lose applies source.dropped-partitions. It returns false if the topic is meant to keep the rows.
	Lose(l ChildLoss, names []string) (adopts bool)
	// Resend has a child read again.
	Resend(oid uint32)
	// Unsettled reports whether a table has a mark or a repair.
	Unsettled(root uint32) bool
}

// ChildLoss is how children have departed.
type ChildLoss struct {
	Root    uint32
	Dropped bool // and not NO INHERIT
	Keyless bool
}

// maxAdopted limits the checkpoint of a connector whose warnings nobody answers.
const maxAdopted = 1000

// ChildTracker holds checkpoint.Bindings.Children. It belongs to the loop's goroutine.
type ChildTracker struct {
	// OnAbandon, if not nil, is called for a former child whose rows no repair will delete any more.
	OnAbandon func(child string)

	lineage Lineage
	roots   Roots
	log     zerolog.Logger

	byName  map[string][]*child
	changed bool // since Bind
}

type child struct {
	checkpoint.Child
	leftAt checkpoint.LSN // what the stream must pass before it departs; 0 until a poll has missed it
}

// NewChildTracker resumes from a checkpoint.
func NewChildTracker(b *checkpoint.Bindings, l Lineage, r Roots, log zerolog.Logger) *ChildTracker {
	t := &ChildTracker{lineage: l, roots: r, log: log, byName: map[string][]*child{}}
	for _, c := range b.Clone().Children {
		t.byName[c.Name] = append(t.byName[c.Name], &child{Child: c})
	}
	return t
}

// Writes records that a table sends records under a name. It need not be a child.
func (t *ChildTracker) Writes(name string, oid uint32, keyless bool) {
	now, listed := checkpoint.Child{Root: t.lineage.RootOID(oid), OID: oid, Name: name, Keyless: keyless}, false
	now.RootName = t.lineage.Name(now.Root)
	for _, c := range slices.Clone(t.byName[name]) {
		if c.Child == now {
			listed = true
		} else if t.roots.SameTopic(name, c.RootName) {
			t.passName(c, oid)
		}
	}
	if now.Root != 0 && !listed {
		t.byName[name], t.changed = append(t.byName[name], &child{Child: now}), true
	}
}

// passName is for a child whose name another table may have taken. The repair of that table deletes the older records
// under the name, so a child that was only renamed must send its rows again:
//
//	ALTER TABLE today RENAME TO yesterday; CREATE TABLE today (…) INHERITS (root)
func (t *ChildTracker) passName(c *child, to uint32) {
	if c.OID == to || t.hasLeft(c) {
		t.remove(c)
	} else if !c.Displaced {
		t.roots.Resend(c.OID)
		c.Displaced, c.Departed, t.changed = true, false, true
	}
}

// Displaced returns the children that may still have rows under a name which another table has taken.
func (t *ChildTracker) Displaced(name string) (oids []uint32) {
	for _, c := range t.byName[name] {
		if c.Displaced {
			oids = append(oids, c.OID)
		}
	}
	return oids
}

// Lists reports whether Writes has recorded a child with its current root.
func (t *ChildTracker) Lists(name string, oid uint32) bool {
	return slices.ContainsFunc(t.byName[name], func(c *child) bool {
		return c.OID == oid && c.Root != 0 && c.Root == t.lineage.RootOID(oid) && !c.Departed && !c.Displaced
	})
}

func (t *ChildTracker) remove(c *child) {
	t.byName[c.Name] = slices.DeleteFunc(t.byName[c.Name], func(other *child) bool { return other == c })
	if len(t.byName[c.Name]) == 0 {
		delete(t.byName, c.Name)
	}
	t.changed = true
}

// all returns the children, oldest first.
func (t *ChildTracker) all() []*child {
	all := slices.Concat(slices.Collect(maps.Values(t.byName))...)
	slices.SortFunc(all, func(a, b *child) int {
		return cmp.Or(cmp.Compare(a.OID, b.OID), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Root, b.Root))
	})
	return all
}

// hasLeft reports whether a query on the root lacks a child's rows.
func (t *ChildTracker) hasLeft(c *child) bool {
	exists, _ := t.lineage.Exists(c.OID)
	return !exists || !slices.Contains(t.lineage.InheritsFrom(c.OID), c.Root)
}

func (t *ChildTracker) isLeaving(c *child) bool { return c.Root != 0 && !c.Departed && t.hasLeft(c) }

// followTopic keeps a child's records with the table that has their topic, after DROP TABLE root CASCADE or a rename.
func (t *ChildTracker) followTopic(c *child) {
	was := c.Child
	exists, _ := t.lineage.Exists(c.Root)
	if name := t.lineage.Name(c.Root); exists && t.roots.SameTopic(name, c.RootName) {
		c.RootName = name
	} else {
		c.Root, _ = t.roots.Successor(c.RootName)
		c.Departed = false
	}
	t.changed = t.changed || c.Child != was
}

// isMoot reports whether nothing is left to account for.
func (t *ChildTracker) isMoot(c *child) bool {
	if c.Displaced { // it must never depart, because the name has another table's rows too
		return t.hasLeft(c) || !t.roots.Unsettled(c.OID)
	}
	if c.Root == 0 {
		_, known := t.roots.Successor(c.RootName)
		return !known
	}
	if c.Departed {
		return !t.roots.Unsettled(c.Root)
	}
	if !t.hasLeft(c) { // if it is excluded, or follows another parent, the root still has its rows
		return t.lineage.RootOID(c.OID) != c.Root
	}
	// ALTER TABLE … NO INHERIT, with a route that keeps the table in the same topic.
	exists, _ := t.lineage.Exists(c.OID)
	return exists && t.roots.Captures(c.Root, c.OID)
}

// Polled acts on the children that a catalog poll at an LSN has missed. The stream has sent everything up to received.
func (t *ChildTracker) Polled(poll, received checkpoint.LSN) {
	var losses []ChildLoss
	lost := map[ChildLoss][]*child{}
	for _, c := range t.all() {
		t.followTopic(c)
		if t.isMoot(c) {
			t.remove(c)
			continue
		}
		if !t.isLeaving(c) {
			c.leftAt = 0
			continue
		}
		exists, dropped := t.lineage.Exists(c.OID)
		c.leftAt = cmp.Or(c.leftAt, poll)
		if received < max(c.leftAt, dropped) {
			continue
		}
		l := ChildLoss{Root: c.Root, Dropped: !exists, Keyless: c.Keyless}
		if lost[l] == nil {
			losses = append(losses, l)
		}
		lost[l] = append(lost[l], c)
	}
	for _, l := range losses {
		t.depart(l, lost[l])
	}
}

func (t *ChildTracker) depart(l ChildLoss, children []*child) {
	var names []string
	for _, c := range children {
		names = append(names, c.Name)
	}
	adopts := t.roots.Lose(l, names)
	for _, c := range children {
		c.Departed, t.changed = true, true
		if !adopts || c.Keyless {
			t.remove(c)
		}
	}
	adopted := slices.DeleteFunc(t.all(), func(c *child) bool { return !c.Departed || c.Root != l.Root })
	for _, c := range adopted[:max(0, len(adopted)-max(maxAdopted, len(children)))] {
		t.log.Error().Str("table", c.Name).Str("hint", "let the repair of its parent run").
			Msg("too many former children wait for a repair; the rows of the oldest stay in the topic for good")
		if t.OnAbandon != nil {
			t.OnAbandon(c.Name)
		}
		t.remove(c)
	}
}

// Adopted returns the names of the former children whose records count as those of root.
func (t *ChildTracker) Adopted(root uint32) (names []string) {
	for _, c := range t.all() {
		if c.Departed && c.Root == root {
			names = append(names, c.Name)
		}
	}
	return names
}

// Leaving returns the roots that a table has left by NO INHERIT, at a place that the stream may not have reached.
func (t *ChildTracker) Leaving(name string, oid uint32) (roots []uint32) {
	for _, c := range t.byName[name] {
		if c.OID == oid && t.isLeaving(c) && !slices.Contains(t.lineage.InheritsFrom(oid), c.Root) {
			roots = append(roots, c.Root)
		}
	}
	return roots
}

// Finished reports whether each child that has left is accounted for.
func (t *ChildTracker) Finished() bool {
	return !slices.ContainsFunc(t.all(), func(c *child) bool {
		if c.Root != 0 {
			return t.isLeaving(c)
		}
		successor, _ := t.roots.Successor(c.RootName)
		return successor != 0
	})
}

// Bind returns b, or a copy of it that has the current children.
func (t *ChildTracker) Bind(b *checkpoint.Bindings) *checkpoint.Bindings {
	if !t.changed {
		return b
	}
	b, t.changed = b.Clone(), false
	b.Children = nil
	for _, c := range t.all() {
		b.Children = append(b.Children, c.Child)
	}
	return b
}
