package recovery

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// evidenceTimeout limits the search for the first change of a new slot.
const evidenceTimeout = 20 * time.Second

// NoteStart returns the Bindings of a connector that starts to stream, with what a later recovery must know. first is
// nil except at a first start. topicID is that of the checkpoint topic.
func NoteStart(
	cp checkpoint.Checkpoint, first *checkpoint.SlotCreation, o router.Options, serverStart time.Time, topicID string,
) (*checkpoint.Bindings, error) {
	state, err := gapstate.Of(cp)
	if err != nil {
		return nil, err
	}
	if first != nil {
		state.BeganEmpty = first.Empty
	}
	state.ServerStart, state.CheckpointTopic = serverStart, topicID
	state.UseRoutes(cp, o, time.Now())
	state.UseEntries(o, time.Now(), len(cp.Partitions) == 0)
	return state.Bind(cp.Bindings), nil
}

// gather reads the slots, the checkpoint and the server, and decides. It changes nothing. In this order, a connector
// that streams meanwhile looks healthy.
func (s *session) gather(ctx context.Context) (err error) {
	f := &s.facts
	s.Source = replication.AnchorName(s.o.Slot)
	if f.Anchor, _, err = replication.ReadSlot(ctx, s.Conn, s.Source); err != nil {
		return err
	}
	if works(f.Anchor) {
		s.Oldest = f.Anchor.ConfirmedFlush
	}
	if f.Slot, _, err = replication.ReadSlot(ctx, s.Conn, s.o.Slot); err != nil {
		return err
	}
	if s.Live, _, err = s.kafka.Store.Peek(ctx); err != nil {
		return err
	}
	if err := s.readServer(ctx); err != nil {
		return err
	}
	return s.decide()
}

// decide must follow each change of the checkpoint or the facts.
func (s *session) decide() (err error) {
	s.facts.Checkpoint = s.Live
	if s.facts.State, err = gapstate.Of(s.Live); err == nil && !s.Live.IsZero() {
		s.decision = Decide(s.facts)
	}
	return err
}

func (s *session) readServer(ctx context.Context) error {
	cfg, err := s.Config()
	if err != nil {
		return err
	}
	if s.DB, err = replication.ReadSource(ctx, s.Conn, cfg); err != nil {
		return err
	}
	f := &s.facts
	f.Database = s.DB
	if err := s.Conn.QueryRow(ctx, "SELECT pg_catalog.pg_postmaster_start_time()").Scan(&f.ServerStart); err != nil {
		return fmt.Errorf("read the server's start time: %w", err)
	}
	replay, err := postgres.ReadReplay(ctx, s.Conn)
	if err != nil {
		return err
	}
	f.Replayed = replay.LSN
	if s.sameCluster() {
		f.History, err = replication.ReadHistory(ctx, cfg, s.Live.Source, s.DB.Timeline)
	}
	return err
}

// gatherPublications finds out which publications the slot can use. It may peek at the slot, which must be free.
func (s *session) gatherPublications(ctx context.Context) error {
	f := &s.facts
	s.tooNew = nil
	for _, name := range s.o.PublicationNames() {
		exists, err := replication.PublicationExists(ctx, s.Conn, name)
		order := replication.OrderUnknown
		// The connector itself replaces the second publication of a slot that it has used.
		matters := s.decision.Way != Nothing || name == s.o.Publications.Publication
		if exists && matters && works(f.Slot) && !f.Slot.Active {
			order, err = replication.ReadOrder(ctx, s.o.Connect, name, s.o.Slot)
		}
		if err != nil {
			return err
		}
		if !exists || order == replication.OrderSlotFirst {
			s.tooNew = append(s.tooNew, name)
		}
	}
	unpublished, err := s.unpublished(ctx)
	if err != nil {
		return err
	}
	f.PublicationGone = slices.Contains(s.tooNew, s.o.Publications.Publication)
	f.SlotLacksTables = len(s.tooNew)+len(unpublished) > 0
	return s.decide()
}

// gatherFromSlot finds out whether a new slot may have the changes of a subscription or a restore. s holds the slot.
func (s *session) gatherFromSlot(ctx context.Context) error {
	mayBeFilled := s.decision.Foreign || s.decision.Restored
	if s.decision.Way != KeepSlot || !mayBeFilled {
		return nil
	}
	first, err := s.firstChange(ctx, s.stream)
	if first == nil || err != nil {
		return err
	}
	// A restore can also follow the last delivery. That risk is taken only for events that no row shows.
	outboxes := advise.Outboxes(s.Live)
	rowsShowAll := len(outboxes) > 0 && len(s.o.Messages) == 0
	for _, name := range outboxes {
		schema, table, _ := strings.Cut(name, ".")
		hasRows, err := replication.HasRows(ctx, s.Conn, schema, table)
		if err != nil {
			return err
		}
		rowsShowAll = rowsShowAll && hasRows
	}
	s.facts.SlotMayRepeat = rowsShowAll || !first.CommitTime.After(s.Live.Position.CommitTime)
	return s.decide()
}

// firstChange returns the stream's first transaction with a change of a captured table, or nil if there is none before
// the flushed end of the WAL.
func (s *session) firstChange(ctx context.Context, stream *replication.Stream) (*replication.Transaction, error) {
	var text string
	err := s.Conn.QueryRow(ctx, `SELECT (CASE WHEN pg_catalog.pg_is_in_recovery()
 THEN pg_catalog.pg_last_wal_replay_lsn() ELSE pg_catalog.pg_current_wal_flush_lsn() END)::text`).Scan(&text)
	if err != nil {
		return nil, err
	}
	end, err := checkpoint.ParseLSN(text)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, evidenceTimeout)
	defer cancel()
	for {
		ev, err := stream.Next(ctx)
		switch {
		case err != nil:
			return nil, err
		case ev.Kind == replication.KindChange && ev.Change.Relation != nil:
			if _, captured := s.Live.Members[ev.Change.Relation.Schema+"."+ev.Change.Relation.Name]; captured {
				return new(*ev.Change.Txn), nil
			}
		case ev.Kind == replication.KindProgress && ev.LSN >= end:
			return nil, nil
		}
	}
}

// sameCluster reports whether only the timeline can differ between the checkpoint and the server.
func (s *session) sameCluster() bool {
	return s.Live.Source.SystemID == s.DB.SystemID && s.Live.Source.Database == s.DB.Name
}
