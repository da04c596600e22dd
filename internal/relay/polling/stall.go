package polling

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
)

// blockingPoll is how often a stalled round checks whether it blocks another session.
const blockingPoll = 500 * time.Millisecond

// quotaPoll is how often the end of a broker's pause is looked for.
const quotaPoll = 20 * time.Millisecond

const blockingSQL = `SELECT FROM pg_catalog.pg_locks
 WHERE NOT granted AND pg_catalog.pg_backend_pid() = ANY (pg_catalog.pg_blocking_pids(pid)) LIMIT 1`

var errBlocking = errors.New("another session waits for this round's locks, so they are released")

var errOverdue = fmt.Errorf("wait for Kafka's acknowledgements: %w", context.DeadlineExceeded)

// overdue reports whether a round has waited too long for Kafka. The time counts from the end of a quota's last pause:
// a broker that throttles still writes the requests that it has received, so giving up would double their events.
func overdue(began, now time.Time, trouble *kafka.Trouble) bool {
	since := now.Add(-publishTimeout)
	return began.Before(since) && !trouble.Throttled(since)
}

// awaitQuota waits out a broker's pause before a round locks any row.
func (s *session) awaitQuota(ctx context.Context) {
	for s.p.o.Kafka.Trouble.Throttled(time.Now()) {
		if connect.Sleep(ctx, quotaPoll) != nil {
			return
		}
	}
}

// publishBatch waits for Kafka to accept the batch, until it is overdue. Once delivery is stalled, it also gives
// up if another session waits for the round's locks: the application's inserts would queue behind a migration. It does
// not give up otherwise, because the unacknowledged events may then be sent twice.
func (s *session) publishBatch(ctx context.Context) (acked []bool, err error) {
	limited, cancel := context.WithTimeout(ctx, throttledTimeout)
	defer cancel()
	s.p.stall.Delivering(time.Now())
	defer s.p.stall.Delivering(time.Time{})
	gaveUp := make(chan error, 1)
	go func() {
		defer cancel()
		gaveUp <- s.waitUntilBlocking(ctx, limited)
	}()
	acked, err = s.publisher.Publish(limited, s.batch)
	cancel()
	if why := <-gaveUp; why != nil && err != nil {
		err = fmt.Errorf("%w: %w", why, err)
		if errors.Is(why, errOverdue) { // the cancellation is only its effect
			err = why
		}
	}
	return acked, err
}

// waitUntilBlocking returns errBlocking, errOverdue, a query's error, or nil when waiting ends. Queries use ctx, because
// cancelling one would close the connection before the acknowledged rows are marked.
func (s *session) waitUntilBlocking(ctx, waiting context.Context) error {
	began := time.Now()
	for delay := connector.StallAfter; connect.Sleep(waiting, delay) == nil; delay = blockingPoll {
		if overdue(began, time.Now(), s.p.o.Kafka.Trouble) {
			return errOverdue
		}
		rows, err := s.query(ctx, blockingSQL)
		if err != nil {
			return fmt.Errorf("look for sessions that wait for this round: %w", err)
		}
		if len(rows) > 0 {
			return errBlocking
		}
	}
	return nil
}
