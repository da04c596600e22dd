package lookup

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/internal/postgres"
)

// Layouts implements bindings.Catalog.
func (l *Lookup) Layouts(oids []uint32) (map[uint32][]string, error) {
	ctx, cancel := context.WithTimeout(l.base, Timeout)
	defer cancel()
	defer postgres.ReadTogether(l.conn, oids)()
	layouts := map[uint32][]string{}
	for _, oid := range oids {
		var names []string
		err := postgres.QueryTable(ctx, l.conn, `
SELECT array_agg(CASE WHEN attisdropped THEN '' ELSE attname::text END ORDER BY attnum) FROM pg_catalog.pg_attribute
 WHERE attrelid = $1 AND attnum > 0`, oid).Scan(&names)
		if err != nil {
			return nil, fmt.Errorf("read the columns of outbox tables: %w", err)
		}
		if names != nil {
			layouts[oid] = names
		}
	}
	return layouts, nil
}
