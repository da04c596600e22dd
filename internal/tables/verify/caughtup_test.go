package verify

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// idleSlot has nothing to deliver, unless pending is set. Like PostgreSQL's, it is held for the duration of a peek.
type idleSlot struct {
	held    atomic.Bool
	peeks   atomic.Int32
	pending checkpoint.LSN
}

// running answers as just before somebody takes the slot.
func (*idleSlot) running(context.Context) (bool, error) { return false, nil }

func (s *idleSlot) firstPendingCommit(context.Context, checkpoint.Position, checkpoint.LSN) (checkpoint.LSN, error) {
	s.peeks.Add(1)
	if !s.held.CompareAndSwap(false, true) {
		return 0, &pgconn.PgError{Code: replication.CodeObjectInUse}
	}
	runtime.Gosched()
	s.held.Store(false)
	return s.pending, nil
}

func TestWorkersShareOnePeekAtAStoppedConnectorsSlot(t *testing.T) {
	var slot idleSlot
	w := &slotWatch{}
	var workers sync.WaitGroup
	for range 8 {
		workers.Go(func() {
			if done, err := w.stoppedAndDelivered(t.Context(), &slot, checkpoint.Position{}, 100); !done || err != nil {
				t.Errorf("delivered: %v, %v", done, err)
			}
		})
	}
	workers.Wait()
	if n := slot.peeks.Load(); n != 1 {
		t.Errorf("%d peeks", n)
	}
}

func TestASlotThatIsTakenBeforeThePeekIsWaitedFor(t *testing.T) {
	var slot idleSlot
	w := &slotWatch{}
	for _, held := range []bool{true, false} {
		slot.held.Store(held)
		if done, err := w.stoppedAndDelivered(t.Context(), &slot, checkpoint.Position{}, 100); done == held || err != nil {
			t.Errorf("held: %v, delivered: %v, %v", held, done, err)
		}
	}
}

func TestABacklogIsRefusedOnlyAfterAWaitForTheConnector(t *testing.T) {
	for name, tt := range map[string]struct {
		watch   *slotWatch
		refused bool
		peeks   int32
	}{
		"the connector may start": {&slotWatch{}, false, 1},
		"find only reports it":    {&slotWatch{onlyReports: true}, true, 1},
		"a slot that was active":  {&slotWatch{restarts: true}, false, 0},
		"no start has followed":   {&slotWatch{restarts: true, inactiveSince: time.Now().Add(-inactiveTimeout)}, true, 1},
	} {
		slot := idleSlot{pending: 50}
		done, err := tt.watch.stoppedAndDelivered(t.Context(), &slot, checkpoint.Position{}, 100)
		if done || checkpoint.IsRefusal(err) != tt.refused || slot.peeks.Load() != tt.peeks {
			t.Errorf("%s: delivered: %v, error %v, %d peeks", name, done, err, slot.peeks.Load())
		}
	}
}
