package outbox

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// Each insert into an outbox is an event, and nothing else is. The catalog shows two kinds of writer that break this.

// insertOnce is the remedy for an application that changes an event after its insert.
const insertOnce = "insert a new row for each event, with all its values in the INSERT"

// SubscriptionWarnings names the subscriptions that write to the table or to one of its partitions.
func (t *Table) SubscriptionWarnings(ctx context.Context, conn *replication.Conn) ([]problem.Problem, error) {
	rows := postgres.QueryTable(ctx, conn, `
SELECT DISTINCT s.subname::text FROM pg_catalog.pg_subscription s JOIN pg_catalog.pg_subscription_rel r ON r.srsubid = s.oid
 WHERE r.srrelid IN (SELECT $1::oid UNION SELECT relid::oid FROM `+replication.PartitionTreeSQL("$1::oid")+` t)
 ORDER BY 1`, t.OID)
	var name string
	var warnings []problem.Problem
	err := rows.ForEach([]any{&name}, func() {
		w := problem.ID("outbox-written-by-subscription").About(t.String(), fmt.Sprintf("subscription %s writes to "+
			"outbox %s, and its rows become events too; if the publisher also sends them, each arrives twice", name, t))
		w.Remedy = problem.Sentence("take the outbox out of the publisher's publication, and then run: " +
			problem.Run("ALTER SUBSCRIPTION "+replication.SQLName(name)+" REFRESH PUBLICATION"))
		warnings = append(warnings, w)
	})
	if err != nil && !replication.HasCode(err, replication.CodeInsufficientPrivilege) { // a service may hide them
		return nil, fmt.Errorf("list the subscriptions that write to %s: %w", t, err)
	}
	return warnings, nil
}

// UpsertWarnings names the unique indexes that leave no room for the next event of an aggregate. They serve ON CONFLICT
// DO UPDATE, whose update is not in the stream. uses is from Router.OutboxUses.
func (t *Table) UpsertWarnings(
	ctx context.Context, conn *replication.Conn, uses map[string][]string,
) ([]problem.Problem, error) {
	// pg_get_expr would wait for a lock on the table.
	rows := postgres.QueryTable(ctx, conn, `
SELECT i.indexrelid::regclass::text,
       ARRAY(SELECT coalesce(a.attname::text, '') FROM pg_catalog.unnest(i.indkey[:i.indnkeyatts - 1]) k
               LEFT JOIN pg_catalog.pg_attribute a ON (a.attrelid, a.attnum) = (i.indrelid, k)),
       EXISTS (SELECT FROM pg_catalog.pg_attribute a WHERE (a.attrelid, a.attname) = (i.indrelid, $2)
                  AND i.indpred::text LIKE '%:varattno ' || a.attnum || ' %')
  FROM pg_catalog.pg_index i WHERE i.indrelid = $1 AND i.indisunique ORDER BY 1`, t.OID, t.Mark)
	var (
		index       string
		columns     []string
		onlyPending bool
		warnings    []problem.Problem
	)
	tellsEventsApart := func(column string) bool { return isUsedAs(uses[column], "id", "seq", "occurred") }
	isBeyondAggregate := func(column string) bool {
		return !isUsedAs(uses[column], "aggregate_type", "aggregate_id", "partition_key", "key")
	}
	err := rows.ForEach([]any{&index, &columns, &onlyPending}, func() {
		limitsRows := onlyPending || !slices.ContainsFunc(columns, isBeyondAggregate)
		if limitsRows && !slices.ContainsFunc(columns, tellsEventsApart) {
			w := problem.ID("outbox-index-suggests-upserts").About(t.String(), fmt.Sprintf("unique index %s suggests "+
				"that the application upserts into outbox %s; only inserts are events, so an update is not sent", index, t))
			w.Remedy = insertOnce + ", and drop the index"
			warnings = append(warnings, w)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("list the unique indexes of %s: %w", t, err)
	}
	return warnings, nil
}

func isUsedAs(uses []string, roles ...string) bool {
	return slices.ContainsFunc(uses, func(use string) bool { return slices.Contains(roles, use) })
}
