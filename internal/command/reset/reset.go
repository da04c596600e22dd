package reset

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/command/check"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox/ownership"
	"github.com/walrelay/walrelay/replication"
)

// Options identifies the connector to reset.
type Options struct {
	connector.Spec
	// Everything removes the checkpoint topic too.
	Everything bool
	// ResendEvents accepts that the next start sends delivered events again, after a lost slot.
	ResendEvents bool
	KafkaUser    string      // for the commands that grant ACLs; empty if unknown
	Start        check.Start // tries the start after a reset; nil in polling mode
	// Confirm is called before anything is removed. An error cancels the reset.
	Confirm func(Found) error
}

// Found is what belongs to the connector.
type Found struct {
	Slots        []string // the anchor first
	Publications []string
	Topic        string // the checkpoint topic; empty if it stays, or does not exist
	// Source is the checkpoint's source if it differs from the configured database, otherwise zero.
	Source checkpoint.Source
	// Left lists configured publications that are kept because their owner cannot be verified.
	Left []string
	// Shared maps the publications that are kept for another connector to its name.
	Shared map[string]string
	// Kept lists the connector's publications that stay, because its role could not create them again.
	Kept    []string
	Replays []string // the checkpoint topics of replays

	// Obstacles must be resolved before the start after a reset captures every table.
	Obstacles []error
	// KeepsCheckpoint is set for slot drop.
	KeepsCheckpoint bool
}

// IsZero reports whether there is nothing to remove.
func (f Found) IsZero() bool { return len(f.Slots)+len(f.Publications) == 0 && f.Topic == "" }

// Names lists the objects to remove, for display.
func (f Found) Names() []string {
	var names []string
	for _, s := range f.Slots {
		names = append(names, "slot "+s)
	}
	for _, p := range f.Publications {
		names = append(names, "publication "+p)
	}
	if f.Topic != "" {
		names = append(names, "checkpoint topic "+f.Topic)
	}
	for _, topic := range f.Replays {
		names = append(names, "checkpoint topic "+topic)
	}
	return names
}

// kafkaTimeout bounds one request for the checkpoint.
const kafkaTimeout = 15 * time.Second

