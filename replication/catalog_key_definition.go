package replication

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/postgres"
)

// KeyDefinition is what the catalog has about a table's key. Keys are in the order of their index.
type KeyDefinition struct {
	Key     []string               // the columns of Relation.Key
	Implied []string               // see ImpliedKeys
	Columns []checkpoint.KeyColumn // all columns
}

// In these fragments, c is a row of pg_class and i a row of pg_index.
const (
	keyAttributesSQL = ` FROM pg_catalog.pg_attribute a
 WHERE a.attrelid = c.oid AND array_position(i.indkey, a.attnum) < i.indnkeyatts`
	keyNamesSQL = `ARRAY(SELECT a.attname::text` + keyAttributesSQL + ` ORDER BY array_position(i.indkey, a.attnum))`
)

// KeySQL is a query for the columns of Relation.Key, in the order of their index. It has no row for a keyless table.
var KeySQL = `SELECT ` + keyNamesSQL + ` FROM pg_catalog.pg_index i
           WHERE i.indrelid = c.oid AND ` + catalogsql.KeyIndex("c") + ` LIMIT 1`

var impliedKeySQL = `
SELECT ` + keyNamesSQL + `
  FROM (SELECT i.* FROM pg_catalog.pg_index i JOIN pg_catalog.pg_class x ON x.oid = i.indexrelid
         WHERE i.indrelid = c.oid AND i.indisunique AND i.indisvalid AND i.indexprs IS NULL
         ORDER BY i.indisprimary DESC, i.indisclustered DESC, x.relname LIMIT 1) i
 WHERE NOT ` + catalogsql.KeyIndex("c") + ` AND i.indpred IS NULL AND (i.indimmediate OR c.relreplident = 'd')
   AND NOT EXISTS (SELECT` + keyAttributesSQL + ` AND NOT ` + catalogsql.HasNoNull("a") + `)
   AND NOT EXISTS (SELECT FROM pg_catalog.pg_inherits h JOIN pg_catalog.pg_class p ON p.oid = h.inhrelid
                    WHERE h.inhparent = c.oid AND p.relispartition
                      AND (p.relreplident <> c.relreplident OR p.relkind = 'p'))`

// ImpliedKeys returns the keys that Debezium uses, for the tables where that is not Relation.Key. Debezium takes the
// primary key, or else the first unique index. An index is left out if two rows could share its values, or if a
// partition may not publish them.
func ImpliedKeys(ctx context.Context, conn *Conn, tables []uint32) (keys map[uint32][]string, err error) {
	err = postgres.QueryRow(ctx, conn, `SELECT json_object_agg(c.oid, k.names)
  FROM pg_catalog.pg_class c, LATERAL (`+impliedKeySQL+`) k (names) WHERE c.oid = ANY ($1)`, tables).Scan(&keys)
	if err != nil {
		return nil, fmt.Errorf("read unique indexes: %w", err)
	}
	return keys, nil
}

// KeyDefinitions returns the definitions of the tables that exist.
func KeyDefinitions(ctx context.Context, conn *Conn, tables []uint32) (keys map[uint32]KeyDefinition, err error) {
	// pg_get_expr would lock a table if it got its OID. Sequence names would only enlarge the checkpoint.
	// The last subquery hides the length of the array from the planner, which then keeps its plan.
	query := `
SELECT json_object_agg(c.oid, json_build_object('implied', (` + impliedKeySQL + `),
  'key', (` + KeySQL + `),
  'columns', (SELECT json_agg(json_build_object('name', a.attname, 'nullable', NOT ` + catalogsql.HasNoNull("a") + `,
                       'type', a.atttypid::int8,
                       'default', regexp_replace(pg_catalog.pg_get_expr(d.adbin, 0), '^nextval[(].*', 'nextval()')))
                FROM pg_catalog.pg_attribute a
                LEFT JOIN pg_catalog.pg_attrdef d ON d.adrelid = c.oid AND d.adnum = a.attnum AND a.attgenerated = ''
               WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped)))
  FROM pg_catalog.pg_class c WHERE c.oid = ANY ((SELECT $1::oid[])::oid[])`
	if err := postgres.QueryRow(ctx, conn, query, tables).Scan(&keys); err != nil {
		return nil, fmt.Errorf("read key definitions: %w", err)
	}
	return keys, nil
}
