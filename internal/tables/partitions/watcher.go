package partitions

import (
	"context"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// Watcher compares the partitions of the published tables with the previous catalog poll. Only one goroutine may use
// it at a time.
type Watcher struct {
	known  map[uint32]checkpoint.Tree // by root OID, from the previous poll or the checkpoint
	digest string
	gone   map[uint32]bool // roots that were not published at the previous poll
	seen   *sightings

	visible snapshot.MVCC // see Saw
	// horizon is from the last poll that found the known files. Each lower xid had ended by then. It is 0 if unknown.
	horizon checkpoint.XID
}

// Change describes how the partitions of one table have changed.
type Change struct {
	Root uint32
	Tree checkpoint.Tree
	// Moves means that a leaf was attached, even an empty one, or detached.
	Moves bool
	// Deferred is set by the caller. It leaves the change to a later session, which finds it again.
	Deferred bool

	// ownRows means that Root is a partition that is published under its own name, and was attached again with rows.
	// Its member shows that too, and causes a repair. So the remaining fields are empty.
	ownRows bool

	attached  map[uint32]attachedPart
	returned  []string // see treeDiff
	gone      []uint32 // leaves
	lost      losses
	files     []newFile
	newcomers []newcomer
	// vanished lists the leaves that the stream has named, and that Tree lacks. Such a Change has no other finding.
	vanished     []uint32
	sendsDeletes bool
	// walEnd is the end of the WAL at the poll, if the stream must pass it before the change is acted on.
	walEnd checkpoint.LSN
}

// AttachesRows reports whether a partition with rows was attached.
func (c Change) AttachesRows() bool { return len(c.attached) > 0 || c.ownRows }

// IsRoot reports whether a table is a partitioned one that was polled.
func (w *Watcher) IsRoot(oid uint32) bool {
	_, ok := w.known[oid]
	return ok
}

// Settled reports whether the last poll has compared all trees. It is false if there was no table.
func (w *Watcher) Settled() bool { return w.digest != "" }

// attachedPart is a partition with rows that the stream has not sent.
type attachedPart struct {
	name      string
	condition string // the partition constraint; empty if unknown
}

// newFile is a leaf whose relfilenode has changed. See Tracker.suspects.
type newFile struct {
	oid       uint32
	name      string
	xid       uint32 // transaction that created the file, according to the catalog
	cause     stale.Cause
	allLeaves bool // that transaction gave every leaf of the table a new file
	// stillEmpty means that the former file had no pages at a poll, and the new one has none.
	stillEmpty bool
	// repackedSince is set if pg_repack has made the file, and it has a row. It is the horizon of a poll of this session
	// that found the former file.
	repackedSince checkpoint.XID
}

// Clone returns an independent copy, which a caller can return to if it cannot pass on the result of Poll.
func (w *Watcher) Clone() *Watcher {
	c := *w
	c.known = maps.Clone(w.known) // trees and gone are replaced, never modified
	return &c
}

// Saw passes an MVCC snapshot that was taken before the next Poll.
func (w *Watcher) Saw(visible snapshot.MVCC) { w.visible = visible }

// Unchanged records a poll that was skipped because the catalog is as before.
func (w *Watcher) Unchanged(horizon checkpoint.XID) { w.horizon = horizon }

// Poll returns the changes since the previous poll. Each change is returned only once.
func (w *Watcher) Poll(ctx context.Context, db Catalog, tables []snapshot.Table) ([]Change, error) {
	oids, streamed := snapshot.OIDs(tables), w.visibleSightings()
	trees, digest, err := db.Trees(ctx, oids, w.digest)
	if err != nil {
		return nil, err
	}
	w.forget(oids)
	var changes []Change
	for _, t := range trees {
		c, err := w.compare(ctx, db, t)
		if replication.IsLocked(err) {
			digest = "" // a partition is locked: compare again at the next poll
			streamed = slices.DeleteFunc(streamed, func(l checkpoint.StreamedLeaf) bool { return l.Root == t.Root })
			continue
		}
		if err != nil {
			return nil, err
		}
		if c != nil {
			changes = append(changes, *c)
		}
	}
	known := maps.Clone(w.known)
	for _, c := range changes {
		known[c.Root] = c.Tree
	}
	vanished, err := findVanished(ctx, db, known, streamed)
	if err != nil {
		return nil, err
	}
	w.known, w.digest = known, digest
	if w.Settled() {
		w.horizon = max(w.horizon, w.visible.Xmin)
	}
	return append(changes, vanished...), nil
}

// forget drops tables that are missing from two consecutive polls. The Tracker's caller uses the same rule.
func (w *Watcher) forget(published []uint32) {
	gone := map[uint32]bool{}
	for root := range w.known {
		if slices.Contains(published, root) {
			continue
		}
		if w.gone[root] {
			delete(w.known, root)
			continue
		}
		gone[root] = true
	}
	w.gone = gone
}

// compare returns the change of one table, or nil if there is none.
func (w *Watcher) compare(ctx context.Context, db Catalog, t replication.PartitionTree) (*Change, error) {
	old, known := w.known[t.Root]
	d := diffTree(old, t)
	c := &Change{Root: t.Root, Tree: d.tree, returned: d.returned, gone: slices.Collect(maps.Keys(d.gone))}
	if !known {
		return c, nil // a read of the table that starts now sees all of these partitions
	}
	if err := keepDetached(ctx, db, old, d.tree); err != nil {
		return nil, err
	}
	if sameTree(old, d.tree) {
		return nil, nil
	}
	c.Moves = len(d.attached) > 0
	for oid := range d.gone {
		c.Moves = c.Moves || d.tree[oid].Detached
	}
	if err := c.findAttached(ctx, db, d); err != nil {
		return nil, err
	}
	if _, ownName := d.tree[t.Root]; ownName {
		return &Change{Root: t.Root, Tree: d.tree, Moves: c.Moves, ownRows: len(c.attached) > 0}, nil
	}
	if len(d.gone)+len(d.reattached)+len(d.files)+len(d.newcomers) == 0 {
		return c, nil
	}
	return c, w.findLosses(ctx, db, c, d)
}

// findLosses records the leaves that may have lost rows.
func (w *Watcher) findLosses(ctx context.Context, db Catalog, c *Change, d treeDiff) error {
	// If the publications send no deletes or no truncates anyway, consumers miss nothing.
	deletes, truncates, err := db.Removals(ctx, c.Root)
	if err != nil {
		return err
	}
	if c.sendsDeletes = deletes; deletes {
		c.findRemoved(d)
		if err := c.findNewcomers(ctx, db, d); err != nil {
			return err
		}
	}
	if truncates {
		if err := w.findNewFiles(ctx, db, c, d); err != nil {
			return err
		}
	}
	if len(c.lost)+len(c.files)+len(c.newcomers) > 0 {
		c.walEnd, err = db.WALEnd(ctx)
	}
	return err
}

// keepDetached adds the partitions to now that have left the tree but still exist.
func keepDetached(ctx context.Context, db Catalog, old, now checkpoint.Tree) error {
	var gone []uint32
	for oid := range old {
		if _, below := now[oid]; !below {
			gone = append(gone, oid)
		}
	}
	if len(gone) == 0 {
		return nil
	}
	exists, err := db.Existing(ctx, gone)
	if err != nil {
		return err
	}
	for oid := range exists {
		now[oid] = checkpoint.Part{Name: old[oid].Name, Detached: true}
	}
	return nil
}

// findAttached records the attached partitions that have rows.
func (c *Change) findAttached(ctx context.Context, db Catalog, d treeDiff) error {
	var oids []uint32
	for _, p := range d.attached {
		oids = append(oids, p.OID)
	}
	bounds, err := db.Bounds(ctx, oids)
	if err != nil {
		return err
	}
	c.attached = map[uint32]attachedPart{}
	for _, p := range d.attached {
		if b := bounds[p.OID]; b.Rows {
			c.attached[p.OID] = attachedPart{name: p.Name, condition: b.Condition}
		}
	}
	return nil
}

// findRemoved records the partitions that were detached or dropped.
func (c *Change) findRemoved(d treeDiff) {
	c.lost = losses{}
	for oid, name := range d.gone {
		if d.tree[oid].Detached {
			c.lost.add(stale.PartDetached, name)
		} else {
			c.lost.add(stale.PartDropped, name)
		}
	}
	for _, name := range d.reattached {
		c.lost.add(stale.PartReattached, name)
	}
}

// keptRows reports whether a row shows that a leaf was rewritten, and not truncated.
func (w *Watcher) keptRows(f replication.NewFile) bool {
	if f.OldestRow == 0 || w.horizon == 0 {
		return f.Kept
	}
	// TRUNCATE; INSERT; VACUUM FULL also leaves rows that are older than their file, but none from before the last poll.
	return precedes(f.OldestRow, f.XID) && precedes(f.OldestRow, uint32(w.horizon))
}

// findNewFiles records the leaves that may have been truncated.
func (w *Watcher) findNewFiles(ctx context.Context, db Catalog, c *Change, d treeDiff) error {
	for _, p := range d.files {
		f, err := db.NewFile(ctx, p.OID)
		if err != nil {
			return err
		}
		if f.Gone || w.keptRows(f) {
			continue // the next poll finds a leaf that was dropped
		}
		// ALTER TABLE root rewrites all partitions or none. The table's member causes a comparison for that.
		if f.Altered && d.sameFiles == 0 {
			continue
		}
		found := newFile{oid: p.OID, name: p.Name, xid: f.XID, cause: stale.PartUnclear}
		switch {
		case f.Empty:
			found.cause = stale.PartTruncated
		case !f.Pages:
			found.stillEmpty = w.known[c.Root][p.OID].Empty
		case f.Swapped && f.OldestRow != 0 && w.Settled():
			found.repackedSince = w.horizon
		}
		c.files = append(c.files, found)
	}
	all := len(c.files) == d.leaves &&
		!slices.ContainsFunc(c.files, func(f newFile) bool { return f.xid != c.files[0].xid })
	for i := range c.files {
		c.files[i].allLeaves = all
	}
	return nil
}

// treeDiff is the difference between two polls of a table.
type treeDiff struct {
	tree       checkpoint.Tree
	leaves     int
	sameFiles  int                // leaves that have kept their file
	attached   []replication.Part // leaves whose rows may be older than their attachment
	gone       map[uint32]string  // leaves that are no longer below the root
	reattached []string           // tables that were detached and attached again
	returned   []string           // those, and the ones that an earlier poll found detached
	files      []replication.Part // leaves with a new file
	newcomers  []replication.Part // see findNewcomers
}

// diffTree compares a tree with its previous state.
//
// The stream has all rows of a leaf if every table on the path to the root either has the same attachment as before
// or was created as a partition. Otherwise the leaf may have been written while detached, and must be read.
func diffTree(old checkpoint.Tree, t replication.PartitionTree) treeDiff {
	d := treeDiff{tree: checkpoint.Tree{}, gone: map[uint32]string{}}
	parts := make(map[uint32]replication.Part, len(t.Parts))
	for _, p := range t.Parts {
		parts[p.OID] = p
	}
	newlyAttached := func(p replication.Part) bool {
		k, known := old[p.OID]
		return !(known && k.Link == p.Link) && !p.CreatedAsPartition
	}
	for _, p := range t.Parts {
		d.tree[p.OID] = checkpoint.Part{Name: p.Name, Link: p.Link, File: p.File, Space: p.Space, Empty: p.Empty}
		if k, known := old[p.OID]; known && k.Link != p.Link {
			d.returned = append(d.returned, p.Name)
			if !k.Detached {
				d.reattached = append(d.reattached, p.Name)
			}
		}
		if !p.Leaf {
			continue
		}
		d.leaves++
		untouched := p.CreatedAsPartition && p.File == p.OID
		if old[p.OID].File == 0 && !untouched {
			d.newcomers = append(d.newcomers, p)
		}
		read := false
		for q, below := p, true; below && !read; q, below = parts[q.Parent] {
			read = newlyAttached(q)
		}
		switch k, known := old[p.OID]; {
		case read:
			d.attached = append(d.attached, p)
		case known && k.File != 0 && k.File != p.File:
			d.files = append(d.files, p)
		case known && k.File == p.File:
			d.sameFiles++
		}
	}
	for oid, k := range old {
		if slices.Contains(t.Unlogged, oid) {
			d.tree[oid] = k // compared when it is logged again
		} else if _, exists := parts[oid]; !exists && k.File != 0 {
			d.gone[oid] = k.Name
		}
	}
	return d
}

// sameTree reports whether two trees are equal in everything that comes from the catalog.
func sameTree(a, b checkpoint.Tree) bool {
	return maps.EqualFunc(a, b, func(p, q checkpoint.Part) bool {
		p.Truncated, q.Truncated = 0, 0
		return p == q
	})
}
