package verify

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/capture/membership"
	"github.com/walrelay/walrelay/internal/capture/policy"
)

// refuseIncomplete is for a comparison without differences. It records what that could not see, and returns a refusal if
// a warning of the connector may be about that.
func (c *tablePass) refuseIncomplete(ctx context.Context, total *TableReport) error {
	cp, err := c.checkpoint(ctx)
	if err != nil {
		return err
	}
	table := c.table.String()
	if membership.Dropped(cp.Members[table]) { // consumers have not seen those changes, whatever the rows are now
		return membership.RefuseDropped(table)
	}
	if c.o.forConnector && c.audit == nil {
		return nil // it only asks whether a read would send anything else
	}
	total.Incomplete = c.incomplete(total)
	marks := membership.StaleMarks(table, cp.Members[table])
	why, mark := c.blindSpot(total, marks)
	if why == "" {
		return nil
	}
	return &checkpoint.Refusal{
		What: fmt.Sprintf("no difference was found in %s, but %s; and the connector warns: %s", table, why, mark.Text),
		Risk: "what the warning is about may be in the part that cannot be compared",
		Remedy: "once consumers have what they need, end the warning with walrelay snapshot --dismiss --table TABLE, " +
			"if its own advice does not",
	}
}

// blindSpot returns what the comparison could not see, and a warning of the connector that it therefore cannot refute.
func (c *tablePass) blindSpot(total *TableReport, marks []checkpoint.StaleMark) (why string, mark checkpoint.StaleMark) {
	if c.table.Outbox {
		noGap := func(m checkpoint.StaleMark) bool { return !policy.PendingEvents.Is(m) }
		marks = slices.DeleteFunc(slices.Clone(marks), noGap)
	}
	switch {
	case len(marks) == 0:
		return "", mark
	case total.unverified > 0:
		why = fmt.Sprintf("%d rows have no event, and may or may not be older than the connector", total.unverified)
	case c.table.Outbox && total.Rows == 0 && c.audit == nil: // an audit reads only the new rows
		why = "the table keeps no rows to compare events with"
	case c.expired || total.unsure > 0:
		why = c.incomplete(total)
	}
	return why, marks[len(marks)-1]
}

// incomplete returns why the fold of a table's topic does not show all that consumers hold against the table, or "".
func (c *tablePass) incomplete(total *TableReport) string {
	switch {
	case c.table.Outbox: // each row has its event, whatever else is gone
		return ""
	case c.expired:
		return "retention has removed records, whose keys consumers may still have"
	case total.unsure > 0:
		return fmt.Sprintf("%d keys without a row may belong to this table or to another", total.unsure)
	case total.lostHistory && total.gone+total.skipped > 0:
		return fmt.Sprintf("%d excused differences may come from a history that the server has lost",
			total.gone+total.skipped)
	case total.Kept > 0:
		return fmt.Sprintf("%d keys without a row are kept on purpose", total.Kept)
	}
	return ""
}
