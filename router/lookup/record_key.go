package lookup

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// RecordKey returns the columns of a table's record keys, or nil if its records have none. configured is the table's
// entry in source.keys, own is the result of KeyNames, and implied that of replication.ImpliedKeys with types: debezium.
func RecordKey(configured, implied, own []string) []string {
	switch {
	case len(configured) > 0:
		return configured
	case replaces(implied, own):
		return implied
	case len(own) > 0:
		return own
	}
	return nil
}

// replaces reports whether another key can be used in place of a table's own. The old rows must have all its columns.
// They have only those of the table's own key, if it has one.
func replaces(other, own []string) bool {
	isAvailable := len(own) == 0 || subset(other, own)
	return len(other) > 0 && isAvailable
}

// KeyNames returns the names of the columns of rel.Key.
func KeyNames(rel *replication.Relation) (names []string) {
	for _, i := range rel.Key() {
		names = append(names, rel.Columns[i].Name)
	}
	return names
}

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
