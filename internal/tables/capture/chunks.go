package capture

import (
	"time"

	"github.com/walrelay/walrelay/snapshot"
)

// This file has what the Coordinator tells the Emitter, which owns the readers and their chunks.

func (e *Emitter) attach(readers Readers) { e.readers = readers }

// order sends the Merger's orders to the readers, and reports whether any table is left to read.
func (e *Emitter) order(now time.Time) (active bool) {
	if !e.merger.Active() {
		e.bottleneck = bottleneck{}
		return false
	}
	for o := e.merger.Order(now); o != nil; o = e.merger.Order(now) {
		e.readers.Do(o)
	}
	return true
}

// arrived passes a chunk to the Merger.
func (e *Emitter) arrived(c *snapshot.Chunk, now time.Time) error {
	e.chunks++
	e.roster.awaitKey(c, now)
	return e.merger.Arrived(c, now)
}

// streamed records a change in the stream, to which rows give way.
func (e *Emitter) streamed(now time.Time) { e.pace.changed(now) }

// endBatch gives the next batch its own share of rows.
func (e *Emitter) endBatch() { e.bytes = 0 }
