package check

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// lostSlotRisk is what a lost slot would cost an outbox, and what prevents that.
type lostSlotRisk struct {
	id             problem.ID
	effect, remedy string
}

// checkLostSlot says what a lost slot would mean for an outbox table.
func (c *outboxes) checkLostSlot(ctx context.Context, rel *replication.Relation, t *outbox.Table) error {
	if c.o.Polling {
		return nil
	}
	if err := t.ReadSerial(ctx, c.conn); err != nil {
		return err
	}
	emptied, err := c.losesRowsEarly(ctx, t)
	if err != nil {
		return fmt.Errorf("find out whether its rows are deleted: %w", err)
	}
	risks := lostSlotRisks(t, rel, emptied, c.o.SendsOnlyPending(t.String()))
	if topics := c.unreadable[eventDestination(*c.router.OutboxEntry(rel), c.o.Router.Prefix)]; topics != nil {
		risks = append(risks, lostSlotRisk{
			"lost-slot-topics-unreadable", "could not find the events that it has sent, without Read on " + list(topics),
			"grant what walrelay check --fix=kafka prints",
		})
	}
	for _, risk := range risks {
		c.addOutboxRisk(t.String(), risk)
	}
	if len(risks) == 0 {
		order, _ := t.Order.Explain()
		c.addAbout("lost-slot-recoverable", t.String(), OK,
			"after a lost slot, outbox %s sends the missing events whose rows still exist; %s", t, order)
	}
	return nil
}

// checkWithoutKafka returns the warnings that the tables alone show. init often runs before the file has Kafka's login.
func (c *outboxes) checkWithoutKafka(ctx context.Context, oids []uint32) Report {
	c.onlyLostSlot = true
	if err := c.check(ctx, oids); err != nil {
		c.add("outboxes-not-checked", Warning, "the outboxes were not checked: %v", err)
	}
	return slices.DeleteFunc(c.found, func(f Finding) bool { return f.Status == OK })
}

// idOutboxUnreadable is the finding of every outbox before the script's first grant.
const idOutboxUnreadable problem.ID = "lost-slot-outbox-unreadable"

// addUnreadable says that a recovery would be refused. remedy is the SQL that lets the role read all rows.
func (c *outboxes) addUnreadable(rel *replication.Relation, role, remedy string) {
	if c.o.Polling {
		return
	}
	name := rel.Schema + "." + rel.Name
	c.addOutboxRisk(name, lostSlotRisk{
		idOutboxUnreadable, "could not be recovered, because role " + role + " cannot read all its rows",
		"run " + remedy,
	})
	// init runs before the first grant, and the columns alone show this risk. The start reports columns that do not fit.
	columns, misfit := c.router.OutboxColumns(rel)
	if misfit == nil && columns.Created == "" && !c.o.SendsOnlyPending(name) {
		c.addOutboxRisk(name, noTimeRisk(rel))
	}
}

// losesRowsEarly reports whether the application deletes rows so soon that a gap may have none from before it. Only
// such an older row shows that no row of the gap was deleted.
func (c *outboxes) losesRowsEarly(ctx context.Context, t *outbox.Table) (early bool, _ error) {
	if t.After == connector.AfterDelete {
		state, err := gapstate.Of(c.stored)
		return slices.Contains(state.Transient, t.String()), err
	}
	var hadDeletes bool
	err := postgres.QueryTable(ctx, c.conn, `
SELECT EXISTS (
  SELECT FROM (SELECT $1::oid AS relid UNION SELECT relid::oid FROM `+replication.PartitionTreeSQL("$1::oid")+` t) r
   WHERE pg_catalog.pg_stat_get_tuples_deleted(relid) > 0)`, t.OID).Scan(&hadDeletes)
	if err != nil || !hadDeletes {
		return false, err
	}
	isOld := "true"
	if t.Created != "" {
		isOld = replication.SQLName(t.Created) + " < pg_catalog.now() - interval '1 hour'"
	}
	err = c.conn.QueryRow(ctx, "SELECT NOT EXISTS (SELECT FROM "+t.SQL()+" WHERE "+isOld+")").Scan(&early)
	return early, err
}

