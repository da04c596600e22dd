package capture

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/sweep"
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

// Output routes snapshot rows into the current batch. The Emitter uses it only during a call of Emit.
type Output interface {
	// AcceptsRows reports whether another row may be routed now.
	AcceptsRows() bool
	// RouteChange routes c. It returns false and no error if c's table was set aside instead. It must not
	// keep c.
	RouteChange(ctx context.Context, c *replication.Change) (routed bool, err error)
}

// Emitter adds snapshot rows, the changes that were held for them, and the deletes of repairs to the current batch.
type Emitter struct {
	parts
	roster  *roster
	audit   *audit.Auditor
	readers Readers

	received *checkpoint.LSN // the Coordinator's; only read here
	bytes    int             // of snapshot rows in the current batch
	more     bool            // more rows may be ready

	pace      pace
	awaited   bool      // the stream is paused for rows, so they are not paced
	restUntil time.Time // zero unless pace has stopped the last Emit

	chunks     int // that the Merger holds
	bottleneck bottleneck

	// change and point are reused for every row, as the stream reuses its changes.
	change replication.Change
	point  replication.ReadPoint

	counter    prometheus.Counter // cached for counterOID
	counterOID uint32
}

// HeldBatch returns the batch into which a table's changes with the verdict snapshot.Hold must be routed.
func (e *Emitter) HeldBatch(oid uint32) (*router.Batch, error) {
	b := e.held[oid]
	if b == nil {
		b = router.NewBatch(e.o.Limits)
		e.held[oid] = b
	}
	// The stream cannot pause inside a source transaction. A new read of the table will include this transaction.
	if limit := maxHeldBatches * e.o.Limits.Bytes; b.Bytes() > limit {
		e.o.State.rowsFirst[oid] = true
		return nil, fmt.Errorf("%w: a transaction changes more than %d bytes of table %s during its snapshot; "+
			"the table is re-read after that transaction, and the stream waits for its rows",
			snapshot.ErrReadInterrupted, limit, e.merger.Label(oid))
	}
	return b, nil
}

// Paused reports whether the stream must wait before the next source transaction. until is zero if unknown.
func (e *Emitter) Paused(now time.Time) (paused bool, until time.Time) {
	e.awaited = e.rowsGoFirst()
	if !e.merger.Active() {
		return false, time.Time{}
	}
	for oid, b := range e.held {
		// To bound memory, the stream waits for the table's rows once a full batch is held.
		if b.Full() && e.merger.HeldMayWait(oid) {
			e.awaited = true
			break
		}
	}
	if !e.awaited {
		e.awaited, until = e.merger.Paused(now)
	}
	return e.awaited, until
}

// rowsGoFirst reports whether the stream waits for a table whose held changes could overflow again.
func (e *Emitter) rowsGoFirst() bool {
	for oid := range e.o.State.rowsFirst {
		if !e.schedule.Unfinished(oid) {
			delete(e.o.State.rowsFirst, oid)
		} else if e.merger.HeldMayWait(oid) {
			return true
		}
	}
	return false
}

// Precedes reports whether rows must go before the stream's next transaction. Paused then holds until they are out.
func (e *Emitter) Precedes(txn *replication.Transaction) bool {
	if len(e.o.State.rowsFirst) == 0 {
		return false
	}
	e.merger.Upcoming(txn)
	return e.rowsGoFirst()
}

// quota returns how many bytes of snapshot rows a batch may have.
func (e *Emitter) quota(now time.Time) int { return e.pace.batchShare(now, e.o.Limits.Bytes) }

// QuotaReached reports whether the current batch has its share of snapshot rows.
func (e *Emitter) QuotaReached(now time.Time) bool { return e.bytes >= e.quota(now) }

// RowsPending reports whether the next Emit may add rows to the current batch.
func (e *Emitter) RowsPending(now time.Time) bool { return e.more && !e.QuotaReached(now) }

// Emit adds finished rows to the current batch b through out, and reports whether it added any. The stream must be
// between source transactions, after the one with commitLSN.
func (e *Emitter) Emit(
	ctx context.Context, out Output, b *router.Batch, commitLSN checkpoint.LSN, now time.Time,
) (added bool, err error) {
	e.more, e.restUntil = false, time.Time{}
	quota, allowed := e.quota(now), rowsPerRound
	if !e.awaited {
		allowed, e.restUntil = e.pace.allow(now)
	}
	obstacle := e.pace.obstacle(e.restUntil)
	for range allowed {
		if e.bytes >= quota || b.Full() {
			e.more, obstacle = true, OnKafka
			if !b.Full() {
				obstacle = OnStream // which has limited the rows to their share
			}
			break
		}
		if !out.AcceptsRows() {
			obstacle = OnDatabase
			break
		}
		before := b.Bytes()
		routed, found, err := e.emitNext(ctx, out, b, commitLSN, now)
		if err != nil {
			return false, err
		}
		if !found {
			e.recycle()
			obstacle = e.starved()
			break
		}
		e.bytes += b.Bytes() - before
		if !e.awaited {
			e.pace.sent(now, b.Bytes()-before)
		}
		added, e.more = added || routed, true
	}
	e.recycle()
	e.bottleneck.enter(obstacle, now)
	if !e.more && e.releaseHeld(b, quota) {
		added = true
	}
	return added, nil
}

