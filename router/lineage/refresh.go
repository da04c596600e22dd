package lineage

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// Refresh reads the tables from the catalog, and decides about the new and the changed ones.
func (t *Tracker) Refresh(ctx context.Context, conn *replication.Conn) error {
	t.reading.Lock()
	defer t.reading.Unlock()
	// The tables are usually the known ones, so their columns are read in the same round trip.
	var c catalog
	var tables []replication.NumberedTable
	expected := t.toCompare(t.load())
	err := postgres.Together(ctx, conn, func() (err error) {
		c, err = readCatalog(ctx, conn, t.rules)
		return err
	}, func() (err error) {
		tables, err = readColumns(ctx, conn, expected)
		return err
	})
	if err != nil {
		return err
	}
	f := t.merge(t.load(), c)
	if f.senders, err = f.readSenders(ctx, conn, c.claims); err != nil {
		return err
	}
	if oids := t.toCompare(f); !slices.Equal(oids, expected) {
		if tables, err = readColumns(ctx, conn, oids); err != nil {
			return err
		}
	}
	t.store(t.review(f, tables))
	f.writers.expire(c)
	return nil
}

// toCompare returns the sorted tables whose columns the review needs.
func (t *Tracker) toCompare(f forest) (oids []uint32) {
	if !t.protectsAny(f) {
		return nil
	}
	for oid, b := range f.tables {
		if b.Dropped == 0 && !f.attached[oid] {
			oids = append(oids, oid)
		}
	}
	slices.Sort(oids)
	return oids
}

func readColumns(ctx context.Context, conn *replication.Conn, oids []uint32) ([]replication.NumberedTable, error) {
	if len(oids) == 0 {
		return nil, nil
	}
	return replication.NumberedColumns(ctx, conn, nil, oids)
}

// protectsAny reports whether any table is protected, or was until this start. If none is, no columns are compared.
func (t *Tracker) protectsAny(f forest) bool {
	if len(t.rules.Hidden) > 0 || len(f.bound) > 0 {
		return true
	}
	if f.resumed != nil && len(f.resumed.lost) > 0 {
		return true
	}
	for oid, b := range f.tables {
		if b.Name != "" && t.protects(f, oid) {
			return true
		}
	}
	return false
}

// merge returns old, brought up to date with the catalog.
func (t *Tracker) merge(old forest, c catalog) forest {
	f := forest{
		tables: make(map[uint32]checkpoint.BoundTable, len(c.tables)), attached: map[uint32]bool{},
		hidden: old.hidden, captured: map[uint32][]string{}, unsent: maps.Clone(old.unsent), resumed: old.resumed,
		accepted: maps.Clone(old.accepted), partitioned: map[uint32]bool{}, outboxes: maps.Clone(old.outboxes),
		bound: old.bound, cleared: old.cleared, shapes: old.shapes, likeness: old.likeness, writers: old.writers,
	}
	for oid, now := range c.tables {
		was := old.tables[oid]
		if now.parent != 0 {
			was = asPartition(was, now.parent, c.hasOwnName(oid))
			f.attached[oid] = true
		}
		if now.partitioned {
			f.partitioned[oid] = true
		}
		b := was
		b.Schema, b.Name, b.Dropped = now.schema, now.name, 0
		setParents(&b, now.inherits)
		t.followFilter(&b, was, f.attached[oid])
		if released := t.followExclusion(&b, was, f.attached[oid]); released {
			f.captured[oid] = []string{b.String()}
		}
		old.noteExclusionHistory(&b, oid)
		t.followOutbox(f, oid, &b)
		f.tables[oid] = b
	}
	f.doubtRootsOfExcluded(old, c)
	f.keepDropped(old, c)
	if t.rules.Families != nil { // before the review, which asks for selections and topics by name
		f.roots = t.findRoots(f)
		t.rules.Families.publish(f)
	}
	t.followRenames(f, old, c)
	return f
}

// asPartition returns b as a current partition of parent. ownName is catalog.hasOwnName.
func asPartition(b checkpoint.BoundTable, parent uint32, ownName bool) checkpoint.BoundTable {
	b.Guessed = false
	if b.Parent == parent {
		// ALTER PUBLICATION … SET (publish_via_partition_root): the WAL still has rows under the partition's own name.
		b.OwnName = b.OwnName || ownName
		return b
	}
	// ATTACH PARTITION: its rows belong to the partitioned table from here on.
	b.Parent, b.OwnName = parent, ownName
	b.Excluded, b.Doubt = false, checkpoint.Doubt{}
	b.Waited = b.Waited && ownName // its own topic lacks the rows that were withheld
	return b
}

