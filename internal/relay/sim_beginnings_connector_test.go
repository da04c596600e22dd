package relay

import (
	"context"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/bindings"
	events "github.com/walrelay/walrelay/router/outbox"
	"github.com/walrelay/walrelay/snapshot"
)

// restart kills the process, and starts another.
func (s *beginningSim) restart() {
	s.endSession()
	s.waits = undelivered.NewWaitBoard(nil, s.logger())
	s.begin(capture.NewState(nil, zerolog.Nop()))
}

// begin is sim.startSession for a connector with an outbox.
func (s *beginningSim) begin(state *capture.State) {
	s.kafka.decoded = nil
	planner, log := s.outboxPlanner(state), s.logger()
	s.kafka.decoded, s.topics.refused = nil, map[string]bool{}
	cp, options := planner.Checkpoint, s.outboxOptions(planner.Mappings)
	s.logf("start at %d, slot at %d", cp.Position.LSN, s.db.slot)
	if s.published {
		s.mapOutbox(options, planner.Mappings, cp)
	}
	ctx, stop := context.WithCancel(context.Background())
	s.simSession = &simSession{
		state: state, stream: newSimStream(s.sim), log: checkpoint.NewLog(cp), stop: stop, stopJobs: func() {},
	}
	limits := router.Limits{Bytes: 1 << 14, Records: 2 + s.r.IntN(6)}
	r, err := router.NewRouter(options, s.topics)
	s.must(err)
	tables, err := capture.NewCoordinator(ctx, cp, s.db.slot, capture.Options{
		Planner: planner, Hidden: &capture.HiddenColumns{}, State: state, Limits: limits, Logger: log,
		Topic: func(_, table string) checkpoint.Topic { return checkpoint.Topic{Name: s.topicOf(table)} },
	})
	s.must(err)
	s.watcher, err = tables.Resume(ctx, nil, cp, s.kafka.requestsFrom)
	s.must(err)
	s.watcher.OnWaiting = func([]string) {}
	tables.Start(backlogReaders{s.newReaders(orderReader), s}, cp.Position.LSN)
	marks, err := outbox.NewTracker(ctx, cp, outbox.TrackerOptions{Logger: log})
	s.must(err)
	late, err := undelivered.NewSender(cp, undelivered.SenderOptions{Options: options, Board: undelivered.NewLedgerBoard(nil)})
	s.must(err)
	s.loop = newLoop(loopParts{
		standbys: withoutStandbys(),
		source:   s.stream, sink: beginningSink{simSink{s.sim}, s}, observer: noObserver{}, router: r, tables: tables,
		marks: marks, anchor: func() checkpoint.Anchor { return checkpoint.Anchor{} }, inbox: newInbox(0), log: log,
		topics: s.topics, late: late, retried: s.retriedEvent(),
	}, loopConfig{
		limits: limits, slotLSN: s.db.slot, resends: resendsSame, subscribed: subscription{"p"},
		maxDelay: 2 * time.Millisecond, idleInterval: 8 * time.Millisecond, stopTimeout: 10 * time.Second,
	}, cp)
	s.startLoop(ctx)
	s.settle(time.Millisecond)
}

// outboxOptions has dead-letter.events: wait.
func (s *beginningSim) outboxOptions(book *bindings.Mappings) router.Options {
	o := s.routerOptions()
	if s.listed {
		o.Outbox = []events.Options{{
			Schema: "s", Table: "a", Topic: topicOfAggregate("{aggregate_id}"),
			Columns: map[string]string{"aggregate_id": "v", "payload": "n"},
		}}
	}
	var skips undelivered.Skips
	o.OnFailedEvent = func(e extras.FailedEvent) error { return skips.Decide(context.Background(), &s.skips, e) }
	o.Mapper = book.Mapper(outboxLayouts{s}, []string{"s.a"})
	return o
}

func (s *beginningSim) outboxPlanner(state *capture.State) *capture.Planner {
	p := s.planner(state)
	selection := p.Selection
	selection.Exclude = func(_, _ string) bool { return true }
	if s.listed {
		selection.Outboxes = []string{"s.a"}
	}
	p.Scripted, p.Mappings = beginningCatalog{simCatalog{s.db, selection}, s}, bindings.NewMappings(s.load().Bindings)
	p.ScriptedBacklog = func(t snapshot.Table) capture.Backlog {
		t.Identity = t.Key
		return capture.Backlog{Table: t, Settled: s.r.IntN(2) == 0, Empty: len(s.events) == 0}
	}
	if s.creation != nil && len(p.Checkpoint.Tables) == 0 {
		p.Creation, p.Checkpoint.SlotSnapshot = s.creation, s.creation.Snapshot
	}
	return p
}

type beginningCatalog struct {
	simCatalog
	world *beginningSim
}

func (c beginningCatalog) Published(context.Context, []string) ([]snapshot.Table, error) {
	tables := c.list(nil)
	if !c.world.published {
		return tables[1:], nil
	}
	tables[0].Outbox = true
	return tables, nil
}

// backlogReaders reads the outbox.
type backlogReaders struct {
	*simReaders
	world *beginningSim
}

func (r backlogReaders) Do(o *snapshot.Order) {
	r.s.later(r.order, func() { r.handOver([]*snapshot.Chunk{r.world.readEvents(o)}) })
}

func (s *beginningSim) readEvents(o *snapshot.Order) *snapshot.Chunk {
	c := &snapshot.Chunk{Order: o, Snapshot: s.db.mvcc(), LSN: s.db.end, Time: time.Now().UTC()}
	c.Shape = snapshot.Shape{Relation: s.outbox(), Key: []int{0}, Estimate: -1}
	c.Rows.Reset(len(s.outbox().Columns))
	for _, e := range s.events {
		switch id := e.id; {
		case o.Kind == snapshot.OrderPlan:
			c.End = []string{id}
		case o.After != nil && id <= o.After[0], o.To != nil && id > o.To[0]:
		case o.Kind == snapshot.OrderKeys && !slices.Contains(slices.Concat(o.Keys...), id):
		case o.Kind == snapshot.OrderRange && c.Rows.Len() == o.Rows:
			return c
		default:
			var row [][]byte
			for _, value := range s.rowOf(e) {
				row = append(row, []byte(value))
			}
			c.Rows.Add(row)
			if o.Xmin {
				c.Xmins = append(c.Xmins, e.xmin)
			}
		}
	}
	c.Last = true
	return c
}
