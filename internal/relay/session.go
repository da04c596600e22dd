package relay

import (
	"context"
	"fmt"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/ownership"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/recovery"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/bindings"
	"github.com/walrelay/walrelay/router/lookup"
)

// session is one pass through the start sequence, followed by the stream. Any lost connection or unknown outcome ends
// it. The next session reads the checkpoint again.
//
// The session opens resources and collects facts. It passes them to components as values; none of them refers back.
type session struct {
	services
	resources
	o   Options
	log zerolog.Logger

	facts          replication.Facts
	system         replication.System // of the server that streams
	serverStart    time.Time
	streamOpenedAt time.Time
	spared         outbox.Spared // by the migration that a dry run tries
	// historyErr is why the timeline history is unreadable. It matters only if the checkpoint is on another timeline.
	historyErr error
	created    bool // this session created the slot
	// creation describes the slot's creation by this session, or by one that ended before its first checkpoint.
	// It is nil for an older or adopted slot.
	creation   *checkpoint.SlotCreation
	subscribed subscription
	from       checkpoint.LSN // where the stream is asked to start; 0 for the slot's position
	// restored means that a restore has been found, and the stream is only compared with the topics.
	restored bool

	plan        replication.Plan
	held        error            // from the survey of plan; see survey.ErrHeld
	blocked     map[string]error // from the same survey; see survey.SetAsideList.BlockedTopics
	inSync      bool             // the publications match plan
	plannedAt   time.Time
	plannedPoll checkpoint.LSN      // the last catalog poll in the checkpoint that plan is based on
	plannedFrom checkpoint.Position // of the checkpoint that plan is based on
	keys        map[uint32][]string // record keys of planned tables that share a topic
	columns     lookup.Columns      // source.columns, under the current names
	outboxes    map[uint32]string   // outbox entries by table OID
	events      *kafka.EventTopics
	targets     []*outbox.Target // outbox tables whose delivered rows are marked or deleted
}

// resources are what a session opens.
type resources struct {
	conn *replication.Conn // for catalog queries; the loop continues with it
	// monitorConn is nil if the monitor must open its own; see pollConn.
	monitorConn *replication.Conn
	lookup      *lookup.Lookup
	admin       *kafka.Client // for topics and the checkpoint topic
	store       *kafka.Store
	catalog     *kafka.Topics
	sender      *ownership.Sender
	stream      *replication.Stream
	producer    *kafka.Producer
	router      *router.Router
	keyLookup   *lookup.Keys

	placements *bindings.Placements // of router
}

// run performs the start sequence and then streams.
func (s *session) run(ctx context.Context) (err error) {
	defer s.close(ctx)
	s.status.setPhase(connector.PhaseConnecting)
	if s.o.Rewind != nil && !s.memory.rewound {
		if err := s.o.Rewind(ctx); err != nil {
			return err
		}
		s.memory.rewound = true
	}
	if err := s.open(ctx); err != nil {
		return err
	}
	// Invariant 3: the slot is the lease; fence, then read.
	if err := s.lease(ctx); err != nil {
		return err
	}
	if err := s.fence(ctx); err != nil {
		return err
	}
	cp, err := s.resume(ctx)
	if err != nil {
		return err
	}
	if err := s.prepareRouting(ctx); err != nil {
		return err
	}
	if err := s.sender.Record(ctx, s.pollConn()); err != nil {
		s.log.Warn().Err(err).Msg("cannot record the outboxes' topics for other connectors; the next start tries again")
	}
	return s.explainRestore(ctx, s.reportWaitingEvent(ctx, s.runLoop(ctx, cp)))
}

