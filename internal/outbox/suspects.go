package outbox

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lookup"
)

// newRowAge is how much older than its commit a new row may be. Its writer may have waited for a migration's lock.
const newRowAge = 10 * time.Minute

// lookUp returns reason if the catalog shows it once the transaction of c is visible, and otherwise "". The question is
// stored, because the migration's next step may remove the evidence.
func (m *Inserts) lookUp(
	ctx context.Context, t *insertedTable, c *replication.Change, reason string, shows func(context.Context) (bool, error),
) (string, error) {
	question := fmt.Sprint(reason, " ", c.Txn.CommitLSN)
	if reason == undelivered.CopyReplacement { // the copy may have further batches
		question = fmt.Sprint(reason, " ", c.Relation.OID)
	}
	if m.Questions.State.Asked(t.Entry) == question {
		return reason, nil
	}
	if visible, err := m.Lookup.WaitForDDL(c.Relation.OID, c.Txn.XID); err != nil || !visible {
		return reason, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookup.Timeout)
	defer cancel()
	if shown, err := shows(ctx); !shown {
		return "", err
	}
	m.Questions.State.Ask(t.Entry, question)
	return reason, nil
}

// mayCopyFormer reports whether c, an insert into a table that replaces the outbox former, may copy a row of that.
func (m *Inserts) mayCopyFormer(
	ctx context.Context, t *insertedTable, c *replication.Change, former uint32,
) (bool, error) {
	if t.isOld(c) {
		return true, nil
	}
	// A publication that lists no table has the copies that the migration itself makes. Elsewhere they precede the
	// table's publication. A table's row type changes with its name, and not with its grants or indexes.
	var named bool
	err := m.Conn.QueryRow(ctx, `
SELECT EXISTS (SELECT FROM pg_catalog.pg_class c JOIN pg_catalog.pg_type y ON y.oid = c.reltype
                WHERE c.oid = $1 AND y.xmin = $2::pg_catalog.xid
                  AND NOT EXISTS (SELECT FROM pg_catalog.pg_publication_rel r WHERE r.prrelid = c.oid))`,
		c.Relation.OID, uint32(c.Txn.XID)).Scan(&named)
	if err != nil {
		return false, fmt.Errorf("look up the transaction that named %s: %w", t.Entry, err)
	}
	marksShowDelivery := m.Questions.After.Of(t.Entry) != connector.AfterKeep
	if named || marksShowDelivery {
		return named, nil
	}
	return m.stillHasRows(ctx, former, c.Relation.Schema)
}

// isOld reports whether the row of c has a creation time that no new row has.
func (t *insertedTable) isOld(c *replication.Change) bool {
	column := t.columnOf(t.Created)
	if column < 0 {
		return false
	}
	text, limit := string(c.New[column].Text), newRowAge
	if !strings.HasSuffix(text, "+00") {
		limit += anyZone
	}
	created, ok := ParseTime(text)
	return ok && c.Txn.CommitTime.Sub(created) > limit
}

// stillHasRows reports whether a former outbox of the schema from may have rows. They need no copy if it has become a
// partition, or is the outbox of a tenant that was renamed.
func (m *Inserts) stillHasRows(ctx context.Context, oid uint32, from string) (bool, error) {
	var schema, name string
	var readable bool
	err := m.Conn.QueryRow(ctx, `
SELECT n.nspname, c.relname, pg_catalog.has_schema_privilege(n.oid, 'USAGE')
       AND pg_catalog.has_table_privilege(c.oid, 'SELECT') AND NOT pg_catalog.row_security_active(c.oid)
  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
 WHERE c.oid = $1 AND c.relkind IN ('r', 'p') AND NOT c.relispartition`, oid).Scan(&schema, &name, &readable)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("look up the former outbox table %d: %w", oid, err)
	case schema != from && m.Router.OutboxEntry(&replication.Relation{Schema: schema, Name: name}) != nil:
		return false, nil
	case readable:
		return replication.HasRows(ctx, m.Conn, schema, name)
	}
	return MayHaveRows(ctx, m.Conn, oid)
}

// createdBesideDefault reports whether the transaction of c has created or attached one of these partitions, in an
// older outbox that has a default partition.
func createdBesideDefault(
	ctx context.Context, conn *replication.Conn, c *replication.Change, leaves []uint32,
) (created bool, err error) {
	// A later xid may be a subtransaction, whose parent no function tells. It counts if a default partition has been
	// detached or truncated since, too. Nothing alters the catalog row of ctid, so its xmin has created the table.
	const since = ` BETWEEN 0 AND pg_catalog.age($3::pg_catalog.xid)`
	err = conn.QueryRow(ctx, `
SELECT EXISTS (
  SELECT FROM `+replication.PartitionTreeSQL("$1::oid")+` t
    JOIN pg_catalog.pg_partitioned_table p ON p.partrelid = t.relid
    JOIN pg_catalog.pg_class rest ON rest.oid = p.partdefid
    JOIN pg_catalog.pg_inherits added ON added.inhrelid = ANY ($2::oid[]) AND added.inhrelid <> rest.oid
   WHERE added.xmin = $3::pg_catalog.xid
      OR pg_catalog.age(added.xmin)`+since+` AND pg_catalog.age(rest.xmin)`+since+`)
   AND NOT EXISTS (SELECT FROM pg_catalog.pg_attribute
                    WHERE attrelid = $1 AND attname = 'ctid' AND pg_catalog.age(xmin)`+since+`)`,
		c.Relation.OID, leaves, uint32(c.Txn.XID)).Scan(&created)
	if err != nil {
		return false, fmt.Errorf("look up the new partitions of %s: %w", nameOf(c), err)
	}
	return created, nil
}
