package check

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/replication"
)

// The connector compares a table in doubt with its topic. The trial predicts the result from a digest of the rows after
// the migration, and one of the same rows before it.

// changedValues reports, for the tables in doubt, whether the migration changes a value that records have. It rolls the
// migration back. It leaves out a table whose rows the migration also writes, because the stream sends those.
func (t *trial) changedValues(ctx context.Context, m *Migration, before, after schema) (map[uint32]bool, error) {
	var tables []uint32
	for _, f := range t.forecast.findings {
		if !f.InDoubt || t.truncated[f.OID] || before.relations[f.OID] == nil || after.relations[f.OID] == nil {
			continue
		}
		if written, err := t.written(ctx, f.OID); err != nil {
			return nil, err
		} else if !written {
			tables = append(tables, f.OID)
		}
	}
	if len(tables) == 0 {
		return nil, nil
	}
	if err := t.limit(ctx); err != nil {
		return nil, err
	}
	// The migration has locked the tables, so this snapshot has the rows that it found.
	old, err := m.Connect(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = old.Close(context.WithoutCancel(ctx)) }() // best effort
	if _, err := old.Exec(ctx, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SELECT"); err != nil {
		return nil, err
	}
	columns, digests := map[uint32][]string{}, map[uint32]string{}
	for _, oid := range tables {
		if columns[oid], err = t.sentColumns(ctx, after.relations[oid]); err != nil {
			return nil, err
		}
		if digests[oid], err = digestOf(ctx, t.conn, after.relations[oid], columns[oid]); err != nil {
			return nil, err
		}
	}
	if _, err := t.conn.Exec(ctx, "ROLLBACK"); err != nil {
		return nil, err
	}
	changed := map[uint32]bool{}
	for _, oid := range tables {
		digest, err := digestOf(ctx, old, before.relations[oid], columns[oid])
		if err != nil {
			return nil, err
		}
		changed[oid] = digest != digests[oid]
	}
	return changed, nil
}

// written reports whether the migration has inserted, updated or deleted rows of a table.
func (t *trial) written(ctx context.Context, oid uint32) (written bool, err error) {
	err = t.conn.QueryRow(ctx, `
SELECT EXISTS (SELECT FROM pg_catalog.pg_stat_xact_all_tables WHERE n_tup_ins + n_tup_upd + n_tup_del > 0
  AND (relid = $1 OR $1 IN (SELECT pg_catalog.pg_partition_ancestors(relid)::oid)))`, oid).Scan(&written)
	return written, err
}

// truncate runs a TRUNCATE statement. It records the tables that get new files, and those that they are partitions of.
func (t *trial) truncate(ctx context.Context, run func() error) error {
	var files, tables []uint32
	err := t.conn.QueryRow(ctx, `SELECT array_agg(relfilenode) FROM pg_catalog.pg_class WHERE relkind = 'r'`).Scan(&files)
	if err != nil {
		return err
	}
	if err := run(); err != nil {
		return err
	}
	err = t.conn.QueryRow(ctx, `
SELECT array_agg(a.oid) FROM pg_catalog.pg_class c,
       LATERAL (SELECT c.oid UNION SELECT pg_catalog.pg_partition_ancestors(c.oid)::oid) a (oid)
 WHERE c.relkind = 'r' AND c.relfilenode NOT IN (SELECT unnest($1::oid[]))`, files).Scan(&tables)
	for _, oid := range tables {
		t.truncated[oid] = true
	}
	return err
}

// sentColumns returns the columns of a table that are published and not excluded.
func (t *trial) sentColumns(ctx context.Context, rel *replication.Relation) (names []string, err error) {
	spec := t.forecast.spec
	unsent, err := replication.UnsentColumns(ctx, t.conn, rel.OID, spec.Publications.Publication)
	var excluded []string
	for _, o := range glob.All(spec.Router.Columns, rel.Schema+"."+rel.Name) {
		excluded = append(excluded, o.Exclude...)
	}
	for _, c := range rel.Columns {
		if !slices.Contains(unsent, c.Name) && !glob.AnyColumn(excluded, c.Name) {
			names = append(names, c.Name)
		}
	}
	return names, err
}

// digestOf sums the hashes of a table's rows. A column that rel lacks counts as NULL, as it does in an earlier record.
func digestOf(
	ctx context.Context, conn *replication.Conn, rel *replication.Relation, columns []string,
) (digest string, err error) {
	values := make([]string, len(columns))
	for i, name := range columns {
		values[i] = "NULL::text"
		if slices.ContainsFunc(rel.Columns, func(c replication.Column) bool { return c.Name == name }) {
			values[i] = pgx.Identifier{name}.Sanitize()
		}
	}
	err = conn.QueryRow(ctx, fmt.Sprintf(
		`SELECT coalesce(sum(pg_catalog.hashtextextended(ROW(%s)::text, 0)), 0)::text FROM %s`,
		strings.Join(values, ", "), pgx.Identifier{rel.Schema, rel.Name}.Sanitize())).Scan(&digest)
	if err != nil {
		return "", fmt.Errorf("read %s.%s: %w", rel.Schema, rel.Name, err)
	}
	return digest, nil
}
