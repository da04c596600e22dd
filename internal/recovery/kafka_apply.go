package recovery

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lineage"
	"github.com/walrelay/walrelay/snapshot"
)

// listTables sorts the published tables for s.topics.
func (s *session) listTables(ctx context.Context) error {
	t, selection := s.topics, lineage.New(s.o.Lineage(), s.Live)
	published, err := snapshot.Tables(ctx, s.Conn, s.o.PublicationNames())
	for _, table := range published {
		name := table.String()
		if !glob.Any(s.o.Publications.Outbox, name) {
			if selection.Selects(table.OID, table.Schema, table.Name) { // an existing publication may have others
				t.tables = append(t.tables, table)
			}
			continue
		}
		t.outboxes = append(t.outboxes, table)
		// The cursor of a copied read may be before or after the last row that the topics have.
		progress, known := s.Live.Tables[table.OID]
		member := s.Live.Members[name]
		hasNoRead := !known && member.Outbox
		isRead := progress.State == checkpoint.TableDone || hasNoRead
		if isUnread := !isRead || member.Backlog; isUnread && t.isNew {
			t.unread = append(t.unread, table)
		} else if isUnread {
			t.beingRead = append(t.beingRead, table.OID)
		}
	}
	return err
}

// position returns where the connector continues.
func (s *session) position() checkpoint.Position { return s.topics.progress.Position }

// applyKafka sends the absent events. Until all are sent, its checkpoints make a start refuse.
func (p *Plan) applyKafka(ctx context.Context) error {
	s, t := p.s, p.s.topics
	if t.running {
		return s.applyBeside(ctx)
	}
	if s.producer == nil {
		if err := s.kafka.Store.EnsureTopic(ctx); err != nil {
			return err
		}
		planned := s.Live
		if err := s.fence(ctx); err != nil {
			return err
		}
		if !s.Live.IsZero() {
			return s.refuseRunning()
		}
		s.Live = planned
	}
	cp, err := s.onNewTopics(ctx)
	if err != nil {
		return err
	}
	state := &s.facts.State
	state.Add(t.warnings...) // a repeat cannot see what the topics lacked at first
	if t.events != nil {
		state.Restoring = t.events.Restoring
	}
	if !t.rewinds { // it sends nothing, and its slot makes a start refuse
		state.Resending = t.cause
	}
	cp.Bindings = state.Bind(cp.Bindings)
	s.producer.Resume(cp)
	if err := s.deliver(ctx, router.NewBatch(s.o.Limits), &cp); err != nil {
		return err
	}
	if t.rewinds {
		return s.rewindSlot(ctx)
	}
	accepted, err := s.sendAbsent(ctx, &cp)
	if err != nil {
		return err
	}
	state.Accept(accepted)
	state.Resending, state.Restoring = "", nil
	cp.Bindings = state.Bind(cp.Bindings)
	return s.deliver(ctx, router.NewBatch(s.o.Limits), &cp)
}

// applyBeside is applyKafka for a running connector, which stores the result itself.
func (s *session) applyBeside(ctx context.Context) error {
	at := s.Live.Position.LSN
	cp := checkpoint.Checkpoint{
		Position: checkpoint.Beginning(at), Source: s.DB.Source(), Replay: &checkpoint.Replay{From: at, To: at, Asked: "recover"},
	}
	s.kafka.Topics.SetKeyPartitions(s.Live.KeyCounts())
	s.producer.Resume(cp)
	accepted, err := s.sendAbsent(ctx, &cp)
	if err != nil {
		return err
	}
	accepted.Incidents = s.topics.warnings
	_, err = s.kafka.Store.Request(ctx, accepted.Request(time.Now()))
	return err
}

// sendAbsent delivers each batch with cp, and returns the topics that are complete then.
func (s *session) sendAbsent(ctx context.Context, cp *checkpoint.Checkpoint) (a gapstate.Acceptance, err error) {
	if events := s.topics.events; events != nil {
		err = events.Send(ctx, s.kafka.Topics, func(b *router.Batch) error { return s.deliver(ctx, b, cp) })
	}
	if err == nil {
		a.Topics, err = s.kafka.Topics.CurrentIDs(ctx, s.topics.suspects)
	}
	return a, err
}

// deliver commits the records of b, if any, with cp.
func (s *session) deliver(ctx context.Context, b *router.Batch, cp *checkpoint.Checkpoint) error {
	b.Advance(cp.Position, false)
	cp.RecordVersion = max(cp.RecordVersion, b.Version())
	if err := s.producer.Deliver(ctx, b, cp); err != nil {
		return fmt.Errorf("write the checkpoint: %w", err)
	}
	return nil
}

// onNewTopics returns the checkpoint from which the connector continues. It changes s.facts.State.
func (s *session) onNewTopics(ctx context.Context) (cp checkpoint.Checkpoint, err error) {
	t, state := s.topics, &s.facts.State
	if cp, err = s.translate(ctx, movement{to: s.Live.Position.LSN, keep: true}); err != nil {
		return cp, err
	}
	if err := s.forgetUnused(ctx, &cp); err != nil {
		return cp, err
	}
	if to := s.position(); to.Next() != cp.Position.Next() {
		cp.Position, cp.CutCounts, cp.Tables, state.Moved = to, nil, readAll(cp.Tables), time.Now()
	}
	if !t.isNew {
		return cp, nil
	}
	cp.Postponed, cp.Bindings = nil, cp.Bindings.Clone()
	cp.RecordVersion = max(cp.RecordVersion, t.progress.Version)
	cp.Bindings.Connector, cp.Bindings.Slot = s.o.Publications.Owner.Connector, s.o.Slot
	state.CheckpointTopic, state.ServerStart = s.kafka.Store.TopicID(), s.facts.ServerStart
	s.giveUpReads(&cp, t.unread)
	cp.Publications, cp.After = s.Live.Publications, s.pendingMarks()
	if t.cause == gapstate.CheckpointCopied {
		return cp, s.doubtTables(ctx, &cp)
	}
	s.beginWithoutHistory(&cp)
	return cp, nil
}

