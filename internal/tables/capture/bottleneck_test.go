package capture

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/walrelay/walrelay/router"
)

func TestTheBottleneckIsTheObstacleThatTookLongest(t *testing.T) {
	var b bottleneck
	now := time.Unix(1e9, 0)
	for _, want := range []Obstacle{OnKafka, noObstacle, OnDatabase} {
		for range 10 {
			b.enter(want, now)
			b.enter(OnStream, now.Add(2*time.Millisecond))
			now = now.Add(3 * time.Millisecond)
		}
		if got := b.longest(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestTheStatusSaysWhatAReadWaitsFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t)
		s.snapshots.MaxRate = 1
		s.transaction("create a 1 2 3 4")
		s.start()
		s.run()
		g, now := s.tables, time.Now()
		expect := func(want string) {
			t.Helper()
			now = now.Add(time.Second)
			g.Rows.Blocked(noObstacle, now)
			if err := g.Dispatch(t.Context(), now); err != nil {
				t.Fatal(err)
			}
			if got := g.o.State.snapshot.Load().WaitingFor; got != want {
				t.Errorf("waiting for %q, want %q", got, want)
			}
		}
		expect("max-rate")
		if _, err := g.Rows.Emit(t.Context(), s, router.NewBatch(router.Limits{}), 0, now); err != nil { // a full batch
			t.Fatal(err)
		}
		expect("Kafka")
		if got := g.Rows.starved(); got != OnStream {
			t.Errorf("with a chunk in memory, waiting for %q", got)
		}
		g.Rows.awaited = true
		if _, err := g.Rows.Emit(t.Context(), s, router.NewBatch(g.o.Limits), 0, now); err != nil {
			t.Fatal(err)
		}
		if got := g.Rows.starved(); got != OnDatabase {
			t.Errorf("without a chunk, waiting for %q", got)
		}
	})
}
