package capture

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// addNames records the former names of the outboxes among the changed members, or among all at a session's first call.
// A member shows a former name only until another table takes it.
func (g *gaps) addNames(changed map[string]checkpoint.Member) {
	members := maps.All(changed)
	if !g.hasAllNames {
		members, g.hasAllNames = g.members.All(), true
	}
	isTaken := func(name string) bool { return checkpoint.IsCaptured(g.members.Member(name)) }
	for table, m := range members {
		if m.Outbox && isTaken(table) && g.state.UseNames(table, g.members.AllNames(m.OID), isTaken, time.Now()) {
			g.changed = true
		}
	}
}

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
