package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// keptRecoveries is how many recoveries the checkpoint lists.
const keptRecoveries = 5

// Starter does the parts of the connector's start that a recovery needs. cp stands for the stored checkpoint.
type Starter interface {
	// Check returns the tables that a start would capture or set aside, or its refusal. It changes nothing.
	Check(ctx context.Context, cp checkpoint.Checkpoint) (survey.Preview, error)
	// Publish makes the managed publications match the configuration.
	Publish(ctx context.Context, cp checkpoint.Checkpoint) error
}

// RecoverOptions configures Prepare.
type RecoverOptions struct {
	Options
	Starter Starter
	// AcceptSource adopts the server as the checkpoint's source, whatever its system identifier, database and
	// timeline.
	AcceptSource bool
	// DryRun takes no lease, so that the Plan cannot be applied.
	DryRun bool
	// Unattended is set if the connector recovers by itself.
	Unattended *Unattended
	// Beside, if not nil, is --accept-kafka: the topics may be others than the checkpoint knows, and that may be missing.
	Beside *Beside
}

// Plan is a recovery that has passed all its checks. It has the lease until it is closed.
type Plan struct {
	Report
	s *session
	o RecoverOptions
}

// Prepare gathers the evidence and decides. It changes neither the server nor the checkpoint.
func Prepare(ctx context.Context, o RecoverOptions) (*Plan, error) {
	s := &session{o: o.Options}
	p := &Plan{s: s, o: o}
	if err := p.prepare(ctx); err != nil {
		p.Close(ctx)
		return nil, err
	}
	if s.topics != nil {
		p.Report = s.kafkaReport()
		return p, nil
	}
	p.Report = Report{
		Connector: o.Router.Name, Cause: s.decision.Cause, Way: s.decision.Way, From: s.Live.Position.LSN.String(),
		Happened: s.happened(), Steps: []string{}, Losses: []string{},
	}
	if p.Way != Nothing {
		p.Steps = s.steps()
	}
	if s.isCopy() && !s.decision.SkipsWAL() {
		p.Steps = append(p.Steps, "The next start compares the events with their topics, and may ask for this command again.")
	}
	if s.gap != nil {
		p.Steps, p.Losses = append(p.Steps, s.gap.steps()...), append(p.Losses, s.gap.losses()...)
		p.Undone = s.gap.undoneEvents
	}
	if s.decision.SkipsWAL() {
		p.Happened += s.gapLength(time.Now())
	}
	return p, nil
}

// Close gives up the lease.
func (p *Plan) Close(ctx context.Context) { p.s.close(ctx) }

func (p *Plan) prepare(ctx context.Context) error {
	s := p.s
	for _, step := range []func(context.Context) error{
		s.open, s.lock, s.gather, p.verifyCheckpointTopic, p.verifyOwners, s.gatherPublications,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	if p.o.Beside != nil && s.slotContinues() {
		return p.prepareKafka(ctx)
	}
	if s.Live.IsZero() {
		return replication.RefuseNewPublication(s.o.Publications.Publication, s.o.Slot, s.facts.Slot.ConfirmedFlush, nil)
	}
	if s.decision.Way == Nothing {
		return nil
	}
	for _, step := range []func(context.Context) error{
		p.verifyDecision, p.verifyRights, p.takeLease, s.gatherFromSlot, p.verifyDecision,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	if !s.decision.SkipsWAL() && !s.decision.LostCommits {
		return nil
	}
	s.gap = &gap{skipsWAL: s.decision.SkipsWAL(), why: stale.WhyRecovered, unattended: p.o.Unattended != nil}
	if err := s.inspectGap(ctx, func(string) bool { return s.gap.skipsWAL }); err != nil {
		return err
	}
	if s.gap.skipsWAL && s.refuseOtherKafka() != nil {
		s.gap.general = append(s.gap.general, "events that the mirror lacks may be missing, because no slot has their WAL; "+
			"walrelay outbox replay --in-place sends those whose rows exist")
	}
	if err := s.verifySize(ctx); err != nil || p.o.Unattended == nil {
		return err
	}
	s.gap.why = stale.WhySlotLost
	return s.gap.refuseUnattended()
}

// verifyCheckpointTopic refuses a missing or copied checkpoint, unless the operator accepts that.
func (p *Plan) verifyCheckpointTopic(ctx context.Context) error {
	s, accepts := p.s, p.o.Beside != nil
	switch {
	case p.o.Unattended != nil && s.refuseOtherKafka() != nil:
		return needsPerson("the topics may lack delivered events")
	case !s.Live.IsZero() && !accepts:
		return s.refuseOtherKafka()
	case !s.Live.IsZero(), accepts && works(s.facts.Slot):
		return nil
	}
	if err := p.verifyOwners(ctx); err != nil { // somebody else's slot does not show that a checkpoint is lost
		return err
	}
	step := "for a new connector, or one that has lost its slot too, a start says how to go on: " + problem.Run("walrelay run -c FILE")
	if works(s.facts.Slot) {
		step = "if the checkpoint is lost, or this cluster replaces the former one: " + problem.Run(advise.AcceptKafkaCommand)
	}
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("there is no checkpoint in topic %s, so nothing shows what was delivered", s.o.Checkpoint.Topic),
	}, "check kafka.brokers", step)
}

