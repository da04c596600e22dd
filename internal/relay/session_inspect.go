package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox/ownership"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/snapshot"
)

// open connects to PostgreSQL and Kafka.
func (s *session) open(ctx context.Context) (err error) {
	if err := kafka.VerifyCompression(s.o.Kafka.Brokers, s.o.Producer.Compression); err != nil {
		return err
	}
	s.conn, err = s.o.Connect(ctx)
	s.memory.linger(ctx, nil)
	s.status.connected.Source.Store(err == nil)
	if err != nil {
		return err
	}
	s.lookup = lookup.New(context.WithoutCancel(ctx), s.conn)
	if err := s.verifyPrimaryDSN(ctx); err != nil {
		return err
	}
	if err := s.verifyReplicaDSN(ctx); err != nil {
		return err
	}
	s.memory.reached.Source = true
	// The monitor runs only while streaming, but the retained WAL matters most while sessions fail.
	if wal, err := replication.ReadWAL(ctx, s.conn, s.o.Slot); err == nil {
		s.status.setRetained(wal)
	} else {
		s.log.Debug().Err(err).Msg("cannot measure the retained WAL")
	}
	k, err := s.o.OpenKafka(ctx)
	s.status.connected.Kafka.Store(err == nil)
	if err != nil {
		return err
	}
	s.admin, s.store, s.catalog = k.Client, k.Store, k.Topics
	if !s.memory.reached.Kafka {
		if err := kafka.VerifyTransactions(ctx, s.admin); err != nil {
			return onKafka(err)
		}
	}
	s.memory.reached.Kafka = true
	return onKafka(s.store.EnsureTopic(ctx))
}

// verifyPrimaryDSN finds mistakes in source.primary-dsn when the process starts. The stream does not need the primary,
// so it may be unreachable, or gone from DNS after a failover.
func (s *session) verifyPrimaryDSN(ctx context.Context) error {
	if s.memory.reached.Source || s.o.Snapshot.PrimaryDSN == "" {
		return nil
	}
	conn, err := s.o.ConnectPrimary(ctx)
	if err == nil {
		_ = conn.Close(ctx) // it was not used
	} else if replication.IsConfiguration(err) && !errors.Is(err, replication.ErrHostUnknown) {
		return err
	}
	return nil
}

// verifyReplicaDSN finds mistakes in snapshot.dsn when the process starts. The stream does not need the replica, so it
// may be away or promoted. Each read verifies it again, and waits.
func (s *session) verifyReplicaDSN(ctx context.Context) error {
	if s.memory.reached.Source || s.o.Replica() == nil {
		return nil
	}
	if err := s.readDatabase(ctx); err != nil {
		return err
	}
	err := snapshot.VerifyReplica(ctx, snapshot.ReaderOptions{
		Connect: s.o.ConnectPrimary, Replica: s.o.Replica(), Source: s.facts.Database,
	})
	if _, refused := errors.AsType[*checkpoint.Refusal](err); refused ||
		replication.IsConfiguration(err) && !errors.Is(err, replication.ErrHostUnknown) {
		return err
	}
	return nil
}

// readFacts reads the facts that decide whether a start is possible. It changes nothing.
func (s *session) readFacts(ctx context.Context) (err error) {
	f := &s.facts
	f.Managed, f.SlotName, f.CustomSlot = !s.o.Existing, s.o.Slot, s.o.Slot != s.o.DefaultSlot
	f.Publication, f.CheckpointTopic = s.o.Publications.Publication, s.o.Checkpoint.Topic
	if err := s.readDatabase(ctx); err != nil {
		return err
	}
	if err := s.conn.QueryRow(ctx, "SELECT pg_catalog.pg_postmaster_start_time()").Scan(&s.serverStart); err != nil {
		return fmt.Errorf("read the server's start time: %w", err)
	}
	if s.o.UntilCaughtUp && s.memory.target == 0 {
		s.memory.target = f.Database.WALEnd // later commits need not be delivered
	}
	if err := s.readSlot(ctx); err != nil {
		return err
	}
	anchor, found, err := replication.ReadSlot(ctx, s.conn, replication.AnchorName(s.o.Slot))
	if err != nil {
		return err
	}
	f.AnchorFound = found
	f.AnchorLost = anchor.Invalidation != "" || anchor.WALStatus == "lost"
	if s.store == nil {
		return nil // a DryRun without Kafka
	}
	if f.Checkpoint, _, err = s.store.Peek(ctx); err != nil {
		return onKafka(err)
	}
	if err := ownership.VerifySlot(ctx, s.store, f.Claims, f.Database, f.Checkpoint); err != nil {
		return err
	}
	if f.PublicationFound && f.SlotFound && f.Checkpoint.IsZero() {
		if f.Order, err = replication.ReadOrder(ctx, s.o.Connect, f.Publication, f.SlotName); err != nil {
			return err
		}
	}
	return nil
}

