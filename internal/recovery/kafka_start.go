package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/snapshot"
)

// VerifyKafka refuses a start whose topics may not have what its checkpoint says. store has just read cp.
// It returns cp's Bindings, in which a complete copy of the topics is accepted.
func VerifyKafka(ctx context.Context, o Options, store *kafka.Store, cp checkpoint.Checkpoint) (*checkpoint.Bindings, error) {
	state, err := gapstate.Of(cp)
	switch {
	case err != nil:
		return nil, err
	case state.Resending != "":
		return nil, refuseUnfinished()
	case !store.IsCopy(state.CheckpointTopic):
		return cp.Bindings, nil
	}
	s := &session{o: o}
	defer s.close(ctx)
	doubt, err := s.doubtCopy(ctx)
	if doubt == "" && err == nil {
		accepted := gapstate.Acceptance{Incidents: s.kafkaWarnings()}
		accepted.Topics, err = s.kafka.Topics.CurrentIDs(ctx, s.topics.suspects)
		state.Accept(accepted)
	}
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case err != nil:
		return nil, refuseCopy(o.Checkpoint.Topic, ", and its events cannot be compared with their topics", s.explainUnread(err))
	case doubt != "":
		return nil, refuseCopy(o.Checkpoint.Topic, ", and "+doubt, nil)
	}
	o.Logger.Info().Str("topic", o.Checkpoint.Topic).
		Msg("the checkpoint is a copy, and no event of the retained WAL is missing; continuing")
	return state.Bind(cp.Bindings), nil
}

// doubtCopy returns why the connector cannot continue at a copied checkpoint, or "".
func (s *session) doubtCopy(ctx context.Context) (string, error) {
	for _, step := range []func(context.Context) error{s.open, s.gather, s.findSuspects, s.listTables} {
		if err := step(ctx); err != nil {
			return "", err
		}
	}
	if s.facts.Slot.ConfirmedFlush > s.Live.Position.LSN {
		return "it is older than the last delivery", nil
	}
	if err := s.compareWAL(ctx, ""); err != nil {
		return "", err
	}
	_, hasUnknown, err := s.unreadTables(ctx)
	if err != nil {
		return "", err
	}
	var absent int64
	var lacks []string
	if events := s.topics.events; events != nil {
		for _, n := range events.Absent {
			absent += n
		}
		lacks = append(withheldTexts(events.Withheld), s.uncheckedEvents()...)
	}
	switch {
	case absent > 0:
		return fmt.Sprintf("the topics lack %d events that it counts as delivered", absent), nil
	case s.position().Next() != s.Live.Position.Next(), s.topics.progress.Repeated > 0:
		return "the topics have events or changes that were delivered after it", nil
	case hasUnknown:
		return "without the IDs of topics, nothing shows whether those of the tables are complete", nil
	case len(lacks) > 0:
		return "events may be missing: " + lacks[0], nil
	case slices.ContainsFunc(s.topics.unread, func(t snapshot.Published) bool { return s.o.Snapshot.ReadsOutbox(t.String()) }):
		return "nothing shows how far the existing rows of an outbox have been sent", nil
	}
	return "", nil
}

// refuseCopy returns the refusal of a copied checkpoint. finding continues its first sentence, and cause may be nil.
func refuseCopy(topic, finding string, cause error) error {
	steps := []string{
		"if this cluster replaces the former one, stop the mirroring, and send what is missing: " +
			problem.Run(advise.AcceptKafkaCommand),
		"or point kafka.brokers to the former cluster",
	}
	if refusal, refused := errors.AsType[*checkpoint.Refusal](cause); refused {
		steps, cause = append(advise.Steps(refusal), steps...), errors.New(refusal.What)
	}
	return problem.WithID("checkpoint-copied", advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("the checkpoint in topic %s is a copy, as on a mirror%s", topic, finding), Err: cause,
		Risk: "a mirror copies each topic at its own pace, so events would be missing, or sent twice",
	}, steps...))
}

func refuseUnfinished() error {
	return problem.WithID("kafka-recovery-unfinished", advise.With(&checkpoint.Refusal{
		What: "recover --accept-kafka has not sent all the events that the topics lack",
		Risk: "newer events would overtake them",
	}, "repeat it: "+problem.Run(advise.AcceptKafkaCommand)))
}
