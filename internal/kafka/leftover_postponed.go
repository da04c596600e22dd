package kafka

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// recheckInterval is how often postponed topics and other producers' transactions are checked again.
const recheckInterval = 10 * time.Second

// postpone leaves topics unchecked until they are available, or written to. The coordinator's outcome is gone by then,
// so their logs must decide.
func (l *leftovers) postpone(s *search, topics []string) {
	for _, topic := range topics {
		l.postponed[topic] = max(l.postponed[topic], l.checked[topic])
	}
	l.skip(s, topics)
}

// postponeLeaderless lets the other tables continue while an idle topic has no leader. It keeps the suspects that may
// not be read, because only the coordinator's outcome can decide those.
func (l *leftovers) postponeLeaderless(ctx context.Context, s *search) error {
	leaderless := slices.DeleteFunc(keys(s.suspects), l.leaders.isLed)
	if len(leaderless) == 0 || !l.coordinator.offered.HasKey(kmsg.DescribeProducers.Int16()) {
		return nil
	}
	req := metadataRequest(keys(byTopic(leaderless))...)
	req.IncludeTopicAuthorizedOperations = true
	resp, err := l.cl.Request(ctx, uncachedRequest{req})
	if err != nil {
		return fmt.Errorf("look up the ACLs of topics: %w", err)
	}
	for _, t := range resp.(*kmsg.MetadataResponse).Topics {
		if t.Topic != nil && t.AuthorizedOperations&(1<<kmsg.ACLOperationRead) != 0 {
			l.o.Logger.Warn().Str("topic", *t.Topic).
				Msg("a partition has no leader; its topic is checked for an open transaction when it has one")
			l.postpone(s, []string{*t.Topic})
		}
	}
	return nil
}

// available returns the partition counts of the postponed topics that can be checked by now.
func (l *leftovers) available(ctx context.Context) (map[string]int32, error) {
	failed, err := l.leaders.refresh(ctx, keys(l.postponed))
	if err != nil {
		return nil, err
	}
	counts := map[string]int32{}
	for topic, count := range l.postponed {
		ready := !TopicDenied(failed[topic])
		for tp := (topicPartition{topic, 0}); l.leaders.has(tp); tp.partition++ {
			ready = ready && l.leaders.isLed(tp)
		}
		if ready {
			counts[topic] = count
		}
	}
	return counts, nil
}

// NeedsDelivery reports whether Deliver should be called even without a change, because it has partitions to check.
func (p *Producer) NeedsDelivery() bool {
	l := p.leftovers
	return len(l.postponed)+len(l.foreign) > 0 && l.now().Sub(l.rechecked) >= recheckInterval
}

// recheck follows the postponed topics and other producers' transactions, if that is due.
func (p *Producer) recheck(ctx context.Context) error {
	if !p.NeedsDelivery() {
		return nil
	}
	l := p.leftovers
	l.rechecked = l.now()
	l.reportForeign(ctx)
	counts, err := l.available(ctx)
	if err != nil || len(counts) == 0 {
		return err
	}
	return p.endLeftovers(ctx, func(ctx context.Context) error { return l.end(ctx, l.newSearch(counts, undecided)) })
}