// lease takes the slot, and creates it on a first start.
func (s *session) lease(ctx context.Context) (err error) {
	stopConnecting := s.connectProducer(ctx)
	defer stopConnecting()
	// Check for every refusal that can be detected before anything is created or changed.
	if err := s.inspect(ctx); err != nil {
		return err
	}
	if _, err := s.findKept(ctx); err != nil { // an instance that stands by counts pending rows too
		return err
	}
	if s.sender, err = ownership.NewSender(ctx, s.o.Spec, s.pollConn(), s.admin, false); err != nil {
		return err
	}
	s.sender.Running = &s.memory.rivals
	if err := s.sender.Begin(ctx, s.conn, s.facts.Checkpoint); err != nil {
		return err
	}
	if err := s.verifyOriginal(ctx); err != nil {
		return err
	}
	if err := s.ensureSlot(ctx); err != nil {
		return err
	}
	s.memory.restartMove.Wait()
	return s.acquireSlot(ctx, func() { // a wait may last days, and the brokers change meanwhile
		stopConnecting()
		s.undoPrepareToLead(ctx)
	})
}

// verifyOriginal refuses a first start on a copy of another connector's database. A failed search does not stop it.
func (s *session) verifyOriginal(ctx context.Context) error {
	err := s.sender.VerifyOriginal(ctx, s.conn, s.admin, s.facts)
	if err == nil || checkpoint.IsRefusal(err) {
		return err
	}
	s.log.Warn().Err(err).Msg("cannot check whether another connector has sent the outboxes' rows; continuing")
	return ctx.Err()
}

// close releases the resources. The stream is closed before the producer, which gives up the lease.
func (s *session) close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	s.closeStream(ctx)
	s.undoPrepareToLead(ctx)
	if s.admin != nil {
		s.admin.Close()
	}
	s.memory.linger(ctx, s.conn)
}

func (s *session) closeStream(ctx context.Context) {
	if s.stream == nil {
		return
	}
	s.status.stream.Store(nil)
	if err := s.stream.Close(ctx); err != nil {
		s.log.Debug().Err(err).Msg("replication stream closed")
	}
	s.stream = nil
}

// fence shuts out older instances. Only the holder of the slot may call it.
func (s *session) fence(ctx context.Context) (err error) {
	s.status.setPhase(connector.PhaseFencing)
	if s.producer == nil {
		if err := s.newProducer(); err != nil {
			return err
		}
	}
	var slot replication.Slot
	err = postgres.Together(ctx, s.conn, func() error { return s.lookup.ReadKeys(ctx) }, func() (err error) {
		slot, _, err = replication.ReadSlot(ctx, s.conn, s.o.Slot) // its previous holder may have confirmed more
		return err
	})
	if err != nil {
		return err
	}
	known := kafka.FenceOptions{
		Store: s.store, Peeked: s.facts.Checkpoint, Confirmed: slot.ConfirmedFlush, KeepsRunning: true,
	}
	return onKafka(s.producer.FenceWith(ctx, known))
}

// resume returns the checkpoint to stream from. If there is none, it writes the first one.
func (s *session) resume(ctx context.Context) (cp checkpoint.Checkpoint, err error) {
	s.status.setPhase(connector.PhaseLoading)
	found, err := s.loadCheckpoint(ctx)
	if err != nil {
		return cp, err
	}
	cp = s.facts.Checkpoint
	publications, err := s.resumePublications(found)
	if err != nil {
		return cp, err
	}
	// The first checkpoint is written before the tables are planned, so it does not list them yet.
	if !found || cp.SlotSnapshot != "" && len(cp.Tables) == 0 && cp.Position.LSN == s.facts.Slot.ConfirmedFlush {
		if err := s.loadCreation(ctx); err != nil {
			return cp, err
		}
	}
	if !found {
		cp = s.firstCheckpoint()
	}
	if cp.Bindings != nil { // the previous holder of the slot may have found other tables and columns
		if s.columns, err = lookup.BindColumns(ctx, s.pollConn(), s.o.Router.Columns, cp.Bindings); err != nil {
			return cp, err
		}
	}
	cp.Source, cp.Publications, cp.Bindings = s.facts.Database.Source(), publications, s.bindings(cp.Bindings)
	if cp.Bindings, err = recovery.NoteStart(cp, s.creation, s.o.Router, s.serverStart, s.store.TopicID()); err != nil {
		return cp, err
	}
	cp.Bindings.HandedBack = false
	if e := s.o.Router.Encoding; !found {
		cp.Bindings.Connect = e.Connect || e.ConnectAuto
	}
	if topic := s.o.Router.Notices.SchemaChanges; topic != cp.Bindings.SchemaTopic {
		cp.Bindings.SchemaTopic, cp.Schemas = topic, nil
	}
	if s.publicationLost() {
		skipResentMarks(&cp)
	}
	s.producer.Resume(cp)
	if !found {
		// Write it immediately, to shorten the time in which a restart would have to adopt the slot.
		first := router.NewBatch(s.o.Limits)
		first.Advance(cp.Position, false)
		if err := s.producer.Deliver(ctx, first, &cp); err != nil {
			return cp, onKafka(fmt.Errorf("write the first checkpoint: %w", err))
		}
	}
	s.memory.reached.Checkpoint = true
	s.memory.slot.sawSlot(s.o.DSN, cp.Source)
	return cp, nil
}

