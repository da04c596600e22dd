package check

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/tables/guard"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// guardedOutboxes returns the entries whose new tables the guard publishes. It leaves an existing publication alone.
func (o Options) guardedOutboxes() (list []guard.Outbox) {
	for _, entry := range o.Router.Outbox {
		if name := entry.Schema + "." + entry.Table; entry.Table != "" && !o.Existing {
			after := o.After.Of(name)
			list = append(list, guard.Outbox{
				Table: name, After: after, Mark: entry.Published.Column,
				Reads: after != connector.AfterKeep || o.Snapshot.ReadsOutbox(name),
			})
		}
	}
	return list
}

// checkNewOutboxes prints the statement that publishes each outbox table which the migration creates. It must run in
// the migration's transaction.
func (t *trial) checkNewOutboxes(ctx context.Context, before, after survey.Preview) error {
	added := slices.DeleteFunc(slices.Clone(after.Tables), func(n replication.Table) bool {
		wasOutbox := func(b replication.Table) bool { return b.OID == n.OID && t.o.isOutbox(b.String()) }
		return !t.o.isOutbox(n.String()) || slices.ContainsFunc(before.Tables, wasOutbox)
	})
	if len(added) == 0 || !t.facts.PublicationFound {
		return nil
	}
	names, err := snapshot.Names(ctx, t.conn, t.o.PublicationNames())
	if err != nil {
		return err
	}
	published := map[uint32]bool{}
	for _, p := range names {
		published[p.OID] = true
	}
	for _, table := range added {
		if published[table.OID] {
			continue
		}
		publication := t.facts.Publication
		if !t.o.Existing && !table.DeletesPublished() {
			publication += replication.InsertSuffix
		}
		t.add("migration-outbox-unpublished", Warning,
			"the migration does not publish the new outbox table %s, so an event is lost if its row is "+
				"deleted before that is done", table).Remedy = fmt.Sprintf("end the migration's transaction with this line, "+
			"as a role that owns the publication and the table: ALTER PUBLICATION %s ADD TABLE ONLY %s;",
			replication.SQLName(publication), replication.SQLName(table.Schema, table.Name))
	}
	return nil
}
