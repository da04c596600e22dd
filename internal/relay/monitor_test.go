package relay

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/tables/capture"
)

func TestARoundComesEarlyOnlyIfSomethingWaitsForIt(t *testing.T) {
	awaited, tick := make(chan struct{}, 1), make(chan time.Time, 1)
	m := monitor{intervals: Intervals{Sample: time.Millisecond}, poller: &capture.CatalogWatcher{Awaited: awaited}}
	if got := m.awaitRound(t.Context(), tick, true); got != forWait {
		t.Errorf("after a new wait, the cause is %d", got)
	}
	awaited <- struct{}{}
	if got := m.awaitRound(t.Context(), tick, false); got != forRepair {
		t.Errorf("for a repair, the cause is %d", got)
	}
	tick <- time.Now()
	if got := m.awaitRound(t.Context(), tick, false); got != onTime || len(tick) > 0 {
		t.Errorf("the cause is %d, and %d ticks are left", got, len(tick))
	}
}
