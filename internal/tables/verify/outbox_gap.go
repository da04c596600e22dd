package verify

import (
	"time"

	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// origin returns rowRequired for a row that the connector had to send, and otherwise the excuse for a missing event.
// beforeGap is as for need. See DESIGN.md.
func (c *tablePass) origin(tuple replication.Tuple, beforeGap bool) byte {
	e, x := &c.events, &c.events.expiry
	skipsAll := e.setting == snapshot.BacklogNone
	switch {
	case c.mayBeSkipped(tuple):
		return rowHistory
	case !e.mayBeOlder(tuple) && !e.wasIgnored(tuple):
		return rowRequired
	case skipsAll && x.followsBeginning(x.createdAt(tuple), beforeGap):
		return rowRequired
	case beforeGap && x.allGaps:
		return rowHistory
	}
	return rowOptional
}

// ignoredUntil returns the time before which snapshot.mode: never has left the rows of an outbox unsent. It is zero
// while a warning is about those rows, because its remedy is a repair, which must find them missing.
func (c *tablePass) ignoredUntil(state gapstate.State) time.Time {
	wasRead := !c.events.began.IsZero()
	if !c.o.Snapshot.Never || wasRead {
		return time.Time{}
	}
	for _, i := range state.Incidents {
		concerns := i.Table == "" || i.Table == c.table.String()
		if concerns && i.ID == rowsIgnored {
			return time.Time{}
		}
	}
	began := c.member.Began.At
	gap, allGaps := stale.WindowOf(c.member)
	coversBeginning := !gap.From.IsZero() && !gap.From.After(began)
	if !allGaps || coversBeginning {
		return time.Time{}
	}
	return began
}

// wasIgnored reports whether its time shows that snapshot.mode: never has left a row unsent.
func (e *events) wasIgnored(tuple replication.Tuple) bool {
	if e.ignored.IsZero() {
		return false
	}
	created := e.expiry.createdAt(tuple)
	return !created.IsZero() && created.Add(e.expiry.zone).Before(e.ignored)
}

// mayBeSkipped reports whether marked-inserts: skip may have left a row out. A mark counts as the connector's own only
// if it is a time after the row's creation, and within the time whose events are compared.
func (c *tablePass) mayBeSkipped(tuple replication.Tuple) bool {
	e := &c.events
	if !e.skipsMarked || e.mark < 0 || tuple[e.mark].Kind != replication.ValueText {
		return false
	}
	text, created := string(tuple[e.mark].Text), e.expiry.createdAt(tuple)
	marked, isTime := outbox.ParseTime(text)
	if !isTime || created.IsZero() {
		return e.table.IsPublished(text)
	}
	if c.audit != nil && marked.Before(c.audit.outbox.since) {
		return true
	}
	return marked.Before(e.began) || !marked.After(created)
}

// createdAt returns the time of a row. It is zero if the table has none, or if it is NULL, infinite or filled.
func (x *eventExpiry) createdAt(tuple replication.Tuple) (created time.Time) {
	if x.created >= 0 {
		created, _ = outbox.ParseTime(string(tuple[x.created].Text))
	}
	return x.filled.Trusted(created)
}

// followsBeginning reports whether a row may be from a gap, and is provably none that snapshot: none has skipped.
func (x *eventExpiry) followsBeginning(created time.Time, beforeGap bool) bool {
	began := x.gap.From
	if !x.began.At.IsZero() && x.began.At.Before(began) {
		began = x.began.At
	}
	earliest := created.Add(-x.zone)
	if began.IsZero() || !earliest.After(began) || !earliest.Before(x.now.Add(clockMargin)) { // began is zero without a gap
		return false
	}
	// A poll does not read its LSN and its horizon at the same instant.
	return !beforeGap || created.Sub(x.gap.From).Abs() < clockMargin
}
