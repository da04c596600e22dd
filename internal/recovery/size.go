package recovery

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
)

// stateMargin is for what surrounds the state record in its batch, and for the few fields that only Apply knows.
const stateMargin = 1 << 10

// verifySize refuses a recovery whose checkpoint does not fit into its topic. Apply writes it only after it has
// replaced the slots.
func (s *session) verifySize(ctx context.Context) (err error) {
	trial := *s // with a State of its own, which the move changes
	if trial.facts.State, err = gapstate.Of(checkpoint.Checkpoint{Bindings: s.facts.State.Bind(nil)}); err != nil {
		return err
	}
	cp, err := trial.afterMove(ctx, movement{to: s.DB.WALEnd, foreign: s.decision.Foreign})
	if err != nil {
		return err
	}
	topic, size := s.o.Checkpoint.Topic, len(checkpoint.EncodeState(nil, &cp))+stateMargin
	limit, err := s.kafka.Topics.MaxMessageBytes(ctx, topic)
	if err != nil || size <= limit {
		return err
	}
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("the checkpoint of this recovery needs %d bytes, but checkpoint topic %s allows %d "+
			"(max.message.bytes); nothing was changed", size, topic, limit),
	}, "raise that limit: "+problem.Run(fmt.Sprintf("kafka-configs.sh --bootstrap-server HOST:PORT --alter "+
		"--entity-type topics --entity-name %s --add-config max.message.bytes=%d", topic, 2*size)),
		"then repeat the command")
}
