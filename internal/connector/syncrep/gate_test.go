package syncrep

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/snapshot"
)

// server is a model of the transactions of a cluster.
type server struct {
	synchronous, matches bool
	next, xmax           checkpoint.XID
	// running has the LSN of each commit that waits for a standby, or 0 before the commit.
	running        map[checkpoint.XID]checkpoint.LSN
	flushed        checkpoint.LSN
	err            error
	reads, commits int
}

func newServer() *server {
	return &server{synchronous: true, next: 10, xmax: 10, flushed: 100, running: map[checkpoint.XID]checkpoint.LSN{}}
}

func (s *server) begin() checkpoint.XID {
	s.running[s.next] = 0
	s.next++
	return s.next - 1
}

func (s *server) flush(xid checkpoint.XID) checkpoint.XID {
	s.flushed += 10
	s.running[xid] = s.flushed
	return xid
}

func (s *server) end(xid checkpoint.XID) {
	delete(s.running, xid)
	s.xmax = max(s.xmax, xid+1)
}

func (s *server) Read(context.Context) (State, error) {
	s.reads++
	visible := snapshot.MVCC{Xmin: s.xmax, Xmax: s.xmax}
	for _, xid := range slices.Sorted(maps.Keys(s.running)) {
		if xid < s.xmax {
			visible.Xmin, visible.Running = min(visible.Xmin, xid), append(visible.Running, xid)
		}
	}
	return State{Synchronous: s.synchronous, Matches: s.matches, Visible: visible, Bound: s.next}, s.err
}

func (s *server) Commit(context.Context) error {
	s.commits++
	return nil
}

// bench has a Gate and a clock.
type bench struct {
	*server
	t    *testing.T
	gate *Gate
	now  time.Time
}

func newBench(t *testing.T) *bench {
	s := newServer()
	return &bench{server: s, t: t, gate: NewGate(s, time.Second), now: time.Unix(1000, 0)}
}

func (b *bench) pollAfter(d time.Duration) {
	b.t.Helper()
	b.now = b.now.Add(d)
	if err := b.gate.Poll(b.t.Context(), b.flushed, b.now); err != nil {
		b.t.Fatal(err)
	}
}

func (b *bench) holds(xid checkpoint.XID) bool {
	b.t.Helper()
	until, err := b.gate.Hold(b.t.Context(), xid, b.now)
	if err != nil {
		b.t.Fatal(err)
	}
	return !until.IsZero()
}

func TestNoCommitThatWaitsIsConfirmedOrDelivered(t *testing.T) {
	for seed := range uint64(300) {
		b, r := newBench(t), rand.New(rand.NewPCG(seed, 0))
		for range 200 {
			xids := slices.Sorted(maps.Keys(b.running))
			switch step := r.IntN(5); {
			case step == 0 || len(xids) == 0:
				b.begin()
			case step == 1:
				b.pollAfter(time.Duration(r.IntN(1500)) * time.Millisecond)
			default:
				xid := xids[r.IntN(len(xids))]
				if b.running[xid] == 0 {
					b.flush(xid)
				} else if step == 2 {
					b.end(xid)
				}
			}
			for xid, lsn := range b.running {
				if lsn != 0 && (lsn <= b.gate.Limit() || !b.holds(xid)) {
					t.Fatalf("seed %d: the commit of %d at %d waits, but it is not held, or the limit %d is past it",
						seed, xid, lsn, b.gate.Limit())
				}
			}
		}
		for xid := range b.running {
			b.end(xid)
		}
		if b.pollAfter(time.Second); b.gate.Limit() != b.flushed || b.holds(b.next-1) {
			t.Fatalf("seed %d: nothing runs, but the limit is %d of %d, or the last commit is held", seed, b.gate.Limit(), b.flushed)
		}
	}
}

func TestTheLimitFollowsAServerThatIsNeverIdle(t *testing.T) {
	b := newBench(t)
	last := b.flush(b.begin())
	for range 5 {
		b.pollAfter(time.Second)
		previous := b.flushed
		next := b.flush(b.begin())
		b.end(last)
		last = next
		if b.pollAfter(time.Second); b.gate.Limit() < previous-10 {
			t.Fatalf("the limit is %d, and the WAL ends at %d", b.gate.Limit(), b.flushed)
		}
	}
}

