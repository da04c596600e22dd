package recovery

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/kafka"
)

// refuseCompacted refuses to send events to a topic for which the stream would wait; see connector.Spec.HoldEvent.
func (s *session) refuseCompacted(ctx context.Context) error {
	if s.topics.events == nil || !s.o.EventsWait {
		return nil
	}
	topics := slices.DeleteFunc(slices.Sorted(maps.Keys(s.topics.events.Absent)), func(topic string) bool {
		hasNoEvents := topic == s.o.Router.DeadLetterTopic || topic == s.o.Router.MessageTopic
		return hasNoEvents || s.compactsEvents([]string{topic}) || s.o.Accept.Names(kafka.Compacted, topic)
	})
	policies, _, err := s.kafka.Topics.Policies(ctx, topics)
	refusals := []error{err}
	for _, topic := range topics {
		if policies[topic].Compacts() {
			refusals = append(refusals, advise.With(
				&checkpoint.Refusal{What: "topic " + topic + " is compacted", Risk: kafka.CompactionRisk},
				"run: "+problem.Run(s.kafka.Topics.AlterCommand(topic, "cleanup.policy=delete")),
				"or, if that is intended, list "+string(kafka.Compacted)+":"+topic+" under accept"))
		}
	}
	return errors.Join(refusals...)
}
