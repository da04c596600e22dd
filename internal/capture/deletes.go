package capture

import (
	"context"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/capture/sweep"
	"github.com/walrelay/walrelay/internal/verify/audit"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// This file connects the loop with the sweeps of repairs and of the audit.

// Sending must be called with each batch after Checkpoint.
func (g *Coordinator) Sending(b *router.Batch) {
	g.repairs.Sending(b, g.sending)
	g.audit.Sending(b, g.sending)
}

// Close releases the temporary files of a sweep. None of its jobs may be running.
func (g *Coordinator) Close() {
	g.repairs.Close()
	g.audit.Close()
}

// TruncateRouted is for router.Router.OnTruncate.
func (g *Coordinator) TruncateRouted(c *replication.Change, sent bool) {
	g.audit.Abandon(c.Relation.Schema + "." + c.Relation.Name)
	g.repairs.TruncateRouted(c, sent)
}

// DeadLettered records that a change or a row became a dead letter. A sweep must not delete its key.
func (g *Coordinator) DeadLettered(c *replication.Change, keyOf func(*replication.Change) ([]byte, error)) {
	g.repairs.DeadLettered(c, keyOf)
}

// emitDelete routes the next delete of a sweep or of the audit, and reports whether there was one.
func (g *Coordinator) emitDelete(
	ctx context.Context, out Output, b *router.Batch, at checkpoint.LSN, now time.Time,
) (bool, error) {
	route := func(t sweep.Table, repair *replication.Repair) error {
		rel, err := g.repairs.Relation(ctx, t)
		if err != nil {
			return err
		}
		if rel == nil {
			g.audit.Abandon(t.String())
			if repair.Reason != audit.Reason {
				g.repairs.Abandon(t.String(), t.OID)
			}
			return nil
		}
		c, point := &g.rows.change, &g.rows.point
		*point = replication.ReadPoint{CommitLSN: at, Time: now.Truncate(time.Millisecond), Repair: repair}
		*c = replication.Change{Op: replication.OpDelete, Relation: rel, Read: point}
		if err := g.o.Hidden.check(ctx, rel, nil); err != nil {
			return g.SetAside(ctx, rel, err)
		}
		_, err = out.RouteChange(ctx, c)
		return err
	}
	if found, err := g.repairs.Next(b, route); found || err != nil {
		return found, err
	}
	return g.audit.Next(b, route)
}
