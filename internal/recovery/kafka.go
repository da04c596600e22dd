package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/connector/pastwal"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/recovery/resend"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/outbox"
	"github.com/walrelay/walrelay/snapshot"
)

// This file plans recover --accept-kafka. See "Other topics" in DESIGN.md.

// holderPatience is how long the plan waits for an instance that has taken the slot only to be refused.
const holderPatience = 15 * time.Second

// Beside sends events while the connector runs. It is the producer of an outbox replay in place.
type Beside struct {
	Producer kafka.ProducerOptions
	Store    kafka.StoreOptions
	ReplayID string // for the header replay, by which verify excuses a late event
	// CheckRights refuses if the ACLs for Producer and Store are missing.
	CheckRights func(context.Context, *kafka.Client) error
	// ReadRows is the replay's read of an outbox. It is also used if the connector is stopped.
	ReadRows resend.RowReader
}

// newTopics is the plan for a connector whose topics are not those that it has delivered to.
type newTopics struct {
	cause gapstate.KafkaLoss
	// isNew means that the checkpoint is missing, or a copy. It is false once a recovery has stored its own.
	isNew   bool
	running bool // the connector streams, so only events are sent

	suspects []string // the known event topics that may lack events
	intact   map[string]bool
	events   *resend.Comparison // nil if the connector has none
	progress resend.Progress

	tables    []snapshot.Published // published, selected, and no outboxes
	outboxes  []snapshot.Published
	unread    []snapshot.Published // the outboxes whose existing rows are given up
	beingRead []uint32             // the outboxes whose existing rows the connector is going to send
	sources   []resend.Source
	readRows  resend.RowReader
	warnings  []gapstate.Incident

	// bare lists the tables whose topics have never had a record. isBare means that this holds for all, and for messages.
	bare   []snapshot.Published
	isBare bool
	// rewinds means that the connector goes back in the retained WAL, to rewindTo, which is at rewindTime.
	rewinds    bool
	rewindTo   checkpoint.Position
	rewindTime time.Time
}

// isCopy reports whether the checkpoint was written to another topic.
func (s *session) isCopy() bool {
	return !s.Live.IsZero() && s.kafka.Store.IsCopy(s.facts.State.CheckpointTopic)
}

// slotContinues reports whether the slot has all that the connector has yet to deliver, as far as the server shows.
// It is ahead of a checkpoint whose copy lags.
func (s *session) slotContinues() bool {
	d := s.decision
	sameHistory := !d.Foreign && !d.LostCommits && !d.Restored
	if s.Live.IsZero() || s.isCopy() {
		return works(s.facts.Slot) && !s.facts.PublicationGone && sameHistory
	}
	return d.Way == Nothing
}

// refuseOtherKafka refuses a checkpoint that may be ahead of the topics.
func (s *session) refuseOtherKafka() error {
	switch {
	case s.isCopy():
		return refuseCopy(s.o.Checkpoint.Topic, "", nil)
	case s.facts.State.Resending != "":
		return refuseUnfinished()
	}
	return nil
}

// prepareKafka is prepare for a slot that continues. It leaves s.topics nil if there is nothing to do.
func (p *Plan) prepareKafka(ctx context.Context) error {
	s := p.s
	if err := s.findSuspects(ctx); err != nil {
		return err
	}
	mayBeNeedless := s.topics.cause == gapstate.TopicsDeleted && s.facts.State.Resending == ""
	if mayBeNeedless && len(s.topics.suspects) == 0 {
		s.topics = nil
		return nil
	}
	s.topics.running = mayBeNeedless && s.facts.Slot.Active
	if s.topics.running && s.compactsEvents(s.topics.suspects) {
		return advise.With(&checkpoint.Refusal{
			What: "the connector is running, and a deleted topic is compacted",
			Risk: "an earlier event could replace a newer one with the same key",
		}, "stop the connector, and repeat the command")
	}
	if err := p.becomeOnlySender(ctx); err != nil {
		return err
	}
	for _, step := range []func(context.Context) error{s.listTables, s.findSources, s.findBareTables} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	s.topics.readRows = p.o.Beside.ReadRows
	var replayID string
	if s.topics.cause == gapstate.TopicsDeleted { // the new topic may have later events already
		replayID = p.o.Beside.ReplayID
	}
	if err := s.compareWAL(ctx, replayID); err != nil {
		return s.explainUnread(err)
	}
	s.topics.warnings = s.kafkaWarnings()
	return errors.Join(s.refuseUnwritable(ctx), s.refuseCompacted(ctx))
}

