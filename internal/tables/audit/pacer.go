package audit

import (
	"context"
	"sync"
	"time"

	"github.com/walrelay/walrelay/internal/base/connect"
)

const (
	// workSlice is how long a comparison works between two pauses. It is short, so that the stream does not wait long
	// for a core.
	workSlice = 5 * time.Millisecond
	// savedUp is for how long an unused budget can be spent later. It lets small tables finish without a pause.
	savedUp = 10 * time.Second
	// A wait for a fetch counts 1/fetchDiscount. The broker only copies bytes, so most of it is the disk and the
	// network. Counted in full, it would let the audit read hardly faster than a busy topic grows.
	fetchDiscount = 4
	// lagPoll is how often a comparison checks whether the stream has caught up.
	lagPoll = time.Second
)

// LongestStep limits how long a comparison reads a table between two calls of Pace. So a longer step has waited for a
// server that did not answer, and the excess does not count as work.
const LongestStep = 12 * time.Second

// pacer shares one budget among all comparisons. It is safe for concurrent use.
type pacer struct {
	budget  float64 // share of the time
	lagging func() bool

	mu     sync.Mutex
	earned time.Time // when the work so far is within the budget
}

// charge records work that has ended now, and returns the pause that must follow.
func (p *pacer) charge(worked time.Duration, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	worked = min(worked, LongestStep)
	if oldest := now.Add(-worked - savedUp); p.earned.Before(oldest) {
		p.earned = oldest
	}
	p.earned = p.earned.Add(time.Duration(float64(worked) / p.budget))
	return p.earned.Sub(now)
}

// Meter keeps one comparison within the budget. All time outside of its methods counts as work. So waiting for
// PostgreSQL and Kafka counts, and the budget limits the load on them too. A nil Meter has no limit.
type Meter struct {
	pacer *pacer
	since time.Time
}

// WaitedForKafka reports that d of the time since the last pause was a wait for a fetch.
func (m *Meter) WaitedForKafka(d time.Duration) {
	if m != nil {
		m.since = m.since.Add(d - d/fetchDiscount)
	}
}

// Pace pauses if the budget is spent, and while the stream lags. Call it often, and never inside a transaction.
func (m *Meter) Pace(ctx context.Context) error {
	if m == nil || time.Since(m.since) < workSlice {
		return ctx.Err()
	}
	return m.Sleep(ctx, 0)
}

// Sleep is Pace with a pause of at least d.
func (m *Meter) Sleep(ctx context.Context, d time.Duration) error {
	if m == nil {
		return connect.Sleep(ctx, d)
	}
	now := time.Now()
	err := connect.Sleep(ctx, max(d, m.pacer.charge(now.Sub(m.since), now)))
	for err == nil && m.pacer.lagging() {
		err = connect.Sleep(ctx, lagPoll)
	}
	m.since = time.Now()
	return err
}
