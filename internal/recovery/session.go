package recovery

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/pastwal"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/outbox/ownership"
	"github.com/walrelay/walrelay/internal/tables/verify"
	"github.com/walrelay/walrelay/replication"
)

// Options describes the connector whose position is moved.
type Options struct {
	connector.Spec
	// Comparison reads the tables and their topics.
	Comparison verify.Options
	// Messages lists the prefixes of the logical messages that the connector sends, as events or as they are.
	Messages []string
	// ConfirmLoss is called first, if Kafka has lost a part of the last delivery. If it is nil, that is refused.
	ConfirmLoss kafka.ConfirmLoss
	Logger      zerolog.Logger
}

// session is the state of one move.
type session struct {
	pastwal.Reader
	o        Options
	kafka    *connector.Kafka
	stream   *replication.Stream // holds the slot; may be nil
	hold     *replication.Stream // see holdWAL; may be nil
	producer *kafka.Producer
	unlock   func() // see awaitOtherSenders; may be nil

	facts       Facts
	decision    Decision   // zero without a checkpoint
	tooNew      []string   // the publications that are missing, or newer than the slot
	newOutboxes []string   // see findNewOutboxes
	gap         *gap       // nil unless WAL is skipped by necessity, or commits are lost
	topics      *newTopics // nil unless the topics are not those that got the deliveries
}

// open connects to both sides. The caller closes the session, also after an error.
func (s *session) open(ctx context.Context) (err error) {
	s.Spec = &s.o.Spec
	if s.kafka, err = s.o.OpenKafka(ctx); err != nil {
		return err
	}
	return s.Connect(ctx)
}

func (s *session) close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	s.releaseSlot()
	if s.hold != nil {
		s.hold.Abort() // the server drops the temporary slot
	}
	err := s.gap.close()
	if s.topics != nil && s.topics.events != nil {
		err = errors.Join(err, s.topics.events.Close())
	}
	if err != nil {
		s.o.Logger.Warn().Err(err).Msg("cannot release temporary files")
	}
	if s.producer != nil {
		s.producer.Close()
	}
	if s.unlock != nil {
		s.unlock()
	}
	if s.kafka != nil {
		s.kafka.Close()
	}
	if s.Conn != nil {
		_ = s.Conn.Close(ctx) // it has no open transaction
	}
}

// awaitOtherSenders keeps other commands from sending late events until the session is closed.
func (s *session) awaitOtherSenders(ctx context.Context) (err error) {
	onWait := func() { s.o.Logger.Info().Msg(logmsg.WaitingForOtherSender) }
	s.unlock, err = absent.Lock(ctx, s.o.ConnectPrimary, s.o.Slot, onWait)
	return err
}

// verifyOwners refuses the checkpoint or the slot of somebody else. acceptSource is as for verifyCheckpoint.
func (s *session) verifyOwners(ctx context.Context, acceptSource bool) error {
	claims, err := replication.ReadClaims(ctx, s.Conn, s.o.Publications.Owner)
	if err != nil {
		return err
	}
	if err := s.verifyCheckpoint(claims, acceptSource); err != nil {
		return err
	}
	if err := ownership.VerifySlot(ctx, s.kafka.Store, claims, s.DB, s.Live); err != nil {
		return err
	}
	return s.verifyOwner(claims, s.facts.Slot, s.facts.Slot.Name != "", !s.Live.IsZero())
}

// verifyCheckpoint refuses the checkpoint of another connector or source. With acceptSource, a stopped connector may
// move to another source.
func (s *session) verifyCheckpoint(claims replication.Claims, acceptSource bool) error {
	owner := replication.OwnerOf(s.Live)
	if acceptSource && owner.Connector == s.o.Publications.Owner.Connector && !claims.Slots[owner.Slot].Active {
		return nil
	}
	if err := claims.VerifyCheckpoint(s.o.Checkpoint.Topic, owner, s.Live.Source, s.DB); err != nil || acceptSource {
		return err
	}
	return replication.CheckSource(s.Live.Source, s.DB)
}

// verifyOwner refuses to move another owner's slot. known means that the connector has a checkpoint.
func (s *session) verifyOwner(claims replication.Claims, slot replication.Slot, exists, known bool) error {
	if exists {
		if err := replication.VerifySlotKind(slot, s.DB.Name); err != nil {
			return err
		}
	}
	claims = claims.Trust(s.Live, s.DB)
	if err := claims.VerifySlot(s.o.Slot); err != nil {
		return err
	}
	if exists && !known && !claims.OwnsSlot(s.o.Slot) && s.o.Slot != s.o.DefaultSlot &&
		strings.HasPrefix(s.o.Slot, "walrelay_") {
		return &checkpoint.Refusal{
			What: fmt.Sprintf("slot %s is named like another connector's slot, and nothing shows that connector "+
				"%s used it", s.o.Slot, s.o.Publications.Owner.Connector),
			Risk:   "the other connector would lose its position",
			Remedy: "correct source.slot in the configuration; by default the slot is named after the connector",
		}
	}
	return nil
}
