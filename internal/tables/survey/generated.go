package survey

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// sources holds the columns from which each generated column of a table is computed, all by their numbers.
type sources map[int16][]int16

// readSources returns the sources of the tables' generated columns, by OID.
func readSources(ctx context.Context, conn *replication.Conn, tables map[uint32][]Column) (map[uint32]sources, error) {
	var oids []uint32
	for oid, columns := range tables {
		if slices.ContainsFunc(columns, func(c Column) bool { return c.generated }) {
			oids = append(oids, oid)
		}
	}
	if oids == nil {
		return nil, nil
	}
	slices.Sort(oids)
	var (
		oid    uint32
		number int16
		from   []int16
	)
	all := map[uint32]sources{}
	err := postgres.RelistEach(ctx, conn, []any{&oid, &number, &from}, func() {
		if all[oid] == nil {
			all[oid] = sources{}
		}
		all[oid][number] = slices.Clone(from)
	}, `SELECT a.attrelid, a.attnum, `+catalogsql.GeneratedFrom+` AS sources FROM pg_catalog.pg_attribute a
 WHERE a.attrelid = ANY ($1) AND a.attgenerated <> '' AND NOT a.attisdropped`, oids)
	if err != nil {
		return nil, fmt.Errorf("read the sources of generated columns: %w", err)
	}
	return all, nil
}

// derives reports whether c is generated from one of the columns that is hidden.
func (s sources) derives(c Column, columns []Column, hidden func(Column) bool) bool {
	return c.generated && slices.ContainsFunc(columns, func(from Column) bool {
		return slices.Contains(s[c.number], from.number) && hidden(from)
	})
}
