package kafka

import (
	"context"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/internal/base/connect"
)

const (
	// minPause separates a commit from the first question about its markers, and two such questions.
	minPause = time.Millisecond
	// brokerStep is the default of add.partitions.to.txn.retry.backoff.ms.
	brokerStep = 20 * time.Millisecond
	// maxMarkerWait is when the wait is left to the broker. One more step then adds little.
	maxMarkerWait = 5 * brokerStep
	// askTimeout limits the wait for a coordinator that does not answer.
	askTimeout = time.Second
	// smallBatch is the size in bytes up to which latency counts. A larger batch means a backlog or a snapshot, and
	// the coordinator completes the transaction while the next one is encoded.
	smallBatch = 256 << 10
)

// markerWaiter delays the next transaction until the coordinator has completed the last one. It only affects latency.
//
// The coordinator does so shortly after the markers are written (KIP-890). Until then, the broker holds back the next
// transaction's records, in steps of brokerStep. That is several times what the markers take. A pause of any fixed or
// learned length is sometimes too short, and those steps then make up the p99. So the coordinator is asked.
type markerWaiter struct {
	pending func(context.Context) (bool, error) // reports whether markers remain to be written

	roundTrip time.Duration // about the shortest recent EndTxn; 0 before the first
	retryAt   time.Time     // after an error, the coordinator is not asked until then
	backoff   connect.Backoff
}

func newMarkerWaiter(pending func(context.Context) (bool, error)) *markerWaiter {
	return &markerWaiter{pending: pending, backoff: connect.Backoff{Initial: time.Second, Max: 10 * time.Minute}}
}

// distant reports whether a request costs about as much as the step that it would avoid.
func (w *markerWaiter) distant() bool { return w.roundTrip >= brokerStep/2 }

// wait is called after a batch of this many bytes was committed by a request that took endTxn. An error means that
// the markers may still be pending.
func (w *markerWaiter) wait(ctx context.Context, bytes int, endTxn time.Duration) error {
	w.roundTrip += w.roundTrip / 100 // follows a network that has become slower
	if w.roundTrip == 0 || endTxn < w.roundTrip {
		w.roundTrip = endTxn
	}
	began := time.Now()
	if bytes > smallBatch || w.distant() || began.Before(w.retryAt) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	for pending := true; pending && time.Since(began) < maxMarkerWait; {
		var err error
		if pending, err = w.pending(ctx); pending && err == nil {
			err = pause(ctx, began)
		}
		if err != nil {
			w.retryAt = time.Now().Add(w.backoff.Next())
			return fmt.Errorf("describe transaction: %w", err)
		}
	}
	w.backoff.Reset()
	return nil
}