// emitNext routes the next row, or else the next delete of a sweep. found is false if there is neither.
func (e *Emitter) emitNext(
	ctx context.Context, out Output, b *router.Batch, at checkpoint.LSN, now time.Time,
) (routed, found bool, err error) {
	row, found := e.merger.Next()
	if !found {
		found, err = e.emitDelete(ctx, out, b, at, now)
		return found, found, err
	}
	oid, records := row.Table, b.Records()
	routed, err = e.emitRow(ctx, out, row, at)
	if routed && e.point.Repair == nil {
		e.count(oid)
	}
	if b.Records() > records && b.LastDeadReason() == router.ReasonIncompatible && e.repairs.Rejected(oid) {
		e.merger.Cancel(oid)
		delete(e.held, oid)
	}
	return routed, true, err
}

func (e *Emitter) emitRow(ctx context.Context, out Output, row *snapshot.Row, at checkpoint.LSN) (bool, error) {
	c, point := &e.change, &e.point
	*point = replication.ReadPoint{CommitLSN: at, Time: row.Time, Xmin: row.Xmin}
	*c = replication.Change{Op: replication.OpRead, Relation: row.Relation, New: row.Tuple, Read: point}
	if err := e.roster.outboxes.checkRow(row.Relation); err != nil {
		return false, err
	}
	e.repairs.CheckName(row.Relation)
	if !row.Outbox && e.detector.Replaced(row.Relation, *e.received) {
		e.merger.Remove(row.Table) // it is read from the beginning if it is still captured
		delete(e.held, row.Table)
		return false, nil
	}
	if row.Restarts && e.repairs.StartsOver(row.Relation) {
		delete(e.held, row.Table)
		return false, nil
	}
	if row.Truncate {
		c.Op, c.New = replication.OpTruncate, nil
		e.repairs.Passing(c)
		if e.repairs.WithholdsTruncate(row.Relation) {
			e.audit.Abandon(c.Relation.Schema + "." + c.Relation.Name)
			e.repairs.TruncateRouted(c, false)
			return false, nil
		}
	}
	if err := e.o.Hidden.check(ctx, row.Relation, nil); err != nil {
		return false, err
	}
	if claimed := e.repairs.ClaimsRow(row.Table); !claimed && e.merger.ReadsKeys(row.Table) {
		return e.emitRepair(ctx, out, c)
	}
	if e.repairs.Repeats(c) {
		return false, nil
	}
	return out.RouteChange(ctx, c)
}

// releaseHeld moves held changes into b once their table's rows are emitted. It reports whether it moved any.
func (e *Emitter) releaseHeld(b *router.Batch, quota int) bool {
	oid, ok := e.merger.Released()
	if !ok {
		return false
	}
	e.more = true
	held := e.held[oid]
	if held == nil {
		e.merger.HeldOut(oid)
		return false
	}
	if e.bytes >= quota || b.Full() {
		return false
	}
	before := b.Bytes()
	if !b.Take(held, rowsPerRound) {
		delete(e.held, oid)
		e.merger.HeldOut(oid)
	}
	e.bytes += b.Bytes() - before
	return true
}

// emitRepair routes a row of the audit, which c has. One that would stop the connector stays a difference.
func (e *Emitter) emitRepair(ctx context.Context, out Output, c *replication.Change) (bool, error) {
	c.Read.Repair = &replication.Repair{Reason: audit.Reason}
	table := e.merger.Label(c.Relation.OID)
	routed, err := out.RouteChange(ctx, c)
	if stop, unfit := errors.AsType[*router.StopError](err); unfit {
		e.o.Logger.Error().Err(stop.Err).Str("table", table).Str("key", stop.Key).Msg("the audit cannot send a row")
		return false, nil
	}
	if routed {
		e.audit.Sent(table)
	}
	return routed, err
}

// emitDelete routes the next delete of a sweep or of the audit, and reports whether there was one.
func (e *Emitter) emitDelete(
	ctx context.Context, out Output, b *router.Batch, at checkpoint.LSN, now time.Time,
) (bool, error) {
	route := func(t sweep.Table, repair *replication.Repair) error {
		rel, err := e.repairs.Relation(ctx, t)
		if err != nil {
			return err
		}
		if rel == nil {
			e.audit.Abandon(t.String())
			if repair.Reason != audit.Reason {
				e.repairs.LostName(t.String(), t.OID)
			}
			return nil
		}
		c, point := &e.change, &e.point
		*point = replication.ReadPoint{CommitLSN: at, Time: now.Truncate(time.Millisecond), Repair: repair}
		*c = replication.Change{Op: replication.OpDelete, Relation: rel, Read: point}
		if err := e.o.Hidden.check(ctx, rel, nil); err != nil {
			return e.roster.setAside(ctx, rel, err)
		}
		_, err = out.RouteChange(ctx, c)
		return err
	}
	if found, err := e.repairs.Next(b, route); found || err != nil {
		return found, err
	}
	return e.audit.Next(b, route)
}

func (e *Emitter) count(oid uint32) {
	if e.counter == nil || e.counterOID != oid {
		e.counterOID, e.counter = oid, e.o.State.snapshotRows.WithLabelValues(e.merger.Label(oid))
	}
	e.counter.Inc()
}

// recycle returns the chunks that the Merger is done with.
func (e *Emitter) recycle() {
	for c := e.merger.Recycle(); c != nil; c = e.merger.Recycle() {
		e.chunks--
		e.readers.Recycle(c)
	}
}
