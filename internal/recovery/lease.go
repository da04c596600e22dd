package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/replication"
)

// This file makes a session the only one that moves the connector (DESIGN, invariant 3).

const (
	retryPause = 200 * time.Millisecond
	// slotPatience is how long a recovery waits for an instance that has taken the slot only to be refused.
	slotPatience = time.Minute
)

// lock waits for any other recovery of the slot. Otherwise one would drop the other's new slot. The lock ends with the
// connection.
func (s *session) lock(ctx context.Context) error {
	for logged := false; ; logged = true {
		var locked bool
		err := s.Conn.QueryRow(ctx, "SELECT pg_catalog.pg_try_advisory_lock(pg_catalog.hashtextextended($1, 0))",
			"walrelay recover "+s.o.Slot).Scan(&locked)
		if err != nil {
			return fmt.Errorf("lock the recovery of slot %s: %w", s.o.Slot, err)
		}
		if locked {
			return nil
		}
		if !logged {
			s.o.Logger.Info().Str("slot", s.o.Slot).Msg("waiting for another process that recovers this slot")
		}
		if err := connect.Sleep(ctx, retryPause); err != nil {
			return err
		}
	}
}

// takeLease acquires the slot if it works, fences, and decides with the final checkpoint.
func (s *session) takeLease(ctx context.Context, patience time.Duration) error {
	if works(s.facts.Slot) {
		if err := s.acquireSlot(ctx, patience); err != nil {
			return err
		}
	}
	if err := s.refuseAlive(ctx); err != nil {
		return err
	}
	if err := s.fence(ctx); err != nil {
		return err
	}
	return s.decide()
}

// endHolder terminates the walsender that holds the slot.
func (s *session) endHolder(ctx context.Context) error {
	if _, err := replication.TerminateHolder(ctx, s.Conn, s.o.Slot); err != nil {
		return err
	}
	return s.awaitFree(ctx)
}

// acquireSlot starts streaming from the live slot, which is the lease.
func (s *session) acquireSlot(ctx context.Context, patience time.Duration) (err error) {
	s.selectOrDefault(s.facts.Slot.ConfirmedFlush)
	if s.decision.SlotIsNew { // the horizons are those of the old slot
		isTooNew := func(name string) bool { return slices.Contains(s.tooNew, name) }
		names := s.o.PublicationNames()
		s.Publications = slices.Concat(names[:1], slices.DeleteFunc(names[1:], isTooNew))
	}
	for deadline := time.Now().Add(patience); ; {
		if s.stream, err = s.Acquire(ctx); !errors.Is(err, replication.ErrSlotActive) {
			return err
		}
		if time.Now().After(deadline) {
			return s.refuseHeld(s.facts.Slot.ActivePID)
		}
		if err := connect.Sleep(ctx, retryPause); err != nil {
			return err
		}
	}
}

func (s *session) releaseSlot() {
	if s.stream != nil {
		s.stream.Abort()
		s.stream = nil
	}
}

// refuseAlive refuses a connector that runs on another server, where this one's slot is no lease. Only Kafka can tell,
// which takes longer than the pause between two of the connector's attempts.
func (s *session) refuseAlive(ctx context.Context) error {
	if s.Live.IsZero() || s.decision.SameServer {
		return nil
	}
	s.o.Logger.Info().Dur("for_seconds", kafka.ProbeTime()).Msg("checking that the connector runs on no other server")
	alive, err := s.kafka.Store.Probe(ctx, s.o.Producer.TransactionalID, kafka.ProbeTime())
	if err != nil {
		return fmt.Errorf("nothing was changed: find out whether the connector is running: %w", err)
	}
	if alive {
		return s.refuseRunning()
	}
	return nil
}

func (s *session) refuseRunning() error {
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("connector %s is running on another server, so its checkpoint stays as it is", s.o.Router.Name),
		Risk: "it would lose its position, and its topics would get this server's rows",
	},
		"if this server is a copy, give the file other brokers, or another name and other event topics",
		"or, if this server replaces the other one, stop the instances that use the other one, and repeat the command")
}

// fence shuts out older instances, and then reads the checkpoint. An instance that acquires the slot later fences this
// session, whose checkpoint is then not committed.
func (s *session) fence(ctx context.Context) (err error) {
	if s.producer != nil {
		s.producer.Close()
	}
	if s.producer, err = kafka.NewProducer(s.o.Producer, s.kafka.Topics, kafka.NewMetrics(nil)); err != nil {
		return err
	}
	o := kafka.FenceOptions{ConfirmLoss: s.o.ConfirmLoss}
	if !s.decision.SlotIsNew && !s.isCopy() { // a new slot says nothing about the last delivery to these topics
		o.Confirmed = s.facts.Slot.ConfirmedFlush
	}
	if err := s.producer.FenceWith(ctx, o); err != nil {
		return err
	}
	s.Live, _, err = s.kafka.Store.Load(ctx)
	return err
}

func (s *session) refuseHeld(pid int32) error {
	return &checkpoint.Refusal{
		What: fmt.Sprintf("slot %s is in use by process %d of the server: an instance of this connector is "+
			"running", s.o.Slot, pid),
		Risk:   "two processes would move the position concurrently",
		Remedy: "stop the connector, then run this command again",
	}
}

// selectOrDefault is selectPublications for a checkpoint that may list no publications.
func (s *session) selectOrDefault(lsn checkpoint.LSN) {
	if s.SelectPublications(lsn); len(s.Publications) == 0 {
		s.Publications = []string{s.o.Publications.Publication}
	}
}

// renewLease takes the lease again. An instance may have had the slot for a moment, and have fenced this session.
func (s *session) renewLease(ctx context.Context) (err error) {
	if s.facts.Slot, _, err = replication.ReadSlot(ctx, s.Conn, s.o.Slot); err != nil {
		return err
	}
	s.decision.SlotIsNew = true
	if err := s.acquireSlot(ctx, slotPatience); err != nil {
		return err
	}
	if err := s.verifyUnmoved(ctx); err != nil {
		return err
	}
	return s.fence(ctx)
}

// verifyUnmoved refuses if somebody has written a checkpoint since this session has fenced.
func (s *session) verifyUnmoved(ctx context.Context) error {
	moved, err := s.kafka.Store.Moved(ctx)
	if moved {
		return s.refuseRunning()
	}
	return err
}

// dropSlot drops a slot that nobody can stream from. Its holder is an instance that is about to be refused, or the
// creation that a killed recovery has begun.
func (s *session) dropSlot(ctx context.Context, name string) error {
	for deadline := time.Now().Add(slotPatience); ; {
		err := replication.DropSlot(ctx, s.Conn, name)
		if !replication.HasCode(err, replication.CodeObjectInUse) || time.Now().After(deadline) {
			return err
		}
		if _, err := replication.TerminateHolder(ctx, s.Conn, name); err != nil {
			return err
		}
		if err := connect.Sleep(ctx, retryPause); err != nil {
			return err
		}
	}
}
