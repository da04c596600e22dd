package find

import (
	"cmp"
	"context"

	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lookup"
)

// findPolled is for source.mode: polling, which stores no position. So only a row's mark shows that it is on its way,
// and nothing proves that an event is missing.
func (f *finder) findPolled(ctx context.Context) (_ outcome, err error) {
	if f.conn, err = f.o.Connect(ctx); err != nil {
		return outcome{}, err
	}
	defer func() { _ = postgres.Close(context.WithoutCancel(ctx), f.conn) }() // it has only read
	if f.kafka, err = f.o.OpenKafka(ctx); err != nil {
		return outcome{}, err
	}
	defer f.kafka.Close()
	var rel *replication.Relation
	var table outbox.Table
	var out outcome
	err = postgres.Do(ctx, f.conn, func() (err error) {
		if rel, err = f.describePolled(ctx); err != nil {
			return err
		}
		if f.router.OutboxEntry(rel) == nil {
			out, err = f.notSelected(ctx, []uint32{rel.OID}, "polling sends only outboxes, and "+f.answer.Table+" has no entry")
		} else {
			table, err = outbox.ReadTable(ctx, f.conn, f.router, rel, connector.AfterKeep)
		}
		return err
	})
	if err != nil || out.result != "" {
		return out, err
	}
	t, err := f.newEventTarget(f.answer.Table)
	if err != nil {
		return outcome{}, err
	}
	t.rel = rel
	if _, err := t.readRow(ctx, cmp.Or(table.Pending, "true")); err != nil { // without a mark, every row is pending
		return outcome{}, err
	}
	return t.find(ctx)
}

// describePolled returns the named table, and creates the router for it.
func (f *finder) describePolled(ctx context.Context) (*replication.Relation, error) {
	oid, err := f.lookUp(ctx)
	if err != nil {
		return nil, err
	}
	described, err := replication.Describe(ctx, f.conn, []uint32{oid})
	if err != nil || described[oid] == nil {
		return nil, cmp.Or(err, errConcurrentDrop)
	}
	in := connector.RouterInput{Options: f.o.Router, Topics: f.kafka.Topics, Lookup: lookup.New(ctx, f.conn)}
	in.Options.Database = f.conn.Config().Database
	if f.o.EventsWait { // only then does a poller store which column had which role before a migration
		if in.Checkpoint.Bindings, err = f.kafka.Store.LoadMappings(ctx); err != nil {
			return nil, err
		}
	}
	f.router, err = connector.NewStaticRouter(in, described[oid])
	return described[oid], err
}

// awaitPoller returns an outcome if the event's row is still pending.
func (t *eventTarget) awaitPoller(ctx context.Context) outcome {
	if t.row == nil || !t.row.Passed {
		return outcome{}
	}
	return cmp.Or(t.waitingEvent(ctx), outcome{Waiting, "the row is not published yet", seeStatus})
}
