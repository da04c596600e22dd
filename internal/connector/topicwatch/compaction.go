package topicwatch

import (
	"context"
	"slices"
	"time"

	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/kafka"
)

// noteCompaction stores that an event topic is compacted, or until when it was, so that no repair takes an event that
// compaction has removed for an unsent one. Kafka's cleaner needs only seconds, so this belongs to every tick.
func (w *Watch) noteCompaction(ctx context.Context, names []string) {
	hasNoEvents := func(topic string) bool {
		isOwn := topic == w.roles.Checkpoint || slices.Contains(w.roles.common(), topic)
		return isOwn || w.roles.Spec.Content(topic) != kafka.NoKnownRows || len(w.roles.entries(topic)) == 0
	}
	policies, _, err := w.catalog.Policies(ctx, slices.DeleteFunc(slices.Clone(names), hasNoEvents))
	if err != nil {
		w.log.Debug().Err(err).Msg("cannot check the cleanup.policy of topics")
	}
	for topic, policy := range policies {
		w.report(gapstate.Incident{Fact: w.state.CompactionFact(topic, policy.Compacts(), time.Now())})
	}
}
