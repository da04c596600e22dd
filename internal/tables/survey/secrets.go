package survey

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

const foreignKeysSQL = `
SELECT a.attrelid, a.attname::text AS own, r.attrelid AS target_table, r.attname::text AS target
  FROM pg_catalog.pg_constraint c, unnest(c.conkey, c.confkey) k (own, referenced),
       pg_catalog.pg_attribute a, pg_catalog.pg_attribute r
 WHERE c.contype = 'f' AND (a.attrelid, a.attnum, r.attrelid, r.attnum) = (c.conrelid, k.own, c.confrelid, k.referenced)`

type foreignKeyColumn struct {
	Table        uint32
	Column       string
	TargetTable  uint32
	TargetColumn string
}

// ReadSecrets is ReadColumns for some tables, and for all others that have a secret. A column that references a secret
// is one too, because it has the same values. So is a column that is generated from one.
func ReadSecrets(ctx context.Context, conn *replication.Conn, oids []uint32) (map[uint32][]Column, error) {
	tables, err := readStoredSecrets(ctx, conn, oids)
	if err != nil {
		return nil, err
	}
	all, err := readSources(ctx, conn, tables)
	for oid, from := range all {
		for i, c := range tables[oid] {
			tables[oid][i].Secret = c.Secret || from.derives(c, tables[oid], func(c Column) bool { return c.Secret })
		}
	}
	return tables, err
}

// readStoredSecrets is ReadSecrets without the rule for generated columns.
func readStoredSecrets(ctx context.Context, conn *replication.Conn, oids []uint32) (map[uint32][]Column, error) {
	named, err := withSecretNames(ctx, conn)
	if err != nil || len(oids)+len(named) == 0 {
		return nil, err
	}
	if len(named) == 0 {
		return ReadColumns(ctx, conn, oids)
	}
	var columns map[uint32][]Column
	var links []foreignKeyColumn
	err = postgres.Together(ctx, conn, func() (err error) {
		columns, err = ReadColumns(ctx, conn, slices.Concat(oids, named))
		return err
	}, func() (err error) {
		if links, err = postgres.Relist(ctx, conn, pgx.RowToStructByPos[foreignKeyColumn], foreignKeysSQL); err != nil {
			return fmt.Errorf("read foreign keys: %w", err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for {
		unread := followForeignKeys(links, columns)
		if len(unread) == 0 {
			return columns, nil
		}
		more, err := ReadColumns(ctx, conn, unread)
		if err != nil || len(more) == 0 { // they were dropped concurrently
			return columns, err
		}
		maps.Copy(columns, more)
	}
}

// followForeignKeys marks each column that references a secret. One that references a key is masked like that key, so
// the topics can still be joined. It returns the tables with such a column that columns lacks.
func followForeignKeys(links []foreignKeyColumn, columns map[uint32][]Column) (unread []uint32) {
	find := func(table uint32, name string) *Column {
		if i := slices.IndexFunc(columns[table], func(c Column) bool { return c.Name == name }); i >= 0 {
			return &columns[table][i]
		}
		return nil
	}
	for changed := true; changed; {
		changed = false
		for _, link := range links {
			own, target := find(link.Table, link.Column), find(link.TargetTable, link.TargetColumn)
			switch {
			case target == nil || !target.Secret:
			case columns[link.Table] == nil:
				unread = append(unread, link.Table)
			case own == nil: // dropped concurrently
			case !own.Secret, target.NeedsMask() && !own.joinsKey:
				own.Secret, own.joinsKey, changed = true, target.NeedsMask(), true
			}
		}
	}
	return unread
}
