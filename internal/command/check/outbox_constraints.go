package check

import (
	"context"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/outbox"
)

// checkConstraints reports the CHECK constraints that keep delivered rows from being marked.
func (c *outboxes) checkConstraints(ctx context.Context, t *outbox.Table) error {
	if t.After != connector.AfterMark || t.Mark == "" {
		return nil
	}
	obstacles, err := t.MarkObstacles(ctx, c.conn)
	for _, o := range obstacles {
		status, verb := Warning, "may reject"
		if o.Certain {
			status, verb = Problem, "rejects"
		}
		f := c.addAbout("outbox-constraint-rejects-mark", t.String(), status,
			"constraint %s of outbox %s %s a row in which only %s is set, so delivered "+
				"rows would stay pending, and the slot would retain WAL", o.Constraint, t, verb, t.Mark)
		f.SetRemedy("set after: delete in its outbox entry, or run: " +
			problem.Run("ALTER TABLE "+t.PrintableSQL()+" DROP CONSTRAINT "+quoting.SQLName(o.Constraint)))
	}
	return err
}
