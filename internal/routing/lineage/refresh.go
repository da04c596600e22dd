package lineage

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/replication"
)

// Refresh reads the partition trees from the catalog.
func (t *Tracker) Refresh(ctx context.Context, conn *replication.Conn) error {
	t.reading.Lock()
	defer t.reading.Unlock()
	c, err := readCatalog(ctx, conn, t.rules.Publication)
	if err != nil {
		return err
	}
	f := t.merge(t.load(), c)
	var oids []uint32
	protects := len(t.rules.Hidden)+len(f.bound) > 0 || f.resumed != nil && len(f.resumed.lost) > 0
	for oid, b := range f.tables {
		if b.Dropped == 0 && !f.attached[oid] {
			oids = append(oids, oid)
		}
		protects = protects || b.Name != "" && t.protects(f, oid)
	}
	var tables []replication.NumberedTable
	if protects {
		if tables, err = replication.NumberedColumns(ctx, conn, nil, oids); err != nil {
			return err
		}
	}
	t.store(t.review(f, tables))
	return nil
}

// merge returns old, brought up to date with the catalog.
func (t *Tracker) merge(old forest, c catalog) forest {
	f := forest{
		tables: make(map[uint32]checkpoint.BoundTable, len(c.tables)), attached: map[uint32]bool{},
		hidden: old.hidden, captured: map[uint32][]string{}, unsent: maps.Clone(old.unsent), resumed: old.resumed,
		accepted: maps.Clone(old.accepted), partitioned: map[uint32]bool{},
		bound: old.bound, cleared: old.cleared, shapes: old.shapes, likeness: old.likeness,
	}
	takenIn := map[uint32]string{} // the excluded tables that were attached, by root
	for oid, now := range c.tables {
		b, seen := old.tables[oid]
		if now.parent != 0 {
			// The WAL keeps the partition's own name if the publication is altered.
			b.OwnName = c.hasOwnName(oid) || b.OwnName && b.Parent == now.parent
			if b.Parent != now.parent { // its rows belong to the partitioned table from now on
				if b.Excluded || b.Doubt.Why == WasExcluded {
					takenIn[c.root(oid)] = b.String()
				}
				b.Excluded, b.Doubt = false, checkpoint.Doubt{}
				b.Waited = b.Waited && b.OwnName // its own topic lacks the rows that were withheld
			}
			b.Parent, b.Guessed, f.attached[oid] = now.parent, false, true
		}
		names, counts := old.captured[oid], now.parent == 0 || b.OwnName
		wasExcluded, former := counts && (b.Excluded || b.Name != "" && t.rules.excludes(b)), b.String()
		b.Schema, b.Name, b.Dropped = now.schema, now.name, 0
		b.Excluded = counts && t.rules.excludes(b)
		b.Sent = b.Excluded && (b.Sent || names != nil) && !slices.Contains(names, b.String())
		b.Late = b.Excluded && (b.Late || !seen && (old.resumed == nil || !old.resumed.first))
		covers := func(entry string) bool { return glob.Covers(entry, b.String()) }
		if at := slices.IndexFunc(t.rules.Filtered, covers); at >= 0 && now.parent == 0 {
			if b.Filter != "" && former != b.String() && !decides(t.rules.Filtered, b.String(), former) {
				b.Doubt = cmp.Or(b.Doubt, checkpoint.Doubt{Why: LikeFiltered, Of: former}) // it has left one of its filters
			}
			b.Filter = t.rules.Filtered[at]
		} else if !slices.Contains(t.rules.Filtered, b.Filter) {
			b.Filter = ""
		}
		switch {
		case !wasExcluded || b.Excluded:
		case former != b.String():
			b.Doubt = checkpoint.Doubt{Why: WasExcluded, Of: former}
		case t.rules.Match(b.Schema, b.Name): // the exclusion was removed from the configuration
			f.captured[oid] = []string{former}
		}
		if f.tables[oid] = b; now.partitioned {
			f.partitioned[oid] = true
		}
	}
	for oid, now := range c.tables {
		if len(takenIn) > 0 && now.parent != 0 && old.captured[oid] != nil && c.hasOwnName(oid) {
			delete(takenIn, c.root(oid)) // it is captured through its partitions
		}
	}
	for root, name := range takenIn {
		if b := f.tables[root]; old.captured[root] == nil && b.Parent == 0 {
			b.Doubt = checkpoint.Doubt{Why: LikeExcluded, Of: name}
			f.tables[root] = b
		}
	}
	keepDropped := func(oid uint32, b checkpoint.BoundTable) {
		if _, kept := f.tables[oid]; kept {
			return
		}
		if b.Dropped == 0 {
			b.Dropped = c.walEnd
		}
		f.tables[oid] = b
	}
	for oid, b := range old.tables {
		if _, exists := c.tables[oid]; !exists && b.Dropped != 0 && b.Dropped < c.oldestSlot {
			continue // no slot can send its rows any more
		}
		keepDropped(oid, b)
		f.captured[oid] = slices.Concat(old.captured[oid], f.captured[oid])
		for at, above := range old.ancestors(oid) {
			keepDropped(at, above)
		}
	}
	maps.DeleteFunc(f.captured, func(_ uint32, names []string) bool { return len(names) == 0 })
	maps.DeleteFunc(f.unsent, func(n namedTable, _ bool) bool { _, kept := f.tables[n.oid]; return !kept })
	return f
}

