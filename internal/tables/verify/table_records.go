package verify

import (
	"context"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/content"
)

// This file reads the topics' side of a pass.

// readTopics waits for the connector to catch up and spills the records of the topics.
func (c *tablePass) readTopics(ctx context.Context) error {
	if c.audit == nil {
		return c.readRecords(ctx)
	}
	if c.audit.search() == nil {
		if err := c.readTruncates(ctx); err != nil { // again, because a truncate may have come between two ranges
			return err
		}
	}
	return c.auditTopics(ctx)
}

// awaitRecords returns a checkpoint by which the topics have all that a snapshot at lsn sees.
func (c *tablePass) awaitRecords(ctx context.Context, lsn checkpoint.LSN) (checkpoint.Checkpoint, error) {
	cp, err := c.waitCaughtUp(ctx, lsn)
	if err != nil || c.noTopic != nil {
		return cp, err
	}
	if cp, err = c.awaitListedRows(ctx, cp); checkpoint.IsRefusal(err) {
		return cp, errRetry
	}
	return cp, err
}

func (c *tablePass) readRecords(ctx context.Context) error {
	lsn := c.lsnSoFar()
	cp, err := c.awaitRecords(ctx, lsn)
	if err != nil || c.noTopic != nil {
		return err
	}
	return c.spillRecords(ctx, cp, lsn)
}

// spillRecords reads the topics as they are now. lsn is the end of the WAL at the table's snapshot.
func (c *tablePass) spillRecords(ctx context.Context, cp checkpoint.Checkpoint, lsn checkpoint.LSN) error {
	if err := c.applyDecisions(cp); err != nil {
		return err
	}
	c.owner = c.newOwner(cp)
	k := &c.comparison
	if threshold, sampled := c.sample.threshold(); sampled {
		k.threshold, k.sampled, c.report.Sampled = threshold, true, true
	}
	if c.table.Outbox {
		return c.events.readTopics(ctx, c, c.records)
	}
	var s *records
	var end fold.Offsets
	err := c.readTopic(ctx, k.topic, func(start, to fold.Offsets) (_ recordHandler, err error) {
		if s, err = c.newRecords(ctx, cp, lsn, start); err != nil {
			return nil, err
		}
		end = to
		return c.splitByOwner(ctx, s), nil
	})
	if err != nil {
		return err
	}
	if err := c.readNewerRecords(ctx, s, end); err != nil {
		return err
	}
	if err := s.spillHeld(); err != nil {
		return err
	}
	s.count()
	for partition := range s.truncated {
		c.expiry.Truncate(partition)
	}
	k.truncated, k.snapshotLSN = s.truncated, s.snapshotLSN
	if s.restarted {
		return errRetry
	}
	return c.noteRetention(ctx)
}

// newRecords prepares the read of a table's topic, which begins at start.
func (c *tablePass) newRecords(
	ctx context.Context, cp checkpoint.Checkpoint, lsn checkpoint.LSN, start fold.Offsets,
) (s *records, err error) {
	k := &c.comparison
	c.expiry = fold.Expiry{}
	c.expiry.Continue(nil, content.CleanupOf(c.member).Replaced(), start)
	c.deleted = len(c.expiry) > 0
	s = &records{
		pass: c.pass, format: c.format(), snapshot: c.mvcc, lsn: lsn, visibleBelow: c.visibleBelow, begin: c.ends,
		before: c.before, keyless: c.keyless, filler: c.filler, noColumns: len(c.rel.Columns) == 0,
		threshold: k.threshold, out: c.records, truncated: map[int32]order{}, last: map[int32]*partitionState{},
		spelling: c.spelling,
		report:   &c.report, comparer: k, moved: c.moved, owner: c.owner, completing: c.expectsCompletedRows() && !c.keyless,
	}
	if s.neighbors, err = c.hasNeighbors(cp); err != nil {
		return nil, err
	}
	return s, c.noteCompaction(ctx)
}
