package relay

import (
	"context"
	"time"

	"github.com/walrelay/walrelay/internal/connector/syncrep"
)

// noStandbys is a server whose synchronous_standby_names is empty.
type noStandbys struct{}

func (noStandbys) Read(context.Context) (syncrep.State, error) { return syncrep.State{}, nil }
func (noStandbys) Commit(context.Context) error                { return nil }

// withoutStandbys returns a Gate that has been polled, and never wakes the loop.
func withoutStandbys() *syncrep.Gate {
	g := syncrep.NewGate(noStandbys{}, 1000*time.Hour)
	if err := g.Poll(context.Background(), 0, time.Now()); err != nil {
		panic(err)
	}
	return g
}
