package polling

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/internal/postgres"
)

// preferIndexOrder makes each round take the oldest rows from an index, if every table has one that lists only pending
// rows in their order. The statistics of a quiet day say that few rows are pending, so the planner would sort a whole
// backlog in each round. Without such an index, sorting is cheaper than passing all published rows.
func (s *session) preferIndexOrder(ctx context.Context) error {
	for _, t := range s.tables {
		indexed, err := postgres.Get(ctx, s.conn, func() (found bool, err error) {
			err = postgres.QueryTable(ctx, s.conn, `
SELECT EXISTS (SELECT FROM pg_catalog.pg_index i
                 JOIN pg_catalog.pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[0]
                WHERE i.indrelid = $1 AND a.attname = $2 AND i.indisvalid AND (i.indpred IS NOT NULL OR $3))`,
				t.relation.OID, t.mark.Order.Lead, t.Delete).Scan(&found)
			return found, err
		})
		if err != nil {
			return fmt.Errorf("read the indexes of %s: %w", t.name(), err)
		}
		if !indexed {
			return nil
		}
	}
	// A query that must sort all the same looks expensive enough to be compiled.
	return postgres.Set(ctx, s.conn, postgres.Settings{"enable_sort": "off", "jit": "off"})
}