// followFilter sets b.Filter. A table keeps the entry of a former name for as long as the configuration has it.
func (t *Tracker) followFilter(b *checkpoint.BoundTable, was checkpoint.BoundTable, attached bool) {
	entries := t.rules.Filtered
	at := slices.IndexFunc(entries, func(entry string) bool { return glob.Covers(entry, b.String()) })
	if at < 0 || attached {
		if !slices.Contains(entries, b.Filter) {
			b.Filter = ""
		}
		return
	}
	b.Filter = entries[at]
	// ALTER TABLE orders RENAME TO sales, with filters for "public.*" and public.orders: it has left one of them.
	renamed := was.String() != b.String()
	if was.Filter != "" && renamed && !coveredAlike(entries, b.String(), was.String()) {
		b.Doubt = cmp.Or(b.Doubt, checkpoint.Doubt{Why: LikeFiltered, Of: was.String()})
	}
}

// followExclusion sets b.Excluded. It reports whether the operator has released the table, by removing its exclusion.
func (t *Tracker) followExclusion(b *checkpoint.BoundTable, was checkpoint.BoundTable, attached bool) (released bool) {
	if attached && !b.OwnName { // its rows have the name of its root
		b.Excluded = false
		return false
	}
	b.Excluded = t.rules.excludes(*b)
	formerNameExcluded := was.Name != "" && t.rules.excludes(was)
	switch {
	case b.Excluded:
		return false
	case !was.Excluded && !formerNameExcluded:
		return false
	case was.String() != b.String(): // ALTER TABLE salaries RENAME TO pay
		b.Doubt = checkpoint.Doubt{Why: WasExcluded, Of: was.String()}
		return false
	}
	return t.rules.matches(*b)
}

// noteExclusionHistory sets b.Sent and b.Late, from what f knew before. They decide about the rows that an excluded
// table has in the WAL under another name.
func (f forest) noteExclusionHistory(b *checkpoint.BoundTable, oid uint32) {
	if !b.Excluded {
		b.Sent, b.Late = false, false
		return
	}
	switch {
	case slices.Contains(f.captured[oid], b.String()): // the operator has excluded a captured table
		b.Sent = false
	case f.wasCaptured(oid): // ALTER TABLE orders SET SCHEMA archive
		b.Sent = true
	}
	firstStart := f.resumed != nil && f.resumed.first
	if _, seen := f.tables[oid]; !seen && !firstStart {
		b.Late = true
	}
}

// doubtRootsOfExcluded makes a new partitioned table wait if it has taken in an excluded one:
// CREATE TABLE pay … PARTITION BY …; ALTER TABLE pay ATTACH PARTITION salaries.
func (f forest) doubtRootsOfExcluded(old forest, c catalog) {
	takenIn := map[uint32]string{} // by root
	for _, oid := range slices.Sorted(maps.Keys(f.attached)) {
		was := old.tables[oid]
		excluded := was.Excluded || was.Doubt.Why == WasExcluded
		if excluded && was.Parent != c.tables[oid].parent {
			takenIn[c.root(oid)] = was.String()
		}
	}
	for oid := range f.attached {
		if len(takenIn) == 0 {
			break
		}
		if old.wasCaptured(oid) && c.hasOwnName(oid) {
			delete(takenIn, c.root(oid)) // it is not new: it is captured through its partitions
		}
	}
	for root, name := range takenIn {
		if b := f.tables[root]; !old.wasCaptured(root) && b.Parent == 0 {
			b.Doubt = checkpoint.Doubt{Why: LikeExcluded, Of: name}
			f.tables[root] = b
		}
	}
}

// keepDropped carries over the captured names, and the dropped tables whose rows a slot can still send.
func (f forest) keepDropped(old forest, c catalog) {
	keep := func(oid uint32, b checkpoint.BoundTable) {
		if _, kept := f.tables[oid]; !kept {
			b.Dropped = cmp.Or(b.Dropped, c.walEnd)
			f.tables[oid] = b
		}
	}
	for oid, b := range old.tables {
		beyondAnyReplay := b.Dropped != 0 && b.Dropped < c.oldestSlot
		if _, exists := c.tables[oid]; !exists && beyondAnyReplay {
			continue
		}
		keep(oid, b)
		f.captured[oid] = slices.Concat(old.captured[oid], f.captured[oid])
		for at, above := range old.ancestors(oid) {
			keep(at, above)
		}
		for _, at := range old.everInheritedFrom(oid) {
			keep(at, old.tables[at])
		}
	}
	maps.DeleteFunc(f.captured, func(_ uint32, names []string) bool { return len(names) == 0 })
	maps.DeleteFunc(f.outboxes, func(oid uint32, _ string) bool { _, kept := f.tables[oid]; return !kept })
	maps.DeleteFunc(f.unsent, func(n namedTable, _ bool) bool { _, kept := f.tables[n.oid]; return !kept })
}
