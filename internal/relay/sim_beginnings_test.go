package relay

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// The ways in which an outbox begins.
const (
	beginsFirst   = "first start"
	beginsAdopted = "adopted slot"
	beginsLater   = "added later"
	beginsTenant  = "new tenant"
)

// What the worlds of each way must have.
const (
	checkedLookAheads  = "sessions that look ahead"
	checkedRowWaits    = "waits for an existing row"
	checkedStreamWaits = "waits for a streamed event"
	checkedSkips       = "skipped events"
	checkedMigrations  = "migrations before an event is delivered"
)

const simAggregates = 3

// beginningSim is a world in which table a is an outbox. Its columns are the event's id, aggregate and payload.
type beginningSim struct {
	*sim
	kind              string
	listed, published bool // the outbox has its entry; the stream has its inserts
	creation          *checkpoint.SlotCreation
	events            []*outboxEvent // the rows, by id
	owed              []*outboxEvent // not in Kafka yet, by id

	topics *eventTopics
	skips  storedSkips
	waits  *undelivered.WaitBoard // of the process
}

type outboxEvent struct {
	id, aggregate string
	commit        checkpoint.LSN
	xmin          checkpoint.XID
	skipped       bool // it may become a dead letter
}

func (e *outboxEvent) payload() string { return "payload-" + e.id }

// TestSimulationOfBeginnings requires that each aggregate's events arrive once and in order, without any exception.
func TestSimulationOfBeginnings(t *testing.T) {
	runAlone(t)
	first, worlds := max(*firstSeed, 1), max(*seedCount, 30)
	for _, kind := range []string{beginsFirst, beginsAdopted, beginsLater, beginsTenant} {
		checked := map[string]int{}
		for seed := first; seed < first+worlds; seed++ {
			var s *beginningSim
			synctest.Test(t, func(*testing.T) {
				s = &beginningSim{sim: newSim(map[string]bool{withDefaults: drawsDefaults(seed)}, true), kind: kind}
				s.r, s.checked, s.topics = rand.New(rand.NewPCG(seed, 4)), checked, &eventTopics{simKafka: s.kafka}
				defer s.endSession()
				defer func() { s.failOnPanic(recover()) }()
				s.live()
			})
			if s.failure != nil {
				t.Fatalf("%s, -model.seed=%d: %s", kind, seed, s.report())
			}
		}
		t.Logf("%s: %d worlds; checked: %v", kind, worlds, checked)
		for _, what := range []string{
			checkedLookAheads, checkedRowWaits, checkedStreamWaits, checkedSkips, checkedMigrations,
		} {
			if checked[what] < int(worlds/4) {
				t.Errorf("%s: the worlds are too tame: they have only %d %s", kind, checked[what], what)
			}
		}
	}
}

func (s *beginningSim) live() {
	for range s.r.IntN(20) {
		s.writeEvents()
	}
	s.db.slot, s.kafka.position = s.db.end, checkpoint.Beginning(s.db.end)
	s.listed = s.kind != beginsLater
	if s.kind == beginsFirst {
		s.creation = &checkpoint.SlotCreation{Snapshot: s.db.mvcc().String(), Before: []uint32{s.outbox().OID}}
	}
	if s.kind == beginsLater || s.kind == beginsTenant {
		s.restart()
		s.disturb(10)
	}
	if s.kind == beginsLater {
		s.endSession()
	}
	s.listed, s.published = true, true
	for range s.r.IntN(4) {
		s.writeEvents()
	}
	if s.kind != beginsTenant {
		s.restart()
	}
	s.disturb(70)
	s.logf("the faults end")
	s.topics.missing = ""
	for range 5000 {
		if s.db.slot == s.db.end && s.load().Tables[s.outbox().OID].State == checkpoint.TableDone {
			if len(s.owed) > 0 {
				s.fail("event %s is lost", s.owed[0].id)
			}
			if s.waits.Event() == nil {
				return
			}
		}
		s.advance()
	}
	s.fail("the connector does not catch up; waiting event: %v", s.waits.Event())
}

// disturb lets n things happen to the connector.
func (s *beginningSim) disturb(n int) {
	for range n {
		switch n := s.r.IntN(15); {
		case n < 5:
			s.writeEvents()
		case n < 8 && len(s.events) > 0: // an operator corrects a row
			s.events[s.r.IntN(len(s.events))].xmin = s.db.xid()
			s.db.commit(nil)
		case n < 11:
			s.db.commit(s.plainChanges(1))
		case n < 13:
			s.operate()
		case n < 14:
			s.migrateOutbox()
		default:
			s.restart()
		}
		for range s.r.IntN(12) {
			s.advance()
		}
	}
}

func (s *beginningSim) outbox() *replication.Relation { return s.db.tables[0].rel }

func (s *beginningSim) plainChanges(n int) []replication.Change {
	row := s.db.tables[1].withExtraValues("1", s.db.end.String(), "0")
	return slices.Repeat([]replication.Change{{Op: replication.OpCreate, Relation: s.db.tables[1].rel, New: row}}, n)
}

