package relay

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/observe/phase"
	"github.com/walrelay/walrelay/router"
)

func TestAnOutageIsTimedFromItsBeginning(t *testing.T) {
	b := newStatusBoard(prometheus.NewRegistry(), zerolog.Nop())
	after := func(phases ...phase.Phase) time.Time {
		for _, p := range phases {
			b.setPhase(p)
		}
		return b.current().Since
	}
	began := after(phase.PhaseStreaming, phase.PhaseRetrying)
	if since := after(phase.PhaseConnecting, phase.PhaseFencing, phase.PhaseRetrying); !since.Equal(began) {
		t.Errorf("another attempt moved the beginning from %s to %s", began, since)
	}
	stalled := after(phase.PhaseStreaming).Add(-time.Minute)
	b.setDelivering(stalled)
	b.setDelivering(time.Time{})
	if since := after(phase.PhaseRetrying, phase.PhaseStreaming, phase.PhaseRetrying); !since.Equal(stalled) {
		t.Errorf("it began at %s, but the delivery stalled at %s", since, stalled)
	}
	b.addDelivered(new(router.Batch))
	if since := after(phase.PhaseStreaming, phase.PhaseRetrying); since.Before(began) {
		t.Errorf("the next outage began at %s", since)
	}
}
