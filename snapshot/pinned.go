package snapshot

import "github.com/walrelay/walrelay/replication"

// Inserts just ahead of the cursor, as with a key (tenant, id), can add rows to a range faster than it is read. So the
// ranges of a table that grows fast are pinned to the keys that they have. DESIGN.md has the argument.
//
//  1. Chunks without rows read the keys that are left of a range. They wait for the stream like any chunk.
//  2. Later chunks read only those keys. For any other key, one of the first has found no row, so the stream has it.

// pinnedKeys are the keys for about one chunk, in order.
type pinnedKeys struct {
	keys [][]string

	// The readers load next from file, once.
	file   *keyFile
	loaded bool
	next   *pinnedKeys
	err    error
}

// growth decides when a table's ranges are pinned.
type growth struct {
	added int64 // keys that the stream has added during the read
	// failure is why the last attempt has failed, or "". The next one waits until added exceeds retryAbove.
	failure    string
	retryAbove int64
}

// countNewKey counts a change if it adds a key that a range may find.
func (t *table) countNewKey(c *replication.Change, e passedChange) {
	changesKey := c.Op == replication.OpUpdate && e.key != e.old
	addsKey := c.Op == replication.OpCreate || changesKey
	if !addsKey || len(t.ranges) == 0 {
		return
	}
	last := t.ranges[len(t.ranges)-1]
	if last.end != nil && t.inserted.beyond(c, t.key[0], last.end[0]) {
		return
	}
	t.growth.added++
	if t.growth.failure != "" && t.headway.covered > t.def.Estimate {
		t.headway.steps-- // it may be one more row to read
	}
}

// outgrown reports whether the table has grown by half during its read. Until then, ranges read at most twice its rows.
func (t *table) outgrown() bool {
	rows := max(t.def.Estimate, t.headway.covered)
	return t.growth.added > max(rows/2, int64(t.m.o.ChunkRows), t.growth.retryAbove)
}

// fixRest keeps the order of a range that has begun from following new keys.
func (t *table) fixRest(o *Order, s *span) {
	if s.To == nil {
		o.To, o.End = s.end, s.end == nil
	}
	if o.pinned = s.pinned; o.pinned == nil {
		o.pins = s.pinning != nil || t.outgrown()
		o.pinning, s.pinning = s.pinning, nil // a chunk that is too old spoils the file
	}
}

// pinnedArrived takes over the keys for the next order of a chunk's range.
func (t *table) pinnedArrived(c *Chunk) {
	c.Order.span.pinned, c.Order.span.pinning = c.pinned, c.pinning
	switch g := &t.growth; {
	case c.pinFailure != "":
		g.failure, g.retryAbove = c.pinFailure, 2*g.added
	case c.pinned != nil && g.failure != "":
		g.failure, t.headway.best = "", t.headway.steps
	}
}
