package lineage

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// catalog holds all tables of a database, as one query saw them.
type catalog struct {
	tables     map[uint32]catalogTable
	viaRoot    bool // the publication has publish_via_partition_root
	walEnd     checkpoint.LSN
	oldestSlot checkpoint.LSN // no slot of the database sends anything before it
	claims     replication.Claims
}

type catalogTable struct {
	schema, name string
	parent       uint32 // 0 unless it is a partition
	inherits     string // see checkpoint.BoundTable
	partitioned  bool
	listed       bool // by the publication: itself, its schema, or all tables
}

// hasOwnName reports whether the stream sends the rows of a partition under the partition's name.
func (c catalog) hasOwnName(oid uint32) bool {
	for at := c.tables[oid].parent; at != 0; at = c.tables[at].parent {
		if c.tables[at].listed {
			return !c.viaRoot
		}
	}
	return c.tables[oid].listed
}

// root returns the top of a table's partition tree.
func (c catalog) root(oid uint32) uint32 {
	for c.tables[oid].parent != 0 {
		oid = c.tables[oid].parent
	}
	return oid
}

// parentSQL is the table that c is a partition of, or 0.
const parentSQL = `CASE WHEN c.relispartition
  THEN coalesce((SELECT min(inhparent::int8) FROM pg_catalog.pg_inherits WHERE inhrelid = c.oid), 0) ELSE 0 END::oid`

func readCatalog(ctx context.Context, conn *replication.Conn, rules Rules) (catalog, error) {
	inSchema := ""
	if replication.ServerMajor(conn.PgConn()) >= 15 {
		inSchema = ` OR c.relnamespace IN (
           SELECT pnnspid FROM pg_catalog.pg_publication_namespace WHERE pnpubid = (SELECT oid FROM p))`
	}
	query := `
WITH p AS (SELECT oid, puballtables, pubviaroot FROM pg_catalog.pg_publication WHERE pubname = $1)
SELECT c.oid, n.nspname::text, c.relname::text, ` + parentSQL + `, ` + inheritsSQL + `, c.relkind = 'p',
       ((SELECT puballtables FROM p) OR c.oid IN (
           SELECT prrelid FROM pg_catalog.pg_publication_rel WHERE prpubid = (SELECT oid FROM p))` + inSchema + `) IS TRUE,
       (SELECT pubviaroot FROM p) IS TRUE
  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
 WHERE c.relkind IN ('r', 'p') AND c.relpersistence <> 't' AND c.oid >= 16384`
	c := catalog{tables: map[uint32]catalogTable{}}
	var (
		oid uint32
		t   catalogTable
	)
	columns := []any{&oid, &t.schema, &t.name, &t.parent, &t.inherits, &t.partitioned, &t.listed, &c.viaRoot}
	err := postgres.Together(ctx, conn, func() error {
		if err := postgres.RelistEach(ctx, conn, columns, func() { c.tables[oid] = t }, query, rules.Publication); err != nil {
			return fmt.Errorf("read partition trees: %w", err)
		}
		return nil
	}, func() (err error) {
		c.walEnd, c.oldestSlot, err = ReadWAL(ctx, conn) // second, so that walEnd follows every drop that the list shows
		return err
	}, func() (err error) {
		c.claims, err = replication.ReadClaims(ctx, conn, rules.Self)
		return err
	})
	return c, err
}

// ReadWAL returns the end of the WAL, and the LSN before which no slot of the database sends anything.
func ReadWAL(ctx context.Context, conn *replication.Conn) (end, oldestSlot checkpoint.LSN, err error) {
	err = postgres.QueryRow(ctx, conn, catalogsql.WALEndQuery+`, (SELECT coalesce(min(confirmed_flush_lsn), '0/0')::text
  FROM pg_catalog.pg_replication_slots WHERE database = current_database())`).
		Scan(catalogsql.Parsed(&end, checkpoint.ParseLSN), catalogsql.Parsed(&oldestSlot, checkpoint.ParseLSN))
	if err != nil {
		return 0, 0, fmt.Errorf("read the range of retained WAL: %w", err)
	}
	return end, oldestSlot, nil
}

// readTable returns the name and the parents of a table. The name is empty if it does not exist.
func readTable(ctx context.Context, conn *replication.Conn, oid uint32) (t catalogTable, err error) {
	const query = `SELECT ` + parentSQL + `, ` + inheritsSQL + `,
       coalesce(n.nspname::text, ''), coalesce(c.relname::text, '')
  FROM (SELECT) one LEFT JOIN pg_catalog.pg_class c ON c.oid = $1
  LEFT JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace`
	err = postgres.QueryRow(ctx, conn, query, oid).Scan(&t.parent, &t.inherits, &t.schema, &t.name)
	if err != nil {
		return t, fmt.Errorf("read the parent of table %d: %w", oid, err)
	}
	return t, nil
}