// writeEvents commits some events. Once the stream has them, their transaction may also delete their rows.
func (s *beginningSim) writeEvents() {
	var changes []replication.Change
	// A limit: a transaction that is cut before walrelay knows a tenant's table precedes its pending rows.
	known := s.kind != beginsTenant || s.hasMapping()
	if known && s.r.IntN(3) == 0 {
		changes = s.plainChanges(5) // often more than a batch
	}
	for i := range 1 + s.r.IntN(3) {
		e := &outboxEvent{
			id: fmt.Sprintf("%06d.%d", s.db.xid(), i), aggregate: strconv.Itoa(s.r.IntN(simAggregates)),
			commit: s.db.end, xmin: s.db.xid(),
		}
		s.owed = append(s.owed, e)
		values := s.rowOf(e)
		if s.published {
			changes = append(changes,
				replication.Change{Op: replication.OpCreate, Relation: s.outbox(), New: textTuple(values...)})
		}
		if !s.published || s.r.IntN(4) > 0 {
			s.events = append(s.events, e)
		}
		s.logf("event %v at %d, published: %t", values, s.db.end, s.published)
	}
	s.db.commit(changes)
}

// advance is sim.step for this world.
func (s *beginningSim) advance() {
	pause := time.Millisecond
	switch n := s.r.IntN(10); {
	case n < 4 && s.stream.behind():
		s.stream.send(1 + s.r.IntN(5))
	case n < 9 && len(s.steps) > 0:
		i := s.r.IntN(len(s.steps))
		step := s.steps[i]
		s.steps = slices.Delete(s.steps, i, i+1)
		step.run()
	case !s.polling:
		s.poll()
		pause = 10 * time.Millisecond
	}
	s.settle(pause)
}

// settle is sim.pass for this world.
func (s *beginningSim) settle(d time.Duration) {
	s.synchronize()
	time.Sleep(d)
	synctest.Wait()
	if s.failure != nil {
		panic(s.failure)
	}
	if !s.hasEnded() {
		return
	}
	s.logf("the session ends: %v", s.err)
	switch event, waits := errors.AsType[*undelivered.WaitError](s.err); {
	case waits:
		s.reportWait(event)
	case errors.Is(s.err, errLookedAhead):
		s.checked[checkedLookAheads]++
	case errors.Is(s.err, capture.ErrBacklogFirst), errors.Is(s.err, capture.ErrNewOutbox):
	case errors.Is(s.err, snapshot.ErrReadInterrupted): // the id was renamed
	default:
		s.must(s.err)
	}
	s.endSession()
	s.begin(s.state)
}

// beginningSink is simSink with this world's consumer.
type beginningSink struct {
	simSink
	world *beginningSim
}

func (k beginningSink) Deliver(ctx context.Context, b *router.Batch, cp *checkpoint.Checkpoint) error {
	s, answer := k.world, make(chan struct{})
	s.later(orderDelivery, func() {
		s.consumeEvents(b)
		s.must(s.kafka.store(s.log, cp))
		s.checkLedger()
		s.later(orderDelivery, func() { close(answer) })
	})
	select {
	case <-answer:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// consumeEvents requires that each record is the next event of its aggregate, or that event's dead letter.
func (s *beginningSim) consumeEvents(b *router.Batch) {
	for _, r := range s.kafka.produce(b, s.kafka.producer) {
		if r.Topic == s.topicOf("b") {
			continue
		}
		s.logf("received in %s: %s %s", r.Topic, r.Key, r.Value)
		at := slices.IndexFunc(s.owed, func(e *outboxEvent) bool { return bytes.Contains(r.Value, []byte(e.payload())) })
		if at < 0 {
			s.fail("topic %s gets %s, which is repeated or no event", r.Topic, r.Value)
			return
		}
		e := s.owed[at]
		isID := func(h kgo.RecordHeader) bool { return h.Key == "id" && string(h.Value) == e.id }
		switch {
		case slices.ContainsFunc(s.owed[:at], func(other *outboxEvent) bool { return other.aggregate == e.aggregate }):
			s.fail("event %s overtakes another of aggregate %s", e.id, e.aggregate)
		case r.Topic == deadTopic && e.skipped:
			s.checked[checkedSkips]++
		case r.Topic != topicOfAggregate(e.aggregate), string(r.Key) != e.aggregate,
			!slices.ContainsFunc(r.Headers, isID):
			s.fail("event %s has the topic %s, the key %s and the headers %s", e.id, r.Topic, r.Key, r.Headers)
		}
		s.owed = slices.Delete(s.owed, at, at+1)
	}
}

// owedIndex returns -1 if Kafka has the event.
func (s *beginningSim) owedIndex(id string) int {
	return slices.IndexFunc(s.owed, func(e *outboxEvent) bool { return e.id == id })
}
