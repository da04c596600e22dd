package connector

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
)

// The code in phase*.go describes what a connector is doing, for /status, /readyz and the metrics, in every
// source.mode.

// Phase is what a connector is doing.
type Phase string

// The phases, in start order. PhaseCreatingSlot to PhaseStreaming only occur when streaming the WAL.
const (
	PhaseStarting     Phase = "starting"
	PhaseConnecting   Phase = "connecting"
	PhaseCreatingSlot Phase = "creating-slot"
	PhaseStandby      Phase = "standby"
	PhaseFencing      Phase = "fencing"
	PhaseLoading      Phase = "loading"
	PhaseStreaming    Phase = "streaming"
	PhasePolling      Phase = "polling"
	PhaseRetrying     Phase = "retrying"
	PhaseStopping     Phase = "stopping"
	PhaseStopped      Phase = "stopped"
)

// WALPhases returns the phases of a streaming connector.
func WALPhases() []Phase {
	return []Phase{PhaseStarting, PhaseConnecting, PhaseCreatingSlot, PhaseStandby, PhaseFencing, PhaseLoading, PhaseStreaming, PhaseRetrying, PhaseStopping,
		PhaseStopped}
}

// PollingPhases returns the phases of a polling connector.
func PollingPhases() []Phase {
	return []Phase{PhaseStarting, PhaseConnecting, PhasePolling, PhaseRetrying, PhaseStopping, PhaseStopped}
}

// PhaseGauge is the metric walrelay_state.
type PhaseGauge struct {
	vec    *prometheus.GaugeVec
	phases []Phase
}

// NewPhaseGauge returns the metric, with a series for each of the phases.
func NewPhaseGauge(reg prometheus.Registerer, phases []Phase) *PhaseGauge {
	o := prometheus.GaugeOpts{Name: "walrelay_state", Help: "1 for the phase that the connector is in."}
	return &PhaseGauge{vec: promauto.With(reg).NewGaugeVec(o, []string{"phase"}), phases: phases}
}

// Set sets the series of p to 1 and the others to 0.
func (g *PhaseGauge) Set(p Phase) {
	for _, q := range g.phases {
		v := 0.0
		if q == p {
			v = 1
		}
		g.vec.WithLabelValues(string(q)).Set(v)
	}
}

// StallAfter is how long a batch delivery may take before the connector counts as stalled. A commit takes
// milliseconds; a broker restart or leader election takes a second or two.
const StallAfter = 5 * time.Second

// Stall detects a batch delivery that takes too long. It is safe for concurrent use.
type Stall struct {
	since atomic.Pointer[time.Time] // nil or zero if no delivery is in progress
}

// Delivering records when the current delivery started. Zero means that none is in progress.
func (s *Stall) Delivering(since time.Time) { s.since.Store(&since) }

// Took returns the duration of the current delivery if it is stalled, otherwise 0.
func (s *Stall) Took() time.Duration {
	if since := s.since.Load(); since != nil && !since.IsZero() && time.Since(*since) >= StallAfter {
		return time.Since(*since)
	}
	return 0
}

// Wait describes a stall; ok is false if there is none. waits names the step that is delayed, as a past participle.
// cause returns what is known about Kafka since a time.
func (s *Stall) Wait(now time.Time, waits string, cause func(since time.Time) string) (w Wait, ok bool) {
	took := s.Took()
	if took == 0 {
		return w, false
	}
	w = Wait{Code: problem.KafkaUnreachable, Message: logmsg.DeliveryStalled, Since: now.Add(-took)}
	w.Cause = cause(w.Since)
	w.Problem = WithCause(fmt.Sprintf("Kafka has not accepted a batch for %s: still waiting; "+
		"nothing is lost and nothing is %s meanwhile", took.Round(time.Second), waits), w.Cause)
	return w, true
}

// The roles of a working instance, as shown by /readyz.
const (
	RoleLeader  = "leader"  // it delivers
	RoleStandby = "standby" // another instance delivers, and this one is ready to take over
)

// RoleOf returns the role of an instance in phase p; empty while it has none.
func RoleOf(p Phase) string {
	switch p {
	case PhaseStreaming, PhasePolling:
		return RoleLeader
	case PhaseStandby:
		return RoleStandby
	}
	return ""
}

// Ready returns nil if an instance has a role and no problems. Otherwise it returns the reason.
func Ready(p Phase, problems []string) error {
	if RoleOf(p) == "" {
		return errors.New("phase " + string(p))
	}
	if len(problems) > 0 {
		return errors.New(problems[0])
	}
	return nil
}

// RefusedAfter is how long credentials may be refused before the process counts as unhealthy. It leaves time to
// change a password on both sides.
const RefusedAfter = 2 * time.Minute

// CredentialsHealth tracks how long the database or Kafka has refused the credentials. It is safe for concurrent use.
type CredentialsHealth struct {
	mu    sync.Mutex
	since time.Time // zero while they are accepted
}

// Refused records the outcome of a connection attempt.
// It reports whether this is the first refusal in a row, which callers log even during an outage.
func (c *CredentialsHealth) Refused(refused bool) (first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case !refused:
		c.since = time.Time{}
	case c.since.IsZero():
		c.since = time.Now()
		return true
	}
	return false
}

// Healthy returns an error once the credentials have been refused for RefusedAfter.
func (c *CredentialsHealth) Healthy() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.since.IsZero() || time.Since(c.since) < RefusedAfter {
		return nil
	}
	return fmt.Errorf("the credentials have been refused for %s: correct them; restart unless they come from a file",
		time.Since(c.since).Round(time.Second))
}

// IsOutage reports whether an instance in phase p is trying to get a role. It passes through several such phases with
// each attempt, so the status times them as one.
func IsOutage(p Phase) bool { return RoleOf(p) == "" && p != PhaseStopping && p != PhaseStopped }

// PhaseSince returns the time that the status shows after a change of phase. since is the time that it showed before.
func PhaseSince(from, to Phase, since, now time.Time) time.Time {
	if from == to {
		return since
	}
	if IsOutage(from) && IsOutage(to) && !since.IsZero() {
		return since
	}
	return now
}
