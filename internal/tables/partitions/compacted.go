package partitions

import (
	"maps"

	"github.com/walrelay/walrelay/checkpoint"
)

// An old row shows that a leaf's new file is not from TRUNCATE. An empty leaf has none, and pg_repack inserts each row
// anew. This file decides those two cases by the stream, which names a leaf before its first row, and after each DDL.

// noteWritten records that the stream has named a leaf. The stored tree changes in the checkpoint of that row.
func (p *Tracker) noteWritten(root, leaf uint32, xid checkpoint.XID) {
	p.writers[leaf] = max(p.writers[leaf], xid)
	if part := p.known[root][leaf]; part.Empty {
		tree := maps.Clone(p.known[root])
		part.Empty = false
		tree[leaf] = part
		p.known[root], p.dirty[root] = tree, true
	}
}

// forgetDropped keeps p.writers from growing with each partition that a table has ever had.
func (p *Tracker) forgetDropped(c Change) {
	for _, oid := range c.gone {
		if !c.Tree[oid].Detached {
			delete(p.writers, oid)
		}
	}
}

// onlyCompacted reports whether a leaf with a new file has lost no row. The stream must have passed the poll.
func (p *Tracker) onlyCompacted(root uint32, f newFile) bool {
	if f.stillEmpty {
		return p.known[root][f.oid].Empty
	}
	// After a TRUNCATE, the file's rows would have come through the stream.
	return p.writers[f.oid] < f.repackedSince
}
