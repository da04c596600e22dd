package partitions

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// A partition may be created, filled and dropped between two polls, and is then in no tree. But the stream names each
// partition before its first change. This file keeps those names until a poll has accounted for them.

// sightings holds the leaves that the stream has named, and that the stored trees lack. The Tracker replaces the list,
// and the Watcher reads it.
type sightings struct {
	list atomic.Pointer[[]checkpoint.StreamedLeaf]
}

func (s *sightings) all() []checkpoint.StreamedLeaf {
	if list := s.list.Load(); list != nil {
		return *list
	}
	return nil
}

func (s *sightings) find(root, oid uint32) (checkpoint.StreamedLeaf, bool) {
	for _, leaf := range s.all() {
		if leaf.Root == root && leaf.OID == oid {
			return leaf, true
		}
	}
	return checkpoint.StreamedLeaf{}, false
}

func (s *sightings) add(leaf checkpoint.StreamedLeaf) { s.list.Store(new(append(s.all(), leaf))) }

// remove removes some leaves of a table.
func (s *sightings) remove(root uint32, selected func(oid uint32) bool) {
	s.list.Store(new(slices.DeleteFunc(slices.Clone(s.all()), func(leaf checkpoint.StreamedLeaf) bool {
		return leaf.Root == root && selected(leaf.OID)
	})))
}

// Streamed records the partition that a change of a captured table names. c.Leaf must not be nil.
func (p *Tracker) Streamed(c *replication.Change) {
	root, leaf := c.Relation.OID, c.Leaf
	p.noteWritten(root, leaf.OID, c.Txn.XID)
	if p.delivered.HasTransaction(c.Txn.CommitLSN) {
		return // the session that delivered it has recorded it
	}
	if !p.remembers(root, leaf.OID) {
		p.seen.add(checkpoint.StreamedLeaf{Root: root, OID: leaf.OID, Name: leaf.Schema + "." + leaf.Name, XID: c.Txn.XID})
	}
}

// remembers reports whether the next checkpoint has a leaf.
func (p *Tracker) remembers(root, oid uint32) bool {
	_, seen := p.seen.find(root, oid)
	return seen || p.known[root][oid].File != 0
}

// rememberDeferred keeps the names of an outbox's leaves that wait for a new walsender. The stream may skip their
// events, and they may be dropped before the next session.
func (p *Tracker) rememberDeferred(root uint32) {
	for _, oid := range slices.Sorted(maps.Keys(p.next[root])) {
		if part := p.next[root][oid]; part.File != 0 && !p.remembers(root, oid) {
			p.seen.add(checkpoint.StreamedLeaf{Root: root, OID: oid, Name: part.Name})
		}
	}
}

// reportVanished warns about the leaves of rememberDeferred that have left their outbox.
func (p *Tracker) reportVanished(t snapshot.Table, leaves []uint32) {
	for _, oid := range leaves {
		// One with an xid was streamed while the table was no outbox.
		if leaf, seen := p.seen.find(t.OID, oid); seen && leaf.XID == 0 {
			p.ReportUnsent(t, leaf.Name)
		}
	}
}

// Bind returns b, which may be nil, or a copy of it with the current leaves.
func (p *Tracker) Bind(b *checkpoint.Bindings) *checkpoint.Bindings {
	if slices.Equal(storedLeaves(b), p.seen.all()) {
		return b
	}
	b = b.Clone()
	b.Leaves = p.seen.all()
	return b
}

func storedLeaves(b *checkpoint.Bindings) []checkpoint.StreamedLeaf {
	if b == nil {
		return nil
	}
	return b.Leaves
}

// Due reports whether the next poll has work even if the catalog is unchanged.
func (w *Watcher) Due() bool {
	return slices.ContainsFunc(w.seen.all(), func(l checkpoint.StreamedLeaf) bool { return w.known[l.Root][l.OID].File == 0 })
}

// visibleSightings returns the leaves that a later query finds, unless they have left their table. The stream sends a
// commit before it is visible, for example while it waits for a synchronous standby.
func (w *Watcher) visibleSightings() (visible []checkpoint.StreamedLeaf) {
	for _, leaf := range w.seen.all() {
		// A session's first poll has no snapshot, and takes all. A restore may have lost their transactions for good.
		if w.visible.IsZero() || w.visible.Sees(leaf.XID) {
			visible = append(visible, leaf)
		}
	}
	return visible
}

// findVanished returns a Change for each table whose tree lacks some of these leaves. It is repeated until the Tracker
// has acted on it.
func findVanished(
	ctx context.Context, db Catalog, trees map[uint32]checkpoint.Tree, leaves []checkpoint.StreamedLeaf,
) (changes []Change, err error) {
	byRoot := map[uint32][]uint32{}
	for _, leaf := range leaves {
		if trees[leaf.Root][leaf.OID].File == 0 {
			byRoot[leaf.Root] = append(byRoot[leaf.Root], leaf.OID)
		}
	}
	for _, root := range slices.Sorted(maps.Keys(byRoot)) {
		c := Change{Root: root, Tree: trees[root], vanished: byRoot[root]}
		if c.Tree != nil { // otherwise the table itself is gone
			if c.sendsDeletes, _, err = db.Removals(ctx, root); err != nil {
				return nil, err
			}
		}
		if c.walEnd, err = db.WALEnd(ctx); err != nil {
			return nil, err
		}
		changes = append(changes, c)
	}
	return changes, nil
}

// newcomer is a leaf that may have lost rows before the first poll that found it.
type newcomer struct {
	replication.Part
	fileXID uint32 // as newFile.xid; 0 if it has its first file
}

// findNewcomers records the new leaves that were attached, or have another file than their first.
func (c *Change) findNewcomers(ctx context.Context, db Catalog, d treeDiff) error {
	for _, p := range d.newcomers {
		n := newcomer{Part: p}
		if p.File != p.OID {
			f, err := db.NewFile(ctx, p.OID)
			if err != nil {
				return err
			}
			n.fileXID = f.XID
		}
		c.newcomers = append(c.newcomers, n)
	}
	return nil
}

// lostSince returns what may have removed the rows that a transaction has written to the leaf, or "".
func (n newcomer) lostSince(writer uint32) stale.Cause {
	switch {
	case n.fileXID == 0:
	case n.fileXID != n.Link: // CREATE TABLE … PARTITION OF; INSERT; TRUNCATE
		return stale.PartUnclear
	case n.fileXID == writer: // the same in one transaction
		return stale.PartUnclear
	}
	if !n.CreatedAsPartition && precedes(writer, n.Link) { // INSERT; DETACH; DELETE; ATTACH
		return stale.PartReattached
	}
	return ""
}

// precedes reports whether the 32-bit xid a is older than b.
func precedes(a, b uint32) bool { return int32(a-b) < 0 }

// accountsFor reports whether the change has a finding about the rows that were written to a leaf.
func (c Change) accountsFor(oid uint32) bool {
	return slices.Contains(c.gone, oid) || slices.Contains(c.vanished, oid) ||
		slices.ContainsFunc(c.files, func(f newFile) bool { return f.oid == oid })
}
