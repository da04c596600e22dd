package stale

import (
	"fmt"
	"slices"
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
	return gap{w, lsn.String()}.subject()
}

// WindowOf returns the Window that covers a member's gaps, or zero. all is false if one of them has none.
func WindowOf(member checkpoint.Member) (w Window, all bool) {
	all = true
	for _, m := range Events.Pending(member) {
		if g, hasWindow := m.gap(); hasWindow {
			w = w.through(g.Window) // the oldest is first
		} else {
			all = false
		}
	}
	return w, all
}

// through returns the Window that covers w, which may be zero, and a later one.
func (w Window) through(later Window) Window {
	if w.From.IsZero() {
		return later
	}
	return Window{From: w.From, To: later.To, Horizon: min(w.Horizon, later.Horizon)}
}

// gap is a subject of Events that has a Window.
type gap struct {
	Window
	lsn string
}

func (g gap) subject() Subject {
	return Subject(fmt.Sprintf(windowForm, g.lsn, uint64(g.Horizon), g.From.UnixMilli(), g.To.UnixMilli()))
}

// gap parses the subject of m.
func (m Mark) gap() (g gap, hasWindow bool) {
	if m.Kind != Events {
		return gap{}, false
	}
	var horizon uint64
	var from, to int64
	if _, err := fmt.Sscanf(string(m.Subject), windowForm, &g.lsn, &horizon, &from, &to); err != nil {
		return gap{}, false
	}
	g.Window = Window{From: time.UnixMilli(from), To: time.UnixMilli(to), Horizon: checkpoint.XID(horizon)}
	return g, true
}

// joinOldestGaps makes one mark of the two oldest gaps with a Window, if there are more than MaxAlike. WindowOf must
// stay the same: a repair may excuse a row from before the Window that has no event, and then ends all these warnings.
func joinOldestGaps(marks []checkpoint.StaleMark) []checkpoint.StaleMark {
	var gaps []gap
	var at []int
	for i, mark := range marks {
		if g, hasWindow := Parse(mark).gap(); hasWindow && !mark.Repairing {
			gaps, at = append(gaps, g), append(at, i)
		}
	}
	if len(gaps) <= MaxAlike {
		return marks
	}
	joined := gap{gaps[0].through(gaps[1].Window), gaps[1].lsn}
	marks[at[0]].Reason, marks[at[0]].Joined = Mark{Kind: Events, Subject: joined.subject()}.reason(), true
	return slices.Delete(marks, at[1], at[1]+1)
}
