package kafka

import (
	"context"
	"errors"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
)

// actionProbe has no effect. Every release accepts a request whose action it does not know, with a new checkpoint.
const actionProbe checkpoint.Action = "probe"

// ProbeTime returns how long a Probe must last to find a connector that waits between two attempts.
func ProbeTime() time.Duration {
	const attempt = 5 * time.Second
	return connect.SessionBackoff().Max + attempt
}

// Probe reports whether a connector uses the topic within the given time, wherever it runs. It fences nobody. A
// connector that streams answers a request, even if it is idle. One that waits takes a new epoch with each attempt.
func (s *Store) Probe(ctx context.Context, transactionalID string, within time.Duration) (alive bool, err error) {
	asked, err := s.Request(ctx, checkpoint.NewControl(actionProbe, nil, time.Now()))
	if err != nil {
		return false, err
	}
	c := coordinator{cl: s.cl, id: transactionalID, node: -1}
	var before txnState
	for began := time.Now(); time.Since(began) < within; {
		now, err := c.describe(ctx)
		if err != nil && !errors.Is(err, errNotOffered) {
			return false, err
		}
		// Kafka itself raises the epoch when it aborts the transaction of a killed connector.
		settled := before.state != "" && before.state != "Ongoing"
		if settled && now.producerEpoch != before.producerEpoch {
			return true, nil
		}
		before = now
		end, err := s.offset(ctx, stableEnd)
		if err != nil {
			return false, err
		}
		if answer, err := s.lastBefore(ctx, asked, end, checkpoint.KeyPosition); err != nil || answer != nil {
			return answer != nil, err
		}
		if err := connect.Sleep(ctx, time.Second/2); err != nil {
			return false, err
		}
	}
	return false, nil
}
