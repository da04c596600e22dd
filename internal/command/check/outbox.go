package check

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/snapshot"
)

// outboxes checks the pending rows of outbox tables.
type outboxes struct {
	section
	o      Options
	stored checkpoint.Checkpoint
	conn   *replication.Conn
	topics *kafka.Topics
	router *router.Router
	// unreadable is cluster.unreadable.
	unreadable map[string][]string
	// onlyLostSlot leaves out the checks of pending rows; see Watch.
	onlyLostSlot bool
}

// checkOutboxes needs the results of db.check and k.checkEventCommands.
func checkOutboxes(ctx context.Context, db *database, k *cluster) Report {
	var oids []uint32
	for _, t := range db.preview.Tables {
		if db.o.isOutbox(t.String()) {
			oids = append(oids, t.OID)
		}
	}
	if len(db.o.Publications.Outbox) == 0 || db.o.skipRows {
		return nil
	}
	if len(oids) == 0 && db.facts.Checkpoint.IsZero() { // otherwise an outbox may be set aside
		return nil
	}
	c := &outboxes{section: section{area: areaTables}, o: db.o, stored: db.facts.Checkpoint, conn: db.conn}
	if k.client == nil {
		return c.checkWithoutKafka(ctx, oids)
	}
	c.topics, c.unreadable = kafka.NewTopics(k.client), k.unreadable
	c.topics.Proven = k.proven
	if err := c.check(ctx, oids); err != nil {
		c.add("outboxes-not-checked", Warning, "the pending rows of outboxes were not checked: %v", err)
	}
	return c.found
}

func (c *outboxes) check(ctx context.Context, oids []uint32) error {
	if err := limitStatements(ctx, c.conn); err != nil {
		return err
	}
	defer postgres.ReadTogether(c.conn, oids).End()
	if !c.onlyLostSlot {
		if err := c.checkBacklogs(ctx); err != nil {
			return err
		}
	}
	relations, err := replication.Describe(ctx, c.conn, oids)
	if err != nil {
		return err
	}
	in := connector.RouterInput{Options: c.o.Router, Lookup: lookup.New(ctx, c.conn), Checkpoint: c.stored}
	if c.topics != nil {
		in.Topics = c.topics
	}
	in.Options.Polled, in.Options.Encoding = c.o.Polling, router.Encoding{} // no schema may be registered
	in.Options.OnFailedEvent = func(e extras.FailedEvent) error { return undelivered.SkipOrWait(e) }
	if c.router, err = connector.NewStaticRouter(in, slices.Collect(maps.Values(relations))...); err != nil {
		return err
	}
	for _, oid := range oids {
		rel := relations[oid]
		if rel == nil { // dropped concurrently
			continue
		}
		name := rel.Schema + "." + rel.Name
		// The dry run of the start has reported each refusal.
		if err := c.checkTable(ctx, rel, name); err != nil && !checkpoint.IsRefusal(err) {
			c.addAbout("outbox-not-checked", name, Warning, "the pending rows of outbox %s were not checked: %v", name, err)
		}
	}
	return nil
}

func (c *outboxes) checkTable(ctx context.Context, rel *replication.Relation, name string) error {
	var role string
	var readable, secured bool
	err := postgres.QueryTable(ctx, c.conn, `
SELECT current_user::text, `+catalogsql.MaySelect("current_user")+`, pg_catalog.row_security_active(c.oid)
  FROM pg_catalog.pg_class c WHERE oid = $1`, rel.OID).Scan(&role, &readable, &secured)
	if err != nil {
		return fmt.Errorf("read its privileges: %w", err)
	}
	if !readable { // the dry run of the start has reported that, if the connector needs the rows now
		grantee, err := replication.ReadGrantee(ctx, c.conn)
		if err == nil {
			c.addUnreadable(rel, role, fmt.Sprintf("GRANT USAGE ON SCHEMA %s TO %s; GRANT SELECT ON %s TO %[2]s",
				quoting.SQLName(rel.Schema), quoting.SQLName(grantee), quoting.SQLName(rel.Schema, rel.Name)))
		}
		return err
	}
	if _, err := c.router.Check(rel, true); err != nil {
		return err
	}
	t, err := outbox.ReadTable(ctx, c.conn, c.router, rel, c.o.After.Of(name))
	if err != nil {
		return err
	}
	if secured {
		c.addUnreadable(rel, role, "ALTER ROLE "+quoting.SQLName(role)+" BYPASSRLS")
	} else if err := c.checkLostSlot(ctx, rel, &t); err != nil {
		return err
	}
	if c.onlyLostSlot {
		return nil
	}
	if err := c.checkConstraints(ctx, &t); err != nil {
		return err
	}
	backlog := c.dueBacklog(&t)
	if backlog == snapshot.BacklogAll {
		t.Pending = ""
	}
	due := backlog != snapshot.BacklogNone
	if !due && t.After == connector.AfterKeep { // no row shows whether it was sent
		return nil
	}
	return c.routeRows(ctx, rel, &t, due)
}

// dueBacklog returns which of the rows that a table has now the connector has yet to begin with.
func (c *outboxes) dueBacklog(t *outbox.Table) string {
	switch state := c.stored.Tables[t.OID].State; {
	case c.o.Polling:
		return snapshot.BacklogPending
	case c.o.Snapshot.Never, state == checkpoint.TableReading, state == checkpoint.TableDone:
		return snapshot.BacklogNone
	}
	backlog, _ := glob.Lookup(c.o.Snapshot.Outbox, t.String())
	if capture.BacklogHasStreamed(c.stored, t.String(), t.OID, backlog == snapshot.BacklogPending) {
		return snapshot.BacklogNone
	}
	return backlog
}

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

// checkMappingStore is checkCheckpoint for a connector that polls. It runs without that topic too, so a cluster that
// cannot have the topic gets only a warning.
func (k *cluster) checkMappingStore(ctx context.Context) *kafka.Store {
	first := len(k.found)
	store := k.checkCheckpoint(ctx)
	for i := range k.found[first:] {
		if f := &k.found[first+i]; f.Status == Problem && f.Fix == "" {
			const preface = "the outbox mappings cannot be stored: "
			f.Status, f.Message, f.what = Warning, preface+f.Message, preface+f.statement()
		}
	}
	return store
}