func TestALongTransactionHoldsBackOnlyTheLimit(t *testing.T) {
	b := newBench(t)
	b.pollAfter(0)
	long, limit := b.begin(), b.gate.Limit()
	short := b.flush(b.begin())
	b.end(short)
	if b.pollAfter(time.Minute); b.holds(short) || b.gate.Limit() != limit {
		t.Errorf("held: %t, and the limit is %d, want %d", b.holds(short), b.gate.Limit(), limit)
	}
	b.end(long)
	if err := b.gate.Finish(t.Context(), b.flushed); err != nil || b.gate.Limit() != b.flushed {
		t.Errorf("at the end, the limit is %d, want %d; %v", b.gate.Limit(), b.flushed, err)
	}
}

func TestWithoutStandbysOnlyThePollsQuery(t *testing.T) {
	b := newBench(t)
	b.synchronous = false
	for range 300 {
		b.pollAfter(10 * time.Millisecond)
		b.gate.Confirmed(b.flushed, b.now)
		if b.holds(b.flush(b.begin())) || b.gate.Limit() < b.flushed {
			t.Fatalf("a transaction is held, or the limit is %d", b.gate.Limit())
		}
	}
	if b.reads != 3 || b.commits != 0 {
		t.Errorf("%d queries and %d commits in three seconds", b.reads, b.commits)
	}

	b.synchronous = true
	waiting := b.flush(b.begin())
	if b.pollAfter(time.Second); !b.holds(waiting) || b.gate.Limit() >= b.flushed {
		t.Errorf("after the setting has got a value, held: %t, and the limit is %d", b.holds(waiting), b.gate.Limit())
	}
}

func TestOneQueryServesAllTransactionsThatItSees(t *testing.T) {
	b := newBench(t)
	b.pollAfter(0)
	first, second, waiting := b.flush(b.begin()), b.flush(b.begin()), b.flush(b.begin())
	b.end(first)
	b.end(second)
	if b.holds(first) || b.holds(second) || b.reads != 2 {
		t.Errorf("%d queries, want a poll and one more", b.reads)
	}
	for range 10_000 {
		if b.now = b.now.Add(time.Millisecond); !b.holds(waiting) {
			t.Fatal("a commit that waits is delivered")
		}
	}
	if b.reads > 130 {
		t.Errorf("%d queries in ten seconds of waiting", b.reads)
	}
}

func TestAFailedQuery(t *testing.T) {
	lost := errors.New("connection lost")
	b := newBench(t)
	b.pollAfter(0)
	xid := b.flush(b.begin())
	b.end(xid)
	b.err = lost
	if until, err := b.gate.Hold(t.Context(), xid, b.now); until.IsZero() || !errors.Is(err, lost) {
		t.Errorf("with standbys, a transaction is held until %v, with the error %v", until, err)
	}
	if err := b.gate.Poll(t.Context(), b.flushed, b.now.Add(time.Second)); !errors.Is(err, lost) {
		t.Errorf("with standbys, a poll returns %v", err)
	}

	b = newBench(t)
	b.synchronous = false
	b.pollAfter(0)
	b.err = lost
	for range failureGrace / time.Second {
		b.pollAfter(time.Second) // the last deliveries of a shutdown
	}
	if err := b.gate.Poll(t.Context(), b.flushed, b.now.Add(time.Second)); !errors.Is(err, lost) {
		t.Errorf("without standbys, polls that keep failing return %v", err)
	}
}

func TestAStandbyIsPromptedOnlyIfItsReplyMayHaveBeenLost(t *testing.T) {
	for _, tt := range []struct {
		name                       string
		matches, confirms, running bool
		want                       int
	}{
		{"a lone writer", true, true, true, 1},
		{"a named standby", false, true, true, 0},
		{"no confirmation", true, false, true, 0},
		{"no transaction", true, true, false, 0},
	} {
		b := newBench(t)
		b.matches = tt.matches
		b.pollAfter(0)
		if tt.confirms {
			b.gate.Confirmed(b.flushed, b.now)
		}
		if tt.running {
			b.flush(b.begin())
		}
		if b.pollAfter(promptDelay); b.commits != tt.want {
			t.Errorf("%s: %d commits, want %d", tt.name, b.commits, tt.want)
		}
		b.commits = 0
		if b.pollAfter(promptWindow); b.commits != 0 {
			t.Errorf("%s: the standby is still prompted after %s", tt.name, promptWindow)
		}
	}
}
