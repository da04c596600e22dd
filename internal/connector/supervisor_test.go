package connector

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/replication"
)

// Lost connections are waited out for ever, by a healthy process; a password that was changed
// is read by the next process.
func TestOnlyRefusedCredentialsMakeTheProcessUnhealthy(t *testing.T) {
	for name, tt := range map[string]struct {
		err     error
		healthy bool
	}{"PostgreSQL refuses": {replication.ErrAuth, false}, "Kafka refuses": {OnKafka(kerr.SaslAuthenticationFailed), false}, "no connection": {replication.ErrHostUnknown, true}} {
		synctest.Test(t, func(t *testing.T) {
			s, began := NewSupervisor(nil, zerolog.Nop()), time.Now()
			err := s.Run(t.Context(), testMode(func(context.Context) error {
				if time.Since(began) < 2*RefusedAfter { // of the bubble's clock
					return tt.err
				}
				return nil
			}))
			if unhealthy := s.Healthy(); err != nil || (unhealthy == nil) != tt.healthy {
				t.Errorf("%s: Run: %v; Healthy: %v", name, err, unhealthy)
			}
			s.Recovered()
			if err := s.Healthy(); err != nil {
				t.Errorf("%s: recovered, yet %v", name, err)
			}
		})
	}
}

func testMode(session func(context.Context) error) Mode {
	return Mode{
		Session: session, Reached: &Reached{Source: true, Kafka: true},
		SetPhase: func(Phase) {}, SetProblem: func(problem.Problem) {},
	}
}

func TestWhatFollowsAFailedSession(t *testing.T) {
	routine, renamed, unknown := errors.New("routine"), errors.New("renamed"), errors.New("unknown")
	for _, tt := range []struct {
		name     string
		err      error
		stopped  bool // during the first session
		sessions int
		waits    bool
		problems []string
		want     error
	}{
		{name: "a lost connection", err: io.EOF, sessions: 2, waits: true, problems: []string{"EOF"}},
		{name: "a restart", err: renamed, sessions: 2, problems: []string{"renamed"}},
		{name: "a routine restart", err: routine, sessions: 2},
		{name: "an unknown error", err: unknown, sessions: 1, want: unknown},
		{name: "a stop between batches", err: context.Canceled, stopped: true, sessions: 1},
		{name: "a stop without a connection", err: io.EOF, stopped: true, sessions: 1, problems: []string{"EOF"}, want: io.EOF},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			sessions, began := 0, time.Now()
			m := testMode(func(context.Context) error {
				if sessions++; sessions > 1 {
					return nil
				}
				if tt.stopped {
					stop()
				}
				return tt.err
			})
			var problems []string
			var last Phase
			m.Signals = []Signal{{Err: routine, Verdict: Restart}, {Err: renamed, Verdict: Restart, Reason: "columns"}}
			m.SetProblem, m.SetPhase = func(p problem.Problem) { problems = append(problems, p.String()) }, func(p Phase) { last = p }
			err := NewSupervisor(nil, zerolog.Nop()).Run(ctx, m)
			if waited := time.Since(began) > 0; !errors.Is(err, tt.want) || sessions != tt.sessions || waited != tt.waits ||
				!slices.Equal(problems, tt.problems) || last != PhaseStopped {
				t.Errorf("%s: %v after %d sessions; waited: %t, problems %q, phase %s", tt.name, err, sessions, waited, problems, last)
			}
		})
	}
}
