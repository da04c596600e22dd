package snapshot

import (
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// A read in physical order takes its ranges from a table's files instead of its key. DESIGN.md has the argument.
//
//  1. A file is opened by a chunk like any other. Every row version that this chunk sees is in the pages that it
//     counted, and stays in its place while the file stays. So one range has it, unless a change has ended it.
//  2. Every later version is in the stream. If its change has no complete record, its key is re-read.
//  3. A chunk that finds another file opens that one.

// The values of Options.Order that allow physical order.
const orderAuto, orderPhysical = "auto", "physical"

// itemBits is the size of the item in a place. See checkpoint.PageRange.
const itemBits = 16

// mayReadPages reports whether the table's plan may choose physical order. That re-reads the row of each skipped
// insert or update. It may be sent twice then, which must be asked for.
func (t *table) mayReadPages() bool {
	switch t.m.o.Order {
	case orderPhysical:
		return t.canReadPages()
	case orderAuto:
		return t.canReadPages() && !t.skipsWrites()
	}
	return false
}

// mayResumePages reports whether a read in physical order continues after a restart. If it has sent rows, it does so
// whatever Options.Order says, because key order would send them all again.
func (t *table) mayResumePages() bool {
	if t.rows > 0 {
		return t.canReadPages()
	}
	return t.mayReadPages()
}

// canReadPages reports whether physical order gives the right rows. The read's condition would not apply to the
// re-read of a skipped insert or update.
func (t *table) canReadPages() bool {
	if t.def.Outbox || t.onlyKeys != nil {
		return false
	}
	return !t.skipsWrites() || t.condition() == ""
}

// skipsWrites reports whether an insert or update of the table may have no record.
func (t *table) skipsWrites() bool {
	o := &t.m.o
	if slices.Contains(o.Skip, replication.OpCreate) || slices.Contains(o.Skip, replication.OpUpdate) {
		return true
	}
	return o.MaySkip != nil && o.MaySkip(t.def)
}

// readsPages reports whether pages are left to read. Any update may then move a row out of them.
func (t *table) readsPages() bool { return len(t.ranges) > 0 && t.ranges[0].pages != nil }

func pageSpans(ranges ...checkpoint.PageRange) (spans []*span) {
	for _, r := range ranges {
		spans = append(spans, &span{pages: &r, readFrom: r.From})
	}
	return spans
}

// nextPages returns what an order reads of range i. It first leaves all but a few chunks' worth to a range of its
// own, for the next free reader. That also limits the pages that one transaction scans without finding a row.
func (t *table) nextPages(i int) *checkpoint.PageRange {
	const fewRowsPerPage = 8
	s := t.ranges[i]
	pages := uint64(max(1, min(t.m.o.ChunkBytes/pageSize, int64(t.m.o.ChunkRows/fewRowsPerPage))))
	if end := (s.readFrom>>itemBits + pages) << itemBits; end < s.pages.To {
		rest := *s.pages
		rest.From, s.pages.To = end, end
		t.ranges = slices.Insert(t.ranges, i+1, pageSpans(rest)...)
	}
	r := *s.pages
	r.From = s.readFrom
	return &r
}

// openFile replaces the range s, whose chunk has found another file than it asked for. The stream has passed what
// that chunk sees, so no crash can undo it.
func (t *table) openFile(s *span, found checkpoint.PageRange) {
	switch asked := *s.pages; {
	case found.Leaf != 0 && found.File == 0:
		t.readByKey()
	case asked.File != 0 && found.Leaf == asked.Leaf && t.rewritten == asked.Leaf: // key order outlasts any rewrite
		t.readByKey()
		t.startsOver(causeRewritten)
	case asked.File != 0: // rewritten, emptied, or no longer a partition
		t.rewritten = asked.Leaf
		t.m.discardReads(t)
		t.ranges = slices.DeleteFunc(t.ranges, func(r *span) bool {
			return r.pages != nil && r.pages.File != 0 && r.pages.Leaf == asked.Leaf
		})
		if found.Leaf == asked.Leaf {
			t.ranges = append(pageSpans(found), t.ranges...)
		}
	case found.Leaf != 0:
		t.ranges = slices.Insert(t.ranges, slices.Index(t.ranges, s),
			pageSpans(found, checkpoint.PageRange{Leaf: found.Leaf + 1})...)
	}
}

// readByKey gives up physical order, and reads all keys.
func (t *table) readByKey() {
	t.m.discardReads(t)
	t.ranges = []*span{{}}
	t.markDirty()
}

// displaced handles a change without a record, which may have moved its row to a page that is not read any more.
func (t *table) displaced(key string) {
	if t.readsPages() && t.state == checkpoint.TableReading {
		t.addReread(key, false)
	}
}

// distinguish gives a chunk a millisecond of its own. A range and a re-read may have the same row, and equal records at
// one position would look like a duplicate.
func (t *table) distinguish(c *Chunk) {
	t.mayRepeat = t.mayRepeat || c.Order.Pages != nil || c.Order.Kind == OrderKeys
	if next := t.chunkTime.Add(time.Millisecond); t.mayRepeat && c.Time.Before(next) {
		c.Time = next
	}
	if c.Time.After(t.chunkTime) {
		t.chunkTime = c.Time
	}
}
