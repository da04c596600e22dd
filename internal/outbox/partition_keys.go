package outbox

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lookup"
)

// partitionColumnsSQL lists the columns by which a table is partitioned, at any level. An expression has no name.
var partitionColumnsSQL = `
SELECT array_agg(DISTINCT coalesce(a.attname::text, ''))
  FROM ` + replication.PartitionTreeSQL("$1::oid") + ` t JOIN pg_catalog.pg_partitioned_table p ON p.partrelid = t.relid
 CROSS JOIN unnest(p.partattrs::int2[]) number
  LEFT JOIN pg_catalog.pg_attribute a ON a.attrelid = t.relid AND a.attnum = number`

// partitionsKey is what is known about a primary key that only the partitions have. Two of them can have the same
// value, and a read would take those rows for one.
type partitionsKey struct {
	rest  []string // the columns that make it unique in the table; nil if there are none
	drawn bool     // it is a uuid, or has a default, so that equal values are not to be expected
}

// withPartitionsKey gives a table without a key the primary key of its partitions, if that can identify its rows.
func withPartitionsKey(
	ctx context.Context, conn *replication.Conn, rel *replication.Relation, facts replication.ColumnFacts,
) (_ *replication.Relation, k partitionsKey, err error) {
	if rel.PrimaryKey != nil || rel.Key() != nil {
		return rel, k, nil
	}
	keyed := *rel
	if keyed.PrimaryKey, err = lookup.PartitionsKey(ctx, conn, rel); err != nil || keyed.PrimaryKey == nil {
		return rel, k, err
	}
	if err := postgres.QueryTable(ctx, conn, partitionColumnsSQL, rel.OID).Scan(&k.rest); err != nil {
		return nil, k, fmt.Errorf("read the partition columns of %s.%s: %w", rel.Schema, rel.Name, err)
	}
	if slices.ContainsFunc(k.rest, func(name string) bool { return !slices.Contains(facts.NotNull, name) }) {
		k.rest = nil
	}
	if c := rel.Columns[keyed.PrimaryKey[0]]; len(keyed.PrimaryKey) == 1 {
		k.drawn = c.TypeOID == pgtype.UUIDOID || slices.Contains(facts.Filled, c.Name)
	}
	if k.rest == nil && !k.drawn {
		return rel, k, nil
	}
	return &keyed, k, nil
}

// extendKey makes the key of a table's partitions unique. Marks need that only if its values may repeat.
func (t *Table) extendKey(k partitionsKey) {
	o := &t.Order
	for _, name := range k.rest {
		if !slices.Contains(o.Primary, name) {
			o.Primary = append(slices.Clip(o.Primary), name)
		}
		if !slices.Contains(o.Columns, name) {
			o.Columns = append(o.Columns, name)
		}
	}
	if k.rest != nil && !k.drawn {
		t.keyWithoutIndex = o.Primary
	}
}
