package snapshot

import (
	"time"

	"github.com/walrelay/walrelay/checkpoint"
)

// A whole read needs a snapshot that sees every passed change, so the stream pauses for it. If that fails, the table
// rehearses while the stream runs: it measures how long such a snapshot takes. The next pause allows for that time. So
// the stream waits for a steady lag or a slow link, and never again for a server that is away.

const (
	// firstPause is the limit of a pause without a rehearsal.
	firstPause = time.Second
	// rehearsalsPerPause allows for the two orders of a pause, and for a lag that varies.
	rehearsalsPerPause = 3
	// pauseGrowth limits a pause in multiples of the last one, because a rehearsal may have measured an outage.
	pauseGrowth = 16
	// pauseAfter is how long the stream runs after an unsuccessful pause. It doubles each time, up to maxPauseAfter.
	pauseAfter    = time.Second
	maxPauseAfter = time.Minute
)

// pauses is what a table has learned from its unsuccessful pauses.
type pauses struct {
	failures  int
	extension time.Duration // of firstPause

	rehearses bool
	began     time.Time      // of the rehearsal; zero before its first order
	goal      checkpoint.XID // what the rehearsal must see
}

func (p *pauses) limit() time.Duration { return firstPause + p.extension }

// wantsPause reports whether the stream must pause for this table.
func (t *table) wantsPause(now time.Time) bool {
	switch {
	case !t.whole, t.opened, len(t.orders) > 0, now.Before(t.retryAt), t.behind(), t.pauses.rehearses:
		return false
	}
	return t.state == checkpoint.TablePending || t.state == checkpoint.TableReading
}

// pauseFailed postpones a read that did not get a recent enough snapshot during the pause.
func (t *table) pauseFailed(now time.Time) {
	t.m.discardReads(t)
	p := &t.pauses
	p.failures++
	t.probed, p.rehearses, p.began = false, true, time.Time{}
	t.retryAt = now.Add(min(pauseAfter<<min(p.failures, 10), maxPauseAfter))
}

// rehearsalOrder returns the next order of a rehearsal, or nil. A plan takes the same lock and snapshot as the read.
func (t *table) rehearsalOrder(now time.Time) *Order {
	if len(t.orders) > 0 {
		return nil
	}
	if p := &t.pauses; p.began.IsZero() {
		p.began, p.goal = now, t.newest
	}
	if t.behind() {
		return t.catchUpOrder(now)
	}
	return &Order{Kind: OrderPlan, Pieces: 1}
}

// rehearsed handles the result of a rehearsal's plan.
func (t *table) rehearsed(c *Chunk, now time.Time) {
	p := &t.pauses
	if !c.Snapshot.Sees(p.goal) {
		t.retryAt = now.Add(retryAfter)
		return
	}
	p.rehearses = false
	p.extension = min(rehearsalsPerPause*now.Sub(p.began), pauseGrowth*p.limit())
}
