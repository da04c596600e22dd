package check

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// keySchemasSQL lists the schemas that a read by key names, and that role $1 may not use: those of the key's operators,
// collation and cast. $2 has the tables. Any unique index may be the key of a table in $3, or of one without a primary
// key. With $4, it adds the operators that the key of a later table can have.
func keySchemasSQL() string {
	return `
WITH RECURSIVE keys AS (
  SELECT k.class, nullif(k.coll, a.attcollation) AS coll, a.atttypid
    FROM pg_catalog.pg_class c JOIN pg_catalog.pg_index i ON i.indrelid = c.oid,
         unnest(i.indkey::int2[], i.indclass::oid[], i.indcollation::oid[]) k (attnum, class, coll),
         pg_catalog.pg_attribute a
   WHERE c.oid = ANY ($2) AND i.indisunique AND k.class IS NOT NULL AND a.attrelid = c.oid AND a.attnum = k.attnum
     AND (` + catalogsql.KeyIndex("c") + ` OR c.oid = ANY ($3)
          OR NOT EXISTS (SELECT FROM pg_catalog.pg_index p WHERE p.indrelid = c.oid AND p.indisprimary))
), types (oid, in_domain) AS (
  SELECT atttypid, false FROM keys UNION SELECT t.typbasetype, true FROM types JOIN pg_catalog.pg_type t USING (oid))
SELECT array_agg(n.nspname::text ORDER BY n.nspname) FROM pg_catalog.pg_namespace n
 WHERE NOT pg_catalog.has_schema_privilege($1::name, n.oid, 'USAGE') AND n.oid IN (
   SELECT op.oprnamespace FROM pg_catalog.pg_opclass o JOIN pg_catalog.pg_am am ON am.oid = o.opcmethod
     JOIN pg_catalog.pg_amop m ON m.amopfamily = o.opcfamily JOIN pg_catalog.pg_operator op ON op.oid = m.amopopr
    WHERE am.amname = 'btree' AND ($4 OR o.oid IN (SELECT class FROM keys))
   UNION SELECT collnamespace FROM pg_catalog.pg_collation WHERE oid IN (SELECT coll FROM keys)
   UNION SELECT typnamespace FROM types JOIN pg_catalog.pg_type USING (oid)
          WHERE typtype = 'c' OR typtype = 'e' AND in_domain)`
}

// checkKeySchemas finds the rights that snapshots and repairs lack after CREATE EXTENSION citext SCHEMA extensions.
func (s *section) checkKeySchemas(
	ctx context.Context, conn *replication.Conn, o Options, role replication.Role, p survey.Preview,
) error {
	var tables, withNamedKey []uint32
	for _, t := range p.Tables {
		if o.isOutbox(t.String()) || o.Snapshot.ReadsTable(t.Schema, t.Name) {
			tables = append(tables, t.OID)
		}
		if glob.Value(o.Router.Keys, t.String()) != nil {
			withNamedKey = append(withNamedKey, t.OID)
		}
	}
	var mayBeDenied bool // the next query takes long to plan
	err := postgres.QueryRow(ctx, conn, `
SELECT NOT bool_and(pg_catalog.has_schema_privilege($1::name, n, 'USAGE')) FROM (
  SELECT oprnamespace FROM pg_catalog.pg_operator UNION SELECT collnamespace FROM pg_catalog.pg_collation
  UNION SELECT typnamespace FROM pg_catalog.pg_type) s (n)`, role.Name).Scan(&mayBeDenied)
	var schemas []string
	if err == nil && mayBeDenied {
		err = postgres.QueryRow(ctx, conn, keySchemasSQL(), role.Name, tables, withNamedKey, o.NewTables != "").Scan(&schemas)
	}
	if err != nil {
		return fmt.Errorf("read privileges on the schemas of key types: %w", err)
	}
	for _, schema := range schemas {
		f := s.add("key-schema-denied", Problem,
			"role %s lacks USAGE on schema %s, so it cannot read a table whose key has a type or "+
				"collation from there", role.Name, schema)
		f.Fix = "GRANT USAGE ON SCHEMA " + replication.SQLName(schema) + " TO " + replication.SQLName(role.Grantee)
		f.purpose = purposeKeys
	}
	return nil
}
