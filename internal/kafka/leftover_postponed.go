package kafka

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/checkpoint"
)

// recheckInterval is how often postponed topics and other producers' transactions are checked again.
const recheckInterval = 10 * time.Second

// postponedTopic is what is needed to end a leftover after later transactions. See DESIGN.md, "Postpone a topic".
type postponedTopic struct {
	partitions int32
	outcome    outcome
	since      boundary // the last checkpoint before the topic was postponed
}

// postponedTopics are the topics that could not be checked. Every checkpoint lists them.
type postponedTopics struct {
	topics  map[string]postponedTopic
	changed bool // since they were last passed to the checkpoint.Log
	// unlisted means that no committed checkpoint lists one of them yet, whose leftover may be committed.
	unlisted bool
}

// loadPostponed returns the topics that a checkpoint lists. last is the outcome of the last transaction.
func loadPostponed(list []checkpoint.Postponed, last outcome) postponedTopics {
	p := postponedTopics{topics: map[string]postponedTopic{}, changed: true}
	for _, stored := range list {
		o := outcome(stored.Outcome)
		// A topic leaves the list only with a commit. So an aborted transaction may have written to it meanwhile.
		if o != aborted && o != last {
			o = undecided
		}
		cut := checkpoint.Cut{CommitLSN: stored.CutLSN, Changes: stored.CutChanges}
		since := boundary{
			writer: producerEpoch{stored.Producer, stored.Epoch}, endsEpoch: stored.EndsEpoch,
			position: checkpoint.Position{LSN: stored.LSN, Cut: cut},
		}
		for topic, partitions := range stored.Topics {
			p.topics[topic] = postponedTopic{partitions, o, since}
		}
	}
	return p
}

// list is the inverse of loadPostponed. One ACL can deny thousands of topics, so they share an element.
func (p *postponedTopics) list() (list []checkpoint.Postponed) {
	groups := map[postponedTopic]map[string]int32{}
	for _, topic := range slices.Sorted(maps.Keys(p.topics)) {
		t := p.topics[topic]
		key, at := postponedTopic{outcome: t.outcome, since: t.since}, t.since.position
		if groups[key] == nil {
			groups[key] = map[string]int32{}
			list = append(list, checkpoint.Postponed{
				Topics: groups[key], Outcome: string(t.outcome),
				Producer: t.since.writer.id, Epoch: t.since.writer.epoch, EndsEpoch: t.since.endsEpoch,
				LSN: at.LSN, CutLSN: at.Cut.CommitLSN, CutChanges: at.Cut.Changes,
			})
		}
		groups[key][topic] = t.partitions
	}
	return list
}

func (p *postponedTopics) counts() map[string]int32 {
	counts := map[string]int32{}
	for topic, t := range p.topics {
		counts[topic] = t.partitions
	}
	return counts
}

// remove returns those of the topics that were postponed.
func (p *postponedTopics) remove(topics map[string]int32) map[string]postponedTopic {
	removed := map[string]postponedTopic{}
	for topic := range topics {
		if t, ok := p.topics[topic]; ok {
			removed[topic], p.changed = t, true
			delete(p.topics, topic)
		}
	}
	return removed
}

// postpone leaves topics unchecked until they are available, or written to.
func (l *leftovers) postpone(ctx context.Context, s *search, topics []string) error {
	if err := l.loadHistory(ctx, s); err != nil {
		return err
	}
	for _, topic := range topics {
		t, listed := s.resumed[topic]
		if !listed {
			t = postponedTopic{l.checked[topic], s.last, s.history.boundary}
		}
		if !listed && t.outcome != aborted {
			l.postponed.unlisted = true
		}
		l.postponed.topics[topic], l.postponed.changed = t, true
	}
	l.skip(s, topics)
	return nil
}

// deliveryPurpose returns the purpose that the producing client's epoch must have.
func (l *leftovers) deliveryPurpose() purpose {
	if l.postponed.unlisted {
		return forFirstDelivery
	}
	return forDelivery
}

// storePostponed puts the postponed topics into the next checkpoint.
func (p *Producer) storePostponed() {
	if postponed := &p.leftovers.postponed; postponed.changed {
		p.log.SetPostponed(postponed.list())
		postponed.changed = false
	}
}

// postponeLeaderless lets the other tables continue while an idle topic has no leader. It keeps the suspects that may
// not be read, because only the outcome can decide those, and a later abort puts it in doubt.
func (l *leftovers) postponeLeaderless(ctx context.Context, s *search) error {
	leaderless := slices.DeleteFunc(keys(s.suspects), l.leaders.isLed)
	if len(leaderless) == 0 || !l.coordinator.offered.HasKey(kmsg.DescribeProducers.Int16()) {
		return nil
	}
	rights, err := ReadAuthorized(ctx, l.cl, "", keys(byTopic(leaderless))...)
	if err != nil {
		return fmt.Errorf("look up the ACLs of topics: %w", err)
	}
	var readable []string
	for topic, authorized := range rights {
		if authorized.Allows(kmsg.ACLOperationRead) {
			l.o.Logger.Warn().Str("topic", topic).
				Msg("a partition has no leader; its topic is checked for an open transaction when it has one")
			readable = append(readable, topic)
		}
	}
	return l.postpone(ctx, s, readable)
}

// available returns the partition counts of the postponed topics that can be checked by now.
func (l *leftovers) available(ctx context.Context) (map[string]int32, error) {
	failed, err := l.leaders.refresh(ctx, keys(l.postponed.topics))
	if err != nil {
		return nil, err
	}
	counts := map[string]int32{}
	for topic, count := range l.postponed.counts() {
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
	return len(l.postponed.topics)+len(l.foreign) > 0 && l.now().Sub(l.rechecked) >= recheckInterval
}

// recheck follows the postponed topics and other producers' transactions, if that is due. It precedes every delivery.
func (p *Producer) recheck(ctx context.Context) error {
	l := p.leftovers
	p.storePostponed()
	if l.postponed.unlisted && !p.ended.IsZero() { // the first delivery has listed them, so its epoch is replaced
		l.postponed.unlisted = false
		if err := p.renewEpoch(ctx); err != nil {
			return err
		}
	}
	if !p.NeedsDelivery() {
		return nil
	}
	l.rechecked = l.now()
	l.reportForeign(ctx)
	counts, err := l.available(ctx)
	if err != nil || len(counts) == 0 {
		return err
	}
	return p.endLeftovers(ctx, func(ctx context.Context) error { return l.end(ctx, l.newSearch(counts, undecided)) })
}
