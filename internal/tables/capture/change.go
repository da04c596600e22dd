package capture

import (
	"context"
	"time"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// Change decides whether a change is emitted, held or dropped. It must see every change, including those that were
// delivered before a restart.
func (g *Coordinator) Change(ctx context.Context, c *replication.Change, now time.Time) (snapshot.Verdict, error) {
	if c.Relation == nil { // a logical message
		g.Rows.streamed(now)
		return snapshot.Emit, nil
	}
	if err := g.identifyChange(ctx, c, now); err != nil {
		return snapshot.Drop, err
	}
	if admitted, err := g.admitChange(ctx, c); !admitted {
		return snapshot.Drop, err
	}
	if err := g.observeChange(ctx, c, now); err != nil {
		return snapshot.Drop, err
	}
	return g.mergeChange(ctx, c, now)
}

// identifyChange finds out whether c is a signal, an event of an unknown outbox, or the change of a child. It comes
// first, because those must not be dropped with a table that is set aside.
func (g *Coordinator) identifyChange(ctx context.Context, c *replication.Change, now time.Time) error {
	if g.signals.isSignal(c) {
		if err := g.signals.handleSignal(ctx, c, now); err != nil {
			return err
		}
	}
	if err := g.roster.outboxes.checkChange(ctx, c.Relation, g.xid); err != nil {
		return err
	}
	if err := g.unclaimed.check(ctx, c); err != nil {
		return err
	}
	return g.followed.change(c)
}

// admitChange reports whether c's table may be sent. It sets the table aside if its hidden columns are in doubt.
func (g *Coordinator) admitChange(ctx context.Context, c *replication.Change) (bool, error) {
	if g.roster.drops(c.Relation) {
		return false, nil
	}
	if err := g.o.Hidden.check(ctx, c.Relation, c.Txn); err != nil {
		return false, g.SetAside(ctx, c.Relation, err)
	}
	return true, nil
}

// observeChange shows c to the detectors and the running repairs, which must also see a change that a read replaces.
// It precedes the merge for a second reason: LendKey may give c its key.
func (g *Coordinator) observeChange(ctx context.Context, c *replication.Change, now time.Time) error {
	if err := g.old.checkNames(ctx, c); err != nil {
		return err
	}
	g.detector.LendKey(c)
	g.detector.Observe(c)
	g.repairs.Passing(c)
	g.countedCut.check(c)
	g.Rows.streamed(now)
	if c.Op == replication.OpTruncate {
		g.partitions.Truncated(c)
	}
	return nil
}

// mergeChange orders c against the reads of its table. The Merger drops the row of each change that it sees from a
// read, so a change that gives way to a read must return before the Merger is called.
func (g *Coordinator) mergeChange(ctx context.Context, c *replication.Change, now time.Time) (snapshot.Verdict, error) {
	if g.roster.refiltered(c.Relation) {
		return snapshot.Drop, nil
	}
	if err := g.entering.complete(ctx, c, now); err != nil {
		return snapshot.Drop, err
	}
	if verdict, decided := g.roster.beforeEvents(c); decided {
		return verdict, nil
	}
	if err := g.roster.beginnings.check(c); err != nil {
		return snapshot.Drop, err
	}
	g.former.pass(c, func(insert *replication.Change) { g.merger.Change(insert) })
	verdict := g.merger.Change(c)
	if c.Leaf != nil {
		g.leafStreamed(c)
	}
	if g.roster.discoverErr != nil {
		return verdict, g.roster.discoverErr
	}
	return verdict, g.merger.Err()
}
