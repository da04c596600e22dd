package polling

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/problem"
)

func TestEveryWaitRepeatsItsCause(t *testing.T) {
	for _, tt := range []struct {
		name, cause string
		lines       int // in 50 s
		begin       func(p *Poller)
	}{
		{"a pause between polls", "", 0, func(p *Poller) { p.setBusy(false) }},
		{"a locked table", "lock", 3, func(*Poller) {}},
		{"sessions that fail", "connection refused", 3, func(p *Poller) { p.setProblem(problem.Problem{Text: "connection refused"}) }},
		{"a quota", "throttles", 4, func(p *Poller) {
			p.stall.Delivering(time.Now())
			p.o.Kafka.Trouble.OnBrokerThrottle(kgo.BrokerMetadata{}, time.Minute, true)
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var out bytes.Buffer
				p := New(Options{Logger: zerolog.New(&out)})
				p.setBusy(true)
				tt.begin(p)
				l, tick := p.waitLog(), time.Tick(time.Second)
				for range 50 {
					l.Check(<-tick)
				}
				if strings.Count(out.String(), "\n") != tt.lines || tt.lines > 0 && strings.Count(out.String(), tt.cause) != tt.lines {
					t.Errorf("want %d lines with %q, got:\n%s", tt.lines, tt.cause, &out)
				}
				if got := p.Status().Problems; len(got) != min(tt.lines, 1) || !strings.Contains(strings.Join(got, ""), tt.cause) {
					t.Errorf("the problems are %q", got)
				}
			})
		})
	}
}
