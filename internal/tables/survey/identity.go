package survey

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// Values of Statement.Caution.
const (
	cautionPartitions = "a new partition does not inherit the replica identity: set it in the transaction that creates " +
		"the partition, or UPDATE and DELETE on that partition fail; a primary key avoids this"
	cautionIndex = "a unique index becomes the replica identity: if a migration drops that index, " +
		"UPDATE and DELETE fail until the table has another identity"
)

// checkIdentity finds tables on which the application's UPDATE and DELETE would fail once they are published.
func (s *Surveyor) checkIdentity(ctx context.Context, v *Result) (found []SetAside, err error) {
	tables := tablesWith(v.Selected, func(t replication.Table) bool {
		return !t.Updatable && !s.isOutbox(t) && !s.o.Publications.KeylessInserts
	})
	if len(tables) == 0 {
		return nil, nil
	}
	oids := oidsOf(tables)
	indexes, err := usableIndexes(ctx, v.in.Conn, oids)
	if err != nil {
		return nil, err
	}
	roots := slices.DeleteFunc(slices.Clone(oids), func(oid uint32) bool { return !tables[oid].Partitioned })
	leaves, err := replication.LeavesWithoutIdentity(ctx, v.in.Conn, roots)
	if err != nil {
		return nil, err
	}
	trial, err := s.readTrial(ctx, v, oids)
	if err != nil {
		return nil, err
	}
	var keyless []uint32
	if FeedsWarehouse(s.o.Router) {
		if keyless, err = WithoutKey(ctx, v.in.Conn, oids); err != nil {
			return nil, err
		}
	}
	for _, oid := range oids {
		t := tables[oid]
		addKey := "" // not in the remedy, which is SQL that runs as it stands
		hasKey := slices.ContainsFunc(indexes[oid], func(i uniqueIndex) bool { return i.Primary })
		if t.Identity == replication.IdentityDefault && !hasKey {
			addKey = "add a primary key if you can, or "
		}
		a := SetAside{
			oid: oid, Table: t.String(),
			Reason: t.Obstacle + ", so UPDATE and DELETE on it would fail once it is published " +
				"(" + addKey + "set source.keyless: inserts to publish only its inserts)",
		}
		if t.Partitioned { // the obstacle may name a partition
			a.cause = "a partitioned table without a replica identity"
		}
		if slices.Contains(keyless, oid) && len(glob.Value(s.o.Router.Keys, t.String())) == 0 {
			found = append(found, a.withoutSQL(WarehouseNeedsKey, WarehouseKeyRemedy))
			continue
		}
		passed := slices.DeleteFunc(indexes[oid], func(i uniqueIndex) bool { return trial.Obstacle(oid, i.Columns) != "" })
		fix := setIdentity(t, s.chooseIndex(v, t, passed), leaves[oid])
		if !t.Owned && !v.in.AllReasons && !slices.Contains(t.Publications, s.publicationOf(t)) {
			fix = append(fix, s.publishForeign(v, t)...) // checkOwner does not see the table
		}
		found = append(found, a.fixedBy(fix...))
	}
	return found, nil
}

// uniqueIndex is an index that PostgreSQL accepts as a replica identity, and whose columns the stream sends.
type uniqueIndex struct {
	Primary bool
	Columns []string
	// Tree lists the index itself, and the attached indexes of the table's partitions.
	Tree []struct{ Schema, Table, Index string }
}

