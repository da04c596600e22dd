package relay

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/snapshot"
)

// This file opens a session's connections. Each takes several round trips, so it is opened beside other work.

// maxWalsenderIdle is how long a walsender that has not begun to stream is kept. Nothing keeps it alive in a proxy.
const maxWalsenderIdle = 10 * time.Second

// open connects to PostgreSQL and Kafka, and reads the facts from both.
func (s *session) open(ctx context.Context) error {
	if err := kafka.VerifyCompression(s.o.Kafka.Brokers, s.o.Producer.Compression); err != nil {
		return err
	}
	if err := connect.SideBySide(ctx, s.openSource, s.openKafka); err != nil {
		return err
	}
	if len(s.o.Identities) > 0 {
		s.memory.restartMove.Wait() // setIdentities would take it for another instance
	}
	ensureTopic := func(ctx context.Context) error { return onKafka(s.store.EnsureTopic(ctx)) }
	if err := connect.SideBySide(ctx, s.readServer, ensureTopic); err != nil {
		return err
	}
	return connect.SideBySide(ctx, s.peekCheckpoint, s.prepareToLead)
}

func (s *session) openSource(ctx context.Context) (err error) {
	s.conn, err = s.o.Connect(ctx)
	s.memory.linger(ctx, nil)
	s.status.connected.Source.Store(err == nil)
	if err != nil {
		return err
	}
	s.lookup = lookup.New(context.WithoutCancel(ctx), s.conn)
	if err := s.verifyPrimaryDSN(ctx); err != nil {
		return err
	}
	if err := s.verifyReplicaDSN(ctx); err != nil {
		return err
	}
	s.memory.reached.Source = true
	// The monitor runs only while streaming, but the retained WAL matters most while sessions fail.
	if wal, err := replication.ReadWAL(ctx, s.conn, s.o.Slot); err == nil {
		s.status.setRetained(wal)
	} else {
		s.log.Debug().Err(err).Msg("cannot measure the retained WAL")
	}
	if err := s.openWalsender(ctx); err != nil { // the start first names all problems that it can find without one
		s.log.Debug().Err(err).Msg("cannot open the replication connection yet")
	}
	return nil
}

func (s *session) openKafka(ctx context.Context) error {
	k, err := s.o.OpenKafka(ctx)
	if ctx.Err() == nil {
		s.status.connected.Kafka.Store(err == nil)
	}
	if err != nil {
		return err
	}
	s.admin, s.store, s.catalog = k.Client, k.Store, k.Topics
	if !s.memory.reached.Kafka {
		if err := kafka.VerifyTransactions(ctx, s.admin); err != nil {
			return onKafka(err)
		}
	}
	s.memory.reached.Kafka = true
	return nil
}

// openWalsender replaces s.stream with one that is neither started nor identified.
func (s *session) openWalsender(ctx context.Context) error {
	s.closeStream(ctx)
	cfg, err := s.o.WalsenderConfig()
	if err != nil {
		return err
	}
	connector.OnWarning(func(text string) { s.status.addServerWarning(text, time.Now()) })(cfg)
	s.system, s.streamOpenedAt = replication.System{}, time.Now()
	s.stream, err = replication.Open(ctx, cfg)
	return err
}

// prepareToLead opens the monitor's connection and the producer, unless another instance has the slot.
func (s *session) prepareToLead(ctx context.Context) error {
	if s.facts.Slot.Active {
		return nil
	}
	conn, err := s.o.Connect(ctx)
	if err != nil { // the monitor tries again, and reports it
		s.log.Debug().Err(err).Msg("cannot open the monitor's connection yet")
		return s.newProducer()
	}
	if s.monitorConn = conn; !replication.SameServer(conn, s.conn) {
		return replication.ErrOtherServer
	}
	return s.newProducer()
}

func (s *session) newProducer() (err error) {
	o := s.o.Producer
	o.OnUnchecked = s.reportUnchecked
	s.producer, err = kafka.NewProducer(o, s.catalog, s.kafkaMetrics)
	return err
}

// connectProducer lets the producer of prepareToLead connect in the background, until stop is called.
func (s *session) connectProducer(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var connecting sync.WaitGroup
	if producer := s.producer; producer != nil {
		connecting.Go(func() { producer.Connect(ctx) })
	}
	return func() {
		cancel()
		connecting.Wait()
	}
}

// undoPrepareToLead closes what prepareToLead has opened.
func (s *session) undoPrepareToLead(ctx context.Context) {
	if s.producer != nil {
		s.producer.Close()
	}
	if s.monitorConn != nil {
		_ = s.monitorConn.Close(ctx) // no work depends on it
	}
	s.producer, s.monitorConn = nil, nil
}

// pollConn returns the connection for the start's queries that the monitor repeats, so that they are planned once.
// Nothing that the loop uses may keep it.
func (s *session) pollConn() *replication.Conn { return cmp.Or(s.monitorConn, s.conn) }

// verifyPrimaryDSN finds mistakes in source.primary-dsn when the process starts. The stream does not need the primary,
// so it may be unreachable, or gone from DNS after a failover.
func (s *session) verifyPrimaryDSN(ctx context.Context) error {
	if s.memory.reached.Source || s.o.Snapshot.PrimaryDSN == "" {
		return nil
	}
	conn, err := s.o.ConnectPrimary(ctx)
	if err == nil {
		_ = conn.Close(ctx) // it was not used
	} else if replication.IsConfiguration(err) && !errors.Is(err, replication.ErrHostUnknown) {
		return err
	}
	return nil
}

// verifyReplicaDSN finds mistakes in snapshot.dsn when the process starts. The stream does not need the replica, so it
// may be away or promoted. Each read verifies it again, and waits.
func (s *session) verifyReplicaDSN(ctx context.Context) error {
	if s.memory.reached.Source || s.o.Replica() == nil {
		return nil
	}
	if err := s.readDatabase(ctx); err != nil {
		return err
	}
	err := snapshot.VerifyReplica(ctx, snapshot.ReaderOptions{
		Connect: s.o.ConnectPrimary, Replica: s.o.Replica(), Source: s.facts.Database,
	})
	if _, refused := errors.AsType[*checkpoint.Refusal](err); refused ||
		replication.IsConfiguration(err) && !errors.Is(err, replication.ErrHostUnknown) {
		return err
	}
	return nil
}
