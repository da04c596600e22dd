package relay

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/internal/tables/content"
	"github.com/walrelay/walrelay/internal/tables/membership"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/snapshot"
)

// simSession is what a reconnect destroys. It stands in for session.runLoop and the monitor, whose parts need servers.
type simSession struct {
	state   *capture.State // outlives a session that ends with an error
	loop    *loop
	watcher *capture.CatalogWatcher
	stream  *simStream
	log     *checkpoint.Log
	server  net.Conn // see connect; may be nil

	ctx            context.Context // of the jobs
	stop, stopJobs context.CancelFunc
	running        sync.WaitGroup
	jobs           int
	polling        bool
	polls          int
	nextRequest    int64

	killed bool
	ended  bool
	err    error // of the loop
}

const simDeleteLimit = 2

var errConnectionLost = errors.New("the connection is lost")

func (s *sim) routerOptions() router.Options {
	o := s.options.router
	o.Name, o.Prefix, o.Database = "c", "c", "db"
	o.Tombstones, o.Unwrapped = !s.with["no-tombstones"], s.with["bare"]
	o.Tables = func(_, table string) bool { return table != signalRelation.Name }
	o.TableTopic = func(_, table string) string { return s.topicOf(table) }
	o.DeadLetterTopic, o.DeadLetterOn = deadTopic, []string{router.ReasonEncode}
	o.OthersWrite = func(topic, _ string) (bool, error) { return s.with["others-visible"] && s.strangers[topic], nil }
	if s.with["debezium"] || s.with["bare"] {
		o.Debezium = &router.DebeziumOptions{Truncates: router.TruncatesNone, Schemas: s.with["schemas"] && !s.with["bare"]}
	}
	return o
}

func (s *sim) topicOf(table string) string {
	switch {
	case s.with["own-topics"], isDraft(table):
		return table
	case table[0] == 'k':
		return "k"
	}
	return "t"
}

func (s *sim) selection(state *capture.State) *snapshot.Selection {
	selection := &snapshot.Selection{
		PlanOptions: snapshot.PlanOptions{Readers: 1, Rows: 3, Bytes: 1 << 20}, Match: s.routerOptions().Tables,
		HidesKey: capture.HidesKey(lookup.Columns{}, false, nil, nil), SetAside: state.SetAside.OIDs,
	}
	selection.RereadLimit = s.options.rereadLimit
	if s.with["delete-limit"] {
		selection.DeleteLimit = simDeleteLimit
	}
	if s.with["unread"] {
		selection.Exclude = func(_, table string) bool { return isDraft(table) }
	}
	if s.with["filter"] {
		selection.Filters = map[string]string{"s.a": "true"}
	}
	return selection
}

func (s *sim) logger() zerolog.Logger {
	if *traceLog && s.traced {
		return zerolog.New(s)
	}
	return zerolog.New(s).Level(zerolog.WarnLevel)
}

// start starts a new process.
func (s *sim) start() {
	s.process = s.newProcess()
	s.startSession(capture.NewState(nil, zerolog.Nop()))
}

func (s *sim) startSession(state *capture.State) {
	s.kafka.decoded = nil
	planner := s.planner(state)
	cp, log, options := planner.Checkpoint, s.logger(), s.routerOptions()
	s.kafka.decoded = nil // cp belongs to the session
	s.logf("start at %d, slot at %d", cp.Position.LSN, s.db.slot)
	ctx, stop := context.WithCancel(context.Background())
	jobs, stopJobs := context.WithCancel(context.Background())
	s.simSession = &simSession{
		state: state, stream: newSimStream(s), log: checkpoint.NewLog(cp), ctx: jobs, stop: stop, stopJobs: stopJobs,
	}
	if s.options.compacts && s.with["own-topics"] {
		planner.Conn = s.connect()
	}
	s.survey()
	s.draftsPolled()
	// A batch is soon full, so that rows, deletes and transactions are delivered in pieces.
	limits := router.Limits{Bytes: 1 << 10 << s.r.IntN(6), Records: 2 + s.r.IntN(10)}
	r, err := router.NewRouter(options, s.kafka)
	s.must(err)
	s.must(r.Guard())
	tables, err := capture.NewCoordinator(ctx, cp, s.db.slot, capture.Options{
		Planner: planner, Settings: content.SettingsOf(options),
		Hidden: &capture.HiddenColumns{}, State: state, Limits: limits, Logger: log, OnPartition: r.Partition,
		SignalTable: "s." + signalRelation.Name, Rules: membership.NewRules(options),
		Topic:       func(_, table string) checkpoint.Topic { return checkpoint.Topic{Name: s.topicOf(table)} },
		OnKeyChange: r.ForgetKey, Compare: s.compare, Background: s.process.background, Audit: s.auditOptions(state),
		Sweep: sweep.Options{
			Format: sweep.Format{Router: options, Producers: s.producers}, Topics: simReader{s}, Logger: log,
			Limits: sweep.Limits{Memory: 1 << 20, Touched: 4, Page: 2}, Run: s.runJob,
		},
	})
	s.must(err)
	r.OnTruncate, r.OnIncomplete = tables.TruncateRouted, tables.Incomplete
	s.watcher, err = tables.Resume(ctx, nil, cp, s.kafka.requestsFrom)
	s.must(err)
	s.watcher.OnWaiting, s.nextRequest = func([]string) {}, tables.NextRequest()
	tables.Start(s.newReaders(orderReader), cp.Position.LSN)
	marks, err := outbox.NewTracker(ctx, cp, outbox.TrackerOptions{Logger: log})
	s.must(err)
	s.loop = newLoop(loopParts{
		standbys: withoutStandbys(),
		source:   s.stream, sink: simSink{s}, observer: noObserver{}, router: r, tables: tables, marks: marks,
		anchor: func() checkpoint.Anchor { return checkpoint.Anchor{} }, inbox: newInbox(0), log: log,
		notices: router.NewNotices(r, cp, tables.WithAddedValues(ctx, describeColumns)),
	}, loopConfig{
		limits: limits, slotLSN: s.db.slot, resends: resendsSame, subscribed: subscription{"p"},
		maxDelay: 2 * time.Millisecond, idleInterval: 8 * time.Millisecond, stopTimeout: 10 * time.Second,
	}, cp)
	s.loop.confirm()
	s.startLoop(ctx)
	s.pass(time.Millisecond)
}

