package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/replication"
)

// ensureSlot creates the publications and the slot on a first start. The publications come first, because decoding
// looks them up in the catalog as it was at the time of each change.
func (s *session) ensureSlot(ctx context.Context) error {
	if s.facts.SlotFound {
		return nil
	}
	s.status.setPhase(connector.PhaseCreatingSlot)
	if s.facts.Managed {
		if err := s.applyPlan(ctx); err != nil {
			return err
		}
	}
	s.closeStream(ctx) // the creation needs a walsender too, and only one may be free
	c, err := s.createSlot(ctx)
	if err != nil {
		return err
	}
	if err := s.readSlot(ctx); err != nil {
		return err
	}
	c.LSN = s.facts.Slot.ConfirmedFlush
	s.created, s.creation, s.memory.creation = true, c, c
	// The record is needed only if this process dies early, so a failure is not fatal.
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	if err := s.store.WriteSlotCreation(ctx, c); err != nil {
		s.log.Warn().Err(err).Msg("cannot record the slot's creation; continuing")
	}
	return nil
}

func (s *session) createSlot(ctx context.Context) (*checkpoint.SlotCreation, error) {
	planner := s.listPlanner()
	before, err := planner.PublishedOIDs(ctx)
	if err != nil {
		return nil, err
	}
	c := &checkpoint.SlotCreation{Slot: s.o.Slot, Source: s.facts.Database.Source(), Before: before}
	log := s.log.With().Str("slot", s.o.Slot).Logger()
	log.Info().Msg("creating the replication slot at the current WAL position")
	standby := s.facts.Database.InRecovery
	slot, err := replication.CreateSlot(ctx, s.o.Connect, replication.SlotRequest{
		Name:     s.o.Slot,
		Failover: !standby, // a standby cannot have failover slots
		Report: func(running []replication.RunningTransaction) {
			list := describe(running)
			s.status.setWaiting(list)
			log.Warn().Strs("transactions", list).Msg(logmsg.SlotCreationWaits)
		},
		Within: func(ctx context.Context, conn *replication.Conn) error {
			return planner.FindEmptyOutboxes(ctx, conn, c)
		},
		Altered: func(tables []string) {
			log.Warn().Strs("tables", tables).Msg("creating the slot again: these tables were altered or truncated " +
				"meanwhile, and PostgreSQL would decode their first changes with the old definition")
		},
	})
	if err != nil {
		return nil, fmt.Errorf("create slot %s: %w", s.o.Slot, err)
	}
	if !standby { // a standby's snapshot does not list the running transactions
		c.Snapshot = slot.Snapshot
	}
	log.Info().Stringer("lsn", slot.LSN).Msg("replication slot created")
	return c, nil
}

// loadCreation checks whether a slot without deliveries comes from a first start that ended early.
func (s *session) loadCreation(ctx context.Context) (err error) {
	if s.creation != nil {
		return nil
	}
	b := s.memory.creation
	if b == nil {
		if b, err = s.store.LoadSlotCreation(ctx); err != nil {
			return onKafka(err)
		}
	}
	if b.Matches(s.o.Slot, s.facts.Slot.ConfirmedFlush, s.facts.Database.Source()) {
		s.creation = b
	}
	return nil
}

// acquireSlot waits for the lease. While another instance holds the slot, this one stands by. It neither fences nor
// alters publications. onStandby is called before the first wait.
func (s *session) acquireSlot(ctx context.Context, onStandby func()) error {
	if s.o.Takeover && !s.memory.tookOver {
		s.memory.tookOver = true
		pid, err := replication.TerminateHolder(ctx, s.conn, s.o.Slot)
		if err != nil {
			return err
		}
		s.log.Warn().Int32("pid", pid).Msg("terminated the walsender that held the slot (--takeover)")
	}
	backoff := connect.Backoff{Initial: 200 * time.Millisecond, Max: 2 * time.Second, Jitter: true}
	for waited := false; ; waited = true {
		if err := s.choosePublications(ctx, waited); err != nil {
			return err
		}
		err := s.startStream(ctx)
		if err == nil {
			break
		}
		if !errors.Is(err, replication.ErrSlotActive) {
			return err
		}
		s.status.setPhase(connector.PhaseStandby)
		if f := &s.facts; f.Checkpoint.Source == f.Database.Source() && f.Slot.ConfirmedFlush <= f.Checkpoint.Position.LSN {
			s.memory.slot.sawSlot(s.o.DSN, f.Checkpoint.Source)
		}
		if !waited {
			onStandby()
			s.status.recovered()
			s.log.Info().Str("slot", s.o.Slot).AnErr("held", err).Msg(logmsg.SlotStandby)
		}
		if err := backoff.Wait(ctx); err != nil {
			return fmt.Errorf("wait for the slot: %w", err)
		}
	}
	s.logSubscription()
	return nil
}

func (s *session) startStream(ctx context.Context) error {
	if s.stream == nil || time.Since(s.streamOpenedAt) > maxWalsenderIdle {
		if err := s.openWalsender(ctx); err != nil {
			return err
		}
	}
	if s.system.SystemID == "" || s.facts.Database.InRecovery { // the timeline of a standby can change
		if err := s.identifySource(ctx); err != nil {
			return err
		}
	}
	o := replication.StreamOptions{
		Slot: s.o.Slot, Publications: s.subscribed, From: s.from, Near: s.facts.Database.TransactionEnd,
		Keys: s.lookup.PrimaryKey, Leaves: s.lookup.LeafColumns, Buffer: s.o.Buffer,
		LeadingPrefix: s.o.Router.ContextPrefix,
	}
	s.chooseReading(&o)
	if err := s.stream.Start(ctx, o); err != nil {
		s.stream.Abort()
		s.stream = nil
		return err
	}
	s.status.stream.Store(s.stream)
	return nil
}

func (s *session) logSubscription() {
	s.log.Info().Str("slot", s.o.Slot).Strs("publications", s.subscribed).Msg(logmsg.SlotHeld)
	effect := "are sent later, by a snapshot"
	if s.o.Snapshot.Never {
		effect = "are not sent (snapshot.mode: never)"
	}
	for _, name := range s.o.PublicationNames() {
		if s.subscribed.has(name) {
			continue
		}
		s.log.Warn().Str("publication", name).Msg("publication is newer than the slot and cannot be used yet; " +
			"rows written meanwhile to tables that only it publishes " + effect)
		if s.o.Snapshot.Never && len(s.plan.Insert) > 0 { // only the publication of inserts can be newer
			s.tables.Incidents.Report(newPublicationIncident(name))
		}
	}
}