// loadCheckpoint reads the checkpoint into s.facts, up to the end of its log. It refuses one that does not match the
// server (DESIGN, invariant 7).
func (s *session) loadCheckpoint(ctx context.Context) (found bool, err error) {
	f := &s.facts
	if f.Checkpoint, found, err = s.store.LoadAfterPeek(ctx, f.Checkpoint); err != nil {
		return false, onKafka(err)
	}
	if !found {
		unused, reason, err := s.store.NeverCommitted(ctx)
		if err != nil {
			return false, onKafka(err)
		}
		// A topic that was deleted while the connector ran looks unused. Adopting the slot would then repeat the
		// delivered part of a cut transaction.
		f.CheckpointTopicUsed = !unused || s.memory.reached.Checkpoint
		if unused && s.memory.reached.Checkpoint { // a service manager starts the refused connector again
			if err := s.store.MarkLost(ctx); err != nil {
				return false, onKafka(err)
			}
		}
		if !unused {
			s.log.Warn().Str("topic", f.CheckpointTopic).Str("found", reason).
				Msg("checkpoint topic was written to but has no checkpoint")
		}
	}
	if err := s.readDatabaseAndSlot(ctx); err != nil {
		return false, err
	}
	f.Slot.ConfirmedFlush = max(f.Slot.ConfirmedFlush, s.from) // where the stream starts
	if err := s.adoptTimeline(); err != nil {
		return false, err
	}
	if err := s.verifyKafka(ctx); err != nil {
		return false, err
	}
	return found, s.verifyResume(ctx)
}

// firstCheckpoint returns the checkpoint for a new or adopted slot, and logs which it is.
func (s *session) firstCheckpoint() checkpoint.Checkpoint {
	start := s.facts.Slot.ConfirmedFlush
	cp := checkpoint.Checkpoint{Position: checkpoint.Beginning(start)}
	message := logmsg.SlotAdopted
	if s.creation != nil {
		cp.SlotSnapshot = s.creation.Snapshot
		message = "first start: streaming from the new slot and reading the existing rows"
		if s.o.Snapshot.Never {
			message = "first start: streaming from the new slot; existing rows are not sent (snapshot.mode: never)"
		}
	}
	s.log.Info().Str("slot", s.o.Slot).Stringer("lsn", start).Msg(message)
	return cp
}

// bindings returns what the names in the configuration refer to now, for the checkpoint.
func (s *session) bindings(known *checkpoint.Bindings) *checkpoint.Bindings {
	b := known.Clone()
	b.Connector, b.Slot = s.o.Publications.Owner.Connector, s.o.Slot
	b.Hidden, b.Retired, b.Filtered = s.columns.Bound, s.columns.Retired, s.surveyor.Filtered()
	b.Filters = s.surveyor.FilterHashes()
	if kept, ok := s.surveyor.KeptTopics(); ok {
		b.Topics = kept
	}
	return b
}
