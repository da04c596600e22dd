package lookup

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
)

// Layouts implements mapping.Catalog.
func (l *Lookup) Layouts(oids []uint32) (map[uint32][]string, error) {
	ctx, cancel := context.WithTimeout(l.base, Timeout)
	defer cancel()
	rows := catalogsql.Query(ctx, l.conn, `
SELECT attrelid, CASE WHEN attisdropped THEN '' ELSE attname::text END FROM pg_catalog.pg_attribute
 WHERE attrelid = ANY ($1) AND attnum > 0 ORDER BY attrelid, attnum`, oids)
	layouts := map[uint32][]string{}
	var oid uint32
	var name string
	_, err := pgx.ForEachRow(rows, []any{&oid, &name}, func() error {
		layouts[oid] = append(layouts[oid], name)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the columns of outbox tables: %w", err)
	}
	return layouts, nil
}