func (s *sim) startLoop(ctx context.Context) {
	s.running.Go(func() {
		defer func() { s.failOnPanic(recover()) }()
		err := s.loop.run(ctx)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.err, s.ended = err, true
	})
}

// hasEnded takes the lock, because a timer may end the loop while the scheduler runs.
func (s *sim) hasEnded() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ended
}

// endSession ends the session. Nothing that it does from now on reaches Kafka.
func (s *sim) endSession() {
	if s.simSession == nil || s.killed || s.loop == nil {
		return
	}
	s.killed = true
	s.stopJobs()
	if len(s.loop.inbox.lost) == 0 {
		s.loop.inbox.lost <- errConnectionLost
	}
	s.running.Wait()
	if !s.ended { // the loop has panicked
		time.Sleep(time.Hour)
		close(s.loop.deliveries)
	}
	s.stop()
	s.loop.tables.Close()
	s.loop.marks.Close()
	if s.server != nil {
		_ = s.server.Close() // closing a pipe cannot fail
	}
	synctest.Wait()
	s.steps = slices.DeleteFunc(s.steps, func(step *simStep) bool {
		return max(step.order, -step.order) < orderComparisons
	})
}

// handleEnd starts another session after the loop has returned.
func (s *sim) handleEnd() {
	s.logf("the session ends: %v", s.err)
	s.endSession()
	switch {
	case s.err == nil: // a graceful stop
		s.kill()
		s.start()
	case errors.Is(s.err, errConnectionLost), errors.Is(s.err, snapshot.ErrReadInterrupted):
		s.startSession(s.state)
	case checkpoint.IsRefusal(s.err) && s.restoring:
		s.kill()
		s.restoring = false
	default:
		s.must(s.err)
	}
}

// tell passes an update to the loop at some later step.
func (s *sim) tell(order int, u capture.Update, done func()) {
	s.later(order, func() {
		s.loop.inbox.updates <- update{tables: u}
		done()
	})
}

func (s *sim) poll() {
	s.draftsPolled()
	u, err := s.watcher.Poll(context.Background(), nil, nil, true)
	s.must(err)
	s.polling = true
	s.tell(orderMonitor, u, func() { s.polling, s.polls = false, s.polls+1 })
}

func (s *sim) loadRequests() {
	batch, err := s.kafka.requestsFrom(context.Background(), s.nextRequest)
	s.must(err)
	s.nextRequest = batch.Next
	s.loop.inbox.updates <- update{tables: capture.Update{Requests: batch}}
}

// runJob is sweep.Workers.Run.
func (s *sim) runJob(job sweep.Job) {
	s.jobs++
	order := orderJobs + s.jobs
	ctx := context.WithValue(s.ctx, orderKey{}, order)
	s.running.Go(func() {
		defer func() { s.failOnPanic(recover()) }()
		if s.await(ctx) == nil {
			s.tell(order, capture.Update{Swept: job(ctx)}, func() {})
		}
	})
}

func (s *sim) producers(context.Context) ([]int64, error) {
	if s.did["new-producer"] {
		s.kafka.decoded = nil
	}
	return s.load().Producers, nil
}

// survey sets aside exactly the tables in s.aside.
func (s *sim) survey() {
	var found []survey.SetAside
	for i := range s.db.tables {
		if t := &s.db.tables[i]; s.aside[t.id] {
			a, _ := survey.FromRefusal(t.rel.OID, t.String(), &checkpoint.Refusal{What: "refused"})
			found = append(found, a)
		}
	}
	s.must(s.state.SetAside.SetSurveyed(found))
}

// simSink commits a batch at one step, and answers at a later one. So a kill can come before or after the commit.
type simSink struct{ s *sim }

func (k simSink) Deliver(ctx context.Context, b *router.Batch, cp *checkpoint.Checkpoint) error {
	s, answer := k.s, make(chan struct{})
	s.later(orderDelivery, func() {
		s.commit(b, cp)
		s.later(orderDelivery, func() { close(answer) })
	})
	select {
	case <-answer:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(time.Minute):
		return errConnectionLost
	}
}

func (s *sim) commit(b *router.Batch, cp *checkpoint.Checkpoint) {
	records := s.kafka.produce(b, s.kafka.producer)
	for _, r := range records {
		if s.log.SetPartitions(r.Topic, s.kafka.partitions) != s.kafka.partitions {
			s.kafka.decoded = nil
		}
	}
	s.log.SetProducer(s.kafka.producer)
	s.checkCommit(records, cp)
	s.must(s.kafka.store(s.log, cp))
}

func (simSink) Diagnose(_ context.Context, err error) error { return err }
func (simSink) WaitVisible(context.Context) error           { return nil }

type noObserver struct{}

func (noObserver) setPhase(connector.Phase)                 {}
func (noObserver) setBuffered(int64)                        {}
func (noObserver) setDelivering(time.Time)                  {}
func (noObserver) addDelivered(*router.Batch)               {}
func (noObserver) setConfirmed(checkpoint.LSN)              {}
func (noObserver) addStandbyWait(checkpoint.XID, time.Time) {}
func (noObserver) setRereadAt(checkpoint.LSN)               {}
