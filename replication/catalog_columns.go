package replication

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/postgres"
)

// UnsentColumns returns the columns of a table that are not in the stream: those outside the publication's column
// list, and generated columns that are not published.
//
// Pass "" for a managed publication, which may not exist yet. It has no column list, and includes stored generated
// columns from PostgreSQL 18 on.
func UnsentColumns(ctx context.Context, conn *pgx.Conn, oid uint32, publication string) (columns []string, err error) {
	// prattrs exists from PostgreSQL 15 on, and pubgencols from 18 on. The JSON form of prattrs varies, but is
	// always a list of numbers.
	err = postgres.QueryTable(ctx, conn, `
SELECT coalesce(array_agg(a.attname::text ORDER BY a.attnum), '{}')
  FROM pg_catalog.pg_attribute a
  LEFT JOIN (SELECT to_jsonb(r) ->> 'prattrs' AS attrs, to_jsonb(pub) ->> 'pubgencols' AS gencols
               FROM pg_catalog.pg_publication pub
               LEFT JOIN pg_catalog.pg_publication_rel r ON r.prpubid = pub.oid AND r.prrelid = $1::oid
              WHERE pub.pubname = $2::text) p ON true
 WHERE a.attrelid = $1::oid AND a.attnum > 0 AND NOT a.attisdropped
   AND CASE WHEN p.attrs IS NOT NULL THEN p.attrs !~ ('(^|[^0-9])' || a.attnum || '([^0-9]|$)')
            WHEN a.attgenerated = 's' AND $2::text = '' THEN current_setting('server_version_num')::int < 180000
            WHEN a.attgenerated = 's' AND p.gencols = 's' THEN false
            ELSE a.attgenerated <> '' END`, oid, publication).Scan(&columns)
	if err != nil {
		return nil, fmt.Errorf("read published columns: %w", err)
	}
	return columns, nil
}

// NumberedTable is a table with its columns by attnum, which a rename does not change.
type NumberedTable struct {
	OID          uint32
	Schema, Name string
	Columns      map[int16]string // without dropped columns
	Partitioned  bool
}

// String returns schema.table, unquoted.
func (t NumberedTable) String() string { return t.Schema + "." + t.Name }

// NumberedColumns reads the tables that have one of the names, schema.table, or one of the OIDs.
func NumberedColumns(ctx context.Context, conn *pgx.Conn, names []string, oids []uint32) ([]NumberedTable, error) {
	if len(names) == 0 { // a poll asks in both ways, and postgres.Relist keeps one result for each text
		return numberedTables(ctx, conn, `c.oid = ANY ($1)`, oids)
	}
	return numberedTables(ctx, conn, `c.oid = ANY ($2) OR n.nspname || '.' || c.relname = ANY ($1)`, names, oids)
}

func numberedTables(ctx context.Context, conn *pgx.Conn, condition string, args ...any) ([]NumberedTable, error) {
	// Both aggregates get the rows in the same order, and any order will do. A sort would double the time.
	query := `
SELECT c.oid, n.nspname::text, c.relname::text, c.relkind = 'p', a.numbers, a.names
  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace, LATERAL (
       SELECT array_agg(attnum), array_agg(attname::text) FROM pg_catalog.pg_attribute
        WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped HAVING count(*) > 0) a (numbers, names)
 WHERE c.relkind IN ('r', 'p') AND (` + condition + `)`
	tables, err := postgres.Relist(ctx, conn, func(row pgx.CollectableRow) (t NumberedTable, err error) {
		var (
			numbers []int16
			columns []string
		)
		if err := row.Scan(&t.OID, &t.Schema, &t.Name, &t.Partitioned, &numbers, &columns); err != nil {
			return t, err
		}
		t.Columns = make(map[int16]string, len(numbers))
		for i, n := range numbers {
			t.Columns[n] = columns[i]
		}
		return t, nil
	}, query, args...)
	if err != nil {
		return nil, fmt.Errorf("read the columns of tables: %w", err)
	}
	slices.SortFunc(tables, func(a, b NumberedTable) int { return cmp.Compare(a.OID, b.OID) })
	return tables, nil
}

// Attribute is a current or dropped column of a table.
type Attribute struct {
	Name    string // empty if dropped
	Dropped bool
	// Unsent means that the stream may lack it, because it is generated or outside a publication's column list.
	Unsent bool
	// Changed is the last transaction that added, altered or dropped it.
	Changed checkpoint.XID
	// GeneratedFrom holds the numbers of the columns from which it is computed.
	GeneratedFrom []int16
}

// Attributes returns all columns that a table ever had, in the order of their numbers. A dropped table has none.
func Attributes(ctx context.Context, conn *pgx.Conn, oid uint32) ([]Attribute, error) {
	// prattrs exists from PostgreSQL 15 on; see UnsentColumns.
	rows := postgres.Query(ctx, conn, `
SELECT CASE WHEN a.attisdropped THEN '' ELSE a.attname::text END, a.attisdropped,
       a.attgenerated <> '' OR EXISTS (
         SELECT FROM pg_catalog.pg_publication_rel r
          WHERE r.prrelid = a.attrelid AND to_jsonb(r) ->> 'prattrs' !~ ('(^|[^0-9])' || a.attnum || '([^0-9]|$)')),
       greatest(next.xid - ((next.xid - a.xmin::text::int8) & 4294967295), 0), `+catalogsql.GeneratedFrom+`
  FROM pg_catalog.pg_attribute a,
       (SELECT pg_catalog.pg_snapshot_xmax(pg_catalog.pg_current_snapshot())::text::int8 AS xid) next
 WHERE a.attrelid = $1::oid AND a.attnum > 0 ORDER BY a.attnum`, oid)
	attributes, err := pgx.CollectRows(rows, pgx.RowToStructByPos[Attribute])
	if err != nil {
		return nil, fmt.Errorf("read the columns of table %d: %w", oid, err)
	}
	return attributes, nil
}
