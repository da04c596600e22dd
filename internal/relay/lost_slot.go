package relay

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/recovery"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

var (
	// errRecovered ends a session whose slot this or another process has recovered.
	errRecovered = errors.New("the slot was recovered")
	// errRecovering wraps an error after which a recovery is tried again.
	errRecovering = errors.New("recover the slot")
)

// slotMemory is what a process remembers for source.on-lost-slot.
type slotMemory struct {
	recovery.Unattended
	dsn          string    // through which the slot was Seen
	lastRecovery time.Time // that has ended a session
}

// sawSlot records that the session has found its slot healthy.
func (m *slotMemory) sawSlot(dsn string, source checkpoint.Source) {
	m.dsn, m.Unattended = dsn, recovery.Unattended{Seen: source}
}

func newRecoveriesCounter(reg prometheus.Registerer) *prometheus.CounterVec {
	counter := promauto.With(reg).NewCounterVec(prometheus.CounterOpts{
		Name: "walrelay_recoveries_total", Help: "Recoveries from a lost slot by the connector itself, by cause.",
	}, []string{"cause"})
	for _, cause := range []recovery.Cause{recovery.Missing, recovery.Invalidated, recovery.Ahead} {
		counter.WithLabelValues(string(cause))
	}
	return counter
}

// handleRefusal lets package recovery decide about a session that has ended with err, and has found these facts.
func (r *Relay) handleRefusal(ctx context.Context, f replication.Facts, err error) error {
	passes := slices.ContainsFunc(signals(), func(s connector.Signal) bool { return errors.Is(err, s.Err) })
	if !checkpoint.IsRefusal(err) || passes || f.Checkpoint.IsZero() || r.o.Recovery == nil {
		return err
	}
	o := *r.o.Recovery
	var reason error
	if r.o.RecoversSlot && replication.CheckSource(f.Checkpoint.Source, f.Database) == nil {
		reason = r.recoverSlot(ctx, o, f.Database.Source())
	}
	switch {
	case errors.Is(reason, errRecovered):
		return reason
	case reason != nil && !checkpoint.IsRefusal(reason):
		return fmt.Errorf("%w: %w", errRecovering, reason)
	}
	limited, cancel := context.WithTimeout(ctx, evidenceTimeout)
	defer cancel()
	if err = recovery.Explain(limited, o, err); reason != nil {
		return errors.Join(reason, err)
	}
	return err
}

// recoverSlot returns errRecovered, or why there was no recovery, or nil if the slot is healthy.
func (r *Relay) recoverSlot(ctx context.Context, o recovery.Options, here checkpoint.Source) error {
	m := &r.memory.slot
	if m.dsn != r.o.DSN { // a reload has changed it
		m.Seen = checkpoint.Source{}
	}
	r.status.setPhase(connector.PhaseCreatingSlot)
	plan, err := recovery.Prepare(ctx, recovery.RecoverOptions{Options: o, Starter: Starter{r.o}, Unattended: &m.Unattended})
	if err != nil {
		return err
	}
	defer plan.Close(ctx)
	if plan.Way != recovery.Nothing {
		r.o.Logger.Warn().Str("happened", plan.Happened).Strs("steps", plan.Steps).Msg("recovering from a lost slot")
		m.Begun = here
		if err := plan.Apply(ctx); err != nil {
			return err
		}
		m.sawSlot(r.o.DSN, here)
		r.recoveries.WithLabelValues(string(plan.Cause)).Inc()
	}
	if plan.LastRecovery().Equal(m.lastRecovery) { // otherwise another instance may have been faster
		return nil
	}
	m.lastRecovery = plan.LastRecovery()
	return errRecovered
}

// Starter implements recovery.Starter.
type Starter struct{ Options Options }

// Check implements recovery.Starter.
func (st Starter) Check(ctx context.Context, cp checkpoint.Checkpoint) (preview survey.Preview, err error) {
	err = st.withSession(ctx, cp, func(s *session) (err error) {
		trial := DryRun{Options: st.Options, store: s.store}
		preview, err = trial.Tables(ctx, s.conn, s.facts)
		if s.o.Existing && !s.facts.PublicationFound {
			return errors.Join(err, advise.With(&checkpoint.Refusal{
				What: fmt.Sprintf("publication %q does not exist", s.facts.Publication),
			}, problem.Run(replication.CreatePublicationSQL(preview.Tables, s.o.Publications))))
		}
		return err
	})
	return preview, err
}

// Publish implements recovery.Starter.
func (st Starter) Publish(ctx context.Context, cp checkpoint.Checkpoint) error {
	return st.withSession(ctx, cp, func(s *session) error {
		if err := s.planTables(ctx); err != nil {
			return err
		}
		return s.applyPlan(ctx)
	})
}

// withSession runs a part of a start, with cp in place of the stored checkpoint.
func (st Starter) withSession(ctx context.Context, cp checkpoint.Checkpoint, part func(*session) error) error {
	s := (&DryRun{Options: st.Options}).session(ctx, nil)
	defer s.memory.linger(ctx, nil)
	defer s.close(ctx)
	if err := s.open(ctx); err != nil {
		return err
	}
	if err := s.readFacts(ctx); err != nil {
		return err
	}
	s.facts.Checkpoint = cp
	return part(s)
}
