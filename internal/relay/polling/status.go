package polling

import (
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
)

// Status is a copy of the poller's state, for /status.
type Status struct {
	Name        string          `json:"name"`
	Mode        string          `json:"mode"` // polling
	Phase       connector.Phase `json:"phase"`
	Since       time.Time       `json:"since"`
	LagSeconds  float64         `json:"lag_seconds"` // age of the oldest pending row
	Records     uint64          `json:"records"`     // published by this process
	DeadLetters uint64          `json:"dead_letters,omitempty"`
	Tables      []TableStatus   `json:"tables,omitempty"`
	WaitingFor  []string        `json:"waiting_for,omitempty"`
	// WaitingEvent is the event that cannot be delivered, or nil.
	WaitingEvent *undelivered.WaitingEvent `json:"waiting_event,omitempty"`
	problem.Report
}

// TableStatus is the latest measurement of an outbox table.
type TableStatus struct {
	Table         string  `json:"table"`
	Pending       int64   `json:"pending_rows"`
	OldestSeconds float64 `json:"oldest_pending_seconds"`
}

// Status returns a copy of the state, with the caller's own problems. It is safe for concurrent use.
func (p *Poller) Status(own ...problem.Problem) Status {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.status
	s.DeadLetters = p.routerMetrics.DeadLetters()
	s.WaitingEvent = p.wait.board.Status()
	list := slices.Concat(s.WaitingEvent.Problems(), own, p.failure, p.warnings, p.currentWait(time.Now()).Problems())
	list = slices.Concat(list, p.deadEvents.Problems(), p.incidents)
	if events := p.events.Load(); events != nil {
		s.WaitingFor, list = events.Creating(), append(list, events.Warnings()...)
	}
	for _, w := range p.pending.Counts() {
		s.Tables = append(s.Tables, TableStatus{Table: w.Table, Pending: w.Rows, OldestSeconds: w.Oldest})
		s.LagSeconds = max(s.LagSeconds, w.Oldest)
	}
	if p.o.HideValues {
		s.WaitingEvent.HideValues()
	}
	s.Report = problem.NewReport(p.o.WithRisks(list))
	return s
}

// Ready returns the instance's role, and an error if it is not ready.
func (p *Poller) Ready() (role string, err error) {
	s := p.Status()
	return connector.RoleOf(s.Phase), connector.Ready(s.Phase, s.Problems)
}

// Healthy returns an error if the process cannot recover by itself.
func (p *Poller) Healthy() error { return p.supervisor.Healthy() }

// metrics are the poller's own metrics. kafka.Metrics counts the records.
type metrics struct {
	state    *connector.PhaseGauge
	isrShort prometheus.Gauge
}

func newMetrics(reg prometheus.Registerer, lag func() float64) *metrics {
	promauto.With(reg).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "walrelay_lag_seconds",
		Help: "Age of the oldest row that is not published; 0 when caught up.",
	}, lag)
	return &metrics{
		state: connector.NewPhaseGauge(reg, connector.PollingPhases()),
		isrShort: promauto.With(reg).NewGauge(prometheus.GaugeOpts{
			Name: "walrelay_isr_short_partitions",
			Help: "Partitions written to whose in-sync replicas are fewer than their replicas.",
		}),
	}
}

func (p *Poller) setPhase(now connector.Phase) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.status.Phase, p.status.Since = now, connector.PhaseSince(p.status.Phase, now, p.status.Since, time.Now())
	p.metrics.state.Set(now)
}

// setProblem records why a session has ended. The zero value clears it.
func (p *Poller) setProblem(failure problem.Problem) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.failure = nil; failure.Text != "" {
		p.failure = []problem.Problem{failure}
	}
}

func (s *session) setupWarnings() []problem.Problem {
	return slices.Concat(s.warnings, problem.Notes(s.notes...))
}

// setWarnings replaces the warnings, and logs those that are new.
func (p *Poller) setWarnings(list []problem.Problem) {
	p.mu.Lock()
	defer p.mu.Unlock()
	problem.LogNew(p.o.Logger, p.warnings, list)
	p.warnings = list
}

// published counts a batch whose marks are committed.
func (p *Poller) published(t *table, n int) {
	p.o.Logger.Debug().Str("table", t.name()).Int("records", n).Msg("published")
	p.mu.Lock()
	defer p.mu.Unlock()
	p.status.Records += uint64(n)
}
