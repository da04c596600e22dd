package snapshot

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// Published is a table that is published under its own name. Depending on publish_via_partition_root, that is the
// root or each leaf of a partitioned table.
type Published struct {
	OID         uint32
	Schema      string
	Name        string
	Partitioned bool // a root; its rows are those of its leaves
	Identity    replication.ReplicaIdentity
	// Key holds the columns that identify a row in every change, in index order. They are those of the replica
	// identity index or, under DEFAULT, FULL and NOTHING, of the primary key. It is nil if there are none.
	Key []string
	// PrimaryKey holds the primary key's columns, in the order of their index; nil if
	// there is none.
	PrimaryKey []string
	// Estimate is the planner's row count, summed over the leaves for a root; -1 if unknown.
	Estimate int64

	indexes []index
	ordered bool // rows can be read in the order of Key
}

// String returns schema.table, unquoted.
func (p Published) String() string { return p.Schema + "." + p.Name }

// Table converts p for the Merger. keys is the table's entry in source.keys, or nil. It is used if the table has no
// key, or a deferrable one.
func (p Published) Table(keys []string) Table {
	key, _, whole := p.choose(keys)
	return Table{OID: p.OID, Schema: p.Schema, Name: p.Name, Key: key, Configured: slices.Clone(keys), Whole: whole,
		Estimate: p.Estimate, Partitioned: p.Partitioned}
}

// choose returns the key that identifies rows, its index, and whether the table can only be read whole.
func (p Published) choose(keys []string) (key []string, keyIndex *index, whole bool) {
	// A deferrable key does not identify a row within a transaction, so a configured one is better.
	if x := p.identityIndex(); p.Key != nil && (x == nil || x.Immediate || len(keys) == 0) {
		return p.Key, x, !p.ordered
	}
	if len(keys) == 0 {
		return nil, nil, true
	}
	for i := range p.indexes {
		x := &p.indexes[i]
		if x.NotNull && x.Ordered && sameSet(x.Columns, keys) {
			return x.Columns, x, false
		}
	}
	if p.Key != nil {
		return p.Key, p.identityIndex(), !p.ordered
	}
	return keys, nil, true
}

// identityIndex returns the index of Key.
func (p Published) identityIndex() *index {
	for i := range p.indexes {
		x := &p.indexes[i]
		switch p.Identity {
		case replication.IdentityIndex:
			if x.Replica && x.Immediate {
				return x
			}
		case replication.IdentityDefault:
			if x.Primary && x.Immediate {
				return x
			}
		default:
			if x.Primary {
				return x
			}
		}
	}
	return nil
}

// index is a valid, non-partial unique index on plain columns.
type index struct {
	OID       uint32   `json:"oid"`
	Primary   bool     `json:"primary"`
	Replica   bool     `json:"replica"` // REPLICA IDENTITY USING INDEX names it
	Immediate bool     `json:"immediate"`
	Columns   []string `json:"columns"` // in the index's order
	NotNull   bool     `json:"notnull"` // no row has NULL in any of them
	// Ordered means that the index uses the default order of its column types, all ascending or all descending.
	Ordered bool `json:"ordered"`
}

// row is a published table as returned by publishedSQL.
type row struct {
	OID       uint32  `json:"oid"`
	Schema    string  `json:"schema"`
	Name      string  `json:"name"`
	Kind      string  `json:"kind"`
	Identity  string  `json:"identity"`
	Attrs     *string `json:"attrs"` // numbers of the column list; null without one
	Generated bool    `json:"generated"`
	Updates   bool    `json:"updates"` // every publication of the table sends its updates
	Filter    *string `json:"filter"`
	Estimate  float64 `json:"estimate"`
	Indexes   []index `json:"indexes"`

	MayCompress bool `json:"may_compress"`
}

func (r *row) published() (Published, error) {
	if r.Identity == "" {
		return Published{}, fmt.Errorf("relreplident of %s.%s is empty", r.Schema, r.Name)
	}
	p := Published{
		OID: r.OID, Schema: r.Schema, Name: r.Name, Partitioned: r.Kind == "p",
		Identity: replication.ReplicaIdentity(r.Identity[0]),
		Estimate: int64(r.Estimate), indexes: r.Indexes,
	}
	for _, x := range r.Indexes {
		if x.Primary {
			p.PrimaryKey = x.Columns
		}
	}
	if x := p.identityIndex(); x != nil {
		// REPLICA IDENTITY USING INDEX accepts a NOT NULL that is not validated, and a range of keys passes over NULL.
		p.Key, p.ordered = x.Columns, x.Ordered && x.NotNull
	}
	return p, nil
}