func (p *Plan) verifyOwners(ctx context.Context) error {
	return p.s.verifyOwners(ctx, p.o.AcceptSource)
}

func (p *Plan) verifyDecision(context.Context) error {
	s, d := p.s, p.s.decision
	onlyAccepts := d.Way == KeepSlot && d.Fork == 0 && s.o.Existing
	switch {
	case s.DB.InRecovery && !onlyAccepts:
		return advise.With(&checkpoint.Refusal{
			What: "the server is a standby",
			Risk: "a slot of this name would keep it from synchronizing the primary's",
		}, "wait for its promotion, or point source.dsn to the primary",
			"or, to stream from this standby, drop any lost slot, and repeat the command after "+
				problem.Run("SELECT pg_create_logical_replication_slot("+replication.QuoteLiteral(s.o.Slot)+", 'pgoutput')"))
	case p.o.Unattended != nil:
		return p.o.Unattended.verify(s.facts, d, time.Now())
	case d.Way == AskStart:
		return advise.With(&checkpoint.Refusal{
			What: "the server was restored together with its slot, which has changes that are delivered and some that are not",
		}, "a start compares them with the topics, and prints the position: "+problem.Run("walrelay run -c FILE"))
	case d.NeedsAcceptance() && !p.o.AcceptSource:
		return s.refusal()
	}
	return nil
}

// forStarter returns the checkpoint with this server's OIDs.
func (s *session) forStarter(ctx context.Context) (checkpoint.Checkpoint, error) {
	return s.translate(ctx, movement{to: s.DB.WALEnd, foreign: s.decision.Foreign})
}

func (p *Plan) takeLease(ctx context.Context) error {
	s := p.s
	if p.o.DryRun && s.decision.Way == KeepSlot {
		return s.acquireSlot(ctx, slotPatience) // for gatherFromSlot
	} else if p.o.DryRun {
		return nil
	}
	if err := s.takeLease(ctx, slotPatience); err != nil || s.decision.SkipsWAL() {
		return err
	}
	if s.isCopy() { // it has the mirror's producer id, and the next start compares the topics
		return nil
	}
	// A slot is also ahead if Kafka has lost checkpoints. The anchor slot would then send records a second time.
	last, err := s.producer.FindLost(ctx, s.kafka.Store, s.Live.Position, slices.Collect(maps.Keys(s.Live.Partitions)))
	switch {
	case last.Topic != "":
		return advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("Kafka has lost the newest checkpoints: topic %s has records up to commit LSN %s that were "+
				"written after the checkpoint at %s", last.Topic, last.Commit, s.Live.Position),
			Risk: "resuming at the checkpoint would send changes twice",
		}, "see "+problem.RunbookURL+"kafka-has-lost-checkpoints")
	case err != nil && s.decision.Cause == Ahead:
		step := "see that every partition of the connector's topics has a leader"
		if kafka.TopicDenied(err) {
			step = "grant the ACLs of " + problem.Run("walrelay check -c FILE --fix=kafka")
		}
		return advise.With(&checkpoint.Refusal{What: "cannot check whether Kafka has lost checkpoints", Err: err},
			step, "then repeat the command")
	case err != nil: // as at a start, the right to read the topics is optional
		s.o.Logger.Warn().Err(err).Msg("cannot check whether Kafka has lost checkpoints")
	}
	return nil
}

