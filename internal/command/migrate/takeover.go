package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lookup"
)

// Options configures TakeOver and HandBack.
type Options struct {
	Config  config.Config
	Relay   Relay // of Config
	Offsets Offsets
	Tables  []Table
	Accept  []string // the values of --accept
}

// Relay holds the connector's settings that a takeover shares with the stream.
type Relay struct {
	connector.Spec
	// DryRun makes the checks of a start.
	DryRun func(context.Context, *replication.Conn, *kafka.Store) error
}

// Result is where the next connector continues.
type Result struct {
	Position checkpoint.Position
	// Already means that its position was there or further, and is unchanged.
	Already bool
	// Repeats counts Debezium's records whose changes walrelay sends again. Unless Exact, it is an estimate that
	// errs on the high side.
	Repeats int64
	Exact   bool
	// ReadsTables means that walrelay reads the tables, because Debezium has not finished a snapshot.
	ReadsTables bool
}

// session holds the slot, so that neither connector can run. It confirms nothing.
type session struct {
	Options
	conn     *replication.Conn
	client   *kafka.Client
	store    *kafka.Store
	stream   *replication.Stream
	producer *kafka.Producer

	db     replication.Database
	slot   replication.Slot
	cp     checkpoint.Checkpoint
	stored Stored
	at     location // of stored
}

// TakeOver stores Debezium's offset as walrelay's checkpoint. It never moves a checkpoint back.
func TakeOver(ctx context.Context, o Options) (Result, error) {
	s := &session{Options: o}
	defer s.close(ctx)
	if err := s.open(ctx); err != nil {
		return Result{}, err
	}
	if err := s.verifyOffset(); err != nil {
		return Result{}, err
	}
	if err := s.fence(ctx); err != nil {
		return Result{}, err
	}
	r := Result{Position: s.at.position}
	if !s.covers(r.Position) {
		var err error
		if r, err = s.countRepeats(ctx, s.stored.Offset, s.at); err != nil {
			return r, fmt.Errorf("read Debezium's last records: %w", err)
		}
	}
	if s.covers(r.Position) {
		return Result{Position: s.cp.Position, Already: true}, s.setHandedBack(ctx, false)
	}
	cp := s.cp
	cp.Position, cp.Source, cp.After = r.Position, s.db.Source(), cp.After.Moved(cp.Position, r.Position)
	cp.CutCounts, cp.Bindings = nil, cp.Bindings.Clone()
	cp.Bindings.Connector, cp.Bindings.Slot = o.Config.Name, o.Relay.Slot
	hasAllRows := s.Offsets.Connector.takesSnapshot() && !s.stored.Unfinished()
	r.ReadsTables = !hasAllRows && !s.Relay.Snapshot.Never
	if s.stored.Unfinished() {
		cp.Tables, cp.Members = nil, maps.Clone(cp.Members)
		// An outbox with a member and no progress would not be read.
		maps.DeleteFunc(cp.Members, func(_ string, m checkpoint.Member) bool { return m.Outbox })
	} else if hasAllRows && !s.Relay.Snapshot.Never {
		cp.Tables = s.withTablesRead()
	}
	// Hidden columns are tracked from now on, even if they are renamed before the first start.
	columns, err := lookup.BindColumns(ctx, s.conn, o.Relay.Router.Columns, cp.Bindings)
	if err != nil {
		return r, err
	}
	cp.Bindings.Hidden, cp.Bindings.Retired, cp.Bindings.HandedBack = columns.Bound, columns.Retired, false
	return r, s.writeCheckpoint(ctx, cp)
}

// withTablesRead returns the progress of the tables, in which those of today count as read. Their topics have
// Debezium's snapshot, so walrelay reads them only for a repair.
func (s *session) withTablesRead() map[uint32]checkpoint.TableProgress {
	progress := map[uint32]checkpoint.TableProgress{}
	isCaptured, outboxes := capturedBy(s.Config.Source), s.Config.OutboxIndex()
	for _, t := range s.Tables {
		if t.Published && isCaptured(t) && !outboxes.Any(t.String()) {
			progress[t.OID] = checkpoint.TableProgress{Table: t.String(), State: checkpoint.TableDone}
		}
	}
	maps.Copy(progress, s.cp.Tables)
	return progress
}

// setHandedBack records who owns the slot, so that walrelay reset does not drop Debezium's.
func (s *session) setHandedBack(ctx context.Context, handedBack bool) error {
	cp := s.cp
	if cp.Bindings = cp.Bindings.Clone(); cp.Bindings.HandedBack == handedBack {
		return nil
	}
	cp.Bindings.HandedBack = handedBack
	return s.writeCheckpoint(ctx, cp)
}