// Tables returns each published table once, under the name that the stream uses. They are sorted by schema and name.
// It runs one read-only query.
func Tables(ctx context.Context, conn *pgx.Conn, publications []string) ([]Published, error) {
	return listPublished(ctx, conn, publications, ` SELECT pg_catalog.row_to_json(tables)::text FROM tables`,
		func(result pgx.CollectableRow) (Published, error) {
			var r row
			if err := json.Unmarshal(result.RawValues()[0], &r); err != nil {
				return Published{}, err
			}
			return r.published()
		})
}

// Names is like Tables, but sets only OID, Schema and Name. It is several times faster.
func Names(ctx context.Context, conn *pgx.Conn, publications []string) ([]Published, error) {
	return listPublished(ctx, conn, publications, `
SELECT r.oid, n.nspname::text, r.relname::text
  FROM published p JOIN pg_catalog.pg_class r ON r.oid = p.oid
  JOIN pg_catalog.pg_namespace n ON n.oid = r.relnamespace`,
		func(result pgx.CollectableRow) (p Published, err error) {
			err = result.Scan(&p.OID, &p.Schema, &p.Name)
			return p, err
		})
}

// listPublished runs a query that continues publishedSQL. It sorts the tables itself, so that it can decode the first
// rows while the server computes the others.
func listPublished(
	ctx context.Context, conn *pgx.Conn, publications []string, query string, decode pgx.RowToFunc[Published],
) ([]Published, error) {
	query = publishedSQL(replication.ServerMajor(conn.PgConn()), publications, allTables) + query
	tables, err := postgres.Relist(ctx, conn, decode, query)
	if err != nil {
		return nil, fmt.Errorf("list published tables: %w", err)
	}
	slices.SortFunc(tables, func(a, b Published) int {
		return cmp.Or(cmp.Compare(a.Schema, b.Schema), cmp.Compare(a.Name, b.Name))
	})
	return tables, nil
}

// The tables that publishedSQL covers. The parameter is an OID.
const allTables, oneTable = "", " AND c.oid = $1"

