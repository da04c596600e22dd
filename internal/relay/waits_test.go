package relay

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/replication"
)

func TestEveryWaitRepeatsItsCause(t *testing.T) {
	for _, tt := range []struct {
		name, cause string
		lines       int // in 50 s
		eachSecond  func(b *statusBoard, began time.Time)
	}{
		{"streaming", "", 0, func(b *statusBoard, _ time.Time) { b.setPhase(connector.PhaseStreaming) }},
		{"standing by", "", 0, func(b *statusBoard, _ time.Time) { b.setPhase(connector.PhaseStandby) }},
		{"a warning at each login", "", 0, func(b *statusBoard, _ time.Time) {
			b.setPhase(connector.PhaseStandby)
			b.addServerWarning("role password will expire soon", time.Now())
		}},
		{"fencing", "previous transaction", 3, func(b *statusBoard, _ time.Time) { b.setPhase(connector.PhaseFencing) }},
		{"sessions that fail", "connection refused", 3, func(b *statusBoard, _ time.Time) {
			b.setPhase(connector.PhaseConnecting)
			b.setProblem(problem.Problem{Text: "connection refused"})
			b.setPhase(connector.PhaseRetrying)
		}},
		{"a quota", "throttles", 4, func(b *statusBoard, began time.Time) {
			b.setDelivering(began)
			b.kafka.OnBrokerThrottle(kgo.BrokerMetadata{}, time.Minute, true)
		}},
		{"the walsender waits", "synchronized_standby_slots", 3, func(b *statusBoard, _ time.Time) {
			b.stream.Store(new(replication.Stream))
			b.addServerWarning("slot db2 in synchronized_standby_slots is inactive", time.Now())
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var out bytes.Buffer
				b, began := newStatusBoard(nil, zerolog.Nop()), time.Now()
				l, tick := b.waitLog(zerolog.New(&out)), time.Tick(time.Second)
				for range 50 {
					tt.eachSecond(b, began)
					l.Check(<-tick)
				}
				if strings.Count(out.String(), "\n") != tt.lines || tt.lines > 0 && strings.Count(out.String(), tt.cause) != tt.lines {
					t.Errorf("want %d lines with %q, got:\n%s", tt.lines, tt.cause, &out)
				}
				if p, _ := problem.Texts(b.problems()); len(p) != min(tt.lines, 1) || !strings.Contains(strings.Join(p, ""), tt.cause) {
					t.Errorf("the problems are %q", p)
				}
			})
		})
	}
}

func TestAConnectorWithAnUnreservedSlotIsNotReady(t *testing.T) {
	b := newStatusBoard(nil, zerolog.Nop())
	b.setPhase(connector.PhaseStreaming)
	b.sampled = true
	for _, status := range []string{"extended", "unreserved", "reserved"} {
		b.setSlot(replication.Slot{Name: "s", WALStatus: status})
		s := b.current()
		s.Describe(b.problems(), time.Now())
		if err := connector.Ready(s.Phase, s.Problems); (err != nil) != (status == "unreserved") {
			t.Errorf("wal_status %s: got %v", status, err)
		}
	}
}

func TestAnInstanceStaysReadyWhileItResumesAfterABacklog(t *testing.T) {
	for _, c := range []struct {
		next  connector.Phase
		after time.Duration
		ready bool
	}{
		{connector.PhaseConnecting, 29 * time.Second, true}, {connector.PhaseFencing, time.Second, true},
		{connector.PhaseConnecting, time.Minute, false}, {connector.PhaseRetrying, time.Second, false}, {connector.PhaseStopped, 0, false},
	} {
		b := newStatusBoard(nil, zerolog.Nop())
		b.setPhase(connector.PhaseStreaming)
		b.backlogRead(time.Now())
		b.setPhase(c.next)
		now := time.Now().Add(c.after)
		ready := connector.Ready(b.readinessPhase(now), nil) == nil && len(b.currentWait(now).Problems()) == 0
		if ready != c.ready {
			t.Errorf("%s after %s: ready is %t", c.next, c.after, ready)
		}
	}
}
