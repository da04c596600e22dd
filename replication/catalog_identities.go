package replication

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/postgres"
)

// PostgreSQL labels an old row with the replica identity of the published table, but fills it according to the
// partition's. Partitions do not inherit the identity. So a null in the old row of a partitioned table may be a
// value that was not logged.

// LeafLookup returns the columns of the unique indexes of a table's partitions. Only these can be part of a replica
// identity other than FULL. It returns nil if the table is not partitioned.
type LeafLookup func(oid uint32) ([]string, error)

// leafColumns sets Relation.Identifying. It is only needed under FULL: otherwise a column that a partition did not
// log is evident from the row.
func (d *Decoder) leafColumns(rel *Relation) error {
	if d.leaves == nil || rel.Identity != IdentityFull {
		return nil
	}
	names, err := d.leaves(rel.OID)
	if err != nil {
		return fmt.Errorf("look up the replica identities of the partitions of %s.%s: %w", rel.Schema, rel.Name, err)
	}
	if names == nil {
		return nil
	}
	rel.Identifying = make([]bool, len(rel.Columns))
	for i, c := range rel.Columns {
		rel.Identifying[i] = slices.Contains(names, c.Name)
	}
	return nil
}

// markUnknown sets the nulls of an old row to ValueUnchanged if they may be values that were not logged.
//
// It relies on two facts:
//  1. A column of a primary key or replica identity index is never null. A null there proves that the partition has
//     a different identity.
//  2. A value in a column that cannot be part of such an identity proves that the whole row was logged. Its nulls
//     are real.
func (r *Relation) markUnknown(old Tuple, onlyKey bool) {
	if r.Identifying == nil && !onlyKey {
		return
	}
	whole, mismatch := r.Identifying == nil, false
	for i := range old {
		null := old[i].Kind == ValueNull
		switch {
		case onlyKey:
			mismatch = mismatch || null && r.Columns[i].Identity
		default:
			mismatch = mismatch || null && slices.Contains(r.PrimaryKey, i)
			whole = whole || !null && !r.Identifying[i]
		}
	}
	if whole && !mismatch {
		return
	}
	for i := range old {
		if old[i].Kind == ValueNull {
			old[i].Kind = ValueUnchanged
		}
	}
}

var leafColumnsSQL = `
SELECT f.oid, f.relkind = 'p', coalesce(array_agg(DISTINCT a.attname::text) FILTER (WHERE a.attname IS NOT NULL), '{}')
  FROM pg_catalog.pg_class f
  LEFT JOIN LATERAL ` + PartitionTreeSQL("CASE f.relkind WHEN 'p' THEN f.oid END") + ` t ON t.isleaf
  LEFT JOIN pg_catalog.pg_index i ON i.indrelid = t.relid AND i.indisunique AND i.indimmediate AND i.indpred IS NULL
  LEFT JOIN pg_catalog.pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = ANY (i.indkey)
 WHERE f.relkind IN ('r', 'p') AND f.oid >= 16384 AND %s
 GROUP BY 1, 2`