// Matters reports whether a table's history can change what happens to the rows that the stream sends for it.
func (t *Tracker) Matters(oid uint32) bool {
	f := t.load()
	_, seen := f.tables[oid]
	return f.likeness != nil || f.replaces(oid) || t.rules.Publication != "" && (len(f.partitioned) > 0 || !seen)
}

// Partitioned reports whether the database has a partitioned table.
func (t *Tracker) Partitioned() bool { return len(t.load().partitioned) > 0 }

// Inspect brings the Tracker up to date for a table that the stream describes. The table may be newer than the last
// Refresh, and may be altered or dropped already.
func (t *Tracker) Inspect(ctx context.Context, conn *replication.Conn, rel *replication.Relation) error {
	parent, name, err := readTable(ctx, conn, rel.OID)
	if err != nil {
		return err
	}
	f := t.load()
	known, seen := f.tables[rel.OID]
	outdated := name != known.String() || f.attached[rel.OID] != (parent != 0) || parent != 0 && parent != known.Parent
	if name == "" {
		outdated = seen && known.Dropped == 0
	}
	if doubt, _ := t.doubtAbout(f, rel); outdated || name != "" && doubt.Why != "" {
		if err := t.Refresh(ctx, conn); err != nil {
			return err
		}
	}
	return t.reviewRows(ctx, conn, rel)
}

// reviewRows withholds rows that look like those of a protected table, although the catalog does not show that.
func (t *Tracker) reviewRows(ctx context.Context, conn *replication.Conn, rel *replication.Relation) (err error) {
	t.reading.Lock()
	defer t.reading.Unlock()
	f := t.load()
	doubt, of := t.doubtAbout(f, rel)
	if doubt.Why == "" {
		return nil
	}
	b, seen := f.tables[rel.OID]
	if !seen {
		if b.Dropped, _, err = ReadWAL(ctx, conn); err != nil {
			return err
		}
	}
	switch name := rel.Schema + "." + rel.Name; {
	case b.Name != "" && b.String() != name:
		f.unsent = maps.Clone(f.unsent)
		f.unsent[namedTable{rel.OID, name}], b.Waited = true, b.Dropped == 0 && !b.Excluded
	case !seen && of.why == LikeHidden && f.hidden[of.oid].Partitioned:
		b.Parent = of.oid // probably a short-lived partition, which nobody can decide about any more
	default:
		b.Schema, b.Name, b.Doubt, b.Waited = rel.Schema, rel.Name, doubt, b.Dropped == 0
	}
	f.tables = maps.Clone(f.tables)
	f.tables[rel.OID] = b
	t.store(f)
	return nil
}
