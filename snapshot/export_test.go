package snapshot

import "github.com/walrelay/walrelay/checkpoint"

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