// lostSlotRisks judges a table. emptied means that its rows are deleted early, and marksProve that each pending row is
// unsent.
func lostSlotRisks(t *outbox.Table, rel *replication.Relation, emptied, marksProve bool) (risks []lostSlotRisk) {
	if emptied {
		risks = append(risks, lostSlotRisk{
			"lost-slot-rows-deleted",
			"could lose events, because the application seems to delete its rows at once, or within an hour",
			"delete only rows that are older than your longest outage; or remove that DELETE, and set after: delete",
		})
	}
	if t.Order.Primary == nil {
		risks = append(risks, lostSlotRisk{"lost-slot-no-key", "would lose events, because its rows cannot be read without a key", "add a primary key"})
	}
	if t.Created == "" && !marksProve && !emptied { // a time does not help rows that are gone
		risks = append(risks, noTimeRisk(rel))
	}
	if order, certain := t.Order.Explain(); !certain {
		risks = append(risks, lostSlotRisk{
			"lost-slot-no-order", "could lose its order: " + order,
			"add a NOT NULL column aggregate_seq that numbers each aggregate's events",
		})
	}
	return risks
}

// noTimeRisk advises a column that gives the old rows a plainly old time. With NULL, it could not order the new rows.
func noTimeRisk(rel *replication.Relation) lostSlotRisk {
	remedy := "while the connector is caught up, run: " + problem.Run(fmt.Sprintf(
		"ALTER TABLE %[1]s ADD created_at timestamptz NOT NULL DEFAULT 'epoch'; "+
			"ALTER TABLE %[1]s ALTER created_at SET DEFAULT clock_timestamp()", quoting.SQLName(rel.Schema, rel.Name)))
	if slices.ContainsFunc(rel.Columns, func(c replication.Column) bool { return c.Name == "created_at" }) {
		remedy = "give column created_at the type timestamptz, or map such a column in the outbox entry with " +
			"columns: {occurred: NAME}"
	}
	return lostSlotRisk{
		"lost-slot-no-time", "could lose events, above all in an upgrade or a restore, because no time tells unsent " +
			"rows from those whose events have expired or were skipped", remedy,
	}
}

// checkMessages says that a lost slot would lose logical messages.
func checkMessages(o Options) Report {
	s := section{area: areaTables}
	for _, entry := range o.Router.Outbox {
		if entry.Prefix != "" {
			s.addLostSlotRisk(o, fmt.Sprintf("message outbox %q", entry.Prefix), lostSlotRisk{
				"lost-slot-message-outbox", "would lose events, because only the WAL has them", "write them to an outbox table",
			})
		}
	}
	if o.Messages {
		s.addLostSlotRisk(o, "source.messages",
			lostSlotRisk{"lost-slot-messages", "would lose messages, because only the WAL has them", "write them to a table"})
	}
	return s.found
}

// addOutboxRisk is addLostSlotRisk for an outbox table, of which a pattern can match many.
func (c *outboxes) addOutboxRisk(table string, risk lostSlotRisk) {
	f := c.addLostSlotRisk(c.o, "outbox "+table, risk)
	f.subject, f.kind = table, string(risk.id)
}

// addLostSlotRisk warns about a risk. Each one rules out a recovery without a person.
func (s *section) addLostSlotRisk(o Options, subject string, risk lostSlotRisk) *Finding {
	lead := "after a lost slot,"
	if o.RecoversSlot {
		lead = "source.on-lost-slot may not recover, because"
	}
	f := s.add(risk.id, Warning, "%s %s %s", lead, subject, risk.effect)
	f.SetRemedy(risk.remedy)
	return f
}
