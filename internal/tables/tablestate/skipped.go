package tablestate

import (
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
)

// maxHorizonAge is far less than the distance at which a 32-bit xmin is ambiguous.
const maxHorizonAge = 1 << 30

func lacksBeginning(m checkpoint.Member) bool {
	return m.Outbox && checkpoint.IsCaptured(m) && m.Began.IsZero()
}

// SkippedWindow returns when the events of an outbox table that follow the position of cp were written.
//
// A connector that lags has polled beyond its position. Undelivered events are below the horizon of such a poll, so
// only a poll that the position has passed counts.
func SkippedWindow(cp checkpoint.Checkpoint, table string, now time.Time) stale.Window {
	last, began := cp.LastPoll, cp.Members[table].Began
	w := stale.Window{To: now}
	if at := cp.Position.CommitTime; !at.IsZero() {
		w.From = at.Add(time.Millisecond) // it is stored in milliseconds, and must follow the delivered rows
	}
	switch {
	case last.Horizon != 0 && last.LSN <= cp.Position.LSN:
		w.From, w.Horizon = last.At, last.Horizon
	case began.LSN <= cp.Position.LSN && last.Horizon-began.Horizon < maxHorizonAge:
		w.Horizon = began.Horizon
	}
	if w.From.Before(began.At) {
		w.From = began.At
	}
	return w
}

// SkippedEvents returns the warning for an outbox table whose position has jumped to lsn.
func SkippedEvents(table string, lsn checkpoint.LSN, w stale.Window) checkpoint.StaleMark {
	return stale.Mark{Kind: stale.Events, Subject: stale.GapAt(lsn, w), Remedy: stale.SendSkipped}.WithText(fmt.Sprintf(
		"events of outbox table %s may be missing between %s and %s, which the stream has skipped",
		table, formatTime(w.From), formatTime(w.To)))
}
