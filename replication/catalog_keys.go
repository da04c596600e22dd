package replication

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/postgres"
)

// UniqueIndex is a unique index on plain columns.
type UniqueIndex struct {
	Table      uint32
	Columns    []string
	Deferrable bool
}

// DeferrableIndexes returns all unique indexes of the tables that have a deferrable one.
func DeferrableIndexes(ctx context.Context, conn *pgx.Conn) (map[uint32][]UniqueIndex, error) {
	rows := postgres.Query(ctx, conn, `
SELECT i.indrelid, ARRAY(SELECT a.attname::text FROM pg_catalog.pg_attribute a
                          WHERE a.attrelid = i.indrelid AND array_position(i.indkey, a.attnum) < i.indnkeyatts),
       NOT i.indimmediate
  FROM pg_catalog.pg_index i
 WHERE i.indisunique AND i.indisvalid AND i.indpred IS NULL AND i.indexprs IS NULL
   AND i.indrelid IN (SELECT indrelid FROM pg_catalog.pg_index WHERE NOT indimmediate)`)
	list, err := pgx.CollectRows(rows, pgx.RowToStructByPos[UniqueIndex])
	if err != nil {
		return nil, fmt.Errorf("read deferrable constraints: %w", err)
	}
	byTable := map[uint32][]UniqueIndex{}
	for _, x := range list {
		byTable[x.Table] = append(byTable[x.Table], x)
	}
	return byTable, nil
}

// GeneratedIdentities returns the tables whose replica identity is an index with a generated column.
func GeneratedIdentities(ctx context.Context, conn *pgx.Conn) (tables []uint32, err error) {
	err = postgres.QueryRow(ctx, conn, `
SELECT coalesce(array_agg(DISTINCT c.oid), '{}')
  FROM pg_catalog.pg_index i JOIN pg_catalog.pg_class c ON c.oid = i.indrelid
  JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND array_position(i.indkey, a.attnum) < i.indnkeyatts
 WHERE a.attgenerated <> '' AND `+catalogsql.IdentityIndex("c")).Scan(&tables)
	if err != nil {
		return nil, fmt.Errorf("read generated key columns: %w", err)
	}
	return tables, nil
}
