package capture

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// checkBacklogColumns ends the session if a column by which an outbox is read has been renamed. The next session
// continues under the new name. The Merger would take that for another key, and send the delivered rows again.
func (g *Coordinator) checkBacklogColumns(ctx context.Context, c *snapshot.Chunk) error {
	t := c.Order.Table
	if !t.Outbox {
		return nil
	}
	renamed := fmt.Errorf("%w: a column of outbox table %s was renamed", snapshot.ErrReadInterrupted, t)
	p, _ := g.schedule.Progress(t.OID)
	if p.Request == nil && replication.HasCode(c.Err, replication.CodeUndefinedColumn) {
		return renamed
	}
	if c.Err == nil && !lacksAny(c.Shape.Relation, t.Key) {
		return nil
	}
	current, err := g.o.Planner.describe(ctx, t.OID) // the chunk has only the published columns
	if err == nil && lacksAny(current, t.Key) {
		return renamed
	}
	return err
}

// lacksAny is false for a nil relation.
func lacksAny(rel *replication.Relation, names []string) bool {
	return rel != nil && slices.ContainsFunc(names, func(name string) bool {
		return !slices.ContainsFunc(rel.Columns, func(c replication.Column) bool { return c.Name == name })
	})
}
