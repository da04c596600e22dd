package recovery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// movement is the plan for a move.
type movement struct {
	to      checkpoint.LSN
	replace bool // replace the slot with a copy of the anchor slot
	keep    bool // keep the checkpoint's position, including a cut transaction
	resend  bool // the slot stays where it is
	foreign bool // the checkpoint belongs to another cluster or database
	newSlot bool // continue where a new slot begins
	// into, if not nil, is the new position, inside a transaction.
	into *checkpoint.Position
	// undone lists the tables that must be read again after a move backwards.
	undone []string
	// skipped lists the outbox tables that may have events in WAL that is skipped on purpose.
	skipped []string
	// unread lists the outboxes whose existing rows were sent before the checkpoint was lost.
	unread []snapshot.Published
}

// applySet changes the slot and the checkpoint. A replacement comes first, because a slot behind the checkpoint is
// harmless. An advance comes after the checkpoint (invariant 1).
func (s *session) applySet(ctx context.Context, o SetOptions, m movement) error {
	slot := s.facts.Slot
	s.releaseSlot()
	if m.replace {
		if err := s.replace(ctx, slot); err != nil {
			return err
		}
	}
	if o.Once {
		s.Live.Rewound = o.LSN
	}
	s.facts.State.CheckpointTopic = s.kafka.Store.TopicID() // verifyTopics has accepted a copy
	if err := s.store(ctx, m); err != nil {
		return err
	}
	if !m.replace && !m.resend && m.to > slot.ConfirmedFlush {
		if err := s.awaitFree(ctx); err != nil {
			return err
		}
		if err := replication.AdvanceSlot(ctx, s.Conn, s.o.Slot, m.to); err != nil {
			return fmt.Errorf("the checkpoint was set to %s, but the slot only advances once the connector "+
				"runs: %w", m.to, err)
		}
	}
	return nil
}

// store writes the one checkpoint of a move.
func (s *session) store(ctx context.Context, m movement) error {
	cp, err := s.afterMove(ctx, m)
	if err != nil {
		return err
	}
	if s.gap != nil && s.gap.skipsWAL {
		if err := s.markDelivered(ctx); err != nil {
			return err
		}
	}
	s.producer.Resume(cp)
	return s.deliver(ctx, router.NewBatch(s.o.Limits), &cp)
}

// afterMove returns the checkpoint of a move. It changes s.facts.State, but nothing in PostgreSQL or Kafka.
func (s *session) afterMove(ctx context.Context, m movement) (cp checkpoint.Checkpoint, err error) {
	if err := s.followRenames(ctx); err != nil {
		return cp, err
	}
	if cp, err = s.translate(ctx, m); err != nil {
		return cp, err
	}
	state := &s.facts.State
	state.ServerStart = s.facts.ServerStart
	if m.newSlot || m.foreign {
		cp.SlotSnapshot, cp.Publications = "", s.horizons(s.facts.Slot.ConfirmedFlush)
	}
	if err := s.markSkipped(ctx, &cp, m, m.skipped); err != nil {
		return cp, err
	}
	if s.gap != nil {
		if err := s.storeGap(ctx, &cp, m); err != nil {
			return cp, err
		}
	}
	if !m.keep {
		state.Moved = time.Now()
	}
	switch {
	case m.foreign || m.newSlot: // no slot has the earlier WAL
		state.Jumps = nil
	case !s.Live.IsZero():
		state.NoteMove(s.Live.Position.Next(), cp.Position.Next())
	}
	if len(m.unread) > 0 {
		s.giveUpReads(&cp, m.unread)
		s.beginWithoutHistory(&cp)
	}
	if cp.Bindings != nil || s.gap != nil {
		cp.Bindings = state.Bind(cp.Bindings)
		cp.Bindings.Connector, cp.Bindings.Slot = s.o.Publications.Owner.Connector, s.o.Slot
	}
	return cp, nil
}

