package verify

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/content"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

// refuseIncomplete is for a comparison without differences. It records what that could not see, and returns a refusal if
// a warning of the connector may be about that.
func (c *tablePass) refuseIncomplete(ctx context.Context, total *TableReport) error {
	cp, err := c.checkpoint(ctx)
	if err != nil {
		return err
	}
	table := c.table.String()
	if tablestate.Dropped(cp.Members[table]) { // consumers have not seen those changes, whatever the rows are now
		return tablestate.RefuseDropped(table)
	}
	marks := stale.Warnings(cp.Members[table].Marks)
	// No comparison sees what the last record of a deleted row lacks.
	total.keepsPartial = total.skipped+total.truncatable > 0 && slices.ContainsFunc(marks, stale.PartialRows.Is)
	why, mark := c.blindSpot(total, slices.DeleteFunc(slices.Clone(marks), stale.PartialRows.Is))
	if why == "" {
		c.explainGap(total)
		return nil
	}
	refusal := &checkpoint.Refusal{
		What: fmt.Sprintf("no difference was found in %s, but %s; and the connector warns: %s",
			table, why, stale.Line(table, mark)),
		Risk: "what the warning is about may be in the part that cannot be compared",
		Remedy: "once consumers have what they need, and if the warning's own advice does not end it, run: " +
			stale.Parse(mark).Kind.Dismissal(table),
	}
	if total.unverified == 0 {
		return refusal
	}
	command, err := c.replayCommand(ctx)
	if err != nil {
		return err
	}
	return advise.With(refusal, "if consumers lack those events "+
		"(see docs/how-to/send-data-again.md#send-the-events-of-a-gap), "+
		"send them with: "+problem.Run(command), refusal.Remedy)
}

// blindSpot returns what the comparison could not see, and a warning of the connector that it therefore cannot refute.
func (c *tablePass) blindSpot(total *TableReport, marks []checkpoint.StaleMark) (why string, mark checkpoint.StaleMark) {
	if c.table.Outbox {
		noGap := func(m checkpoint.StaleMark) bool { return !stale.Events.Is(m) }
		marks = slices.DeleteFunc(slices.Clone(marks), noGap)
	}
	switch gap := c.coverage(total).Gap(); {
	case len(marks) == 0:
		return "", mark
	case total.unverified > 0:
		why = fmt.Sprintf("%d rows have no event, and nothing shows whether it is missing, has expired or was "+
			"skipped", total.unverified)
	case gap == fold.Expired, gap == fold.UnprovenKeys:
		why = string(gap)
	}
	return why, marks[len(marks)-1]
}

// coverage returns what the passes over a table have left open. For an outbox it is complete: each row has its event,
// whatever else is gone.
func (c *tablePass) coverage(total *TableReport) fold.Coverage {
	// The lack of a warning is no proof that all deletes were sent: a dismissal or checkpoint set leaves no trace.
	v := fold.Coverage{Expiry: c.expiry, Doubted: true, Unproven: total.unsure, Kept: total.Kept}
	v.Perishable, v.Truncatable = total.perishable, total.truncatable
	if !c.table.Outbox {
		v.Partial = total.trimmed+total.unfit+total.deadLetters > 0 || total.keepsPartial
	}
	if total.keepsPartitions {
		v.Kept = 0
	}
	if total.lostHistory {
		v.Lost = total.gone + total.skipped + total.truncatable
	}
	return v
}

// explainGap records why a table without differences is not known to equal its topic, and what ends that.
func (c *tablePass) explainGap(total *TableReport) {
	gap := c.coverage(total).Gap()
	total.Incomplete = string(gap)
	switch gap {
	case fold.Complete:
	case fold.UnprovenKeys:
		total.Remedy = "give the table a topic of its own (topics.table), or check those keys in the consumers"
	case fold.PartialRows:
		total.Remedy = stale.Mark{Remedy: stale.WholeRows}.Hint(c.table.String())
	case fold.CompactedValues:
		total.Remedy = "set source.toast: lookup, restart, and then run: " + advise.Resend(c.table.String())
	case fold.SkippedTruncate:
		command := snapshot.VerifyCommand(c.table) + " --repair"
		if c.keyless {
			command = snapshot.RepairCommand(c.table)
		}
		total.Remedy = "unless consumers should keep those rows, remove truncate from source.skip, restart, and " +
			"run: " + command
	case fold.Expired:
		total.Remedy = c.expiryRemedy()
	default:
		total.Remedy = "to make the consumers' copies equal the table, run: " + snapshot.RepairCommand(c.table)
	}
}

func (c *tablePass) expiryRemedy() string {
	if c.keyless { // compaction would stop the table
		return "if a new consumer needs all rows, run: " + advise.Resend(c.table.String())
	}
	if state := content.CleanupOf(c.member).State; state == content.Expiring || state == "" {
		return "compact the topic, and walrelay sends the table again; see docs/upgrade.md#compact-existing-topics"
	}
	return "if no truncate can be sent, as into a shared topic, give the table a new topic (topics.routes); " +
		"otherwise run: " + snapshot.RepairCommand(c.table)
}
