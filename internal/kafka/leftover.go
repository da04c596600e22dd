package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
)

// foreignGrace is how long a transaction of an unknown owner may take to end by itself. Most are another producer's.
const foreignGrace = 250 * time.Millisecond

// leftovers finds and ends the transactions that the coordinator has completed without a marker in every partition
// (KAFKA-20734). The producer's next records would join such a transaction, and share its fate. See DESIGN.md.
type leftovers struct {
	o           ProducerOptions
	cl          *kgo.Client
	coordinator *coordinator
	leaders     *leaders
	catalog     *Topics
	metrics     *Metrics
	patience    time.Duration // until a wait for a leader or for evidence becomes an error
	now         func() time.Time

	epoch    producerEpoch
	purpose  purpose // of epoch
	formerID int64   // the producer id that the transactional id had before epoch; may be the same

	// checked holds how many partitions of each topic are known to have no leftover, apart from the last delivery's.
	checked map[string]int32

	foreign   map[topicPartition]*foreignTxn
	postponed postponedTopics
	rechecked time.Time
	start     startFacts
}

// startFacts is what endAtStart has found.
type startFacts struct {
	last   outcome          // according to the coordinator
	store  *Store           // has loaded the checkpoint
	listed map[string]int32 // that checkpoint's topics
}

func newLeftovers(o ProducerOptions, catalog *Topics, m *Metrics) (*leftovers, error) {
	cl, err := catalog.newControlClient(o.Client)
	if err != nil {
		return nil, err
	}
	c := &coordinator{cl: cl, id: o.TransactionalID, node: -1}
	return &leftovers{
		o: o, cl: cl, coordinator: c, catalog: catalog, metrics: m, patience: DefaultStableTimeout, now: time.Now,
		leaders: &leaders{
			cl: cl, coordinator: c, known: map[topicPartition]leadership{}, readDenied: map[string]time.Time{},
		},
		purpose: forDelivery, formerID: -1, checked: map[string]int32{}, foreign: map[topicPartition]*foreignTxn{},
	}, nil
}

func (l *leftovers) newStore() *Store {
	return NewStore(l.cl, StoreOptions{Topic: l.o.CheckpointTopic})
}

// suspect is a partition that may have a leftover.
type suspect struct {
	// below is an offset below which a leftover would begin; -1 if not known yet.
	below  int64
	stable int64 // the last stable offset
	end    int64 // the high watermark
	// marked, if not nil, is the leadership from before the last marker was due. That marker is not below markedFrom.
	marked     *leadership
	markedFrom int64

	producer *activeProducer // of the leftover; nil if the topic may not be read
	evidence evidence
	repeated outcome // what was sent to end it; empty before
}

// search is one check of some partitions. It is complete when no suspect remains.
type search struct {
	suspects map[topicPartition]*suspect
	began    time.Time
	last     outcome // see evidence
	// delivered means that the suspects are the partitions of the transaction that this producer has just committed.
	// Its first record in each is directly before suspect.below.
	delivered bool
	// beforeWrite means that a topic that is denied must not be skipped.
	beforeWrite bool
	// mayPostpone means that a topic without a leader is waited for only for a while.
	mayPostpone bool
	// running means that leaders are waited for without limit, as for a write.
	running bool
	fence   FenceOptions
	history *history // nil until needed
	// resumed holds those of its topics that were postponed before.
	resumed map[string]postponedTopic
}

// newSearch suspects the partitions that are not checked yet, and counts them as checked. After an error of the
// search, the Producer is not used again.
func (l *leftovers) newSearch(counts map[string]int32, last outcome) *search {
	s := &search{suspects: map[topicPartition]*suspect{}, began: time.Now(), last: last}
	s.resumed = l.postponed.remove(counts)
	for topic, count := range counts {
		for partition := l.checked[topic]; partition < count; partition++ {
			s.suspects[topicPartition{topic, partition}] = &suspect{below: -1}
		}
		l.checked[topic] = count
	}
	return s
}

// endAtStart ends the leftovers in the checkpoint topic, and then in all topics that the checkpoint lists.
func (l *leftovers) endAtStart(ctx context.Context, o FenceOptions) error {
	last := undecided
	if l.purpose != forDelivery {
		last = lastOutcome("", l.purpose)
	}
	l.start.last = last
	clear(l.checked)
	s := l.newSearch(map[string]int32{l.o.CheckpointTopic: 1}, last)
	s.fence, s.beforeWrite = o, true
	if err := l.end(ctx, s); err != nil {
		return err
	}
	if l.purpose == forCommit { // the open checkpoint, which was the last transaction's, has shown it
		last = committed
	}
	if o.Store == nil {
		o.Store = l.newStore()
	}
	cp, _, err := o.Store.LoadAfterPeek(ctx, o.Peeked)
	if err != nil {
		return err
	}
	l.start.store, l.start.listed = o.Store, cp.Partitions
	if len(cp.Postponed) > 0 && isMirrored(o.Store.loaded) {
		cp.Postponed = nil // a mirror has copied them, and its topics have no transaction of the other cluster
	}
	l.postponed = loadPostponed(cp.Postponed, last)
	counts := l.postponed.counts()
	maps.Copy(counts, cp.Partitions)
	s = l.newSearch(counts, last)
	s.mayPostpone = o.KeepsRunning
	return l.end(ctx, s)
}

