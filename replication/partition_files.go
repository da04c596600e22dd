package replication

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/postgres"
)

// This file looks into the files of tables, to tell a compacted one from a truncated one.

const (
	// keptSample is how many rows are searched for one that is older than the file. VACUUM FULL and CLUSTER preserve
	// xmin, so nearly every row qualifies.
	keptSample = 10_000
	// A sample through an ancestor is also limited by pages, because the planner may not skip the other partitions. It
	// never skips hash partitions.
	samplePages, hashSamplePages = 64, 2
)

// sampleSQL returns a query for the xmins of a table's first rows, as column x. It has no rows if the role may read
// neither the table nor an ancestor. A grant on a partitioned table does not reach its partitions.
func sampleSQL(ctx context.Context, tx pgx.Tx, oid uint32) (string, error) {
	var (
		name, bounds   string
		direct, hashed bool
	)
	err := tx.QueryRow(ctx, `
WITH line (oid, depth) AS (
  SELECT $1::oid, 0::int8
   UNION ALL
  SELECT relid::oid, n FROM pg_partition_ancestors($1::oid) WITH ORDINALITY a (relid, n)
)
SELECT format('%I.%I', n.nspname, c.relname), c.oid = $1,
       coalesce(pg_get_partition_constraintdef(nullif($1, c.oid)), 'true'),
       EXISTS (SELECT FROM line a JOIN pg_partitioned_table p ON p.partrelid = a.oid AND p.partstrat = 'h')
  FROM line l JOIN pg_class c ON c.oid = l.oid JOIN pg_namespace n ON n.oid = c.relnamespace
 WHERE has_table_privilege(c.oid, 'SELECT') AND has_schema_privilege(n.oid, 'USAGE') AND NOT row_security_active(c.oid)
 ORDER BY l.depth LIMIT 1`, oid).Scan(&name, &direct, &bounds, &hashed)
	pages := samplePages
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return "SELECT NULL::xid AS x WHERE false", nil
	case err != nil:
		return "", err
	case direct:
		return fmt.Sprintf("SELECT xmin AS x FROM ONLY %s LIMIT %d", name, keptSample), nil
	case hashed:
		pages = hashSamplePages
	}
	return fmt.Sprintf("SELECT xmin AS x FROM %s WHERE tableoid = %d AND ctid < '(%d,0)' AND (%s) LIMIT %d",
		name, oid, pages, bounds, keptSample), nil
}

// emptyFilesSQL returns the files without pages, by table. It reads the size before the file's number, so a concurrent
// TRUNCATE cannot make the former file look empty. pg_relation_size would wait for a locked table.
const emptyFilesSQL = `
WITH candidate AS MATERIALIZED (
  SELECT oid FROM pg_class WHERE oid = ANY ($1::oid[]) AND relpages = 0
  EXCEPT SELECT relation FROM pg_locks WHERE mode = 'AccessExclusiveLock'
            AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
)
SELECT oid, coalesce(pg_relation_filenode(oid), 0) FROM candidate WHERE pg_relation_size(oid) = 0`

// markEmpty sets Part.Empty.
func markEmpty(ctx context.Context, conn *pgx.Conn, trees []PartitionTree) error {
	var oids []uint32
	leaves := map[uint32]*Part{}
	for _, tree := range trees {
		for i, part := range tree.Parts {
			if part.File != 0 {
				oids, leaves[part.OID] = append(oids, part.OID), &tree.Parts[i]
			}
		}
	}
	if len(oids) == 0 {
		return nil
	}
	err := inspect(ctx, conn, func(tx pgx.Tx) error {
		files, err := collectMap[uint32, uint32](postgres.Query(ctx, tx.Conn(), emptyFilesSQL, oids))
		for oid, file := range files {
			leaves[oid].Empty = leaves[oid].File == file
		}
		return err
	})
	if IsLocked(err) {
		return nil // Empty only spares a comparison
	}
	return err
}