// usableIndexes returns the indexes of each table, best first. It takes no locks.
func usableIndexes(ctx context.Context, conn *replication.Conn, tables []uint32) (map[uint32][]uniqueIndex, error) {
	sql := `
SELECT i.indisprimary, k.columns,
       (WITH RECURSIVE tree (oid) AS (
          SELECT i.indexrelid UNION SELECT h.inhrelid FROM pg_catalog.pg_inherits h JOIN tree ON h.inhparent = tree.oid)
        SELECT json_agg(json_build_object('Schema', n.nspname, 'Table', l.relname, 'Index', x.relname))
          FROM tree JOIN pg_catalog.pg_index p ON p.indexrelid = tree.oid
          JOIN pg_catalog.pg_class x ON x.oid = p.indexrelid JOIN pg_catalog.pg_class l ON l.oid = p.indrelid
          JOIN pg_catalog.pg_namespace n ON n.oid = l.relnamespace)
  FROM pg_catalog.pg_index i
 CROSS JOIN LATERAL (
       SELECT array_agg(a.attname::text) AS columns FROM pg_catalog.pg_attribute a
        WHERE a.attrelid = i.indrelid AND a.attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1])
          AND ` + catalogsql.HasNoNull("a") + ` AND a.attgenerated = '') k
 WHERE i.indrelid = $1 AND ` + catalogsql.UniqueIndex + ` AND NOT i.indisexclusion AND i.indexprs IS NULL
   AND cardinality(k.columns) = i.indnkeyatts
 ORDER BY i.indisreplident DESC, i.indisprimary DESC, i.indnkeyatts, i.indexrelid`
	defer postgres.ReadTogether(conn, tables).End()
	byTable := map[uint32][]uniqueIndex{}
	for _, oid := range tables {
		var i uniqueIndex
		err := postgres.QueryTable(ctx, conn, sql, oid).ForEach([]any{&i.Primary, &i.Columns, &i.Tree}, func() {
			byTable[oid], i = append(byTable[oid], i), uniqueIndex{}
		})
		if err != nil {
			return nil, fmt.Errorf("read unique indexes: %w", err)
		}
	}
	return byTable, nil
}

// chooseIndex returns the first index that fits the configuration, or nil if the table needs FULL.
func (s *Surveyor) chooseIndex(v *Result, t replication.Table, indexes []uniqueIndex) *uniqueIndex {
	// A row filter may use any column, and source.skip-unchanged compares them all. A root with FULL has partitions that
	// rely on it.
	_, compares := glob.Lookup(s.o.Router.SkipUnchanged, t.String())
	fullRoot := t.Partitioned && t.Identity == replication.IdentityFull
	if s.filterOf(t) != "" || compares || fullRoot {
		return nil
	}
	hidden := v.Columns.Options[t.String()].Hides
	for _, i := range indexes {
		lacks := func(column string) bool { return !slices.Contains(i.Columns, column) }
		if !slices.ContainsFunc(i.Columns, hidden) &&
			!slices.ContainsFunc(glob.Value(s.o.Router.Keys, t.String()), lacks) {
			return &i
		}
	}
	return nil
}

// setIdentity returns the statements that give a table and its leaves a replica identity. index is nil for FULL.
func setIdentity(t replication.Table, index *uniqueIndex, leaves []pgx.Identifier) (statements []Statement) {
	caution := ""
	switch {
	case index != nil && index.Primary:
	case t.Partitioned:
		caution = cautionPartitions
	case index != nil:
		caution = cautionIndex
	}
	for _, name := range append([]pgx.Identifier{{t.Schema, t.Name}}, leaves...) {
		action := index.action(name)
		s := alterTable(name[0], name[1], cmp.Or(action, "REPLICA IDENTITY FULL"))
		s.SetsFull = action == ""
		statements = append(statements, s)
	}
	statements[0].Caution = caution
	return statements
}

// action returns the clause that makes the index the identity of its table, or of a partition. It is empty if there is
// no index.
func (i *uniqueIndex) action(table pgx.Identifier) string {
	if i == nil {
		return ""
	}
	if i.Primary {
		return "REPLICA IDENTITY DEFAULT"
	}
	for _, p := range i.Tree {
		if p.Schema == table[0] && p.Table == table[1] {
			return "REPLICA IDENTITY USING INDEX " + replication.SQLName(p.Index)
		}
	}
	return ""
}