func (s *session) writeCheckpoint(ctx context.Context, cp checkpoint.Checkpoint) error {
	s.producer.Resume(cp)
	b := router.NewBatch(s.Relay.Limits)
	b.Advance(cp.Position, false)
	if err := s.producer.Deliver(ctx, b, &cp); err != nil {
		return fmt.Errorf("write the checkpoint: %w; run this command again", err)
	}
	return s.producer.WaitVisible(ctx)
}

// covers reports whether walrelay has a checkpoint at or after p.
func (s *session) covers(p checkpoint.Position) bool {
	return !s.cp.IsZero() && !s.cp.Position.Next().Before(p.Next())
}

func (s *session) verifyOffset() error {
	switch {
	case s.covers(s.at.position):
	case s.stored.Unfinished() && (!slices.Contains(s.Accept, "snapshot") || s.Config.Snapshot.Mode == "never"):
		return &checkpoint.Refusal{
			What: "Debezium's snapshot is unfinished", Risk: "rows that it has not read would be missing",
			Remedy: "let Debezium finish it; or pass --accept snapshot, with a file that does not have " +
				"snapshot.mode: never, and walrelay reads all tables again",
		}
	case s.at.slotAhead && !slices.Contains(s.Accept, "slot"):
		return &checkpoint.Refusal{
			What: fmt.Sprintf("slot %s is at %s, ahead of Debezium's offset %s", s.slot.Name, s.slot.ConfirmedFlush,
				checkpoint.LSN(s.stored.LSN)),
			Risk: "if the slot was advanced or recreated, the changes in between are lost; " +
				"it is harmless if --offsets is an old copy, or if Debezium's driver confirmed idle WAL",
			Remedy: "pass --accept slot to continue at the slot, then compare with walrelay verify",
		}
	}
	return nil
}

// HandBack stores walrelay's checkpoint as Debezium's offset, and drops the anchor slot, which nothing would advance.
// It never moves an offset back.
func HandBack(ctx context.Context, o Options) (Result, error) {
	s := &session{Options: o}
	defer s.close(ctx)
	if err := s.open(ctx); err != nil {
		return Result{}, err
	}
	if s.cp.IsZero() {
		return Result{}, &checkpoint.Refusal{
			What:   "there is no checkpoint in topic " + o.Relay.Checkpoint.Topic,
			Remedy: "check the configuration file; if walrelay has not taken over, just start Debezium",
		}
	}
	if err := s.refuseDropped(ctx); err != nil {
		return Result{}, err
	}
	if err := s.fence(ctx); err != nil {
		return Result{}, err
	}
	r := Result{Position: s.at.position, Already: true}
	if s.at.slotAhead || s.at.position.Next().Before(s.cp.Position.Next()) ||
		s.stored.Unfinished() && len(s.cp.Tables) > 0 && s.covers(s.at.position) {
		r = Result{Position: s.cp.Position}
		if err := s.writeOffset(ctx); err != nil {
			return r, err
		}
	}
	if err := s.setHandedBack(ctx, true); err != nil {
		return r, err
	}
	anchor := replication.AnchorName(o.Relay.Slot)
	if _, found, err := replication.ReadSlot(ctx, s.conn, anchor); err != nil || !found {
		return r, err
	}
	return r, replication.DropSlot(ctx, s.conn, anchor)
}

func (s *session) writeOffset(ctx context.Context) error {
	p := s.cp.Position
	if s.slot.ConfirmedFlush > p.LSN {
		return &checkpoint.Refusal{
			What: fmt.Sprintf("slot %s is at %s, ahead of walrelay's checkpoint %s",
				s.slot.Name, s.slot.ConfirmedFlush, p),
			Remedy: "if Debezium has run since walrelay stopped, just start it again",
		}
	}
	busy := !p.Cut.IsZero() || s.stored.Unfinished() && len(s.cp.Tables) == 0
	for _, t := range s.cp.Tables {
		busy = busy || t.State != checkpoint.TableDone
	}
	for _, m := range s.cp.Members {
		busy = busy || m.Repair != nil
	}
	if busy {
		return &checkpoint.Refusal{
			What:   "walrelay stopped in the middle of a transaction or a snapshot, which Debezium cannot continue",
			Remedy: "finish it with walrelay run -c FILE --until-caught-up, then run this command again",
		}
	}
	// Without lsn_proc, Debezium streams from lsn and skips nothing. With it, Debezium searches for a change at that
	// LSN, which the first row of the next transaction can have.
	value, err := json.Marshal(Offset{LSN: uint64(p.LSN), Commit: uint64(p.LSN), Micros: time.Now().UnixMicro()})
	if err == nil {
		err = s.stored.replace(ctx, value)
	}
	if err != nil {
		return fmt.Errorf("write Debezium's offset: %w", err)
	}
	return nil
}

