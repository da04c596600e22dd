package partitions

import (
	"context"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/snapshot"
)

// Findings returns the names of the partitions that the connector would read after this change, of those whose rows
// have left, and of those that it would suspect of that. rootTruncated means that the stream may have a truncate of the
// root.
func (c Change) Findings(rootTruncated bool) (read, lost, suspects []string) {
	for _, part := range c.attached {
		read = append(read, part.name)
	}
	for _, names := range c.lost {
		lost = append(lost, names...)
	}
	for _, f := range c.files {
		streamed := rootTruncated && f.allLeaves
		if !streamed && !f.stillEmpty {
			suspects = append(suspects, f.name)
		}
	}
	slices.Sort(read)
	slices.Sort(lost)
	slices.Sort(suspects)
	return read, lost, suspects
}

// Pending reports whether one of some tables has gained or lost rows with a partition, and the connector has yet to act
// on that.
func Pending(ctx context.Context, db Catalog, tables []snapshot.Table, cp checkpoint.Checkpoint) (bool, error) {
	w, keepsRows := NewWatcher(), map[uint32]bool{}
	var roots []snapshot.Table
	for _, t := range tables {
		if stored, partitioned := cp.Trees[t.OID]; partitioned {
			w.known[t.OID], keepsRows[t.OID], roots = stored, !t.Outbox, append(roots, t)
		}
	}
	if len(roots) == 0 {
		return false, nil
	}
	w.seen.list.Store(new(storedLeaves(cp.Bindings)))
	changes, err := w.Poll(ctx, db, roots)
	for _, c := range changes {
		loses := keepsRows[c.Root] && len(c.lost)+len(c.files)+len(c.vanished) > 0
		if loses || c.AttachesRows() {
			return true, nil
		}
	}
	return false, err
}

// NewWatcher returns a Watcher that knows no table yet. It is for commands.
func NewWatcher() *Watcher { return &Watcher{known: map[uint32]checkpoint.Tree{}, seen: &sightings{}} }
