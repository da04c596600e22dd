package relay

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/router"
)

func TestAnOutageIsTimedFromItsBeginning(t *testing.T) {
	b := newStatusBoard(prometheus.NewRegistry(), zerolog.Nop())
	after := func(phases ...connector.Phase) time.Time {
		for _, p := range phases {
			b.setPhase(p)
		}
		return b.current().Since
	}
	began := after(connector.PhaseStreaming, connector.PhaseRetrying)
	if since := after(connector.PhaseConnecting, connector.PhaseFencing, connector.PhaseRetrying); !since.Equal(began) {
		t.Errorf("another attempt moved the beginning from %s to %s", began, since)
	}
	stalled := after(connector.PhaseStreaming).Add(-time.Minute)
	b.setDelivering(stalled)
	b.setDelivering(time.Time{})
	if since := after(connector.PhaseRetrying, connector.PhaseStreaming, connector.PhaseRetrying); !since.Equal(stalled) {
		t.Errorf("it began at %s, but the delivery stalled at %s", since, stalled)
	}
	b.addDelivered(new(router.Batch))
	if since := after(connector.PhaseStreaming, connector.PhaseRetrying); since.Before(began) {
		t.Errorf("the next outage began at %s", since)
	}
}
