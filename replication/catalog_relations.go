package replication

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/postgres"
)

// OtherRelation is a table-like relation that cannot be captured under its own name.
type OtherRelation struct {
	OID          uint32
	Schema, Name string
	Kind         RelationKind
	Root         string // schema.table of a partition's root
	Unlogged     bool   // it holds rows whose changes are not in the WAL
}

// String returns schema.table, unquoted.
func (r OtherRelation) String() string { return r.Schema + "." + r.Name }

// RelationKind is the reason why a relation cannot be captured.
type RelationKind string

// The kinds.
const (
	KindUnlogged  RelationKind = "unlogged"
	KindTemporary RelationKind = "temporary"
	KindForeign   RelationKind = "foreign"
	KindView      RelationKind = "view"
	KindPartition RelationKind = "partition"
	KindExtension RelationKind = "extension" // a table that belongs to an extension
)

// OtherRelations lists the relations of the users' schemas that Tables leaves out.
func OtherRelations(ctx context.Context, conn *pgx.Conn) ([]OtherRelation, error) {
	list, err := postgres.Relist(ctx, conn, pgx.RowToStructByPos[OtherRelation], `
SELECT c.oid, CASE WHEN c.relpersistence = 't' THEN '' ELSE n.nspname END::text, c.relname::text,
       CASE WHEN c.relkind IN ('v', 'm') THEN 'view' WHEN c.relpersistence = 't' THEN 'temporary'
            WHEN c.relispartition THEN 'partition' WHEN c.relkind = 'f' THEN 'foreign'
            WHEN c.relpersistence = 'u' THEN 'unlogged' ELSE 'extension' END,
       coalesce((SELECT rn.nspname || '.' || r.relname FROM pg_catalog.pg_class r
         JOIN pg_catalog.pg_namespace rn ON rn.oid = r.relnamespace
                  WHERE c.relispartition AND r.oid = pg_catalog.pg_partition_root(c.oid)), ''),
       c.relkind = 'r' AND c.relpersistence = 'u'
  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
 WHERE c.oid >= 16384 AND c.relkind IN ('r', 'p', 'f', 'v', 'm')
   AND (c.relkind IN ('f', 'v', 'm') OR c.relispartition OR c.relpersistence <> 'p' OR EXISTS (
        SELECT FROM pg_catalog.pg_depend d
         WHERE d.classid = 'pg_catalog.pg_class'::pg_catalog.regclass AND d.objid = c.oid
           AND d.refclassid = 'pg_catalog.pg_extension'::pg_catalog.regclass AND d.deptype = 'e'))
   AND (n.nspname !~ '^pg_' AND n.nspname <> 'information_schema' OR n.nspname ~ '^pg_temp_')`)
	if err != nil {
		return nil, fmt.Errorf("list other relations: %w", err)
	}
	slices.SortFunc(list, func(a, b OtherRelation) int {
		return cmp.Or(cmp.Compare(a.Schema, b.Schema), cmp.Compare(a.Name, b.Name))
	})
	return list, nil
}

// LeavesWithoutIdentity returns, by root, partitions that have no replica identity the server accepts.
func LeavesWithoutIdentity(ctx context.Context, conn *pgx.Conn, roots []uint32) (map[uint32][]pgx.Identifier, error) {
	if len(roots) == 0 {
		return nil, nil
	}
	rows := postgres.Query(ctx, conn, `
SELECT root, n.nspname::text, l.relname::text
  FROM unnest($1::oid[]) AS root CROSS JOIN LATERAL `+PartitionTreeSQL("root")+` t
  JOIN pg_catalog.pg_class l ON l.oid = t.relid AND l.relkind = 'r'
  JOIN pg_catalog.pg_namespace n ON n.oid = l.relnamespace
 WHERE l.relreplident <> 'f' AND NOT EXISTS (SELECT FROM pg_catalog.pg_index i
   WHERE i.indrelid = l.oid AND `+catalogsql.UniqueIndex+`
     AND `+catalogsql.IdentityIndex("l")+`)
 ORDER BY 1, 2, 3`, roots)
	leaves := map[uint32][]pgx.Identifier{}
	var (
		root         uint32
		schema, name string
	)
	_, err := pgx.ForEachRow(rows, []any{&root, &schema, &name}, func() error {
		leaves[root] = append(leaves[root], pgx.Identifier{schema, name})
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the replica identities of partitions: %w", err)
	}
	return leaves, nil
}

// Access describes the current role's read access to a table.
type Access struct {
	Select      bool // on the whole table, which LOCK TABLE requires
	RowSecurity bool // policies hide rows
}

// ReadAccess returns the Access for each table, by OID.
func ReadAccess(ctx context.Context, conn *pgx.Conn, oids []uint32) (map[uint32]Access, error) {
	rows := postgres.Query(ctx, conn, `
SELECT c.oid, `+catalogsql.MaySelect("current_user")+`, pg_catalog.row_security_active(c.oid)
  FROM pg_catalog.pg_class c WHERE c.oid = ANY ($1)`, oids)
	access := make(map[uint32]Access, len(oids))
	var (
		oid uint32
		a   Access
	)
	_, err := pgx.ForEachRow(rows, []any{&oid, &a.Select, &a.RowSecurity}, func() error {
		access[oid] = a
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read privileges on tables: %w", err)
	}
	return access, nil
}

// SQLName quotes an identifier, or the parts of a qualified name.
func SQLName(parts ...string) string { return quoting.SQLName(parts...) }
