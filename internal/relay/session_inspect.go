package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/outbox/ownership"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// readFacts reads the facts that decide whether a start is possible. It changes nothing.
func (s *session) readFacts(ctx context.Context) error {
	if err := s.readServer(ctx); err != nil || s.store == nil { // a DryRun may lack Kafka
		return err
	}
	return s.peekCheckpoint(ctx)
}

// readServer is the part of readFacts that asks PostgreSQL.
func (s *session) readServer(ctx context.Context) error {
	f := &s.facts
	f.Managed, f.SlotName, f.CustomSlot = !s.o.Existing, s.o.Slot, s.o.Slot != s.o.DefaultSlot
	f.Publication, f.CheckpointTopic = s.o.Publications.Publication, s.o.Checkpoint.Topic
	err := postgres.Together(ctx, s.conn, func() error { return s.readDatabaseAndSlot(ctx) }, func() error {
		err := postgres.QueryRow(ctx, s.conn, "SELECT pg_catalog.pg_postmaster_start_time()").Scan(&s.serverStart)
		if err != nil {
			return fmt.Errorf("read the server's start time: %w", err)
		}
		return nil
	}, func() error {
		anchor, found, err := replication.ReadSlot(ctx, s.conn, replication.AnchorName(s.o.Slot))
		f.AnchorFound, f.AnchorLost = found, anchor.Invalidation != "" || anchor.WALStatus == "lost"
		return err
	})
	if err == nil && s.o.UntilCaughtUp && s.memory.target == 0 {
		s.memory.target = f.Database.WALEnd // later commits need not be delivered
	}
	return err
}

// peekCheckpoint is the part of readFacts that asks Kafka. It comes second, so the slot is not ahead of the checkpoint.
func (s *session) peekCheckpoint(ctx context.Context) (err error) {
	f := &s.facts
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

func (s *session) readDatabaseAndSlot(ctx context.Context) error {
	return postgres.Together(ctx, s.conn,
		func() error { return s.readDatabase(ctx) }, func() error { return s.readSlot(ctx) })
}

// readDatabase needs no second walsender if the stream's is on a primary, whose timeline cannot change.
func (s *session) readDatabase(ctx context.Context) (err error) {
	db := &s.facts.Database
	if s.stream == nil || db.InRecovery {
		*db, err = s.o.ReadSource(ctx, s.conn)
		if db.SystemID != "" && !db.Role.Superuser && !db.Role.Replication {
			return nil // VerifyStart refuses the role, and names all other problems too
		}
		return err
	}
	if *db, err = replication.ReadDatabase(ctx, s.conn); err == nil && s.system.SystemID == "" {
		err = s.identifySource(ctx) // only now, because a standby may have been promoted since the walsender began
	}
	db.SystemID, db.Timeline = s.system.SystemID, s.system.Timeline
	return err
}

func (s *session) readSlot(ctx context.Context) error {
	f := &s.facts
	return postgres.Together(ctx, s.conn, func() (err error) {
		f.Slot, f.SlotFound, err = replication.ReadSlot(ctx, s.conn, s.o.Slot)
		return err
	}, func() (err error) {
		f.PublicationFound, err = replication.PublicationExists(ctx, s.conn, f.Publication)
		return err
	}, func() (err error) {
		f.Claims, err = replication.ReadClaims(ctx, s.conn, s.o.Publications.Owner)
		return err
	})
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
