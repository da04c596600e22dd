package check

import (
	"strings"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/outbox"
)

// checkOrder warns if nothing shows in which order the pending rows of a table were written.
func (c *outboxes) checkOrder(t *outbox.Table) {
	const letFinish = "let the present sender finish them first (docs/reference/events.md#order-of-existing-rows)"
	if t.Order.BySequence() && t.Order.Sequence.SharedKey {
		c.addAbout("outbox-shared-key-may-swap", t.String(), Warning,
			"the pending rows of outbox %s are sent in the order of %s, so events of "+
				"different aggregates that share a key can swap", t, list(t.Order.Columns)).Remedy = letFinish
	}
	mayMislead := t.Order.ByTime && !t.Order.Sequence.Certain
	onlyBlocks := t.Order.Blocks && !t.Order.Sequence.Certain
	ordered := t.Order.PerAggregate && !mayMislead && !onlyBlocks
	if ordered || t.Order.Primary == nil { // without a primary key, the start is refused
		return
	}
	order := list(t.Order.Columns)
	if t.Order.ByXmin() {
		order = "their transaction ids at best"
	}
	f := c.addAbout("outbox-rows-unordered", t.String(), Warning,
		"outbox %s has no usable row or sequence number, so its pending rows are "+
			"sent in the order of %s, and events of one aggregate can swap", t, order)
	f.Remedy = letFinish
	var changes []string
	for _, column := range t.Order.Nullable {
		changes = append(changes, "ALTER "+quoting.SQLName(column)+" SET NOT NULL")
	}
	if changes != nil {
		f.SetRemedy("only NOT NULL columns give an order; if the application always sets them, run: " +
			problem.Run("ALTER TABLE "+t.PrintableSQL()+" "+strings.Join(changes, ", ")))
	}
}