// forgetUnused accepts the topics that stay without records, or their next event would report them as deleted. A topic
// that gets events must stay in the checkpoint, where a repeat after a kill finds it.
func (s *session) forgetUnused(ctx context.Context, cp *checkpoint.Checkpoint) error {
	events := s.topics.events
	if events == nil {
		return nil
	}
	unused := slices.DeleteFunc(slices.Clone(events.Unused), func(name string) bool { return events.Absent[name] > 0 })
	ids, err := s.kafka.Topics.CurrentIDs(ctx, unused)
	if err != nil {
		return err
	}
	s.facts.State.Accept(gapstate.Acceptance{Topics: ids})
	cp.Partitions = maps.Clone(cp.Partitions)
	for _, name := range unused {
		delete(cp.Partitions, name)
	}
	return nil
}

// pendingMarks returns the After with which the stream marks the rows between the slot and the position. Nothing there is
// skipped, so After.Moved would leave them pending. It is nil if no outbox is marked.
func (s *session) pendingMarks() *checkpoint.After {
	after := checkpoint.After{Done: s.delivered().Next()}
	if s.Live.After != nil {
		after = *s.Live.After
	}
	tables := map[uint32]checkpoint.AfterTable{}
	maps.Copy(tables, after.Tables)
	for _, t := range s.topics.outboxes {
		if _, known := tables[t.OID]; !known && s.o.After.Of(t.String()) != connector.AfterKeep {
			tables[t.OID] = checkpoint.AfterTable{From: s.delivered().Next()}
		}
	}
	if len(tables) == 0 || s.topics.events == nil {
		return s.Live.After
	}
	dead := s.topics.events.Dead
	after.Tables, after.Dead = tables, slices.Concat(after.Dead, dead)
	if len(after.DeadAt) > 0 {
		after.DeadAt = slices.Concat(after.DeadAt, make([]checkpoint.Place, len(dead)))
	}
	return &after
}

// giveUpReads keeps the next start from reading outboxes, and a later recovery or repair from sending their history.
func (s *session) giveUpReads(cp *checkpoint.Checkpoint, outboxes []snapshot.Published) {
	if len(outboxes) == 0 {
		return
	}
	tables, members := map[uint32]checkpoint.TableProgress{}, map[string]checkpoint.Member{}
	maps.Copy(tables, cp.Tables)
	maps.Copy(members, cp.Members)
	state := &s.facts.State
	for _, t := range outboxes {
		tables[t.OID] = checkpoint.TableProgress{Table: t.String(), State: checkpoint.TableDone}
		members[t.String()] = s.outboxMember(t.String(), t.OID)
		delete(state.Selected, t.OID)
	}
	cp.Tables, cp.Members, state.Unsent, state.Skipped = tables, members, nil, time.Now()
}

// beginWithoutHistory completes the first checkpoint of a connector that has delivered before.
func (s *session) beginWithoutHistory(cp *checkpoint.Checkpoint) {
	state, e := &s.facts.State, s.o.Router.Encoding
	state.UseRoutes(*cp, s.o.Router, time.Now())
	state.UseEntries(s.o.Router, time.Now(), true)
	state.Rerouted = time.Now() // the earlier events may be in topics that are gone
	cp.Bindings = cp.Bindings.Clone()
	cp.Bindings.Connect = e.Connect || e.ConnectAuto
}

// doubtTables has those tables compared that the next start does not read, unless their topics can lack no change.
func (s *session) doubtTables(ctx context.Context, cp *checkpoint.Checkpoint) error {
	unread, _, err := s.unreadTables(ctx)
	hasMoved := s.position().Next() != s.Live.Position.Next()
	cp.Members = maps.Clone(cp.Members)
	for _, table := range unread {
		if m := cp.Members[table]; hasMoved || m.Topic.Name == "" || cp.Partitions[m.Topic.Name] > 0 {
			cp.Members[table] = withComparison(table, m, stale.WhyRecovered)
		}
	}
	return err
}

// unreadTables returns the tables that a start does not read: it cannot see that their topics are new, or the checkpoint
// knows of no record there. hasUnknown means that one of those topics has had records, and no ID shows it to be intact.
func (s *session) unreadTables(ctx context.Context) (tables []string, hasUnknown bool, _ error) {
	ids := map[string]string{}
	members := maps.Clone(s.Live.Members)
	maps.DeleteFunc(members, func(_ string, m checkpoint.Member) bool { return !checkpoint.IsCaptured(m) || m.Outbox })
	for _, m := range members {
		if s.Live.Partitions[m.Topic.Name] > 0 {
			ids[m.Topic.Name] = m.Topic.ID
		}
	}
	deleted, err := s.kafka.Topics.Deleted(ctx, ids)
	if err != nil {
		return nil, false, err
	}
	current, err := s.kafka.Topics.CurrentIDs(ctx, slices.Collect(maps.Keys(ids)))
	for table, m := range members {
		if slices.Contains(deleted, m.Topic.Name) {
			continue
		}
		id, hadRecords := ids[m.Topic.Name]
		lacksID := id == "" || current[m.Topic.Name] == ""
		tables = append(tables, table)
		if hadRecords && lacksID {
			hasUnknown = true
		}
	}
	return tables, hasUnknown, err
}
