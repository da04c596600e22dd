package check

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/tablestate/gapstate"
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
	risks := lostSlotRisks(t, emptied, c.o.SendsOnlyPending(t.String()))
	if topics := c.unreadable[eventDestination(*c.router.OutboxEntry(rel), c.o.Router.Prefix)]; topics != nil {
		risks = append(risks, lostSlotRisk{
			"lost-slot-topics-unreadable", "could not find the events that it has sent, without Read on " + list(topics),
			"grant what walrelay check --fix=kafka prints",
		})
	}
	for _, risk := range risks {
		c.addLostSlotRisk(c.o, "outbox "+t.String(), risk)
	}
	if len(risks) == 0 {
		order, _ := t.Order.Explain()
		c.addAbout("lost-slot-recoverable", t.String(), OK,
			"after a lost slot, outbox %s sends the missing events whose rows still exist; %s", t, order)
	}
	return nil
}

// addUnreadable says that a recovery would be refused. If the role may select, row-level security is the reason.
func (c *outboxes) addUnreadable(rel *replication.Relation, role string, maySelect bool) {
	if c.o.Polling {
		return
	}
	remedy := fmt.Sprintf("GRANT USAGE ON SCHEMA %s TO %s; GRANT SELECT ON %s TO %[2]s",
		quoting.SQLName(rel.Schema), quoting.SQLName(role), quoting.SQLName(rel.Schema, rel.Name))
	if maySelect {
		remedy = "ALTER ROLE " + quoting.SQLName(role) + " BYPASSRLS"
	}
	c.addLostSlotRisk(c.o, "outbox "+rel.Schema+"."+rel.Name, lostSlotRisk{
		"lost-slot-outbox-unreadable", "could not be recovered, because role " + role + " cannot read all its rows",
		"run " + remedy,
	})
}

// losesRowsEarly reports whether the application deletes rows so soon that a gap may have none from before it. Only
// such an older row shows that no row of the gap was deleted.
func (c *outboxes) losesRowsEarly(ctx context.Context, t *outbox.Table) (early bool, _ error) {
	if t.After == outbox.Delete {
		state, err := gapstate.Of(c.stored)
		return slices.Contains(state.Transient, t.String()), err
	}
	isOld := "true"
	if t.Created != "" {
		isOld = replication.SQLName(t.Created) + " < pg_catalog.now() - interval '1 hour'"
	}
	err := c.conn.QueryRow(ctx, `
SELECT EXISTS (
  SELECT FROM (SELECT $1::oid AS relid UNION SELECT relid::oid FROM `+replication.PartitionTreeSQL("$1::oid")+` t) r
   WHERE pg_catalog.pg_stat_get_tuples_deleted(relid) > 0)
   AND NOT EXISTS (SELECT FROM `+t.SQL()+` WHERE `+isOld+`)`, t.OID).Scan(&early)
	return early, err
}

// lostSlotRisks judges a table. emptied means that its rows are deleted early, and marksProve that each pending row is
// unsent.
func lostSlotRisks(t *outbox.Table, emptied, marksProve bool) (risks []lostSlotRisk) {
	if emptied {
		risks = append(risks, lostSlotRisk{
			"lost-slot-rows-deleted",
			"could lose events, because the application seems to delete its rows at once, or within an hour",
			"delete only rows that are older than your longest outage; or remove that DELETE, and set after: delete",
		})
	}
	if t.Order.Primary == nil {
		risks = append(risks, lostSlotRisk{"lost-slot-no-key", "could not send its rows", "add a primary key"})
	}
	if t.Created == "" && !marksProve {
		risks = append(risks, lostSlotRisk{
			"lost-slot-no-time", "could not tell missing events from expired or skipped ones",
			"add a column created_at timestamptz, and only then set its default now(), so that old rows have no time",
		})
	}
	if order, certain := t.Order.Explain(); !certain {
		risks = append(risks, lostSlotRisk{
			"lost-slot-no-order", "could lose its order: " + order,
			"add a NOT NULL column aggregate_seq that numbers each aggregate's events",
		})
	}
	return risks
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

// addLostSlotRisk warns only if the file relies on a recovery without a person, which the risk rules out.
func (s *section) addLostSlotRisk(o Options, subject string, risk lostSlotRisk) {
	if o.RecoversSlot {
		s.add(risk.id, Warning, "source.on-lost-slot may not recover, because %s %s", subject, risk.effect).
			Remedy = risk.remedy
		return
	}
	s.add(risk.id, OK, "after a lost slot, %s %s; to prevent that, %s", subject, risk.effect, risk.remedy)
}
