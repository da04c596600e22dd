package polling

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/ownership"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/bindings"
)

// errAltered ends a session whose table has changed. The next session loads the new columns.
var errAltered = errors.New("an outbox table was altered")

// session lasts from connecting until the first error.
type session struct {
	p   *Poller
	log zerolog.Logger

	conn         *replication.Conn
	admin        *kafka.Client
	catalog      *kafka.Topics
	store        *kafka.Store // nil if the connector may not use a checkpoint topic
	events       *kafka.EventTopics
	sender       *ownership.Sender
	publisher    *kafka.Publisher
	router       *router.Router
	tables       []*table
	batch        *router.Batch
	leftoverSlot bool              // the connector ran with source.mode: wal
	warnings     []problem.Problem // about the tables
	notes        []string          // the harmless warnings
	listedAt     time.Time         // when the tables of patterns were last listed

	unfinished []*replication.Relation // see excuseUnfinished
	spared     outbox.Spared           // by the migration that a dry run tries

	topicTime   time.Duration    // for which the current round has waited for topics
	topicErrors map[string]error // of awaitTopic, until a row needs the topic

	mappings       *bindings.Mappings
	storesMappings bool
	stored         *checkpoint.Bindings // by an earlier session, or nil
	waitsForFile   bool                 // an entry that does not fit its table is not refused
	waitingSince   time.Time            // when the first event of this session had to wait, or zero
	failedShard    int64                // of the last row that could not be routed
}

func (p *Poller) session(ctx context.Context) error {
	s := &session{p: p, log: p.o.Logger, topicErrors: map[string]error{}}
	defer s.close(ctx)
	p.setPhase(connector.PhaseConnecting)
	p.setBusy(true)
	if err := s.open(ctx); err != nil {
		return err
	}
	topics, err := s.startWatch(ctx)
	if err != nil {
		return err
	}
	p.setWarnings(s.setupWarnings())
	p.setBusy(false)
	p.setProblem(problem.Problem{})
	p.supervisor.Recovered()
	p.setPhase(connector.PhasePolling)
	s.log.Info().Int("tables", len(s.tables)).Dur("interval_seconds", p.o.Interval).Msg(logmsg.PollingStarted)
	watched, stopWatch := context.WithCancelCause(ctx)
	var watch sync.WaitGroup
	watch.Go(func() { p.o.WatchRisks(watched, s.admin, s.catalog) })
	watch.Go(func() { stopWatch(topics.run(watched)) })
	watch.Go(func() { stopWatch(s.watchAddress(watched)) })
	err = s.poll(ctx, watched)
	stopWatch(nil)
	watch.Wait()
	topics.finish(ctx, err == nil && ctx.Err() == nil)
	return s.noteDenial(err)
}

func (s *session) watchAddress(ctx context.Context) error {
	isKnown := func(conn *replication.Conn) bool { return replication.SameServer(s.conn, conn) }
	tick := cmp.Or(s.p.o.WatchInterval, defaultWatchInterval)
	return replication.WatchAddress(ctx, s.p.o.Connect, isKnown, replication.AddressTicks*tick)
}

// open connects to PostgreSQL and Kafka and checks both. It changes nothing except for creating missing topics.
func (s *session) open(ctx context.Context) (err error) {
	o := &s.p.o
	if err := kafka.VerifyCompression(o.Kafka.Brokers, o.Producer.Compression); err != nil {
		return err
	}
	s.conn, err = o.Connect(ctx)
	s.p.connected.Source.Store(err == nil)
	if err != nil {
		return err
	}
	s.p.reached.Source = true
	if err := s.configure(ctx); err != nil {
		return err
	}
	// Ping before any row is locked: a transaction that waits for Kafka holds back vacuum.
	k, err := o.OpenKafka(ctx)
	s.p.connected.Kafka.Store(err == nil)
	if err != nil {
		return err
	}
	s.p.reached.Kafka = true
	s.admin, s.catalog = k.Client, k.Topics
	if s.sender, err = ownership.NewSender(ctx, o.Spec, s.conn, s.admin, true); err != nil {
		return err
	}
	s.sender.Running = &s.p.rivals
	if err := s.inspectMapped(ctx, k.Store); err != nil {
		return err
	}
	earlier, err := s.catalog.WithOutboxPrefix(ctx, o.Router)
	if err != nil {
		return connector.OnKafka(err)
	}
	s.events = kafka.NewEventTopics(s.catalog, o.Topics, o.Router, earlier, s.log)
	s.events.EventsWait = o.EventsWait
	s.p.events.Store(s.events)
	if topic := o.Router.DeadLetterTopic; topic != "" {
		if err := s.catalog.Ensure(ctx, []string{topic}, o.Topics); err != nil {
			return fmt.Errorf("look up dead-letter topic %s: %w", topic, connector.OnKafka(err))
		}
		s.events.WarnIfCompacted(topic)
	}
	s.batch = router.NewBatch(o.Limits)
	producer := o.Producer
	producer.Client = o.Kafka // it reports its trouble
	s.publisher, err = kafka.NewPublisher(producer, s.catalog, s.p.routerMetrics)
	return err
}

// configure applies the settings that are specific to polling.
func (s *session) configure(ctx context.Context) error {
	settings := postgres.Settings{
		// A policy that hides rows must cause an error, or their events would never be published.
		"row_security": "off",
		// Without an index a poll scans the table, and should use only one process for that.
		"max_parallel_workers_per_gather": "0",
	}
	if s.conn.PgConn().ParameterStatus("server_encoding") == "SQL_ASCII" {
		// As in the stream: such a server validates text that it cannot convert. One invalid UTF-8 value would fail
		// the whole query.
		settings["client_encoding"] = "SQL_ASCII"
	}
	if err := postgres.Set(ctx, s.conn, settings); err != nil {
		return fmt.Errorf("set up the connection: %w", err)
	}
	return nil
}

func (s *session) close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	if s.publisher != nil {
		s.publisher.Close()
	}
	if s.admin != nil {
		s.admin.Close()
	}
	if s.conn != nil {
		if err := postgres.Close(ctx, s.conn); err != nil {
			s.log.Debug().Err(err).Msg("database connection closed")
		}
	}
}

// logOnce calls f once per Poller and key.
func (s *session) logOnce(key string, f func()) {
	if !s.p.logged[key] {
		s.p.logged[key] = true
		f()
	}
}

// poll runs rounds on the tables in turn. It pauses only if nothing was published. watched is ctx, but also ends with the
// error of the watch. No round uses it, because an interrupted round repeats its events.
func (s *session) poll(ctx, watched context.Context) error {
	caughtUp := make([]bool, len(s.tables))
	for {
		senders, err := s.sender.Problems(ctx, s.conn)
		if err != nil {
			return err
		}
		s.p.setWarnings(append(s.setupWarnings(), senders...))
		busy, all := false, true
		for i, t := range s.tables {
			s.p.setBusy(true)
			r, err := s.roundUnlessWaiting(ctx, t)
			if err != nil {
				return err
			}
			s.p.setBusy(false)
			busy = busy || r.published > 0 || r.awaitedTopic
			caughtUp[i] = caughtUp[i] || r.complete
			all = all && caughtUp[i]
		}
		s.p.metrics.isrShort.Set(float64(s.catalog.ISRShort()))
		if s.p.o.UntilCaughtUp && all {
			return nil
		}
		if err := s.checkPatterns(ctx); err != nil {
			return err
		}
		if err := s.checkWaitingEvent(); err != nil {
			return err
		}
		wait := s.p.o.Interval
		if busy {
			wait = 0
		}
		if err := connect.Sleep(watched, wait); ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
	}
}
