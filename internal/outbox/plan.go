package outbox

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/postgres"
)

// An outbox's statistics usually say that no row is pending, or that the table is empty. They are most wrong after an
// outage, when there is most to do. The planner then reads the whole backlog for each batch. So the statements that
// work in batches leave it one plan.

// Opaque returns an SQL condition that matches the same rows, but for which the planner can use no index.
func Opaque(condition string) string { return "coalesce(" + condition + ", false)" }

// readIndexed finds out whether an index finds the rows by their key. INHERITS children do not get their parent's.
func (t *Target) readIndexed(ctx context.Context, conn *pgx.Conn) error {
	err := postgres.QueryTable(ctx, conn, `
SELECT EXISTS (SELECT FROM pg_catalog.pg_index i
                WHERE i.indrelid = c.oid AND i.indisvalid AND i.indpred IS NULL AND i.indkey[0] = $2)
       AND (c.relkind = 'p' OR NOT c.relhassubclass),
       c.relhasrules, pg_catalog.has_table_privilege(c.oid, 'SELECT')
  FROM pg_catalog.pg_class c WHERE c.oid = $1`, t.OID, t.columns[0]).Scan(&t.indexed, &t.hasRules, &t.readsAll)
	if err != nil {
		return fmt.Errorf("read the indexes of %s: %w", t.String(), err)
	}
	return nil
}

// equals returns the condition that finds a value. ANY can search an index and prune partitions, but it allows neither
// a hash join nor a merge join, which would read the whole table.
func (t *Target) equals(column, value, sqlType string) string {
	if !t.indexed || isArray(sqlType) {
		return column + " = " + value
	}
	return column + " = ANY (ARRAY[" + value + "])"
}

func isArray(sqlType string) bool { return strings.HasSuffix(sqlType, "[]") }

// placeStatement is like statement, but no statistics can make it use another index than the key's. It asks for each
// row in the order of the key, which only that index delivers without a sort, and then changes the row at its ctid.
// Its third result is false if a row was found but not changed, as after a concurrent update has given it a new ctid.
// It returns "" if the table does not allow such a statement.
func (t *Target) placeStatement(types []string) string {
	if t.unique == 0 || !t.indexed || t.hasRules || !t.readsAll || slices.ContainsFunc(types, isArray) {
		return ""
	}
	var keys, order, search, prune, wanted []string
	for i, name := range t.Key {
		column, value := "t."+pgx.Identifier{name}.Sanitize(), fmt.Sprintf("k.k%d", i)
		keys = append(keys, fmt.Sprintf("pg_catalog.unnest($%d::pg_catalog.text[])::%s AS k%d", i+1, types[i], i))
		wanted = append(wanted, column+" = "+value)
		if i < t.unique {
			// With = the planner would drop the column from ORDER BY. An OR prunes partitions, but searches no index.
			order, search = append(order, column), append(search, column+" BETWEEN "+value+" AND "+value)
			prune = append(prune, fmt.Sprintf("(%s = %s OR %s)", column, value, t.equals(column, value, types[i])))
		}
	}
	search[0] = t.equals(order[0], "k.k0", types[0]) // it keeps the order too, and lets the next column end the search
	if t.After == connector.AfterMark {
		wanted = append(wanted, "("+t.Pending+")")
	}
	isWanted, inPartition := Opaque(strings.Join(wanted, " AND ")), strings.Join(prune, " AND ")
	found := fmt.Sprintf(`SELECT * FROM keys k, LATERAL (SELECT t.tableoid, t.ctid, %s FROM %s t WHERE %s AND %s
  ORDER BY %s LIMIT 1) r (walrelay_table, walrelay_place, walrelay_wanted) WHERE walrelay_wanted`,
		isWanted, t.SQL(), strings.Join(search, " AND "), inPartition, strings.Join(order, ", "))
	work := t.change("found k", "t.ctid = k.walrelay_place AND t.tableoid = k.walrelay_table AND "+inPartition+
		" AND "+isWanted)
	return fmt.Sprintf(`WITH keys AS MATERIALIZED (SELECT %s), found AS MATERIALIZED (%s), work AS (%s RETURNING 1)
SELECT %s, %t AND NOT EXISTS (SELECT FROM found), (SELECT count(*) FROM found) = (SELECT count(*) FROM work)`,
		strings.Join(keys, ", "), found, work, t.hasItsName(), t.After == connector.AfterDelete)
}

// plannerSettings returns the SQL that must precede the statements. It makes them search the index for each key.
// Without an index, it makes the statement read the table once, and not once for each key.
func (t *Target) plannerSettings() string {
	return fmt.Sprintf("SET enable_nestloop = %t; SET enable_seqscan = %[2]t; SET enable_bitmapscan = %[2]t; "+
		"SET enable_sort = %[2]t; SET enable_incremental_sort = %[2]t", t.indexed, !t.indexed)
}