// endBeforeFirstWrite ends the leftovers in topics or partitions that the start did not know.
func (l *leftovers) endBeforeFirstWrite(ctx context.Context, counts map[string]int32) error {
	s := l.newSearch(counts, undecided)
	s.beforeWrite, s.running = true, true
	return l.end(ctx, s)
}

// endAfterCommit returns when the transaction that producer id has committed has ended in these partitions. It waits
// without limit for their leaders, as a coordinator without the fault does.
func (l *leftovers) endAfterCommit(ctx context.Context, id int64, first firstOffsets) error {
	s := l.newSearch(nil, committed)
	s.delivered, s.running, l.formerID = true, true, id
	for tp, offset := range first {
		sp := &suspect{below: -1, marked: new(l.leaders.known[tp]), markedFrom: offset + 1}
		if offset >= 0 {
			sp.below = offset + 1
		}
		s.suspects[tp] = sp
	}
	return l.end(ctx, s)
}

// end examines the suspects and ends their leftovers, until none remains.
func (l *leftovers) end(ctx context.Context, s *search) error {
	for len(s.suspects) > 0 {
		err := l.round(ctx, s)
		if len(s.suspects) == 0 {
			break
		}
		waiting, ok := errors.AsType[*waitError](err)
		if !ok {
			return err
		}
		if time.Since(s.began) > foreignGrace {
			l.reportWait(s, waiting)
		}
		unlimited := s.running && waiting.passes
		if !unlimited && time.Since(s.began) > l.patience {
			return err
		}
		if stopped := pause(ctx, s.began); stopped != nil {
			return fmt.Errorf("%w: %w", stopped, err)
		}
	}
	l.metrics.openPartitions.Set(0)
	return nil
}

// round removes the suspects that have no leftover, and sends markers to the others. Unless none remains, it returns an
// error; a *waitError if another round may help.
func (l *leftovers) round(ctx context.Context, s *search) error {
	if !s.delivered { // proveMarkers has just done that
		if err := s.run(ctx, l.findLeaders, l.compareOffsets); err != nil || len(s.suspects) == 0 {
			return err
		}
	}
	// A transaction is left open only once the coordinator has no markers pending.
	_, err := l.coordinator.describe(ctx)
	describable := !errors.Is(err, errNotOffered)
	if err != nil && describable {
		return fmt.Errorf("describe transactional id %s: %w", l.o.TransactionalID, err)
	}
	if err := s.run(ctx, l.findLeaders, l.compareOffsets, l.identify); err != nil || len(s.suspects) == 0 {
		return err
	}
	for tp, sp := range s.suspects {
		if decide(sp.evidence) == undecided || !describable {
			return l.explainUndecided(tp, sp, describable)
		}
		if sp.evidence.owner == ownerUnknown && time.Since(s.began) < foreignGrace {
			return stillOpen(tp, sp)
		}
	}
	return l.repeatOutcome(ctx, s)
}

// run calls the steps in turn, while suspects remain.
func (s *search) run(ctx context.Context, steps ...func(context.Context, *search) error) error {
	for _, step := range steps {
		err := step(ctx, s)
		if transient(err) && !checkpoint.IsRefusal(err) {
			return CannotCheck(err)
		}
		if err != nil || len(s.suspects) == 0 {
			return err
		}
	}
	return nil
}

// findLeaders also removes the suspects that do not exist or are denied.
func (l *leftovers) findLeaders(ctx context.Context, s *search) error {
	failed, err := l.leaders.refresh(ctx, keys(byTopic(keys(s.suspects))))
	if err != nil {
		return err
	}
	var unknown, denied []string
	for topic, err := range failed {
		if TopicDenied(err) {
			denied = append(denied, topic)
		} else if errors.Is(err, kerr.UnknownTopicOrPartition) {
			unknown = append(unknown, topic)
		}
	}
	deleted, err := l.catalog.Missing(ctx, unknown) // the coordinator's metadata may be stale
	if err != nil {
		return err
	}
	l.skip(s, deleted)
	for tp := range s.suspects {
		absent := failed[tp.topic] == nil && !l.leaders.has(tp) // the topic was created again, with fewer partitions
		mayBeNew := s.beforeWrite && time.Since(s.began) < leaderTimeout
		if absent && !mayBeNew {
			delete(s.suspects, tp)
			l.checked[tp.topic] = min(l.checked[tp.topic], tp.partition)
		}
	}
	if err := l.skipDenied(ctx, s, denied); err != nil {
		return err
	}
	if s.mayPostpone && time.Since(s.began) >= l.patience/2 {
		return l.postponeLeaderless(ctx, s)
	}
	return nil
}

