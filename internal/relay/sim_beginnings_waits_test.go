package relay

import (
	"context"
	"strconv"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// eventTopics has a topic for each aggregate, and one may be missing. It implements router.Topics and topicCreator.
type eventTopics struct {
	*simKafka
	missing string
	refused map[string]bool // in this session
}

func topicOfAggregate(aggregate string) string { return "events." + aggregate }

func (k *eventTopics) Lookup(name string) *router.Topic {
	if name == k.missing || k.topics[name] == nil {
		return nil
	}
	return k.simKafka.Lookup(name)
}

func (k *eventTopics) EnsureTopic(_ context.Context, topic string, _ *replication.Change) error {
	if topic == k.missing {
		k.refused[topic] = true
		return &router.AbsentTopicError{Refusal: &checkpoint.Refusal{What: "no topic"}, Create: "create " + topic}
	}
	k.addTopic(topic)
	return nil
}

// storedSkips implements undelivered.SkipStore.
type storedSkips struct{ value []byte }

func (k *storedSkips) LoadSkips(context.Context, int64) ([]byte, int64, error) {
	return k.value, 0, nil
}

func (k *storedSkips) WriteSkips(_ context.Context, value []byte) error {
	k.value = value
	return nil
}

// operate withholds a topic. Once an event waits, it provides the topic or skips the event.
func (s *beginningSim) operate() {
	switch event := s.waits.Event(); {
	case s.topics.missing == "":
		s.topics.missing = topicOfAggregate(strconv.Itoa(s.r.IntN(simAggregates)))
		s.logf("topic %s is missing", s.topics.missing)
	case event == nil:
	case s.r.IntN(2) == 0:
		s.logf("topic %s is created", s.topics.missing)
		s.topics.missing = ""
	default:
		s.skip(event, s.r.IntN(3) == 0)
	}
}

// skip is the command outbox skip.
func (s *beginningSim) skip(event *undelivered.WaitError, all bool) {
	s.logf("event %s is skipped, all: %t", event.ID, all)
	skip := undelivered.Skip{Token: event.Token(), All: all, Until: uint64(s.db.end) - 1}
	s.must(undelivered.AddSkip(context.Background(), &s.skips, skip))
	for _, e := range s.owed {
		sameCause := all && topicOfAggregate(e.aggregate) == event.Topic
		e.skipped = e.skipped || sameCause || e.id == event.ID
	}
}

// reportWait is session.reportWaitingEvent. The event must have a cause, and what precedes it must be delivered.
func (s *beginningSim) reportWait(event *undelivered.WaitError) {
	at := s.owedIndex(event.ID)
	if at < 0 || !s.topics.refused[event.Topic] {
		s.fail("an event waits without a cause: %v", event)
		return
	}
	if first := s.owed[0]; first.commit < s.owed[at].commit {
		s.fail("event %s waits, but the earlier event %s is not delivered", event.ID, first.id)
	}
	if event.Position == "" {
		s.checked[checkedRowWaits]++
	} else {
		s.checked[checkedStreamWaits]++
	}
	s.waits.Set(event, replication.WAL{}, time.Now())
}

// retriedEvent requires that the status shows a waiting event until Kafka has it, or its dead letter.
func (s *beginningSim) retriedEvent() retriedEvent {
	retried := newRetriedEvent(s.waits, s.load())
	event, onPassed := retried.event, retried.onPassed
	retried.onPassed = func() {
		if s.owedIndex(event.ID) >= 0 {
			s.fail("the status drops event %s, which still waits", event.ID)
		}
		onPassed()
	}
	return retried
}

// checkLedger requires that the stored checkpoint counts exactly the dead letters.
func (s *beginningSim) checkLedger() {
	s.kafka.decoded = nil
	ledger, err := undelivered.LedgerOf(s.load())
	s.must(err)
	if counted, letters := ledger["s.a"].Count, len(s.kafka.topics[deadTopic].records); counted != int64(letters) {
		s.fail("the checkpoint counts %d undelivered events, but there are %d dead letters", counted, letters)
	}
}