// publishedSQL returns a WITH clause that ends with "tables": one row per table that is published under its own
// name. restrict is allTables or oneTable.
//
// It follows the rules of pgoutput (get_rel_sync_entry):
//   - A table is in a publication that is FOR ALL TABLES, or that lists the table, an ancestor, or the schema of
//     either. From PostgreSQL 19 on, FOR ALL TABLES may except a table with all its partitions.
//   - If it is published through an ancestor and via the root, the ancestor is sent instead.
//   - A partitioned table is only sent under its own name by a publication that publishes via the root.
//   - The column list and row filter are those of the table that is sent. They do not apply if the publication
//     covers the schema or all tables.
//   - One publication without a filter is enough to send all rows.
//
// OFFSET 0 keeps a lookup from becoming a join, for which the planner would scan a whole catalog with every chunk.
// No two lists of tables are joined. With outdated statistics, the planner would scan one for each row of the other.
func publishedSQL(major int, publications []string, restrict string) string {
	names := make([]string, len(publications))
	for i, p := range publications {
		names[i] = Literal(p)
	}
	if len(names) == 0 {
		names = []string{"NULL"}
	}
	generated, attrs, filter, schemas, inSchema := "false", "NULL::text", "NULL::text", "", "false"
	if major >= 15 {
		attrs, filter = "pr.prattrs::text", "pg_catalog.pg_get_expr(pr.prqual, pr.prrelid)"
		schemas = "LEFT JOIN pg_catalog.pg_publication_namespace pn ON pn.pnpubid = p.oid AND pn.pnnspid = " +
			"l.relnamespace"
		inSchema = "pn.oid IS NOT NULL"
	}
	if major >= 18 {
		generated = "p.pubgencols = 's'"
	}
	excepted := "false"
	if major >= 19 {
		excepted = `EXISTS (SELECT FROM pg_catalog.pg_publication_rel x WHERE x.prpubid = p.oid AND x.prexcept
          AND x.prrelid = coalesce(pg_catalog.pg_partition_root(l.oid)::oid, l.oid) OFFSET 0)`
	}
	return `
WITH rel AS MATERIALIZED (
  SELECT c.oid, c.relnamespace, c.relkind, c.relispartition
    FROM pg_catalog.pg_class c
   WHERE c.relkind IN ('r', 'p') AND c.relpersistence = 'p' AND c.oid >= 16384` + restrict + `
), line AS (
  SELECT oid, relkind, oid AS ancestor, relnamespace FROM rel
  UNION ALL
  SELECT r.oid, r.relkind, a.relid, c.relnamespace
    FROM rel r CROSS JOIN LATERAL pg_catalog.pg_partition_ancestors(r.oid) a
   CROSS JOIN LATERAL (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = a.relid OFFSET 0) c
   WHERE r.relispartition AND a.relid <> r.oid
), named AS (
  SELECT p.* FROM pg_catalog.pg_publication p WHERE p.pubname IN (` + strings.Join(names, ", ") + `)
), pub AS (
  SELECT l.oid, l.relkind, l.ancestor, p.oid AS pub, p.pubviaroot AS viaroot, ` + generated + ` AS gen,
         p.pubupdate AS updates, p.puballtables OR ` + inSchema + ` AS wide, ` + attrs + ` AS attrs, ` + filter + ` AS filter
    FROM line l CROSS JOIN named p
    LEFT JOIN LATERAL (SELECT * FROM pg_catalog.pg_publication_rel
                        WHERE prrelid = l.ancestor AND prpubid = p.oid OFFSET 0) pr ON true ` + schemas + `
   WHERE CASE WHEN p.puballtables THEN NOT ` + excepted + ` ELSE pr.oid IS NOT NULL OR ` + inSchema + ` END
), taken AS (
  SELECT oid, pub, bool_or(gen) AS gen, bool_and(updates) AS updates,
         max(attrs) FILTER (WHERE ancestor = oid AND NOT wide) AS attrs,
         max(filter) FILTER (WHERE ancestor = oid AND NOT wide) AS filter
    FROM (SELECT *, bool_or(ancestor <> oid AND viaroot) OVER (PARTITION BY oid) AS via_ancestor FROM pub) p
   WHERE (relkind = 'r' OR viaroot AND ancestor = oid) AND NOT via_ancestor
   GROUP BY oid, pub
), published AS (
  SELECT oid, bool_or(gen) AS gen, bool_and(updates) AS updates, max(attrs) AS attrs,
         CASE WHEN bool_and(filter IS NOT NULL) THEN string_agg(DISTINCT '(' || filter || ')', ' OR ') END AS filter
    FROM taken GROUP BY oid
), tables AS (
  SELECT r.oid::int8, n.nspname AS schema, r.relname AS name, r.relkind::text AS kind, r.relreplident::text AS identity,
         p.attrs, p.updates, p.gen AS generated, p.filter, CASE WHEN r.relkind = 'r' THEN r.reltuples ELSE (
              SELECT coalesce(sum(l.reltuples) FILTER (WHERE l.reltuples >= 0), -1)
                FROM ` + replication.PartitionTreeSQL("r.oid") + ` t
                JOIN pg_catalog.pg_class l ON l.oid = t.relid WHERE t.isleaf) END AS estimate,
         (SELECT json_agg(x ORDER BY x.oid) FROM (` + indexesSQL + `) x) AS indexes,
         ` + mayCompressSQL + ` AS may_compress
    FROM published p
    JOIN pg_catalog.pg_class r ON r.oid = p.oid
    JOIN pg_catalog.pg_namespace n ON n.oid = r.relnamespace
)`
}

// indexesSQL selects the fields of index for the table r.
var indexesSQL = `
  SELECT i.indexrelid::int8 AS oid, i.indisprimary AS primary, i.indisreplident AS replica,
         i.indimmediate AS immediate, array_agg(a.attname ORDER BY k.n) AS columns, bool_and(a.notnull) AS notnull,
         bool_and(k.class IN (SELECT oid FROM pg_catalog.pg_opclass WHERE opcdefault AND opcmethod = 403))
           AND min(k.option & 1) = max(k.option & 1) AS ordered
    FROM pg_catalog.pg_index i
   CROSS JOIN LATERAL unnest(i.indkey::int2[], i.indclass::oid[], i.indoption::int2[])
     WITH ORDINALITY AS k(attnum, class, option, n)
   CROSS JOIN LATERAL (SELECT attname, ` + catalogsql.HasNoNull("a") + ` AS notnull FROM pg_catalog.pg_attribute a
                        WHERE attrelid = i.indrelid AND attnum = k.attnum OFFSET 0) a
   WHERE i.indrelid = r.oid AND i.indisunique AND i.indisvalid AND i.indpred IS NULL AND i.indexprs IS NULL
     AND k.n <= i.indnkeyatts
   GROUP BY 1, 2, 3, 4`

// Literal quotes s as a SQL escape string, which does not depend on standard_conforming_strings.
func Literal(s string) string { return quoting.SQLString(s) }
