package snapshot

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
)

// AddPlace sets the place of a chunk's newest row.
func (c *Chunk) AddPlace(place uint64) { c.places = append(c.places, place) }

// SetOwn sets the snapshot as the server reports it.
func (c *Chunk) SetOwn(s MVCC) { c.own = s }

// Own returns the snapshot as the server reports it.
func (c *Chunk) Own() MVCC { return c.own }

// Needs returns what a replica must have replayed for the order. end is the end of the primary's WAL.
func (o *Order) Needs(end checkpoint.LSN) checkpoint.LSN { return o.replayTo(end) }

// CommittedBefore returns the Snapshot of a replica's chunk.
var CommittedBefore = committedBefore

// Kept returns the bytes of the values that are kept with listed keys, and the tracked changes and transactions.
func (m *Merger) Kept() (values, changes int) {
	for _, t := range m.queue {
		for r := range t.again.all() {
			for _, v := range r.values {
				values += laterValueSize + len(v.Text)
			}
		}
		for _, p := range t.passed {
			changes += 1 + len(p.changes)
		}
	}
	return values, changes
}

// StopsAtBytes reports whether a reader ends the order's chunk at Order.Bytes.
func (o *Order) StopsAtBytes() bool { return o.stopsAtBytes() }

// Pins reports whether the order asks for the keys of its range.
func (o *Order) Pins() bool { return o.pins }

// Admits reports whether the order's pinned keys, if any, include key.
func (o *Order) Admits(key []string) bool {
	return o.pinned == nil || slices.ContainsFunc(o.pinned.keys, func(k []string) bool { return slices.Equal(k, key) })
}

// EndRange completes the chunk of a range as a reader does. keys are those that its order pins.
func (c *Chunk) EndRange(keys [][]string) {
	if c.Order.pinned != nil {
		c.advancePinned()
	}
	for _, part := range slices.Backward(slices.Collect(slices.Chunk(keys, c.Order.Rows))) {
		c.pinned, c.Last = &pinnedKeys{keys: part, next: c.pinned, loaded: true}, false
	}
}