// Apply sees to the publications and the slot, and stores one checkpoint. After an error or a kill, a new Plan
// continues.
func (p *Plan) Apply(ctx context.Context) error {
	s, d := p.s, p.s.decision
	if s.topics != nil {
		err := p.applyKafka(ctx)
		p.Applied, p.To = err == nil, s.position().LSN.String()
		return err
	}
	if d.Way == Nothing {
		return nil
	}
	if err := s.verifyUnmoved(ctx); err != nil { // the question may have been open for long
		return err
	}
	m := movement{to: cmp.Or(d.Fork, s.Live.Position.LSN), keep: !d.LostCommits}
	if d.SkipsWAL() {
		for _, step := range []func(context.Context) error{p.provideSlot, s.renewLease, s.gap.addNewRows} {
			if err := step(ctx); err != nil {
				return err
			}
		}
		m = movement{to: s.facts.Slot.ConfirmedFlush, foreign: d.Foreign, newSlot: true}
		p.Losses = append([]string{}, s.gap.losses()...)
	} else if d.LostCommits {
		m.undone = checkpoint.UndoneReads(s.Live.Members, m.to)
	}
	state := &s.facts.State
	if d.SkipsWAL() {
		state.CheckpointTopic, state.Resending, state.Restoring = s.kafka.Store.TopicID(), "", nil
	} else if s.isCopy() {
		state.CheckpointTopic = "unchecked" // no topic has this ID, so the next start still finds a copy
	}
	done := gapstate.Recovery{At: time.Now(), Cause: string(d.Cause), Unattended: p.o.Unattended != nil}
	state.Recoveries, state.Behind = append(state.Recoveries[max(len(state.Recoveries)+1-keptRecoveries, 0):], done), true
	if err := s.store(ctx, m); err != nil {
		return err
	}
	p.Applied, p.To = true, m.to.String()
	if d.Way != FromAnchor {
		return nil
	}
	// This comes last, because an instance that restarts can stream from the copy at once.
	s.releaseSlot()
	if err := s.dropSlot(ctx, s.o.Slot); err != nil {
		return err
	}
	return s.replace(ctx, replication.Slot{})
}

func (p *Plan) provideSlot(ctx context.Context) error {
	s := p.s
	s.releaseSlot()
	if s.decision.Way == KeepSlot {
		return errors.Join(s.publishGenerated(ctx), s.enableFailover(ctx))
	}
	// The slots go first. Beside a new publication, an old one would look healthy to the next attempt.
	if err := s.dropSlot(ctx, s.o.Slot); err != nil {
		return err
	}
	if err := s.dropSlot(ctx, replication.AnchorName(s.o.Slot)); err != nil {
		return err
	}
	testhook.KillAt(testhook.SlotsDropped)
	if err := p.publish(ctx); err != nil {
		return err
	}
	_, err := replication.CreateSlot(ctx, s.o.Connect, replication.SlotRequest{
		Name: s.o.Slot, Failover: true,
		Report: func(running []replication.RunningTransaction) {
			s.o.Logger.Warn().Str("transactions", fmt.Sprint(running)).Msg(logmsg.SlotCreationWaits)
		},
	})
	s.tooNew = nil
	testhook.KillAt(testhook.SlotCreated)
	return err
}

func (p *Plan) publish(ctx context.Context) error {
	if p.o.Existing || !p.s.facts.SlotLacksTables {
		return p.s.publishGenerated(ctx)
	}
	cp, err := p.s.forStarter(ctx)
	if err != nil {
		return err
	}
	return p.o.Starter.Publish(ctx, cp)
}
