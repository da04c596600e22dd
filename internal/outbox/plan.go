package outbox

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
)

// An outbox's statistics usually say that no row is pending, or that the table is empty. They are most wrong after an
// outage, when there is most to do. The planner then reads the whole backlog for each batch. So the statements that
// work in batches leave it one plan.

// Opaque returns an SQL condition that matches the same rows, but for which the planner can use no index.
func Opaque(condition string) string { return "coalesce(" + condition + ", false)" }

// readIndexed finds out whether an index finds the rows by their key. INHERITS children do not get their parent's.
// It finds a serial column without pg_get_expr, which would wait for a lock on the table.
func (t *Target) readIndexed(ctx context.Context, conn *pgx.Conn) error {
	err := conn.QueryRow(ctx, `
SELECT EXISTS (SELECT FROM pg_catalog.pg_index i
                WHERE i.indrelid = c.oid AND i.indisvalid AND i.indpred IS NULL AND i.indkey[0] = $2)
       AND (c.relkind = 'p' OR NOT c.relhassubclass),
       a.attname = $3 OR a.attidentity <> '' OR coalesce(d.adbin::text LIKE '%{FUNCEXPR :funcid '
         || 'pg_catalog.nextval'::pg_catalog.regproc::pg_catalog.oid || ' %', false)
  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND a.attnum = $2
  LEFT JOIN pg_catalog.pg_attrdef d ON (d.adrelid, d.adnum) = (c.oid, a.attnum)
 WHERE c.oid = $1`, t.OID, t.columns[0], t.EventID).Scan(&t.indexed, &t.idFirst)
	if err != nil {
		return fmt.Errorf("read the indexes of %s: %w", t.String(), err)
	}
	return nil
}

// equals returns the condition that finds the value of Key[i]. ANY can search an index and prune partitions, but it
// allows neither a hash join nor a merge join, which would read the whole table.
func (t *Target) equals(i int, column, value, sqlType string) string {
	if !t.indexed || strings.HasSuffix(sqlType, "[]") {
		return column + " = " + value
	}
	// With the key (id, created_at), an index on the time alone would look as good as the key's. But all rows of a
	// transaction have the same time. An OR still prunes partitions, and only a bitmap scan could search an index for it.
	if t.searchesIDOnly() && i > 0 && i < len(t.Order.Primary) {
		return fmt.Sprintf("(%[1]s = %[2]s OR %[1]s BETWEEN %[2]s AND %[2]s)", column, value)
	}
	// With the key (account, created_at), the search needs the time. A range makes its own index look less selective.
	endsKey := i > 0 && i == len(t.Order.Primary)-1
	if endsKey && strings.HasPrefix(sqlType, "timestamp") {
		return column + " BETWEEN " + value + " AND " + value
	}
	return column + " = ANY (ARRAY[" + value + "])"
}

// searchesIDOnly reports whether the primary key has further columns, which the search for a row does not need.
func (t *Target) searchesIDOnly() bool {
	return t.indexed && t.idFirst && !t.NoUniqueKey && len(t.Order.Primary) > 1
}

// plannerSettings returns the SQL that must precede the statement. It makes that search the index for each key.
// Without an index, it makes the statement read the table once, and not once for each key.
func (t *Target) plannerSettings() string {
	return fmt.Sprintf("SET enable_seqscan = %t; SET enable_nestloop = %t; SET enable_bitmapscan = %t",
		!t.indexed, t.indexed, !t.searchesIDOnly())
}
