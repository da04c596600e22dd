package fold

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/walrelay/walrelay/internal/base/connect"
)

// Rate limits how many rows and records per second all comparisons and sweeps read together. The zero value has no
// limit. It is safe for concurrent use.
type Rate struct {
	mu        sync.Mutex
	perSecond int
	paidUntil time.Time // the work so far takes until then
}

// Set changes the limit; 0 is none.
func (r *Rate) Set(perSecond int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if perSecond != r.perSecond {
		r.perSecond, r.paidUntil = perSecond, time.Time{}
	}
}

// charge records n rows or records, and returns the pause that must follow. At most a second without work is saved up.
func (r *Rate) charge(n int64, now time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.perSecond == 0 {
		return 0
	}
	if earliest := now.Add(-time.Second); r.paidUntil.Before(earliest) {
		r.paidUntil = earliest
	}
	r.paidUntil = r.paidUntil.Add(time.Duration(n) * time.Second / time.Duration(r.perSecond))
	return r.paidUntil.Sub(now)
}

const (
	// paceStep is after how many rows or records a job obeys its rate and a pause.
	paceStep = 256
	// pacePoll is how soon a job that waits notices the end of its pause, or a new rate.
	pacePoll = 200 * time.Millisecond
)

// Progress counts the rows and records that one job reads, and slows that job down. It is safe for concurrent use.
type Progress struct {
	Rate   *Rate // nil for no limit
	Paused atomic.Bool
	// Total is an estimate, and grows if the job reads a second time.
	Done, Total atomic.Int64
}

// Add counts n rows or records, and waits as the rate or a pause require. Never call it inside a transaction.
func (p *Progress) Add(ctx context.Context, n int64) error {
	done := p.Done.Add(n)
	steps := done/paceStep - (done-n)/paceStep
	if steps == 0 {
		return nil
	}
	for wait := p.delay(steps * paceStep); wait > 0; wait = p.delay(0) {
		if err := connect.Sleep(ctx, min(wait, pacePoll)); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (p *Progress) delay(n int64) (wait time.Duration) {
	if p.Rate != nil {
		wait = p.Rate.charge(n, time.Now())
	}
	if p.Paused.Load() {
		return pacePoll
	}
	return wait
}

// Span returns how many offsets lie between start and end. Compaction and commit markers make the records fewer.
func Span(start, end Offsets) (n int64) {
	for partition, offset := range end {
		n += max(offset-start[partition], 0)
	}
	return n
}
