package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

const (
	// routedRows is how many pending rows of a table are routed. Each may need requests for a topic of its own.
	routedRows = 200
	// maxCauses is how many different failures of a table are reported.
	maxCauses = 5
)

// routeRows routes some pending rows, without creating a topic. due means that the connector is going to send them.
func (c *outboxes) routeRows(ctx context.Context, rel *replication.Relation, t *outbox.Table, due bool) error {
	var columns []string
	for _, column := range rel.Columns {
		columns = append(columns, pgx.Identifier{column.Name}.Sanitize())
	}
	rows, err := replication.TextRows(ctx, c.conn, fmt.Sprintf("SELECT %s FROM %s t WHERE %s LIMIT %d",
		strings.Join(columns, ", "), t.SQL(), t.NotPublished(), routedRows))
	if err != nil {
		return err
	}
	if due && !c.o.Polling && len(rows) > 1 {
		if err := t.ChooseOrder(ctx, c.conn, true); err != nil {
			return err
		}
		c.checkOrder(t)
	}
	batch, causes := router.NewBatch(router.Limits{}), map[string]bool{}
	for _, values := range rows {
		batch.Reset()
		err := c.route(ctx, rowOf(rel, values), batch)
		event, failed := errors.AsType[*undelivered.WaitError](err)
		if err != nil && !failed {
			return err
		}
		if failed && !causes[event.Cause()] && len(causes) < maxCauses {
			causes[event.Cause()] = true
			c.addFailedEvent(event, due)
		}
	}
	if len(rows) > 0 && len(causes) == 0 {
		c.addAbout("outbox-rows-fit", t.String(), OK,
			"%d pending rows of outbox %s were tried, and fit their topics", len(rows), t)
	}
	return nil
}

func (c *outboxes) addFailedEvent(event *undelivered.WaitError, due bool) {
	fix := "apply the remedy at the end of this message"
	if event.Command != "" {
		fix = event.Remedy
	}
	fix += "; then check again; otherwise the event "
	status, remedy := Warning, fix+"becomes a dead letter, or stops the connector"
	if c.o.EventsWait {
		remedy = fix + "waits, and so does what follows it"
	}
	if c.o.EventsWait && due {
		status = Problem
	}
	c.add("outbox-row-undeliverable", status, "a row is pending: %s", event.Brief()).SetRemedy(remedy)
}

func (c *outboxes) route(ctx context.Context, row *replication.Change, batch *router.Batch) error {
	for {
		err := c.router.Route(row, batch)
		missing, ok := errors.AsType[*router.MissingTopicError](err)
		if !ok {
			return err
		}
		names := []string{missing.Topic}
		refusals, err := c.topics.Unwritable(ctx, names)
		if err = cmp.Or(err, refusals[missing.Topic]); err == nil {
			err = c.topics.Preview(ctx, names, c.o.Topics.ForEvents(c.router.OutboxEntry(row.Relation)))
		}
		if err != nil && !c.router.RejectTopic(row, missing.Topic, err) {
			return err
		}
	}
}

func rowOf(rel *replication.Relation, values [][]byte) *replication.Change {
	row := undelivered.AppendTuple(nil, values)
	return &replication.Change{Op: replication.OpRead, Relation: rel, New: row, Read: &replication.ReadPoint{}}
}
