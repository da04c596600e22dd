package polling

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/ownership"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/router/bindings"
)

// Options configures a Poller.
type Options struct {
	connector.Spec // its Slot is the one that source.mode: wal would use
	Outbox         []Outbox
	Interval       time.Duration // pause after a poll that found nothing
	WatchInterval  time.Duration // between two ticks of the watch of topics; 0 for the default
	StopTimeout    time.Duration

	// UntilCaughtUp ends Run once everything committed before it is published.
	UntilCaughtUp bool

	Logger     zerolog.Logger
	Registerer prometheus.Registerer
}

// Poller publishes outbox tables until it is stopped.
type Poller struct {
	o             Options
	routerMetrics *kafka.Metrics
	metrics       *metrics
	pending       *outbox.Pending
	wait          eventWait
	deadEvents    *undelivered.LedgerBoard

	supervisor *connector.Supervisor
	reached    *connector.Reached
	logged     map[string]bool // keys of the messages that are logged only once
	topics     *topicMemory
	rivals     ownership.Running

	events    atomic.Pointer[kafka.EventTopics] // of the latest session, or nil
	mappings  atomic.Pointer[bindings.Mappings] // likewise
	stall     connector.Stall
	connected connector.Connections

	mu        sync.Mutex
	status    Status
	failure   []problem.Problem // why the last session ended, if it did
	warnings  []problem.Problem
	incidents []problem.Problem // see topicWatch.show
	busySince time.Time         // see setBusy
}

// New returns a Poller.
func New(o Options) *Poller {
	o.Router.Polled, o.Kafka.Trouble = true, &kafka.Trouble{}
	p := &Poller{
		o:             o,
		supervisor:    connector.NewSupervisor(o.Registerer, o.Logger),
		reached:       &connector.Reached{},
		routerMetrics: kafka.NewMetrics(o.Registerer),
		pending:       outbox.NewPending(o.Registerer),
		deadEvents:    undelivered.NewLedgerBoard(o.Registerer),
		topics:        newTopicMemory(),
		logged:        map[string]bool{},
		status:        Status{Name: o.Router.Name, Mode: "polling", Phase: connector.PhaseStarting, Since: time.Now()},
	}
	p.wait.board = undelivered.NewWaitBoard(o.Registerer, o.Logger)
	if o.EventsWait {
		p.o.Router.OnFailedEvent = p.wait.decide
	}
	p.metrics = newMetrics(o.Registerer, func() float64 { return p.Status().LagSeconds })
	p.connected.Register(o.Registerer, &p.stall)
	return p
}

// Follow makes p the successor of another Poller of this process, which must have ended before p runs. Refused
// credentials are then retried, and what it knows about the topics is kept.
func (p *Poller) Follow(previous *Poller) { p.reached, p.topics = previous.reached, previous.topics }

// Started reports whether p has polled. Call it after Run.
func (p *Poller) Started() bool { return p.supervisor.Started() }

// Run polls until ctx ends. It then publishes and marks the current batch within StopTimeout and returns nil. It
// retries lost connections without limit. It returns an error on a *checkpoint.Refusal, an invalid configuration, a
// row that may not be dead-lettered, or a last batch that was not published in time.
func (p *Poller) Run(ctx context.Context) error {
	// Pending rows are counted in the background, even while Kafka is unreachable.
	counting, stopCounting := context.WithCancel(ctx)
	var counter sync.WaitGroup
	counter.Go(func() { p.pending.Run(counting, p.o.Connect, p.pendingTables, p.o.Logger) })
	counter.Go(func() { p.watchLetters(counting) })
	stopLog := p.waitLog().Start(ctx, time.Second)
	defer func() {
		stopLog()
		stopCounting()
		counter.Wait()
		p.o.Logger.Info().Uint64("records", p.Status().Records).Msg(logmsg.PollingEnded)
	}()
	return p.supervisor.Run(ctx, connector.Mode{
		Session: func(ctx context.Context) error {
			err := p.session(ctx)
			p.pending.SessionEnded(err)
			return err
		},
		Reached: p.reached,
		Signals: []connector.Signal{
			{Err: errUnfinished, Verdict: connector.Fatal}, {Err: errAltered, Verdict: connector.Restart},
			{Err: undelivered.ErrWaiting, Verdict: connector.Restart},
			{Err: errUnfit, Verdict: connector.Retry, Reason: "table"},
			{Err: errTopicDenied, Verdict: connector.Retry, Reason: "kafka"},
		},
		StartMessage: logmsg.PollingRestart, RestartMessage: logmsg.PollingRestart,
		SetPhase: p.setPhase, SetProblem: p.setProblem,
	})
}