// findSuspects sets s.topics, with the cause and the topics that are not the known ones.
func (s *session) findSuspects(ctx context.Context) error {
	state := s.facts.State
	t := &newTopics{cause: cmp.Or(state.Resending, gapstate.TopicsDeleted), intact: map[string]bool{}}
	if s.Live.IsZero() {
		t.cause, t.isNew = gapstate.CheckpointMissing, true
	} else if s.isCopy() {
		t.cause, t.isNew = gapstate.CheckpointCopied, true
	}
	s.topics = t
	names := slices.Sorted(slices.Values(gapstate.EventTopics(s.Live, s.o.Router)))
	ids, err := s.kafka.Topics.CurrentIDs(ctx, names)
	if err != nil {
		return err
	}
	missing, err := s.kafka.Topics.Missing(ctx, names)
	if err != nil {
		return err
	}
	for _, name := range names {
		known := state.KnownID(name)
		_, isAccepted := state.Accepted[name]
		switch {
		case state.WarnsOfDeletion(name):
		case t.cause == gapstate.TopicsDeleted && state.WasGivenUp(name) && slices.Contains(missing, name):
			t.intact[name] = true
		case known != "":
			t.intact[name] = known == ids[name]
		case !t.isNew && state.Resending == "": // without an ID, only its absence shows a deletion
			t.intact[name] = isAccepted || !slices.Contains(missing, name)
		}
		if !t.intact[name] {
			t.suspects = append(t.suspects, name)
		}
	}
	return nil
}

// compactsEvents reports whether an outbox with compaction can choose one of the topics.
func (s *session) compactsEvents(topics []string) bool {
	return slices.ContainsFunc(s.o.Router.Outbox, func(entry outbox.Options) bool {
		start, _ := entry.TopicStart(s.o.Router.Prefix)
		mayChoose := slices.ContainsFunc(topics, func(topic string) bool { return strings.HasPrefix(topic, start) })
		return mayChoose && kafka.Compacts(s.o.Topics.ForEvents(&entry).Config)
	})
}

// becomeOnlySender keeps others from sending the absent events, and ends what a killed recovery has left open. It may
// read the checkpoint again, and replace s.topics.
func (p *Plan) becomeOnlySender(ctx context.Context) error {
	s := p.s
	if p.o.DryRun {
		return nil
	}
	if err := s.awaitOtherSenders(ctx); err != nil {
		return err
	}
	if s.topics.running {
		return p.fenceBeside(ctx)
	}
	s.decision.SlotIsNew = false // its horizons hold
	if err := s.acquireSlot(ctx, holderPatience); err != nil {
		return err
	}
	var err error
	if s.facts.Slot, _, err = replication.ReadSlot(ctx, s.Conn, s.o.Slot); err != nil { // its last holder may have confirmed more
		return err
	}
	if exists, err := s.kafka.Store.Exists(ctx); err != nil || !exists { // nothing is created before the question
		return err
	}
	if err := s.refuseAlive(ctx); err != nil {
		return err
	}
	if err := s.fence(ctx); err != nil {
		return err
	}
	if err := s.decide(); err != nil {
		return err
	}
	if err := s.readServer(ctx); err != nil { // the end of the WAL must follow the last delivery
		return err
	}
	return s.findSuspects(ctx)
}

// fenceBeside opens the producer for a running connector. It reads the checkpoint again, because the connector may have
// delivered more to a topic before that was deleted.
func (p *Plan) fenceBeside(ctx context.Context) (err error) {
	s, o := p.s, p.o.Beside
	if err := o.CheckRights(ctx, s.kafka.Client); err != nil {
		if r, ok := errors.AsType[*checkpoint.Refusal](err); ok {
			steps := append(advise.Steps(r), "or stop the connector, and repeat the command")
			r.What = "beside a running connector, recover sends the events as a replay, and " + r.What
			return advise.With(r, steps...)
		}
		return err
	}
	if err := kafka.NewStore(s.kafka.Client, o.Store).EnsureTopic(ctx); err != nil {
		return err
	}
	if s.producer, err = kafka.NewProducer(o.Producer, s.kafka.Topics, kafka.NewMetrics(nil)); err != nil {
		return err
	}
	if err := s.producer.Fence(ctx); err != nil {
		return err
	}
	return s.gather(ctx)
}

// compareWAL sets s.topics.progress. It also sets s.topics.events, unless the connector has none.
func (s *session) compareWAL(ctx context.Context, replayID string) (err error) {
	t, slot := s.topics, s.facts.Slot
	if !works(s.facts.Anchor) {
		s.Source, s.Oldest = s.o.Slot, slot.ConfirmedFlush
	}
	if t.running {
		if err := s.holdWAL(ctx); err != nil {
			return err
		}
	}
	if err := s.findHorizons(ctx); err != nil {
		return err
	}
	if err := s.Lookup.ReadKeys(ctx); err != nil {
		return err
	}
	if err := s.planRewind(ctx); err != nil {
		return err
	}
	state := s.facts.State
	if !s.Live.IsZero() { // the file may have changed since the last delivery
		state.UseRoutes(s.Live, s.o.Router, time.Now())
		state.UseEntries(s.o.Router, time.Now(), false)
	}
	isIntact := func(topic string) bool {
		if t.cause == gapstate.TopicsDeleted {
			return !slices.Contains(t.suspects, topic)
		}
		return t.intact[topic]
	}
	o := resend.Options{
		WAL: &s.Reader, Client: s.kafka.Client, State: state, Cause: t.cause, Delivered: s.delivered(),
		IsIntact: isIntact, Tables: s.tablesToPass(), Replay: replayID, Sources: t.sources, ReadRows: t.readRows,
	}
	if len(s.o.Router.Outbox)+len(s.o.Messages) == 0 {
		t.progress, err = resend.PassChanges(ctx, o, o.Delivered)
		return err
	}
	s.o.Logger.Info().Str("slot", s.Source).Msg("comparing the events in the retained WAL with their topics")
	if t.events, err = resend.Compare(ctx, o); err == nil {
		t.progress = t.events.Progress
	}
	return err
}

