package lookup

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// PartitionsKey returns the indexes of the columns that are the primary key of each partition of a table, or nil if
// they share none. pg_partman and pgslice leave the parent without a key, because it would need the partition column.
func PartitionsKey(ctx context.Context, conn *replication.Conn, rel *replication.Relation) (key []int, err error) {
	var names []string
	err = postgres.QueryTable(ctx, conn, `
SELECT CASE WHEN count(DISTINCT key) = 1 THEN min(key) END
  FROM (SELECT ARRAY(
          SELECT a.attname::text FROM pg_catalog.pg_index i JOIN pg_catalog.pg_attribute a ON a.attrelid = i.indrelid
           WHERE i.indrelid = t.relid AND i.indisprimary AND `+catalogsql.UniqueIndex+`
             AND array_position(i.indkey, a.attnum) < i.indnkeyatts ORDER BY 1) AS key
          FROM `+replication.PartitionTreeSQL("$1::oid")+` t WHERE t.isleaf) keys`, rel.OID).Scan(&names)
	if err != nil {
		return nil, fmt.Errorf("read the primary keys of the partitions of %s.%s: %w", rel.Schema, rel.Name, err)
	}
	for i, c := range rel.Columns {
		if slices.Contains(names, c.Name) {
			key = append(key, i)
		}
	}
	if len(key) < len(names) { // a generated column is not in the stream
		return nil, nil
	}
	return key, nil
}
