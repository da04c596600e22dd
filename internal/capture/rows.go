package capture

import (
	"context"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

const (
	// rowsPerRound is how many rows are emitted before the loop attends to anything else.
	rowsPerRound = 512
	// maxHeldBatches limits the held changes of one table, in multiples of the batch size.
	maxHeldBatches = 8
)

// Output routes snapshot rows into the current batch. The Coordinator uses it only during a call of Emit.
type Output interface {
	// AcceptsRows reports whether another row may be routed now.
	AcceptsRows() bool
	// RouteChange routes c. It returns false and no error if c's table was set aside instead. It must not
	// keep c.
	RouteChange(ctx context.Context, c *replication.Change) (routed bool, err error)
}

// rowState is the snapshot's part of the current batch.
type rowState struct {
	// held has the changes of tables that are read whole. They are delivered after the table's rows.
	held  map[uint32]*router.Batch
	bytes int  // of snapshot rows in the current batch
	more  bool // more rows may be ready

	pace      pace
	awaited   bool      // the stream is paused for rows, so they are not paced
	restUntil time.Time // zero unless pace has stopped the last Emit

	chunks     int // that the Merger holds
	bottleneck bottleneck

	// change and point are reused for every row, as the stream reuses its changes.
	change replication.Change
	point  replication.ReadPoint

	counters   *prometheus.CounterVec
	counter    prometheus.Counter // cached for counterOID
	counterOID uint32
}

// HeldBatch returns the batch into which a table's changes with the verdict snapshot.Hold must be routed.
func (g *Coordinator) HeldBatch(oid uint32) (*router.Batch, error) {
	b := g.rows.held[oid]
	if b == nil {
		b = router.NewBatch(g.o.Limits)
		g.rows.held[oid] = b
	}
	// The stream cannot pause inside a source transaction. A new read of the table will include this transaction.
	if limit := maxHeldBatches * g.o.Limits.Bytes; b.Bytes() > limit {
		return nil, fmt.Errorf("%w: a transaction changes more than %d bytes of table %s during its snapshot; "+
			"the table is re-read after that transaction", snapshot.ErrReadInterrupted, limit, g.merger.Label(oid))
	}
	return b, nil
}

// Paused reports whether the stream must wait before the next source transaction. until is zero if unknown.
func (g *Coordinator) Paused(now time.Time) (paused bool, until time.Time) {
	g.rows.awaited, until = g.rows.paused(g.merger, now)
	return g.rows.awaited, until
}

func (r *rowState) paused(m *snapshot.Merger, now time.Time) (paused bool, until time.Time) {
	if !m.Active() {
		return false, time.Time{}
	}
	for oid, b := range r.held {
		// To bound memory, the stream waits for the table's rows once a full batch is held.
		if b.Full() && m.HeldMayWait(oid) {
			return true, time.Time{}
		}
	}
	return m.Paused(now)
}

// quota returns how many bytes of snapshot rows a batch may have.
func (g *Coordinator) quota(now time.Time) int { return g.rows.pace.batchShare(now, g.o.Limits.Bytes) }

// QuotaReached reports whether the current batch has its share of snapshot rows.
func (g *Coordinator) QuotaReached(now time.Time) bool { return g.rows.bytes >= g.quota(now) }

// RowsPending reports whether the next Emit may add rows to the current batch.
func (g *Coordinator) RowsPending(now time.Time) bool { return g.rows.more && !g.QuotaReached(now) }

// Emit adds finished rows to the current batch b through out, and reports whether it added any. The stream must be
// between source transactions, after the one with commitLSN.
func (g *Coordinator) Emit(
	ctx context.Context, out Output, b *router.Batch, commitLSN checkpoint.LSN, now time.Time,
) (added bool, err error) {
	g.rows.more, g.rows.restUntil = false, time.Time{}
	quota, allowed := g.quota(now), rowsPerRound
	if !g.rows.awaited {
		allowed, g.rows.restUntil = g.rows.pace.allow(now)
	}
	obstacle := g.rows.pace.obstacle(g.rows.restUntil)
	for range allowed {
		if g.rows.bytes >= quota || b.Full() {
			if g.rows.more, obstacle = true, OnKafka; !b.Full() {
				obstacle = OnStream // which has limited the rows to their share
			}
			break
		}
		if !out.AcceptsRows() {
			obstacle = OnDatabase
			break
		}
		before := b.Bytes()
		routed, found, err := g.emitNext(ctx, out, b, commitLSN, now)
		if err != nil {
			return false, err
		}
		if !found {
			g.recycle()
			obstacle = g.rows.starved()
			break
		}
		g.rows.bytes += b.Bytes() - before
		if !g.rows.awaited {
			g.rows.pace.sent(now, b.Bytes()-before)
		}
		added, g.rows.more = added || routed, true
	}
	g.recycle()
	g.rows.bottleneck.enter(obstacle, now)
	if !g.rows.more && g.releaseHeld(b, quota) {
		added = true
	}
	return added, nil
}

// emitNext routes the next row, or else the next delete of a sweep. found is false if there is neither.
func (g *Coordinator) emitNext(
	ctx context.Context, out Output, b *router.Batch, at checkpoint.LSN, now time.Time,
) (routed, found bool, err error) {
	row, found := g.merger.Next()
	if !found {
		found, err = g.emitDelete(ctx, out, b, at, now)
		return found, found, err
	}
	oid, records := row.Table, b.Records()
	routed, err = g.emitRow(ctx, out, row, at)
	if routed && g.rows.point.Repair == nil {
		g.rows.count(oid, g.merger)
	}
	if b.Records() > records && b.LastDeadReason() == router.ReasonIncompatible && g.repairs.Rejected(oid) {
		g.merger.Cancel(oid)
		delete(g.rows.held, oid)
	}
	return routed, true, err
}

func (g *Coordinator) emitRow(ctx context.Context, out Output, row *snapshot.Row, at checkpoint.LSN) (bool, error) {
	c, point := &g.rows.change, &g.rows.point
	*point = replication.ReadPoint{CommitLSN: at, Time: row.Time, Xmin: row.Xmin}
	*c = replication.Change{Op: replication.OpRead, Relation: row.Relation, New: row.Tuple, Read: point}
	g.repairs.CheckName(row.Relation)
	if row.Truncate {
		c.Op, c.New = replication.OpTruncate, nil
		if g.repairs.WithholdsTruncate(row.Relation) {
			g.TruncateRouted(c, false)
			return false, nil
		}
	}
	if err := g.o.Hidden.check(ctx, row.Relation, nil); err != nil {
		return false, err
	}
	if g.merger.ReadsKeys(row.Table) {
		return g.emitRepair(ctx, out, c)
	}
	return out.RouteChange(ctx, c)
}

// releaseHeld moves held changes into b once their table's rows are emitted. It reports whether it moved any.
func (g *Coordinator) releaseHeld(b *router.Batch, quota int) bool {
	oid, ok := g.merger.Released()
	if !ok {
		return false
	}
	g.rows.more = true
	held := g.rows.held[oid]
	if held == nil {
		g.merger.HeldOut(oid)
		return false
	}
	if g.rows.bytes >= quota || b.Full() {
		return false
	}
	before := b.Bytes()
	if !b.Take(held, rowsPerRound) {
		delete(g.rows.held, oid)
		g.merger.HeldOut(oid)
	}
	g.rows.bytes += b.Bytes() - before
	return true
}

func (r *rowState) count(oid uint32, m *snapshot.Merger) {
	if r.counter == nil || r.counterOID != oid {
		r.counterOID, r.counter = oid, r.counters.WithLabelValues(m.Label(oid))
	}
	r.counter.Inc()
}
