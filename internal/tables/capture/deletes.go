package capture

import (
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
	g.detector.Sent(c, g.received)
	g.repairs.TruncateRouted(c, sent)
}

// DeadLettered records that a change or a row became a dead letter. A sweep must not delete its key.
func (g *Coordinator) DeadLettered(c *replication.Change, keyOf func(*replication.Change) ([]byte, error)) {
	g.repairs.DeadLettered(c, keyOf)
	g.PartialRows.Add(c, keyOf)
}
