package verify

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// sortRepairs puts the rows of missing events in the order of existing rows. Rows that are gone come first.
func (c *tablePass) sortRepairs(ctx context.Context) error {
	r, table := &c.audit.result, &c.events.table
	if len(r.Rows) < 2 {
		return nil
	}
	results, err := replication.TextResults(ctx, c.conn, fmt.Sprintf("SELECT %s FROM %s WHERE %s ORDER BY %s",
		outbox.ColumnsSQL(r.Key), table.SQL(), postgres.AmongKeys(r.Key, r.Rows), table.Order.SQL()))
	if err != nil {
		return fmt.Errorf("sort the missing events of %s: %w", table, err)
	}
	places := map[string]int{}
	for i, key := range results[0] {
		places[fmt.Sprintf("%q", key)] = i + 1
	}
	place := func(key []string) int { return places[fmt.Sprintf("%q", key)] }
	slices.SortFunc(r.Rows, func(a, b []string) int { return place(a) - place(b) })
	return nil
}