// holdWAL replaces s.Source by a temporary copy of that slot, as a replay does. A running connector advances both its
// slots, which would take events away between the plan and their sending.
func (s *session) holdWAL(ctx context.Context) error {
	cfg, err := s.Config()
	if err != nil {
		return err
	}
	name := replication.ReplaySlot(s.o.Slot, pastwal.SlotUnique())
	s.hold, s.Oldest, err = replication.OpenHold(ctx, cfg, s.Source, name)
	s.Source = name
	return err
}

// tablesToPass returns resend.Options.Tables. A table is not repaired without a key, because that takes a truncate which
// may not be allowed. Nor is it if the connector sends no deletes for the rows that are gone, or if it is gone itself.
func (s *session) tablesToPass() map[uint32]resend.Table {
	if !s.topics.isNew { // the checkpoint is exact
		return nil
	}
	tables := map[uint32]resend.Table{}
	for _, m := range s.Live.Members {
		if checkpoint.IsCaptured(m) && !m.Outbox && m.Topic.Name != "" {
			tables[m.OID] = resend.Table{Topic: m.Topic.Name}
		}
	}
	for _, t := range s.topics.tables {
		isRepaired := s.hasKey(t) && s.o.Snapshot.ReadsTable(t.Schema, t.Name) && !tablestate.KeepsRows(s.o.Router.Skip)
		tables[t.OID] = resend.Table{Topic: s.o.Router.TableTopic(t.Schema, t.Name), IsRepaired: isRepaired}
	}
	return tables
}

func (s *session) hasKey(t snapshot.Published) bool {
	return t.Table(glob.Value(s.o.Router.Keys, t.String())).Key != nil
}

// delivered returns how far the connector has delivered at least. It confirms nothing else to its slot (invariant 1).
// After a rewind, only what these topics have counts.
func (s *session) delivered() checkpoint.Position {
	if s.topics.rewinds {
		return s.topics.rewindTo
	}
	confirmed := s.facts.Slot.ConfirmedFlush
	if s.topics.isNew && confirmed > s.Live.Position.Next().CommitLSN {
		return checkpoint.Beginning(confirmed)
	}
	at := s.Live.Position
	if s.topics.isNew {
		at.LSN = max(at.LSN, confirmed)
	}
	return at
}

// findHorizons gives a horizon to each publication that the connector may have used without the checkpoint showing it.
func (s *session) findHorizons(ctx context.Context) error {
	if !s.topics.isNew {
		return nil
	}
	var list []checkpoint.Publication
	for _, p := range s.horizons(s.facts.Slot.ConfirmedFlush) {
		i := slices.IndexFunc(s.Live.Publications, func(known checkpoint.Publication) bool { return known.Name == p.Name })
		switch {
		case i >= 0 && s.Live.Publications[i].Horizon != 0:
			p = s.Live.Publications[i]
		case p.Horizon > s.Oldest:
			order, err := replication.ReadOrder(ctx, s.o.Connect, p.Name, s.Source)
			if err != nil {
				return err
			}
			if order != replication.OrderSlotFirst {
				p.Horizon = s.Oldest
			}
		}
		list = append(list, p)
	}
	s.Live.Publications = list
	return nil
}

// explainUnread adds the remedy if a topic may not be read.
func (s *session) explainUnread(err error) error {
	unread, ok := errors.AsType[*absent.ReadError](err)
	if !ok || !kafka.TopicDenied(err) {
		return err
	}
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("topic %s may have some of the events or changes, and cannot be read", unread.Topic),
		Risk: "they could be sent twice", Err: err,
	}, "allow that, and repeat the command: "+s.kafka.Topics.AllowRead(unread.Topic))
}

// refuseUnwritable refuses before the question what would stop the recovery halfway.
func (s *session) refuseUnwritable(ctx context.Context) error {
	if s.topics.events == nil || len(s.topics.events.Absent) == 0 {
		return nil
	}
	denied, err := s.kafka.Topics.Unwritable(ctx, slices.Collect(maps.Keys(s.topics.events.Absent)))
	return errors.Join(append(slices.Collect(maps.Values(denied)), err)...)
}
