package verify

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/snapshot"
)

// A search has no budget, so it reads a large table and its topic at the same time. The topic must have everything that
// any range has seen. So its newer records follow once the table is read. The order changes nothing for a record: only
// the first range's snapshot decides whether it is certain.

// overlap is the state of such a pass.
type overlap struct {
	begin     func()         // starts the read of the topic; nil afterwards
	lsn       checkpoint.LSN // tablePass.lsn at that moment
	tableRead chan struct{}  // closed after the last range
	// postponed is the last range. Its rows are spilled while the server reads the next.
	postponed *snapshot.Chunk
}

// mayOverlap is true once for a table. Retention may overtake a long overlap, and would do so in each attempt.
func (c *tablePass) mayOverlap() bool {
	return c.audit.search() != nil && !c.audit.hasOverlapped && !c.table.Outbox && c.noTopic == nil
}

// readOverlapping is readBoth for a pass that may overlap.
func (c *tablePass) readOverlapping(ctx context.Context) error {
	topicCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	var topic errgroup.Group
	c.audit.hasOverlapped, c.overlap = true, &overlap{tableRead: make(chan struct{})}
	c.overlap.begin = func() { topic.Go(func() error { return c.readTopics(topicCtx) }) }
	if err := c.auditTable(ctx); err != nil {
		cancel()
		_ = topic.Wait() // its result no longer matters
		return err
	}
	if c.overlap.begin != nil { // the table is small
		c.overlap = nil
		return c.readTopics(ctx)
	}
	close(c.overlap.tableRead)
	return topic.Wait()
}

// beginOverlap must follow each range. Records need the first rows, which show the table's key and columns.
func (c *tablePass) beginOverlap() {
	o, isSampled := c.overlap, c.audit.columns.rows == sampleRows && c.audit.sampleKey != nil
	if o == nil || o.begin == nil || !isSampled {
		return
	}
	begin := o.begin
	o.begin, o.lsn = nil, c.lsn
	begin()
}

// spillPostponed must follow each order.
func (c *tablePass) spillPostponed(ctx context.Context) error {
	if c.overlap == nil || c.overlap.postponed == nil {
		return nil
	}
	chunk := c.overlap.postponed
	c.overlap.postponed = nil
	return c.spillChunk(ctx, chunk)
}

// lsnSoFar returns c.lsn as of the beginning of the topic's read.
func (c *tablePass) lsnSoFar() checkpoint.LSN {
	if c.overlap != nil {
		return c.overlap.lsn
	}
	return c.lsn
}

// readNewerRecords ends an overlap. The topic is in s up to from.
func (c *tablePass) readNewerRecords(ctx context.Context, s *records, from fold.Offsets) error {
	if c.overlap == nil {
		return nil
	}
	select {
	case <-c.overlap.tableRead:
	case <-ctx.Done():
		return ctx.Err()
	}
	c.known, s.lsn = nil, c.lsn
	cp, err := c.awaitRecords(ctx, c.lsn)
	if err != nil {
		return err
	}
	if s.neighbors, err = c.hasNeighbors(cp); err != nil {
		return err
	}
	_, end, err := c.listOffsets(ctx, c.comparison.topic)
	if err != nil {
		return err
	}
	s.owner.Forget()
	if err := c.Topics.Read(ctx, c.comparison.topic, from, end, c.splitByOwner(ctx, s)); err != nil {
		return err
	}
	start, _, err := c.listOffsets(ctx, c.comparison.topic)
	for partition, offset := range start {
		if offset > from[partition] { // the read may have skipped records after others of their keys
			return errShortened
		}
	}
	return err
}
