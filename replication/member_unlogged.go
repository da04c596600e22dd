package replication

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/postgres"
)

// unloggedSQL continues the WITH list of membersSQL. It lists the unlogged leaves of each partitioned table.
const unloggedSQL = `
unlogged AS (
  SELECT a.relid::oid AS oid, array_agg(c.oid ORDER BY c.oid) AS list
    FROM pg_catalog.pg_class c, pg_catalog.pg_partition_ancestors(c.oid) a
   WHERE c.relpersistence = 'u' AND c.relkind = 'r' AND c.relispartition GROUP BY 1
)`

// wasSetLogged reports whether SET LOGGED may have run on a table or one of its partitions since an earlier poll.
//
// A rewriting ALTER TABLE creates a TOAST table and links it in one transaction (cluster.c, swap_relation_files).
// TRUNCATE, VACUUM FULL and CLUSTER keep the TOAST table, and pg_repack uses two transactions. Rewrites that alter a
// column or precede the ATTACH do not count. A table without a TOAST table leaves no such trace.
func wasSetLogged(
	ctx context.Context, conn *pgx.Conn, oid uint32, before checkpoint.CatalogPoll,
) (found bool, err error) {
	err = postgres.QueryRow(ctx, conn, `
WITH RECURSIVE tree (oid, attached) AS (
  SELECT $1::oid, 2147483647
   UNION ALL
  SELECT i.inhrelid, least(t.attached, age(i.xmin))
    FROM tree t JOIN pg_catalog.pg_inherits i ON i.inhparent = t.oid
    JOIN pg_catalog.pg_class c ON c.oid = i.inhrelid AND c.relispartition
)
SELECT EXISTS (
  SELECT FROM tree t
    JOIN pg_catalog.pg_class c ON c.oid = t.oid AND c.relpersistence = 'p' AND c.relfilenode <> c.oid
    JOIN pg_catalog.pg_attribute toast ON toast.attrelid = c.reltoastrelid AND toast.attnum = 1
    JOIN pg_catalog.pg_depend d ON d.classid = c.tableoid AND d.objid = c.reltoastrelid AND d.xmin = toast.xmin
   WHERE age(d.xmin) BETWEEN 0 AND age($2::text::xid) AND t.attached NOT BETWEEN 0 AND age(d.xmin)
     AND NOT EXISTS (SELECT FROM pg_catalog.pg_attribute a WHERE a.attrelid = c.oid AND a.xmin = d.xmin)
     AND NOT EXISTS (SELECT FROM pg_catalog.pg_publication_rel r
                      WHERE r.prrelid = c.oid AND age(r.xmin) NOT BETWEEN 0 AND age(d.xmin)))`,
		oid, fmt.Sprint(uint32(before.Horizon))).Scan(&found)
	if err != nil {
		return false, fmt.Errorf("check whether table %d was unlogged: %w", oid, err)
	}
	return found, nil
}

// mayBeSetLogged is wasSetLogged for an outbox table or its partitions, if they have no TOAST table. It reports whether
// a new file may hold events, and no row shows that it comes from VACUUM FULL or CLUSTER. An ordinary table is compared
// with its topic instead.
func mayBeSetLogged(ctx context.Context, conn *pgx.Conn, oid uint32, before checkpoint.CatalogPoll) (bool, error) {
	horizon := uint32(before.Horizon)
	var leaves []uint32
	err := postgres.QueryRow(ctx, conn, `
SELECT array_agg(c.oid) FROM pg_catalog.pg_class c
 WHERE c.oid IN (SELECT $1::oid UNION SELECT relid::oid FROM `+PartitionTreeSQL("$1::oid")+` t)
   AND c.relkind = 'r' AND c.relpersistence = 'p' AND c.reltoastrelid = 0 AND c.relfilenode <> c.oid
   AND `+sinceSQL(catalogsql.FileXID, "$2")+`
   AND NOT EXISTS (SELECT FROM pg_catalog.pg_inherits i WHERE i.inhrelid = c.oid AND `+sinceSQL("i.xmin", "$2")+`)
   AND NOT EXISTS (SELECT FROM pg_catalog.pg_publication_rel r WHERE r.prrelid = c.oid)`,
		oid, fmt.Sprint(horizon)).Scan(&leaves)
	if err != nil {
		return false, fmt.Errorf("find the new files of table %d: %w", oid, err)
	}
	for _, leaf := range leaves {
		f, err := ReadNewFile(ctx, conn, leaf)
		if err != nil {
			return false, err
		}
		hasOldRow := f.OldestRow != 0 && int32(f.OldestRow-horizon) < 0
		if f.Pages && !f.Altered && !hasOldRow {
			return true, nil
		}
	}
	return false, nil
}
