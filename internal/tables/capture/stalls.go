package capture

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/replication"
)

// blockedAfter is how long reads may wait for one transaction before that counts as a stall.
const blockedAfter = 40 * time.Second

// blocker is the oldest transaction that reads wait for. It is safe for concurrent use.
type blocker struct {
	mu          sync.Mutex
	txn         replication.RunningTransaction
	first, last time.Time // when a poll found it
}

// found records the transactions that reads wait for, the oldest first.
func (b *blocker) found(running []replication.RunningTransaction, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(running) == 0 {
		b.txn, b.first, b.last = replication.RunningTransaction{}, now, now
		return
	}
	if running[0].XID != b.txn.XID {
		b.first = now
	}
	b.txn, b.last = running[0], now
}

// stall describes the wait if it is a long one, and otherwise returns "".
func (b *blocker) stall() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.last.Sub(b.first) < blockedAfter:
		return ""
	case b.txn.PID == 0: // its description has the remedy
		return "reads cannot begin before the end of " + b.txn.String()
	}
	return "reads cannot begin before the end of the transaction of " + b.txn.String() +
		"; commit it or roll it back, or end it with pg_terminate_backend(pid)"
}

// Stalls returns a warning for each read that makes no progress.
func (s *State) Stalls() []problem.Problem {
	list := problem.Warnings(problem.ReadWaits, s.blocker.stall())
	status := s.Snapshot()
	if status == nil || status.Done == status.Total {
		return list
	}
	for _, name := range slices.Sorted(maps.Keys(status.Tables)) {
		if text := status.Tables[name].Stall; text != "" {
			list = append(list, problem.ReadWaits.About(name, text))
		}
	}
	return list
}
