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
	began := after(phase.Streaming, phase.Retrying)
	if since := after(phase.Connecting, phase.Fencing, phase.Retrying); !since.Equal(began) {
		t.Errorf("another attempt moved the beginning from %s to %s", began, since)
	}
	stalled := after(phase.Streaming).Add(-time.Minute)
	b.setDelivering(stalled)
	b.setDelivering(time.Time{})
	if since := after(phase.Retrying, phase.Streaming, phase.Retrying); !since.Equal(stalled) {
		t.Errorf("it began at %s, but the delivery stalled at %s", since, stalled)
	}
	b.addDelivered(new(router.Batch))
	if since := after(phase.Streaming, phase.Retrying); since.Before(began) {
		t.Errorf("the next outage began at %s", since)
	}
}
