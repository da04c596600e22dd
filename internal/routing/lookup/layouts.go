package lookup

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/internal/pgsession/pertable"
)

// Layouts implements mapping.Catalog.
func (l *Lookup) Layouts(oids []uint32) (map[uint32][]string, error) {
	ctx, cancel := context.WithTimeout(l.base, Timeout)
	defer cancel()
	defer pertable.Together(l.conn, oids)()
	layouts := map[uint32][]string{}
	for _, oid := range oids {
		var name string
		err := pertable.Query(ctx, l.conn, `
SELECT CASE WHEN attisdropped THEN '' ELSE attname::text END FROM pg_catalog.pg_attribute
 WHERE attrelid = $1 AND attnum > 0 ORDER BY attnum`, oid).
			ForEach([]any{&name}, func() { layouts[oid] = append(layouts[oid], name) })
		if err != nil {
			return nil, fmt.Errorf("read the columns of outbox tables: %w", err)
		}
	}
	return layouts, nil
}
