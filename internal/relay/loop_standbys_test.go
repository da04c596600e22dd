package relay

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector/syncrep"
	"github.com/walrelay/walrelay/snapshot"
)

// noStandbys is a server whose synchronous_standby_names is empty.
type noStandbys struct{}

func (noStandbys) Read(context.Context) (syncrep.State, error) { return syncrep.State{}, nil }
func (noStandbys) Commit(context.Context) error                { return nil }

// busyServer has synchronous standbys. Each transaction ends before the next query, unless long is set. The xids of the
// stream are all visible.
type busyServer struct {
	long       atomic.Bool
	xmin, next checkpoint.XID
}

func (s *busyServer) Read(context.Context) (syncrep.State, error) {
	const first = 1 << 20
	if s.next++; !s.long.Load() {
		s.xmin = s.next
	}
	visible := snapshot.MVCC{Xmin: first + s.xmin, Xmax: first + s.xmin}
	return syncrep.State{Synchronous: true, Visible: visible, Bound: first + s.next + 1}, nil
}

func (*busyServer) Commit(context.Context) error { return nil }

// withoutStandbys returns a Gate that has been polled, and never wakes the loop.
func withoutStandbys() *syncrep.Gate {
	g := syncrep.NewGate(noStandbys{}, 1000*time.Hour)
	if err := g.Poll(context.Background(), 0, time.Now()); err != nil {
		panic(err)
	}
	return g
}

func TestTheStatusShowsTheSlotsLSNWhileNothingMayBeConfirmed(t *testing.T) {
	b := newBench(t)
	b.standbys = &busyServer{}
	l := b.newLoop()
	l.confirm()
	if got, want := l.observer.(*statusBoard).current().Confirmed, l.slotLSN.String(); got != want {
		t.Errorf("the status shows %s as confirmed, want %s", got, want)
	}
}
