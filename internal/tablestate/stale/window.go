package stale

import (
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
)

// Window is the time in which the stream may have missed the events of an outbox.
type Window struct {
	From, To time.Time
	// Horizon is the lowest xid that can have inserted one of them, or 0 if that is unknown.
	Horizon checkpoint.XID
}

const windowForm = "%s %d %d %d" // the LSN, the horizon, and both times in milliseconds since 1970

// GapAt returns the subject of Events for the gap that ends at lsn. It has w only if that is known.
func GapAt(lsn checkpoint.LSN, w Window) Subject {
	if w.From.IsZero() {
		return Subject(lsn.String())
	}
	return Subject(fmt.Sprintf(windowForm, lsn, uint64(w.Horizon), w.From.UnixMilli(), w.To.UnixMilli()))
}

// WindowOf returns the Window that covers a member's gaps, or zero. all is false if one of them has none.
func WindowOf(member checkpoint.Member) (w Window, all bool) {
	all = true
	for _, m := range Events.Pending(member) {
		var lsn string
		var horizon uint64
		var from, to int64
		if _, err := fmt.Sscanf(string(m.Subject), windowForm, &lsn, &horizon, &from, &to); err != nil {
			all = false
			continue
		}
		if w.From.IsZero() { // the oldest is first
			w.From, w.Horizon = time.UnixMilli(from), checkpoint.XID(horizon)
		}
		w.Horizon = min(w.Horizon, checkpoint.XID(horizon))
		w.To = time.UnixMilli(to)
	}
	return w, all
}
