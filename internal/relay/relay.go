package relay

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/pastwal"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/ownership"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/relay/anchor"
	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// Relay is the connector. It runs one session after another.
type Relay struct {
	services
	o          Options
	recoveries *prometheus.CounterVec
}

// services are the components that outlive a session.
type services struct {
	surveyor     *survey.Surveyor
	tables       *capture.State
	anchor       *anchor.Keeper
	pending      *outbox.Pending
	catchUp      *pastwal.CatchUp
	status       *statusBoard
	kafkaMetrics *kafka.Metrics
	sizer        *batchSizer
	memory       *startMemory
	writeDenied  *atomic.Bool // see topicCheck
}

// startMemory is what the start sequence remembers from earlier sessions. Only Run's goroutine uses it.
type startMemory struct {
	reached           connector.Reached
	tookOver, rewound bool                     // --takeover and --from-lsn act only once
	wasPrimary        bool                     // source.dsn has led to a primary
	standbySince      time.Time                // when it first led to a standby that cannot be used
	targetsLogged     bool                     // loadTargets has logged its warnings
	target            checkpoint.LSN           // of --until-caught-up; set by the first session
	publicationLostAt checkpoint.LSN           // see handleLostPublication
	creation          *checkpoint.SlotCreation // of a slot that this process created
	lingering         *replication.Conn        // see linger
	streamingPause    streamingPause
	slot              slotMemory
	skips             undelivered.Skips
	acls              undelivered.ACLFinder
	mappings          outboxMappings
	rivals            ownership.Running
	// restartMove holds the slot after a backlog, while the next session inspects the tables.
	restartMove sync.WaitGroup
}

// New returns a Relay. It does not connect.
func New(o Options) *Relay {
	o.Intervals = o.Intervals.withDefaults()
	status := newStatusBoard(o.Registerer, o.Logger)
	o.Kafka.Trouble, o.Producer.Client.Trouble = &status.kafka, &status.kafka
	selection := o.Survey()
	selection.EventsWait = o.EventsWait
	surveyor := survey.New(selection)
	o.Router.TableTopic, o.Topics.ContentOf = surveyor.TableTopic, surveyor.TopicContent
	o.Topics.IsKnown = surveyor.KnowsTopic
	tables := capture.NewState(o.Registerer, o.Logger)
	tables.SetAside.Hold = o.Hold
	registerHoldMetrics(o.Registerer, tables.SetAside)
	return &Relay{o: o, recoveries: newRecoveriesCounter(o.Registerer), services: services{
		pending:      outbox.NewPending(o.Registerer),
		surveyor:     surveyor,
		tables:       tables,
		status:       status,
		kafkaMetrics: kafka.NewMetrics(o.Registerer),
		memory:       &startMemory{},
		catchUp:      pastwal.NewCatchUp(o.CatchUpReaders, o.Logger),
		writeDenied:  &atomic.Bool{},
		sizer: &batchSizer{
			configured: o.Limits, timeout: o.Producer.TransactionTimeout, throttled: status.kafka.Throttled,
			mayGrow: o.DefaultLimits, log: o.Logger,
		},
		anchor: anchor.New(anchor.Options{
			Retention: o.Anchor, Slot: o.Slot, Interval: o.Intervals.Anchor, Registerer: o.Registerer,
			DSN: o.DSN, AppName: o.AppName, ConnOptions: o.ConnOptions, Logger: o.Logger, NeverWaits: o.UntilCaughtUp,
			Delivering: status.delivering,
		}),
	}}
}

// Follow makes r the successor of another Relay of this process, which must have ended before r runs. What acts only
// once is not repeated, and refused credentials are retried.
func (r *Relay) Follow(previous *Relay) { r.memory = previous.memory }

// Started reports whether r has streamed or stood by. Call it after Run.
func (r *Relay) Started() bool { return r.status.supervisor.Started() }

// Run streams until ctx ends. It then delivers and confirms the current batch, and returns nil. It retries lost
// connections indefinitely.
//
// Run returns an error if the state of the database or Kafka makes it unsafe to continue (*checkpoint.Refusal), if the
// configuration is wrong, or if the last batch is not delivered in time.
func (r *Relay) Run(ctx context.Context) error {
	if len(r.o.After) > 0 {
		stop := r.countPending(ctx)
		defer stop()
	}
	stopLog := r.status.waitLog(r.o.Logger).Start(ctx, r.o.Intervals.Sample)
	defer stopLog()
	defer r.memory.linger(ctx, nil)
	defer r.memory.restartMove.Wait()
	err := r.status.supervisor.Run(ctx, connector.Mode{
		Session: func(ctx context.Context) error {
			s := &session{services: r.services, o: r.o, log: r.o.Logger}
			err := s.run(ctx)
			r.pending.SessionEnded(err)
			if errors.Is(err, pastwal.ErrPassEnded) && ctx.Err() == nil {
				r.status.backlogRead(time.Now())
			}
			r.memory.restartMove.Wait() // the session may have failed before it has waited
			r.memory.restartMove.Go(func() { r.catchUp.MoveRestart(ctx, err) })
			return r.handleRefusal(ctx, s.facts, s.waitForMark(err))
		},
		Signals: signals(), Reached: &r.memory.reached, ExitOnFenced: r.o.ExitOnFenced,
		StartMessage: logmsg.StartRetry, RestartMessage: logmsg.SessionRestart,
		SetPhase: r.status.setPhase, SetProblem: r.status.setProblem,
	})
	if err != nil || ctx.Err() != nil {
		return err
	}
	if refusal := r.refuseNothingCaptured(); refusal != nil { // the run has ended by itself, as if its work were done
		return refusal
	}
	return nil
}

// countPending starts counting undelivered outbox rows. It is independent of the sessions, so the count is available
// while Kafka is unreachable.
func (r *Relay) countPending(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	config := outbox.Config{Policies: r.o.After, Router: r.o.Router, Mappings: r.memory.mappings.latest}
	log := r.o.Logger.With().Str("part", "outbox").Logger()
	var counter sync.WaitGroup
	counter.Go(func() { r.pending.Run(ctx, r.o.ConnectPrimary, config.Tables, log) })
	return func() {
		cancel()
		counter.Wait()
	}
}
