package connector

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/walrelay/walrelay/internal/base/problem"
)

func TestGaugeIsOneForThePhaseAndNoOther(t *testing.T) {
	g := NewPhaseGauge(prometheus.NewRegistry(), PollingPhases())
	g.Set(PhasePolling)
	g.Set(PhaseStopping)
	if n := testutil.CollectAndCount(g.vec); n != len(PollingPhases()) {
		t.Errorf("%d series, want one for each of %d phases", n, len(PollingPhases()))
	}
	for _, p := range PollingPhases() {
		want := 0.0
		if p == PhaseStopping {
			want = 1
		}
		if got := testutil.ToFloat64(g.vec.WithLabelValues(string(p))); got != want {
			t.Errorf("phase %s: %v, want %v", p, got, want)
		}
	}
}

func TestABatchThatTakesLongIsAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Stall
		texts := func() []string {
			w, _ := s.Wait(time.Now(), "marked", func(time.Time) string { return "" })
			problems, _ := problem.Texts(w.Problems())
			return problems
		}
		if s.Took() != 0 || texts() != nil {
			t.Error("a problem, and nothing is on its way")
		}
		s.Delivering(time.Now())
		time.Sleep(StallAfter - 1) // of the bubble's clock
		if s.Took() != 0 {
			t.Error("a problem too early")
		}
		time.Sleep(2 * time.Second)
		problem := texts()
		if len(problem) != 1 || problem[0] != "Kafka has not accepted a batch for 7s: still waiting; nothing is lost and nothing is marked meanwhile" {
			t.Errorf("problem %q", problem)
		}
		if err := Ready(PhasePolling, problem); err == nil || err.Error() != problem[0] {
			t.Errorf("ready: %v", err)
		}
		s.Delivering(time.Time{})
		if err := Ready(PhasePolling, texts()); err != nil {
			t.Errorf("not ready: %v", err)
		}
		if err := Ready(PhaseRetrying, nil); err == nil || err.Error() != "phase retrying" {
			t.Errorf("ready: %v", err)
		}
	})
}