// open acquires the slot, and only then reads and locates the offset. It changes nothing.
func (s *session) open(ctx context.Context) (err error) {
	o := s.Relay
	if slot := cmp.Or(strings.TrimSpace(s.Offsets.Connector["slot.name"]), defaults()["slot.name"]); slot != o.Slot {
		return &checkpoint.Refusal{
			What:   fmt.Sprintf("the connector uses slot %s, but the configuration uses %s", slot, o.Slot),
			Remedy: "pass the configuration that was written for this connector",
		}
	}
	if s.conn, err = o.Connect(ctx); err != nil {
		return err
	}
	k, err := o.OpenKafka(ctx)
	if err != nil {
		return err
	}
	s.client, s.store = k.Client, k.Store
	if s.cp, _, err = s.store.Peek(ctx); err != nil {
		return err
	}
	if err := s.acquireSlot(ctx); err != nil {
		return err
	}
	if s.stored, err = s.Offsets.Load(ctx); err != nil {
		return err
	}
	w := wal{next: s.stream.Next, confirmed: s.slot.ConfirmedFlush, end: s.db.WALEnd, keys: o.Router.Keys}
	s.at, err = w.locate(ctx, s.stored.Offset)
	return err
}

func (s *session) acquireSlot(ctx context.Context) error {
	o := s.Relay
	cfg, err := o.WalsenderConfig()
	if err != nil {
		return err
	}
	if err := s.readSlot(ctx); err != nil {
		return err
	}
	if s.slot.Active {
		return s.refuseActive()
	}
	if s.db, err = replication.ReadSource(ctx, s.conn, cfg); err != nil {
		return err
	}
	if err := s.verifyStart(ctx); err != nil {
		return err
	}
	catalog := lookup.New(ctx, s.conn)
	if s.stream, err = replication.Open(ctx, cfg); err != nil {
		return err
	}
	err = s.stream.Start(ctx, replication.StreamOptions{
		Slot: o.Slot, Publications: []string{o.Publications.Publication}, Near: s.db.TransactionEnd,
		Keys: catalog.PrimaryKey,
	})
	if errors.Is(err, replication.ErrSlotActive) {
		return s.refuseActive()
	} else if err != nil {
		return err
	}
	return s.readSlot(ctx) // it cannot move any more
}

func (s *session) readSlot(ctx context.Context) (err error) {
	found := false
	s.slot, found, err = replication.ReadSlot(ctx, s.conn, s.Relay.Slot)
	if err == nil && (!found || s.slot.Invalidation != "") {
		return &checkpoint.Refusal{
			What:   fmt.Sprintf("slot %s does not exist or has lost its WAL", s.Relay.Slot),
			Remedy: "check the database; to start over, omit --offsets, and walrelay reads all tables again",
		}
	}
	return err
}

func (s *session) refuseActive() error {
	return &checkpoint.Refusal{
		What:   fmt.Sprintf("slot %s is in use: Debezium or walrelay is running", s.Relay.Slot),
		Remedy: "stop it, then run this command again; pausing Debezium is not enough",
	}
}

// verifyStart makes the checks of a first start, or verifies that an existing checkpoint is this connector's.
func (s *session) verifyStart(ctx context.Context) error {
	if s.cp.IsZero() {
		return s.Relay.DryRun(ctx, s.conn, s.store)
	}
	self := s.Relay.Publications.Owner
	if owner := replication.OwnerOf(s.cp); owner != self {
		return replication.Claims{Self: self}.RefuseCheckpoint(s.Relay.Checkpoint.Topic, owner)
	}
	return replication.CheckSource(s.cp.Source, s.db)
}

// fence ends a killed process's transaction, and then reads the checkpoint (DESIGN, invariant 3).
func (s *session) fence(ctx context.Context) (err error) {
	if err := s.store.EnsureTopic(ctx); err != nil {
		return err
	}
	s.producer, err = kafka.NewProducer(s.Relay.Producer, kafka.NewTopics(s.client), kafka.NewMetrics(nil))
	if err != nil {
		return err
	}
	if err := s.producer.Fence(ctx); err != nil {
		return err
	}
	s.cp, _, err = s.store.Load(ctx)
	return err
}

func (s *session) close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if s.stream != nil {
		_ = s.stream.Close(ctx) // there is nothing to confirm
	}
	if s.producer != nil {
		s.producer.Close()
	}
	if s.client != nil {
		s.client.Close()
	}
	if s.conn != nil {
		_ = s.conn.Close(ctx) // no transaction is open
	}
}
