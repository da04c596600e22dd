package check

import (
	"context"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// checkBacklogs warns about new outbox tables whose rows would not be sent as their entries say. It needs no privilege
// on them, so it speaks before the script of --fix has run.
func (c *outboxes) checkBacklogs(ctx context.Context) error {
	if c.o.Polling {
		return nil
	}
	tables, err := replication.Tables(ctx, c.conn)
	if err != nil {
		return err
	}
	for _, t := range tables {
		id, text, remedy := c.backlogObstacle(t.String(), t.OID)
		if text == "" {
			continue
		}
		hasRows, err := outbox.MayHaveRows(ctx, c.conn, t.OID)
		if err != nil {
			return err
		}
		if hasRows {
			c.addAbout(id, t.String(), Warning, "outbox %s %s", t.String(), text).Remedy = remedy
		}
	}
	return nil
}

// backlogObstacle says what would keep a table's rows from being sent, or returns empty strings.
func (c *outboxes) backlogObstacle(name string, oid uint32) (id problem.ID, text, remedy string) {
	backlog, listed := glob.Lookup(c.o.Snapshot.Outbox, name)
	member := c.stored.Members[name]
	switch {
	case !listed, backlog == snapshot.BacklogNone, member.Outbox && member.OID == oid:
	case c.o.Snapshot.Never:
		return "outbox-rows-overridden",
			"does not send its existing rows, because snapshot.mode: never overrides its entry",
			"to send them, replace that mode with snapshot.exclude for the other tables; " +
				"otherwise set snapshot: none in its outbox entry"
	case member.Outbox && backlog == snapshot.BacklogPending && c.o.After.Of(name) == connector.AfterKeep:
		return "outbox-recreated",
			"was recreated, and nothing shows whether its rows are copies of sent ones; the connector does not " +
				"send them, and may stop once the table is published",
			"first set snapshot: all in its outbox entry if all of its rows are new, or else snapshot: none, and restart"
	}
	return "", "", ""
}
