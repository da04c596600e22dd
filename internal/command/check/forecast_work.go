package check

import (
	"fmt"

	"github.com/walrelay/walrelay/internal/tables/repair"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// work is all that decides what the repair of one table reads and sends.
type work struct {
	origin tablestate.Origin
	cause  string
	why    stale.Subject
	facts  tablestate.Facts
	repair repair.Forecast
	rows   int64
	// unsettled means that the topic may differ from the table even without the migration.
	unsettled bool

	topic *topicSize // nil if unknown
	diff  *rowDiff   // nil if unknown
}

// need returns what the connector's detectors would note.
func (w work) need() tablestate.Need {
	if w.origin == tablestate.OriginDoubted {
		return tablestate.Need{Cause: stale.InDoubt, Why: w.why}
	}
	return tablestate.Need{Cause: stale.Cause(w.cause), Why: w.why}
}

func (w work) comparesFirst() bool {
	w.facts.Partial, _ = w.repair.Before(w.facts, w.need())
	return w.facts.ComparesFirst(w.origin)
}

// describe returns the forecast, to follow the table's name. Only a comparison that is sure to send nothing, and to
// need no operator, is OK.
func (w work) describe() (status, text string) {
	_, resends := w.repair.Before(w.facts, w.need())
	switch comparesFirst := w.comparesFirst(); {
	case !w.facts.Wanted:
		return Warning, "will be marked as stale, because its snapshots are off"
	case !comparesFirst && w.origin == tablestate.OriginDoubted:
		return Warning, "cannot be compared with its topic because of source.skip; after an approval it " + w.wholeRead()
	case resends:
		return Warning, "will be read again, which sends " + aboutRows(w.rows) + w.approval()
	case !comparesFirst:
		return Warning, w.wholeRead() + w.approval()
	case w.topic != nil && w.topic.forbidden && w.cause == tablestate.CausePartition:
		return Warning, "will be marked as stale, because its topic may not be read"
	case w.topic != nil && w.topic.forbidden:
		return Warning, "has a topic that may not be read, so it " + w.wholeRead() + w.approval()
	}
	status, caveats := Warning, w.approval()+w.age()
	if w.isHarmless() && caveats == "" {
		status = OK
	}
	return status, w.comparison() + "; " + w.result() + caveats
}

func (w work) isHarmless() bool {
	return !w.unsettled && w.knowsDiff() && w.diff.changed+w.diff.gone == 0
}

// knowsDiff reports whether rows were compared. An empty table, as in CI, says nothing about the rows of production.
func (w work) knowsDiff() bool { return w.diff != nil && w.diff.rows+w.diff.gone > 0 }

// aboutRows words an estimate.
func aboutRows(n int64) string {
	if n == 0 {
		return "all rows (no rows are counted here)"
	}
	return fmt.Sprintf("about %d rows", n)
}

func (w work) comparison() string {
	return fmt.Sprintf("will be compared with its topic, which reads %s and %s", aboutRows(w.rows), w.records())
}

func (w work) records() string {
	if w.topic == nil {
		return "all records"
	}
	return fmt.Sprintf("up to %d records", w.topic.records)
}

// result says what follows the comparison.
func (w work) result() string {
	d, shortened := w.diff, w.topic != nil && w.topic.shortened
	if w.isHarmless() {
		return "no value changes, so nothing is sent"
	}
	if !w.knowsDiff() || w.unsettled {
		return "how many rows will differ is not known, so at worst it " + w.wholeRead()
	}
	whole := w.repair.SendsWhole(w.facts, stale.Cause(w.cause), d.rows, d.changed, d.gone)
	amount := "about"
	if d.atMost || shortened {
		amount = "at most"
	}
	switch {
	case shortened && d.changed > 0: // the rows that still have a record stand for all
		return fmt.Sprintf("up to %d rows change, and at worst it %s", d.changed, w.wholeRead())
	case whole && d.atMost:
		return fmt.Sprintf("up to %d rows change, so at worst it %s", d.changed, w.wholeRead())
	case whole:
		return fmt.Sprintf("about %d rows change, so it %s", d.changed, w.wholeRead())
	}
	return fmt.Sprintf("the repair sends %s %d rows and %d deletes", amount, d.changed, d.gone)
}

func (w work) wholeRead() string {
	read := "will be read again, which sends " + aboutRows(w.rows)
	switch decided := tablestate.Decide(tablestate.OriginAdmitted, w.facts); {
	case decided == tablestate.PlanMark:
		return "will have a stale topic, because it has no key and the configuration rules out a truncate"
	case decided == tablestate.PlanTruncateThenRead:
		return read + " after a truncate"
	case decided == tablestate.PlanRead:
		return read
	case w.topic != nil && w.topic.forbidden:
		return read + ", perhaps after a truncate"
	}
	read += ", and may search " + w.records() + " for keys to delete"
	keepsKeys := w.knowsDiff() && w.diff.gone == 0
	mayChangeKeys := tablestate.ChangesKeys(w.cause) && !keepsKeys
	if w.repair.FormerKeyTypes || mayChangeKeys {
		read += "; if it deletes former keys, all rows are sent a second time"
	}
	return read
}

// approval says whether the work waits for the operator.
func (w work) approval() string {
	if w.facts.AboveLimit {
		return "; the table is above snapshot.reread-limit, so that will wait for walrelay snapshot --approve"
	}
	return ""
}

// age says what the comparison cannot see.
func (w work) age() string {
	switch {
	case w.topic == nil:
		return "; its topic was not found, so it is not known whether retention makes walrelay ask for approval"
	case w.topic.shortened:
		return "; the topic has lost records, as by retention, so a warning may remain and ask whether to send all rows again"
	}
	return ""
}
