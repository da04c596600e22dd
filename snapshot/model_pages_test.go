package snapshot_test

import (
	"cmp"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/snapshot"
)

const (
	modelLeaves = 3 // partitions of each table
	rowsPerPage = 3
)

// leaf returns the OID of the version's partition, which depends on its key.
func (v *version) leaf() uint32 { return 1 + uint32(v.key[len(v.key)-1])%modelLeaves }

// place puts a version into free space, which may be before or after any other row, or at the end of the file.
func (t *modelTable) place(v *version) {
	for slot := uint64(v.stamp+int(t.file)) * 7 % 8; ; slot++ {
		v.place = slot/rowsPerPage<<16 | (slot%rowsPerPage + 1)
		if !slices.ContainsFunc(t.rows, func(o *version) bool { return o != v && o.leaf() == v.leaf() && o.place == v.place }) {
			return
		}
	}
}

// newFiles moves every row, as any rewrite does.
func (t *modelTable) newFiles() {
	t.file++
	for _, v := range t.rows {
		t.place(v)
	}
}

// readPages executes an order for pages.
func (w *world) readPages(c *snapshot.Chunk, t *modelTable, rows []*version) {
	o := c.Order
	var found checkpoint.PageRange
	for _, v := range t.rows {
		if v.leaf() >= o.Pages.Leaf && (found.Leaf == 0 || v.leaf() < found.Leaf) {
			found = checkpoint.PageRange{Leaf: v.leaf(), File: 1 + t.file}
		}
		if v.leaf() == found.Leaf {
			found.To = max(found.To, (v.place>>16+1)<<16)
		}
	}
	if found.File == 0 || found.Leaf != o.Pages.Leaf || found.File != o.Pages.File {
		c.Pages = &found
		return
	}
	slices.SortFunc(rows, func(a, b *version) int { return cmp.Compare(a.place, b.place) })
	for _, v := range rows {
		if v.leaf() != found.Leaf || v.place < o.Pages.From || v.place >= o.Pages.To || o.Where == oddRows && v.stamp%2 == 0 {
			continue
		}
		if c.Rows.Len() == o.Rows {
			c.Last = false
			break
		}
		w.give(c, v)
		c.AddPlace(v.place)
	}
}
