package check

import (
	"strings"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/outbox"
)

// checkOrder warns if nothing shows in which order the pending rows of a table were written.
func (c *outboxes) checkOrder(t *outbox.Table) {
	ordered := t.Order.PerAggregate && !t.Order.ByTime
	if ordered || t.Order.Primary == nil { // without a primary key, the start is refused
		return
	}
	f := c.addAbout(t.String(), Warning, "outbox %s has no row number, so its pending rows are sent in the "+
		"order of %s, and events of one aggregate can swap", t, list(t.Order.Columns))
	f.Remedy = "let the present sender finish them first (docs/reference/events.md#order-of-existing-rows)"
	var changes []string
	for _, column := range t.Order.Nullable {
		changes = append(changes, "ALTER "+quoting.SQLName(column)+" SET NOT NULL")
	}
	if changes != nil {
		f.Remedy = "only NOT NULL columns give an order; if the application always sets them, run: ALTER TABLE " +
			t.PrintableSQL() + " " + strings.Join(changes, ", ")
	}
}
