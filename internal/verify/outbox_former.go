package verify

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/fold"
	"github.com/walrelay/walrelay/internal/tablestate/gapstate"
	"github.com/walrelay/walrelay/router"
)

// completeFrom returns the time before which the event of a row may have gone to a former topic: one of this name that
// was deleted, or one that earlier settings chose. It is zero if there is no such topic. See DESIGN.md.
func completeFrom(ctx context.Context, c *tablePass, topic string) (from time.Time, _ error) {
	cp, err := c.checkpoint(ctx)
	if err != nil {
		return from, err
	}
	state, err := gapstate.Of(cp)
	if err != nil {
		return from, err
	}
	if from, err = reroutedAt(ctx, c, cp, topic, state.EntriesSince); err != nil || state.Topics[topic] == "" {
		return from, err
	}
	ids, err := c.TopicIDs(ctx, []string{topic})
	if err != nil || !state.Recreated(topic, ids[topic]) {
		return from, err
	}
	began, err := topicBegan(ctx, c, topic, time.Time{})
	if began.After(from) {
		from = began
	}
	return from, err
}

// reroutedAt returns changed, the last change of the outboxes' settings, if it may have moved events to this topic.
// Otherwise it returns the zero time.
func reroutedAt(
	ctx context.Context, c *tablePass, cp checkpoint.Checkpoint, topic string, changed time.Time,
) (none time.Time, _ error) {
	if changed.IsZero() {
		return none, nil
	}
	others := slices.DeleteFunc(eventTopics(cp, c.o.Router), func(name string) bool { return name == topic })
	if len(others) == 0 {
		return none, nil
	}
	if slices.ContainsFunc(others, func(name string) bool { return !mayChoose(c.o.Router, name) }) {
		return changed, nil
	}
	if began, err := topicBegan(ctx, c, topic, changed); err != nil || began.Before(changed) {
		return none, err
	}
	return changed, nil
}

// mayChoose reports whether an outbox can send events to a topic.
func mayChoose(o router.Options, topic string) bool {
	return slices.ContainsFunc(o.Outbox, func(entry router.OutboxOptions) bool {
		start, whole := entry.TopicStart(o.Prefix)
		return topic == start || !whole && strings.HasPrefix(topic, start)
	})
}

// topicBegan returns the time of a topic's first record, or the present if it has none. A record from before enough
// ends the search.
func topicBegan(ctx context.Context, c *tablePass, topic string, enough time.Time) (time.Time, error) {
	began := time.Now()
	starts, ends, err := c.Topics.List(ctx, topic)
	for partition, end := range ends[topic] {
		first, err := c.firstTime(ctx, topic, starts[topic], fold.Offsets{partition: end})
		if err != nil || first.Before(enough) {
			return first, err
		}
		if first.Before(began) {
			began = first
		}
	}
	return began, err
}