// translate returns the checkpoint at its new position, without what holds only in WAL that this server lacks.
func (s *session) translate(ctx context.Context, m movement) (cp checkpoint.Checkpoint, err error) {
	cp = s.Live
	common := m.to
	if fork := s.decision.Fork; fork != 0 && fork < m.to && !m.keep {
		cp, common = Rewind(cp, fork), fork
	}
	cp = m.moved(cp)
	cp.Source, cp.AcceptedRequests = s.DB.Source(), nil
	if m.foreign {
		err = adopt(ctx, s.Conn, &cp, s.sameCluster())
		return cp, err
	}
	// On a server that has run since the last poll, a move back is a plain rewind, and the horizons still hold.
	restarted, promoted := s.facts.ServerStart.After(cp.LastPoll.At), s.DB.Timeline != s.Live.Source.Timeline
	goesBack, mayLackPoll := common < s.Live.Position.LSN, restarted || s.DB.WALEnd < cp.LastPoll.LSN
	if lostPoll := goesBack && mayLackPoll; lostPoll || promoted {
		tablestate.ForgetHorizonsAfter(&cp, min(common, s.Live.Position.LSN))
	}
	if goesBack {
		err = s.forgetLostOIDs(ctx, &cp, common)
	}
	return cp, err
}

// assumed returns the checkpoint under which this server's tables are read before the move.
func (s *session) assumed(ctx context.Context) (*checkpoint.Checkpoint, error) {
	cp := s.Live
	cp.Source = s.DB.Source()
	return &cp, adopt(ctx, s.Conn, &cp, s.sameCluster())
}

// moved returns the checkpoint after the move.
func (m movement) moved(live checkpoint.Checkpoint) checkpoint.Checkpoint {
	cp := live
	if m.keep {
		cp.Position.LSN = m.to
	} else {
		cp.Position = checkpoint.Beginning(m.to)
		if m.into != nil {
			cp.Position = *m.into
		}
		cp.After = cp.After.Moved(live.Position, cp.Position)
	}
	if !m.keep {
		cp.Tables = readAll(cp.Tables)
	}
	if len(m.undone) > 0 {
		cp.Members = maps.Clone(cp.Members)
		for _, table := range m.undone {
			member := cp.Members[table]
			member.Left = &checkpoint.CatalogPoll{LSN: m.to}
			cp.Members[table] = member
		}
	}
	return cp
}

// Rewind returns what Set makes of a checkpoint when it goes back to the end of a transaction.
func Rewind(live checkpoint.Checkpoint, to checkpoint.LSN) checkpoint.Checkpoint {
	return movement{to: to, undone: checkpoint.UndoneReads(live.Members, to)}.moved(live)
}

// readAll makes initial snapshots read every row, because the stream does not deliver skipped changes. A read
// in physical order starts over: those changes may have moved rows, and another server may have other pages.
func readAll(tables map[uint32]checkpoint.TableProgress) map[uint32]checkpoint.TableProgress {
	tables = maps.Clone(tables)
	for oid, p := range tables {
		if p.Streamed = false; p.Pages != nil {
			p.Pages = []checkpoint.PageRange{{}}
		}
		tables[oid] = p
	}
	return tables
}

// replace recreates the slot as a copy of the anchor slot and preserves its failover setting.
func (s *session) replace(ctx context.Context, slot replication.Slot) error {
	if err := s.awaitFree(ctx); err != nil {
		return err
	}
	if err := replication.DropSlot(ctx, s.Conn, s.o.Slot); err != nil {
		return err
	}
	if _, err := replication.CopySlot(ctx, s.Conn, replication.AnchorName(s.o.Slot), s.o.Slot); err != nil {
		return fmt.Errorf("slot %s was dropped; run the same command again to recreate it: %w", s.o.Slot, err)
	}
	if !slot.Failover && slot.Name != "" {
		return nil
	}
	return s.enableFailover(ctx)
}

// enableFailover lets standbys synchronize the slot, if the server can do that.
func (s *session) enableFailover(ctx context.Context) error {
	if s.DB.Version < 170000 || s.DB.InRecovery {
		return nil
	}
	if err := s.awaitFree(ctx); err != nil {
		return err
	}
	cfg, err := s.Config()
	if err != nil {
		return err
	}
	return replication.SetFailover(ctx, cfg, s.o.Slot)
}

// awaitFree waits until the server has released the slot.
func (s *session) awaitFree(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, 10*time.Second,
		errors.New("timed out waiting for the server to release the slot"))
	defer cancel()
	for {
		slot, found, err := replication.ReadSlot(ctx, s.Conn, s.o.Slot)
		if err != nil || !found || !slot.Active {
			return err
		}
		if err := connect.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
}