// skip leaves topics unchecked until the next write to them.
func (l *leftovers) skip(s *search, topics []string) {
	for _, topic := range topics {
		for partition := range l.checked[topic] {
			delete(s.suspects, topicPartition{topic, partition})
		}
		delete(l.checked, topic)
	}
}

// skipDenied lets the other tables continue while one is set aside for lack of an ACL.
func (l *leftovers) skipDenied(ctx context.Context, s *search, topics []string) error {
	if len(topics) == 0 {
		return nil
	}
	if s.beforeWrite || s.delivered {
		return fmt.Errorf("check topic %s for an open transaction: %w", topics[0], kerr.TopicAuthorizationFailed)
	}
	return l.postpone(ctx, s, topics)
}

// compareOffsets removes the suspects that are stable up to where they ended. Later transactions of other producers do
// not count. It removes all that it can, even if it returns an error.
func (l *leftovers) compareOffsets(ctx context.Context, s *search) error {
	ends, endErr := l.leaders.offsets(ctx, l.leaders.refreshed, keys(s.suspects), readUncommitted)
	for tp, end := range ends {
		sp := s.suspects[tp]
		sp.end = end
		if sp.below < 0 || end < sp.below {
			sp.below = end
		}
		if end == 0 {
			delete(s.suspects, tp)
			delete(ends, tp)
		}
	}
	stable, err := l.leaders.offsets(ctx, l.leaders.refreshed, keys(ends), readCommitted)
	for tp, offset := range stable {
		sp := s.suspects[tp]
		if offset >= sp.below {
			l.remove(s, tp)
		}
		sp.stable = offset
	}
	if endErr != nil {
		return endErr
	}
	return err
}

// remove drops a suspect that shows no leftover.
func (l *leftovers) remove(s *search, tp topicPartition) {
	if sp := s.suspects[tp]; sp.repeated != "" {
		l.reportEnded(tp, sp)
	}
	delete(s.suspects, tp)
}

// repeatOutcome sends markers to the suspects of one outcome. Those of the last transaction's come first, because an
// epoch for the other outcome erases it.
func (l *leftovers) repeatOutcome(ctx context.Context, s *search) error {
	groups := map[outcome][]topicPartition{}
	for tp, sp := range s.suspects {
		groups[decide(sp.evidence)] = append(groups[decide(sp.evidence)], tp)
	}
	o := s.last
	if groups[o] == nil {
		o = slices.Max(slices.Collect(maps.Keys(groups)))
	}
	waiting := stillOpen(groups[o][0], s.suspects[groups[o][0]])
	id := l.epoch.id
	if err := l.useEpochFor(ctx, s.purposeFor(groups[o][0], o)); err != nil {
		return err
	}
	if l.epoch.id != id { // the epochs were used up, so the owners must be identified again
		return waiting
	}
	var current []topicPartition
	for _, tp := range groups[o] {
		sp := s.suspects[tp]
		if sp.evidence.owner != ownerFormer {
			current = append(current, tp)
			continue
		}
		if err := l.leaders.writeMarker(ctx, tp, sp.producer, o); err != nil {
			return explainFormer(tp, sp, err)
		}
		sp.repeated = o
	}
	if err := l.transactEmpty(ctx, s, current, o); err != nil {
		return fmt.Errorf("repeat the %s in %s: %w", o, current[0], classifyKafka(err))
	}
	return waiting
}

// purposeFor returns the purpose of the epoch that ends the leftover in tp with o.
func (s *search) purposeFor(tp topicPartition, o outcome) purpose {
	switch {
	case o == s.last:
		return o.purpose()
	case o == aborted:
		return forEarlierAbort
	case s.suspects[tp].evidence.inCheckpoint: // that is the last transaction, and it lists the postponed topics
		return forCommit
	}
	return forEarlierCommit
}

// transactEmpty has the coordinator write a marker to each partition.
func (l *leftovers) transactEmpty(ctx context.Context, s *search, partitions []topicPartition, o outcome) error {
	if len(partitions) == 0 {
		return nil
	}
	// A stop must not separate the two requests: Kafka aborts the transaction if nobody ends it in time.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()
	denied, err := l.coordinator.addPartitions(ctx, l.epoch, partitions)
	if err != nil {
		return err
	}
	if len(denied) > 0 {
		return l.skipDenied(ctx, s, denied)
	}
	for _, tp := range partitions {
		sp := s.suspects[tp]
		sp.repeated, sp.marked, sp.markedFrom = o, new(l.leaders.known[tp]), sp.end
	}
	return l.coordinator.endTransaction(ctx, l.epoch, o)
}
