package snapshot

import (
	"fmt"
	"time"
)

// stallPoll is how often a reader that waits inside a transaction asks whether delivery is stalled.
const stallPoll = 250 * time.Millisecond

// stalledError ends a whole read that waits for a stalled delivery. Its lock would block DDL, and with it every
// statement that queues behind the DDL. Its snapshot would hold back vacuum.
type stalledError struct{}

func (stalledError) Error() string {
	return "delivery is stalled, so the read ended to release its lock and snapshot; it starts again afterwards"
}

// Is makes it an ErrReadInterrupted.
func (stalledError) Is(target error) bool { return target == ErrReadInterrupted }

// sendInTransaction sends v, for a reader whose transaction is open. It gives up if delivery stalls meanwhile.
func sendInTransaction[T any](w *reader, to chan<- T, v T) error {
	tick := time.NewTicker(stallPoll)
	defer tick.Stop()
	for {
		if len(to) == cap(to) {
			if err := w.keepAlive(); err != nil {
				return err
			}
		}
		select {
		case to <- v:
			return nil
		case <-w.ctx.Done():
			return w.ctx.Err()
		case <-tick.C:
			if w.stalled = w.r.o.Stalled != nil && w.r.o.Stalled(); w.stalled {
				return stalledError{}
			}
		}
	}
}

// keepAlive shows the server that the reader only waits, and is not frozen. See postgres.AbandonedAfter.
func (w *reader) keepAlive() error {
	if time.Since(w.lastSync) < w.r.keepAlive {
		return nil
	}
	if isFetching := w.wire.sink != nil; isFetching {
		if err := w.wire.readAhead(); err != nil {
			return fmt.Errorf("store rows that cannot be sent yet: %w", err)
		}
	}
	return w.sync()
}