// Run finds the connector's objects, asks for confirmation and removes them. It refuses if an instance is running
// or the configured slot has another owner.
func Run(ctx context.Context, o Options) (Found, error) {
	conn, err := o.Connect(ctx)
	if err != nil {
		return Found{}, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	k, err := o.LazyKafka() // a slot can often be dropped while Kafka is down
	if err != nil {
		return Found{}, err
	}
	defer k.Close()
	s := &search{o: o, conn: conn, store: k.Store}
	found, err := s.run(ctx)
	if err != nil || found.IsZero() {
		return found, err
	}
	if err := s.refuseRepeatedHistory(ctx, found); err != nil {
		return found, err
	}
	if found.Topic != "" {
		if err := s.checkKafka(ctx, k.Client, &found); err != nil {
			return found, err
		}
	}
	if !o.Everything {
		found.KeepsCheckpoint = true
	} else if o.Start != nil {
		found.Obstacles = append(found.Obstacles, s.tryFirstStart(ctx)...)
	}
	if err := o.Confirm(found); err != nil {
		return found, err
	}
	if o.Everything { // slot drop frees the disk while the connector waits for Kafka
		if err := s.refuseAlive(ctx, found); err != nil {
			return found, err
		}
	}
	if err := dropAll(ctx, conn, found); err != nil {
		return found, err
	}
	if found.Topic != "" {
		if err := s.store.Delete(ctx); err != nil {
			return found, fmt.Errorf("slots and publications are removed, the checkpoint is not: %w", err)
		}
	}
	if o.Everything {
		if err := ownership.Retire(ctx, conn, o.Spec); err != nil {
			return found, fmt.Errorf("the connector is reset, but its publication still names its outboxes: %w", err)
		}
	}
	for _, topic := range found.Replays {
		if err := kafka.NewStore(k.Client, kafka.StoreOptions{Topic: topic}).Delete(ctx); err != nil {
			return found, fmt.Errorf("the connector is reset, but a topic of a replay is left: %w", err)
		}
	}
	return found, nil
}

// search finds the connector's objects.
type search struct {
	o     Options
	conn  *pgx.Conn
	store *kafka.Store

	db     replication.Database
	claims replication.Claims
	loaded bool // the checkpoint was read
	exists bool // a checkpoint exists
	cp     checkpoint.Checkpoint

	topicFound bool
	writer     replication.Owner // of the checkpoint topic, as far as it is known
}

func (s *search) run(ctx context.Context) (f Found, err error) {
	// The timeline does not matter here, and a connector that polls may have no right to ask for it.
	if s.db, err = s.o.ReadSource(ctx, s.conn); err != nil && s.db.SystemID == "" {
		return f, err
	}
	if s.claims, err = replication.ReadClaims(ctx, s.conn, s.o.Publications.Owner); err != nil {
		return f, err
	}
	if s.o.Everything {
		if f.Topic, err = s.topic(ctx); err != nil {
			return f, err
		}
		if at := s.cp.Source; s.exists && (at.SystemID != s.db.SystemID || at.Database != s.db.Name) {
			f.Source = at
		} else if err := s.refuseUndecided(ctx); err != nil {
			return f, err
		}
	}
	if f.Slots, err = s.slots(ctx); err != nil {
		return f, err
	}
	f.Publications, f.Left, err = s.publications(ctx, len(f.Slots) > 0)
	if err != nil {
		return f, err
	}
	s.keepShared(ctx, &f)
	err = s.keepIrreplaceable(ctx, &f)
	return f, err
}

// refuseUndecided returns a refusal if a table waits for a decision. It may have been renamed or dropped since the
// connector stopped.
func (s *search) refuseUndecided(ctx context.Context) error {
	known, now := s.cp.Bindings.Clone().Tables, map[uint32]checkpoint.BoundTable{}
	tables, err := replication.NumberedColumns(ctx, s.conn, nil, slices.Collect(maps.Keys(known)))
	if err != nil {
		return err
	}
	for _, t := range tables {
		now[t.OID] = checkpoint.BoundTable{Schema: t.Schema, Name: t.Name, Doubt: known[t.OID].Doubt}
	}
	cp := checkpoint.Checkpoint{Bindings: &checkpoint.Bindings{Tables: now}}
	return s.o.Lineage().RefuseUndecided(cp, nil, "the next start may send them")
}

// keepShared keeps the publications that other connectors stream from. Their slots would be unusable without them.
func (s *search) keepShared(ctx context.Context, f *Found) {
	otherSlots := false
	for name, slot := range s.claims.Slots {
		otherSlots = otherSlots || slot.Database == s.db.Name && !s.o.Publications.Owner.Uses(name)
	}
	if !otherSlots {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, kafkaTimeout)
	defer cancel()
	f.Shared = map[string]string{}
	for _, cp := range ownership.Others(ctx, s.store, s.claims, s.db) {
		for _, p := range cp.Publications {
			if i := slices.Index(f.Publications, p.Name); i >= 0 {
				f.Publications = slices.Delete(f.Publications, i, i+1)
				f.Shared[p.Name] = replication.OwnerOf(cp).Connector
			}
		}
	}
}

// topic returns the checkpoint topic's name, empty if it does not exist.
func (s *search) topic(ctx context.Context) (string, error) {
	if err := s.loadCheckpoint(ctx); err != nil || !s.topicFound {
		return "", err
	}
	if s.exists {
		return s.o.Checkpoint.Topic, nil
	}
	ctx, cancel := context.WithTimeout(ctx, kafkaTimeout)
	defer cancel()
	return s.o.Checkpoint.Topic, s.store.VerifyDeletable(ctx)
}

// loadCheckpoint reads the checkpoint on its first call. It refuses if checkpoints show that the topic or the slot
// belongs to another connector.
func (s *search) loadCheckpoint(ctx context.Context) error {
	if s.loaded {
		return nil
	}
	source, err := s.readTopic(ctx)
	if err != nil {
		return fmt.Errorf("read the checkpoint, which shows what belongs to connector %s: %w",
			s.o.Publications.Owner.Connector, err)
	}
	// A renamed connector that has not run yet cannot be told from a copied file.
	if s.writer.Connector != "" && s.writer.Connector != s.o.Publications.Owner.Connector {
		return s.claims.RefuseCheckpoint(s.o.Checkpoint.Topic, s.writer)
	}
	if err := s.claims.VerifyCheckpoint(s.o.Checkpoint.Topic, s.writer, source, s.db); err != nil {
		return err
	}
	s.loaded, s.claims = true, s.claims.Trust(s.cp, s.db)
	return ownership.VerifySlot(ctx, s.store, s.claims, s.db, s.cp)
}

// readTopic reads the checkpoint and its writer, and returns the writer's source. If no checkpoint names the writer,
// the slot creation record still names its slot.
func (s *search) readTopic(ctx context.Context) (source checkpoint.Source, err error) {
	ctx, cancel := context.WithTimeout(ctx, kafkaTimeout)
	defer cancel()
	if s.topicFound, err = s.store.Exists(ctx); err != nil || !s.topicFound {
		return source, err
	}
	if s.cp, s.exists, err = s.store.Peek(ctx); err != nil {
		return source, err
	}
	if s.writer = replication.OwnerOf(s.cp); !s.writer.IsZero() {
		return s.cp.Source, nil
	}
	creation, err := s.store.LoadSlotCreation(ctx)
	if creation != nil {
		s.writer.Slot, source = creation.Slot, creation.Source
	}
	return source, err
}

// slots returns the connector's existing slots. The anchor slot comes first: if it were left over, it would retain
// WAL and prevent a fresh start.
func (s *search) slots(ctx context.Context) (names []string, err error) {
	for _, name := range []string{replication.AnchorName(s.o.Publications.Owner.Slot), s.o.Publications.Owner.Slot} {
		slot, found, err := replication.ReadSlot(ctx, s.conn, name)
		switch {
		case err != nil:
			return nil, err
		case !found:
			continue
		}
		if err := replication.VerifySlotKind(slot, s.db.Name); err != nil {
			return nil, err
		}
		if err := s.verifyOwner(ctx); err != nil {
			return nil, err
		}
		if b := s.cp.Bindings; b != nil && b.HandedBack && name == s.o.Publications.Owner.Slot {
			continue // it is Debezium's again
		}
		if slot.Active {
			return nil, &checkpoint.Refusal{
				What: fmt.Sprintf("slot %s is in use by process %d of the server: an instance of this connector "+
					"is running", slot.Name, slot.ActivePID),
				Risk:   "it would lose its position in the WAL",
				Remedy: "stop the connector, then run this command again",
			}
		}
		names = append(names, name)
	}
	return names, nil
}

// verifyOwner refuses a slot unless there is evidence that this connector used it. It may be configured by mistake.
func (s *search) verifyOwner(ctx context.Context) error {
	slot := s.o.Publications.Owner.Slot
	if s.claims.VerifySlot(slot) == nil && (s.claims.OwnsSlot(slot) || slot == s.o.DefaultSlot) {
		return nil
	}
	if err := s.loadCheckpoint(ctx); err != nil {
		return err
	}
	if err := s.claims.VerifySlot(slot); err != nil {
		return err
	}
	if s.exists && replication.CheckSource(s.cp.Source, s.db) == nil && (s.writer.Slot == "" || s.writer.Slot == slot) {
		return nil
	}
	return &checkpoint.Refusal{
		What: fmt.Sprintf("nothing shows that slot %s belongs to connector %s: neither a publication nor the "+
			"checkpoint topic %s", slot, s.o.Publications.Owner.Connector, s.o.Checkpoint.Topic),
		Risk:   "another connector or program would lose its position",
		Remedy: "correct source.slot in the configuration; by default the slot is named after the connector",
	}
}

// publications returns the publications that the connector manages, and configured ones that may have another
// owner.
func (s *search) publications(ctx context.Context, slot bool) (ours, left []string, err error) {
	configured := s.o.ManagedNames()
	if s.o.Existing {
		configured = nil
	}
	for _, claim := range s.claims.List {
		name := claim.Publication
		switch {
		case claim.Owner == s.o.Publications.Owner:
			ours = append(ours, name)
			continue
		case !slices.Contains(configured, name):
			continue
		case claim.Owner.IsZero() && slot && strings.TrimSuffix(name, replication.InsertSuffix) == s.o.DefaultSlot:
			// Created by an earlier release, which recorded no owner.
			ours = append(ours, name)
			continue
		}
		if err := s.loadCheckpoint(ctx); err != nil {
			return nil, nil, err
		}
		if s.claims.Owns(name) {
			ours = append(ours, name)
		} else {
			left = append(left, name)
		}
	}
	return ours, left, nil
}

// dropAll drops the publications and the slots. Dropping a slot cannot be rolled back, so the publications go
// first. A role that may not drop them drops nothing.
func dropAll(ctx context.Context, conn *pgx.Conn, f Found) error {
	tx, err := conn.Begin(ctx)
	if err != nil {
		return fmt.Errorf("begin: %w", err)
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }() // after the commit it does nothing
	if err := replication.DropPublications(ctx, conn, f.Publications...); err != nil {
		return fmt.Errorf("nothing was dropped: %w", err)
	}
	for _, name := range f.Slots {
		if err := replication.DropSlot(ctx, conn, name); err != nil {
			return err
		}
	}
	if err := tx.Commit(ctx); err != nil {
		return fmt.Errorf("the slots are dropped, the publications are not: %w", err)
	}
	return nil
}