// inspect returns the refusals that can be found before anything is created. DryRun makes the same checks.
func (s *session) inspect(ctx context.Context) error {
	f := &s.facts
	if err := s.readFacts(ctx); err != nil {
		return err
	}
	if err := s.awaitPromotion(); err != nil {
		return err
	}
	if err := s.setIdentities(ctx); err != nil {
		return err
	}
	if err := s.planTables(ctx); err != nil {
		return err
	}
	if err := replication.VerifyStart(*f); err != nil {
		return err
	}
	return errors.Join(s.planner().VerifyReadable(ctx, s.capturedPlan(), f.PublicationFound), s.loadTargets(ctx))
}

// readDatabase needs no second walsender if the stream was opened on a primary, whose timeline cannot have changed.
func (s *session) readDatabase(ctx context.Context) (err error) {
	db := &s.facts.Database
	if s.stream == nil || db.InRecovery {
		*db, err = s.o.ReadSource(ctx, s.conn)
		if db.SystemID != "" && !db.Role.Superuser && !db.Role.Replication {
			return nil // VerifyStart refuses the role, and names all other problems too
		}
		return err
	}
	*db, err = replication.ReadDatabase(ctx, s.conn)
	db.SystemID, db.Timeline = s.system.SystemID, s.system.Timeline
	return err
}

func (s *session) readSlot(ctx context.Context) (err error) {
	f := &s.facts
	if f.Slot, f.SlotFound, err = replication.ReadSlot(ctx, s.conn, s.o.Slot); err != nil {
		return err
	}
	found, err := replication.PublicationExists(ctx, s.conn, f.Publication)
	if err != nil {
		return err
	}
	f.PublicationFound = found
	f.Claims, err = replication.ReadClaims(ctx, s.conn, s.o.Publications.Owner)
	return err
}

// planTables surveys the tables and plans the publications. It returns the survey's refusals.
func (s *session) planTables(ctx context.Context) error {
	v, err := s.surveyor.Run(ctx, s.surveyInput())
	if err != nil {
		return err
	}
	s.columns = v.Columns
	if err := s.surveyor.VerifyStart(ctx, v); err != nil {
		return err
	}
	if err := s.checkHeldWAL(ctx); err != nil {
		return err
	}
	s.held = cmp.Or(s.tables.SetAside.SetSurveyed(v.SetAside), s.surveyor.HoldForOutbox(v))
	s.blocked = s.tables.SetAside.BlockedTopics()
	if s.o.Existing && !s.facts.PublicationFound {
		s.facts.Create = replication.CreatePublicationSQL(v.Capturable(), s.o.Publications)
		return nil // replication.VerifyStart refuses this
	}
	p, warnings, err := s.surveyor.Plan(ctx, v)
	if err != nil {
		return err
	}
	s.plan, s.keys = p, v.Keys
	cp := &s.facts.Checkpoint
	s.plannedAt, s.plannedFrom, s.plannedPoll = time.Now(), cp.Position, cp.LastPoll.LSN
	if !s.o.Existing {
		s.plan.Known = s.facts.Claims.Trust(s.facts.Checkpoint, s.facts.Database).Known
	}
	s.status.setWarnings(append(warnings, s.tables.SetAside.BlockedWarnings()...))
	return nil
}

// loadTargets finds the outbox tables whose delivered rows are marked or deleted. It refuses if that cannot be done.
func (s *session) loadTargets(ctx context.Context) error {
	o := &s.o
	if len(o.After) == 0 {
		return nil
	}
	if s.facts.Database.InRecovery && o.Snapshot.PrimaryDSN == "" {
		return &checkpoint.Refusal{
			What:   "source.dsn is a standby, but outbox rows must be marked or deleted on the primary",
			Risk:   "delivered rows would remain unchanged",
			Remedy: "set source.primary-dsn, or after: keep under the outbox entries",
		}
	}
	var err error
	s.targets, err = s.outboxCatalog().Targets(ctx)
	for _, t := range s.targets {
		if t.NoUniqueKey && !s.memory.targetsLogged {
			s.log.Warn().Str("table", t.String()).Str("column", t.EventID).
				Msg("outbox table has no unique key: delivered rows are found by event ID, " +
					"which scans the table unless it is indexed; rows with a duplicate ID are left unchanged")
		}
	}
	s.memory.targetsLogged = true
	return err
}