// LeafColumns reads the results for LeafLookup, by table. It covers all tables with REPLICA IDENTITY FULL, or only
// oid if that is not 0. That table may have had FULL only at the time that the stream is sending.
func LeafColumns(ctx context.Context, conn *pgx.Conn, oid uint32) (map[uint32][]string, error) {
	which, args := "f.relreplident = 'f'", []any{}
	if oid != 0 {
		which, args = "f.oid = $1", []any{oid}
	}
	rows := postgres.Query(ctx, conn, fmt.Sprintf(leafColumnsSQL, which), args...)
	leaves := map[uint32][]string{}
	var (
		table       uint32
		partitioned bool
		columns     []string
	)
	_, err := pgx.ForEachRow(rows, []any{&table, &partitioned, &columns}, func() error {
		leaves[table] = nil
		if partitioned {
			leaves[table] = append([]string{}, columns...)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the unique indexes of partitions: %w", err)
	}
	return leaves, nil
}

// LeafIdentity is the replica identity of a partition.
type LeafIdentity struct {
	Root     uint32 // the partitioned table that is published
	Schema   string
	Name     string
	Identity ReplicaIdentity
	Columns  []string    // of the identity; not used under FULL, none under NOTHING
	Indexes  []LeafIndex // that could be the identity
}

// LeafIndex is an index that can be a replica identity.
type LeafIndex struct {
	Name    string   `json:"name"`
	Primary bool     `json:"primary"`
	Columns []string `json:"columns"`
}

// leafIdentitiesSQL looks up the indexes of each partition. A list of all would be searched once for each.
var leafIdentitiesSQL = `
SELECT root, n.nspname::text, l.relname::text, l.relreplident::text,
       coalesce(found.identity, '{}'), coalesce(found.indexes, '[]')
  FROM unnest($1::oid[]) root CROSS JOIN LATERAL ` + PartitionTreeSQL("root") + ` t
  JOIN pg_catalog.pg_class l ON l.oid = t.relid AND l.relkind = 'r'
  JOIN pg_catalog.pg_namespace n ON n.oid = l.relnamespace, LATERAL (
       SELECT max(k.columns) FILTER (WHERE ` + catalogsql.IdentityIndex("l") + `) AS identity,
              jsonb_agg(jsonb_build_object('name', x.relname, 'primary', i.indisprimary, 'columns', k.columns)
                        ORDER BY i.indisprimary DESC, x.relname) FILTER (WHERE k.has_no_null) AS indexes
         FROM pg_catalog.pg_index i JOIN pg_catalog.pg_class x ON x.oid = i.indexrelid, LATERAL (
              SELECT array_agg(a.attname::text ORDER BY a.attnum) AS columns,
                     bool_and(` + catalogsql.HasNoNull("a") + `) AS has_no_null
                FROM pg_catalog.pg_attribute a
               WHERE a.attrelid = i.indrelid AND a.attnum > 0 AND array_position(i.indkey, a.attnum) < i.indnkeyatts) k
        WHERE i.indrelid = l.oid AND ` + catalogsql.UniqueIndex + ` AND i.indexprs IS NULL) found
 ORDER BY 1, 2, 3`

// LeafIdentities reads the replica identities of the partitions of these tables.
func LeafIdentities(ctx context.Context, conn *pgx.Conn, roots []uint32) ([]LeafIdentity, error) {
	rows := postgres.Query(ctx, conn, leafIdentitiesSQL, roots)
	leaves, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (l LeafIdentity, err error) {
		var identity string
		if err := row.Scan(&l.Root, &l.Schema, &l.Name, &identity, &l.Columns, &l.Indexes); err != nil {
			return l, err
		}
		l.Identity = ReplicaIdentity(identity[0])
		return l, nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the replica identities of partitions: %w", err)
	}
	return leaves, nil
}

// CheckPartitionIdentities returns a *checkpoint.Refusal, by OID, for each table with a partition whose old rows
// lack a column of the record key. keys holds the record key columns by table OID. It is pure. Table.Updatable
// covers partitions without any replica identity.
func CheckPartitionIdentities(leaves []LeafIdentity, keys map[uint32][]string) map[uint32]error {
	refused := map[uint32]error{}
	fixes := map[uint32][]string{}
	found := map[uint32][]string{}
	changes := map[uint32]checkpoint.ServerChange{}
	for _, l := range leaves {
		key := keys[l.Root]
		if l.Identity == IdentityFull || len(l.Columns) == 0 || containsAll(l.Columns, key) {
			continue
		}
		found[l.Root] = append(found[l.Root], fmt.Sprintf("partition %s.%s is identified by %s",
			l.Schema, l.Name, strings.Join(l.Columns, ", ")))
		identity := l.identityWith(key)
		if identity == "" {
			identity, changes[l.Root] = "FULL", checkpoint.ServerChange{Effect: advise.SetsFull}
		}
		fixes[l.Root] = append(fixes[l.Root], "ALTER TABLE "+quoting.SQLName(l.Schema, l.Name)+" REPLICA IDENTITY "+identity)
	}
	for root, partitions := range found {
		what := strings.Join(partitions[:min(len(partitions), shownNames)], "; ")
		if more := len(partitions) - shownNames; more > 0 {
			what += fmt.Sprintf("; and %d more", more)
		}
		refused[root] = advise.With(advise.WithChange(&checkpoint.Refusal{
			What: fmt.Sprintf("%s, and its records have the key %s", what, strings.Join(keys[root], ", ")),
			Risk: "deletes and key changes in that partition would lack the record key",
		}, changes[root]), fixes[root]...)
	}
	return refused
}

// identityWith returns the replica identity with which old rows of l include the key columns, or "" if no index does.
func (l LeafIdentity) identityWith(key []string) string {
	for _, index := range l.Indexes {
		switch {
		case !containsAll(index.Columns, key):
		case index.Primary:
			return "DEFAULT"
		default:
			return "USING INDEX " + quote(index.Name)
		}
	}
	return ""
}

func containsAll[T comparable](list, part []T) bool {
	return !slices.ContainsFunc(part, func(s T) bool { return !slices.Contains(list, s) })
}

// AddPrimaryKey returns the statement that adds a primary key on these columns.
func AddPrimaryKey(schema, table string, columns []string) string {
	list := make([]string, len(columns))
	for i, name := range columns {
		list[i] = quote(name)
	}
	return fmt.Sprintf("ALTER TABLE %s ADD PRIMARY KEY (%s)",
		quoting.SQLName(schema, table), strings.Join(list, ", "))
}
