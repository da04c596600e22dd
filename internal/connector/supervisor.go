package connector

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/problem"
)

// Mode is what streaming or polling contributes to a Supervisor.
type Mode struct {
	// Session connects and works until it fails, or until ctx ends.
	Session func(ctx context.Context) error
	// Signals are checked in order, before the errors that both modes have.
	Signals      []Signal
	Reached      *Reached // Session sets it
	ExitOnFenced bool

	// A failure is logged with StartMessage until a session has worked, and then with RestartMessage.
	StartMessage, RestartMessage string

	SetPhase   func(Phase)
	SetProblem func(problem.Problem)
}

// Supervisor runs one session after another, and reports why they fail. Only Healthy is safe for concurrent use.
type Supervisor struct {
	log         zerolog.Logger
	restarts    *prometheus.CounterVec
	credentials CredentialsHealth
	outage      connect.Outage
	started     bool
}

// NewSupervisor returns a Supervisor. reg may be nil.
func NewSupervisor(reg prometheus.Registerer, log zerolog.Logger) *Supervisor {
	s := &Supervisor{log: log, restarts: promauto.With(reg).NewCounterVec(prometheus.CounterOpts{
		Name: "walrelay_restarts_total", Help: "Times that streaming or polling started over, by reason.",
	}, []string{"reason"})}
	// A series that first appears with the value 1 shows no increase.
	for _, reason := range []string{
		"connection", "fenced", "kafka", "open-transaction", "registry", "snapshot", "source", "timeout",
		"unknown-outcome",
	} {
		s.restarts.WithLabelValues(reason)
	}
	return s
}

// Run runs sessions until one ends without an error, or with a fatal one. When ctx ends, it returns an error only if
// the session could not finish its batch.
func (s *Supervisor) Run(ctx context.Context, m Mode) error {
	defer m.SetPhase(PhaseStopped)
	for _, signal := range m.Signals {
		if signal.Reason != "" {
			s.restarts.WithLabelValues(signal.Reason)
		}
	}
	backoff := connect.SessionBackoff()
	for {
		began := time.Now()
		err := m.Session(ctx)
		// A cancellation means that the stop came before there was a batch.
		if err == nil || ctx.Err() != nil && (errors.Is(err, context.Canceled) || errors.Is(err, context.Cause(ctx))) {
			return nil
		}
		verdict, reason := m.classify(err)
		if verdict == Fatal {
			return err
		}
		if time.Since(began) > connect.StableAfter {
			backoff.Reset()
		}
		if reason != "" {
			s.report(m, err, reason)
		}
		if verdict == Restart {
			continue
		}
		if ctx.Err() != nil && reason != "" {
			return fmt.Errorf("stopped while disconnected; the next start delivers the current batch: %w", err)
		}
		if backoff.Wait(ctx) != nil {
			return nil
		}
	}
}

// report publishes an error that is followed by another session.
func (s *Supervisor) report(m Mode, err error, reason string) {
	s.restarts.WithLabelValues(reason).Inc()
	if slices.ContainsFunc(m.Signals, func(signal Signal) bool { return signal.Expected && signal.Reason == reason }) {
		s.log.Info().Str("reason", reason).AnErr("cause", err).Msg("starting a new session")
		return
	}
	p := Describe(err)
	firstRefusal := s.credentials.Refused(p.Code == problem.Credentials)
	m.SetProblem(p)
	m.SetPhase(PhaseRetrying)
	if s.outage.Fail(time.Now(), reason) || firstRefusal {
		message := m.RestartMessage
		if !s.started {
			message = m.StartMessage
		}
		problem.Line(s.log, p.Code, nil).Err(err).Str("reason", reason).Int("attempts", s.outage.Attempts).Msg(message)
	}
}

// Recovered is called by a session once it delivers or stands by.
func (s *Supervisor) Recovered() {
	s.started = true
	s.credentials.Refused(false)
	if o, ok := s.outage.End(); ok {
		s.log.Info().Str("reason", o.Reason).Int("attempts", o.Attempts).Dur("took_seconds", time.Since(o.Since)).
			Msg("recovered")
	}
}

// Started reports whether Recovered was ever called.
func (s *Supervisor) Started() bool { return s.started }

// Healthy returns an error if the process cannot recover without a restart.
func (s *Supervisor) Healthy() error { return s.credentials.Healthy() }
