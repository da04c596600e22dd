package snapshot

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/postgres"
)

// keyColumn holds what a query needs to compare a column exactly as its index does, regardless of search_path. For
// example, citext sorts differently with the operators of text, and rows would be lost between chunks.
type keyColumn struct {
	Index uint32 `json:"index"`
	Name  string `json:"name"`
	// Collation is the index's qualified collation, if it differs from the column's.
	Collation []string `json:"collation"`
	// Cast is the qualified type, if an untyped literal would not be coerced to it.
	Cast []string `json:"cast"`
	// Enum means that the column is a domain over the enum in Cast. No operator accepts that without a cast.
	Enum bool `json:"enum"`
	// Ops holds schema and name of the operators by strategy.
	Ops map[string][]string `json:"ops"`
	// Sorting names the index's operator family and collation. The types of a family sort alike, as int and bigint do.
	Sorting string `json:"sorting"`
}

// sortsAlike reports whether the bounds of a range that were found under one TableProgress.KeyOrder hold under another.
func sortsAlike(before, now string) bool { return before == "" || before == now }

// keyColumnsSQL is the JSON text of the keyColumns of all unique indexes of the table whose OID is $1.
const keyColumnsSQL = `
       (SELECT json_agg(json_build_object('index', i.indexrelid::int8, 'name', a.attname,
                 'collation', CASE WHEN k.coll <> 0 AND k.coll <> a.attcollation
                                   THEN json_build_array(cn.nspname, co.collname) END,
                 'cast', CASE WHEN t.typtype = 'c' OR t.enum THEN json_build_array(tn.nspname, t.typname) END,
                 'enum', t.enum,
                 'sorting', concat_ws(' ', (SELECT opfname FROM pg_catalog.pg_opfamily WHERE oid = o.opcfamily),
                                      co.collname),
                 'ops', (SELECT json_object_agg(am.amopstrategy::text, json_build_array(opn.nspname, op.oprname))
                           FROM pg_catalog.pg_amop am JOIN pg_catalog.pg_operator op ON op.oid = am.amopopr
                           JOIN pg_catalog.pg_namespace opn ON opn.oid = op.oprnamespace
                          WHERE am.amopfamily = o.opcfamily AND am.amoplefttype = o.opcintype
                            AND am.amoprighttype = o.opcintype
                            AND am.amopstrategy BETWEEN 1 AND 5)) ORDER BY i.indexrelid, k.n)::text
          FROM pg_catalog.pg_index i
         CROSS JOIN LATERAL unnest(i.indkey::int2[], i.indclass::oid[], i.indcollation::oid[])
           WITH ORDINALITY AS k(attnum, class, coll, n)
          JOIN pg_catalog.pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = k.attnum
         CROSS JOIN LATERAL (
           WITH RECURSIVE base AS (
             SELECT oid, typname, typnamespace, typtype, typbasetype FROM pg_catalog.pg_type WHERE oid = a.atttypid
              UNION ALL
             SELECT b.* FROM base, LATERAL (SELECT oid, typname, typnamespace, typtype, typbasetype
                                              FROM pg_catalog.pg_type WHERE oid = base.typbasetype OFFSET 0) b)
           SELECT typname, typnamespace, typtype, typtype = 'e' AND oid <> a.atttypid AS enum
             FROM base WHERE typtype <> 'd' LIMIT 1) t
          JOIN pg_catalog.pg_namespace tn ON tn.oid = t.typnamespace
          JOIN pg_catalog.pg_opclass o ON o.oid = k.class
          LEFT JOIN pg_catalog.pg_collation co ON co.oid = k.coll
          LEFT JOIN pg_catalog.pg_namespace cn ON cn.oid = co.collnamespace
         WHERE i.indrelid = $1 AND i.indisunique AND i.indisvalid AND i.indpred IS NULL AND i.indexprs IS NULL
           AND k.n <= i.indnkeyatts)`

// KeyCondition returns a function that gives the SQL condition for the row with one key. The condition can use the
// table's unique index on these columns, whatever their types. The function takes their values in the same order.
func KeyCondition(ctx context.Context, conn *pgx.Conn, oid uint32, names []string) (func([]string) string, error) {
	columns, err := readKeyColumns(ctx, conn, oid, names)
	if err != nil {
		return nil, err
	}
	return func(key []string) string { return oneOf(columns, [][]string{key}) }, nil
}

// KeyParameters is KeyCondition for a prepared statement, whose first parameters are the values of the key.
func KeyParameters(ctx context.Context, conn *pgx.Conn, oid uint32, names []string) (string, error) {
	columns, err := readKeyColumns(ctx, conn, oid, names)
	parts := make([]string, len(columns))
	for i, c := range columns {
		parts[i] = fmt.Sprintf("%s %s $%d", c.expr(), c.op(strategyEqual), i+1)
		if c.Cast != nil {
			parts[i] += "::" + pgx.Identifier(c.Cast).Sanitize()
		}
	}
	return strings.Join(parts, " AND "), err
}

const keyColumnsQuery = "SELECT " + keyColumnsSQL + "::json"

func readKeyColumns(ctx context.Context, conn *pgx.Conn, oid uint32, names []string) ([]keyColumn, error) {
	var all []keyColumn
	if err := postgres.QueryRow(ctx, conn, keyColumnsQuery, oid).Scan(&all); err != nil {
		return nil, fmt.Errorf("read the unique indexes of table %d: %w", oid, err)
	}
	indexed := map[uint32][]string{}
	for _, c := range all {
		indexed[c.Index] = append(indexed[c.Index], c.Name)
	}
	columns := make([]keyColumn, len(names))
	for i, name := range names {
		columns[i].Name = name
		matches := func(c keyColumn) bool { return c.Name == name && sameSet(indexed[c.Index], names) }
		if at := slices.IndexFunc(all, matches); at >= 0 {
			columns[i] = all[at]
		}
	}
	return columns, nil
}
