package relay

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/capture"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// The ways in which an outbox begins.
const (
	beginsFirst   = "first start"
	beginsAdopted = "adopted slot"
	beginsLater   = "added later"
	beginsTenant  = "new tenant"
)

// beginningSim is a world in which table a is an outbox. Its columns are the event's id, its aggregate and its number.
type beginningSim struct {
	*sim
	kind              string
	listed, published bool // the outbox has its entry; the stream has its inserts
	creation          *checkpoint.SlotCreation
	events            []pendingEvent // the rows, by id
	written, received map[string]int // the last number of each aggregate
	lookAheads        int
}

type pendingEvent struct {
	values []string
	xmin   checkpoint.XID
}

// TestSimulationOfBeginnings requires that each aggregate's events arrive as 1, 2, 3 and so on, without any exception.
func TestSimulationOfBeginnings(t *testing.T) {
	runAlone(t)
	first, worlds := max(*firstSeed, 1), max(*seedCount, 30)
	for _, kind := range []string{beginsFirst, beginsAdopted, beginsLater, beginsTenant} {
		lookAheads := 0
		for seed := first; seed < first+worlds; seed++ {
			var s *beginningSim
			synctest.Test(t, func(*testing.T) {
				s = &beginningSim{sim: newSim(nil, true), kind: kind, written: map[string]int{}, received: map[string]int{}}
				s.r = rand.New(rand.NewPCG(seed, 4))
				defer s.endSession()
				defer func() { s.failOnPanic(recover()) }()
				s.live()
			})
			if s.failure != nil {
				t.Fatalf("%s, -model.seed=%d: %s", kind, seed, s.report())
			}
			lookAheads += s.lookAheads
		}
		if lookAheads < int(worlds/4) {
			t.Errorf("%s: the worlds are too tame: only %d sessions have looked ahead", kind, lookAheads)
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
	s.disturb(40)
	for range 5000 {
		if s.db.slot == s.db.end && s.load().Tables[s.outbox().OID].State == checkpoint.TableDone {
			if fmt.Sprint(s.received) != fmt.Sprint(s.written) {
				s.fail("the consumer has %v of %v", s.received, s.written)
			}
			return
		}
		s.advance()
	}
	s.fail("the connector does not catch up")
}

// disturb lets n things happen to the connector.
func (s *beginningSim) disturb(n int) {
	for range n {
		switch n := s.r.IntN(12); {
		case n < 5:
			s.writeEvents()
		case n < 8 && len(s.events) > 0: // an operator corrects a row
			s.events[s.r.IntN(len(s.events))].xmin = s.db.xid()
			s.db.commit(nil)
		case n < 11:
			row := textTuple("1", s.db.end.String(), "0")
			s.db.commit([]replication.Change{{Op: replication.OpCreate, Relation: s.db.tables[1].rel, New: row}})
		default:
			s.restart()
		}
		for range s.r.IntN(12) {
			s.advance()
		}
	}
}

func (s *beginningSim) outbox() *replication.Relation { return s.db.tables[0].rel }

// writeEvents commits some events. Once the stream has them, their transaction may also delete their rows.
func (s *beginningSim) writeEvents() {
	var changes []replication.Change
	for i := range 1 + s.r.IntN(3) {
		aggregate := strconv.Itoa(s.r.IntN(3))
		s.written[aggregate]++
		values := []string{fmt.Sprintf("%06d.%d", s.db.xid(), i), aggregate, strconv.Itoa(s.written[aggregate])}
		if s.published {
			changes = append(changes,
				replication.Change{Op: replication.OpCreate, Relation: s.outbox(), New: textTuple(values...)})
		}
		if !s.published || s.r.IntN(4) > 0 {
			s.events = append(s.events, pendingEvent{values, s.db.xid()})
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
	if !s.ended {
		return
	}
	s.logf("the session ends: %v", s.err)
	if errors.Is(s.err, errLookedAhead) {
		s.lookAheads++
	} else if !errors.Is(s.err, capture.ErrBacklogFirst) && !errors.Is(s.err, capture.ErrNewOutbox) {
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
		s.later(orderDelivery, func() { close(answer) })
	})
	select {
	case <-answer:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *beginningSim) consumeEvents(b *router.Batch) {
	for _, r := range s.kafka.produce(b, s.kafka.producer) {
		if r.Topic != "a" {
			continue
		}
		s.logf("received %s of aggregate %s", r.Value, r.Key)
		s.received[string(r.Key)]++
		if want := s.received[string(r.Key)]; string(r.Value) != strconv.Itoa(want) {
			s.fail("aggregate %s gets event %s, want %d", r.Key, r.Value, want)
		}
	}
}
