package outbox

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// sequencesSQL describes the sequences of column $2 of table $1. Hibernate does not link its sequence to the column.
// It names the sequence after the table or the entity, or shares one among all tables.
//
// The lists after IN do not depend on the table, so the server builds each of them once for all tables.
const sequencesSQL = `
SELECT serial IS TRUE, coalesce(blocks,
         t.relnamespace IN (
           SELECT relnamespace FROM ` + blockSequencesSQL + `
            WHERE relname ~* 'outbox|^hibernate_sequence$|^sequence_generator$')
         OR (t.relnamespace, t.relname::text) IN (
           SELECT relnamespace, left(relname, n - 1)
             FROM ` + blockSequencesSQL + `, pg_catalog.generate_series(1, length(relname)) n
            WHERE substr(relname, n, 1) = '_'), false)
  FROM (SELECT bool_or(seqincrement = 1 AND seqcache = 1) AS serial, bool_or(seqincrement > 1 OR seqcache > 1) AS blocks
          FROM pg_catalog.pg_sequence WHERE seqrelid = ANY ((
            SELECT ARRAY(SELECT objid FROM pg_catalog.pg_depend
                          WHERE refclassid = 'pg_catalog.pg_class'::regclass AND refobjid = a.attrelid
                            AND refobjsubid = a.attnum AND deptype = 'i')
                || ARRAY(SELECT refobjid FROM pg_catalog.pg_depend
                          WHERE classid = 'pg_catalog.pg_attrdef'::regclass AND objid = (
                            SELECT oid FROM pg_catalog.pg_attrdef WHERE adrelid = a.attrelid AND adnum = a.attnum))
              FROM pg_catalog.pg_attribute a WHERE a.attrelid = $1 AND a.attname = $2)::oid[])) linked
  LEFT JOIN pg_catalog.pg_class t ON t.oid = $1`

// blockSequencesSQL has the sequences that give out several numbers at a time.
const blockSequencesSQL = `(SELECT c.relnamespace, c.relname
  FROM pg_catalog.pg_sequence s JOIN pg_catalog.pg_class c ON c.oid = s.seqrelid
 WHERE s.seqincrement > 1 OR s.seqcache > 1) sequences`

// ReadSerial sets Order.Serial and Order.Blocks. A session with a cache, or an application, may draw its numbers in
// blocks. If neither is set, nothing shows where the numbers come from.
func (t *Table) ReadSerial(ctx context.Context, conn *replication.Conn) error {
	if !t.Order.Sequence.rowNumber {
		return nil
	}
	if err := postgres.QueryTable(ctx, conn, sequencesSQL, t.OID, t.Order.Lead).Scan(&t.Order.Serial, &t.Order.Blocks); err != nil {
		return fmt.Errorf("look up the sequence of %s: %w", t, err)
	}
	return nil
}

// timeMayLead reports whether the rows' time could correct their row numbers. Call ReadSerial first.
func (o Order) timeMayLead() bool {
	return o.Sequence.rowNumber && !o.Serial && !o.hasSequence() && o.time != "" && o.Primary != nil
}

// chooseTime puts the time first in Order.Columns if the row numbers come in blocks, and would swap pending events.
// complete is as for ChooseOrder.
func (t *Table) chooseTime(ctx context.Context, conn *replication.Conn, complete bool) error {
	o := &t.Order
	if err := t.ReadSerial(ctx, conn); err != nil || !o.timeMayLead() {
		return err
	}
	swaps, farApart, err := t.compareWithTime(ctx, conn)
	if err != nil {
		return err
	}
	// An application may also draw single numbers under a lock. Those are right, although now() contradicts them by
	// as long as a transaction has waited for the lock.
	inBlocks, maySwap := o.Blocks || farApart, swaps || !complete
	if inBlocks && maySwap {
		o.leadBy(o.time)
		o.ByTime, o.PerAggregate = true, false
	}
	return nil
}

// compareWithTime sorts the pending rows by their number. swaps reports whether a row then follows a later one of its
// aggregate, and farApart whether any row follows one that is over a second later.
func (t *Table) compareWithTime(ctx context.Context, conn *replication.Conn) (swaps, farApart bool, _ error) {
	sql := fmt.Sprintf(`
SELECT pg_catalog.bool_or(swaps) IS TRUE, pg_catalog.bool_or(far) IS TRUE FROM (
  SELECT %[1]s < pg_catalog.lag(%[1]s) OVER (PARTITION BY %[2]s ORDER BY %[3]s) AS swaps,
         %[1]s < pg_catalog.max(%[1]s) OVER (ORDER BY %[3]s) - interval '1 second' AS far
    FROM %[4]s t WHERE %[5]s) r`,
		pgx.Identifier{t.Order.time}.Sanitize(), t.Order.Sequence.aggregateSQL(), columnList(t.Order.Columns, ""),
		t.SQL(), t.NotPublished())
	if err := conn.QueryRow(ctx, sql).Scan(&swaps, &farApart); err != nil {
		return false, false, fmt.Errorf("compare the numbers of the pending rows of %s with their times: %w", t, err)
	}
	return swaps, farApart, nil
}
