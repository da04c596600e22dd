package relay

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/syncrep"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/internal/tables/content"
	"github.com/walrelay/walrelay/internal/tables/membership"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// runLoop assembles the loop and the goroutines around it, and streams from cp.
func (s *session) runLoop(ctx context.Context, cp checkpoint.Checkpoint) error {
	s.anchor.SetPosition(cp.Anchor)
	topics := s.topics()
	watch, err := topics.startWatch(ctx, cp)
	if err != nil {
		return err
	}
	marks, err := s.newMarks(ctx, cp)
	if err != nil {
		return err
	}
	defer marks.Close()
	in := newInbox(len(cp.Publications))
	late, stopLate, err := s.newSender(ctx, cp, in)
	defer stopLate()
	if err != nil {
		return err
	}
	sweepers := newSweepWorkers(ctx, in)
	load := requestLoader(kafka.NewStore(s.admin, s.o.Checkpoint), s.status) // a Store belongs to one goroutine
	tables, poller, err := s.newCapture(ctx, cp, s.sweepOptions(sweepers), late, load)
	if err != nil {
		sweepers.Close()
		return err
	}
	defer tables.Close()
	defer sweepers.Close()
	marks.OnDone = tables.OutboxRowsDone

	conns := monitorConns{open: sameServer(s.o.Connect, s.stream, in)}
	connectReader := conns.open
	if s.o.Snapshot.PrimaryDSN != "" {
		conns.primary = newPrimary(s.o.ConnectPrimary, in.lost)
		connectReader = conns.primary.connect
		defer conns.primary.close(context.WithoutCancel(ctx))
	}
	readers := snapshot.NewReaders(ctx, snapshot.ReaderOptions{
		Connect: connectReader, N: s.o.Snapshot.Readers, Publications: s.subscribed,
		Replica: s.o.Replica(), Source: s.facts.Database, OnWait: s.status.setReadWait,
		Stalled: func() bool { return s.status.stall.Took() > 0 },
		Logger:  s.log.With().Str("part", "snapshot").Logger(),
	})
	defer readers.Close()
	tables.Start(readers, cp.Position.LSN)

	out := &kafkaSink{producer: s.producer, sizer: s.sizer, conn: s.conn, slot: s.o.Slot, walsender: s.stream.PID()}
	if s.facts.Database.InRecovery {
		out.timeline = &timelineProbe{open: s.o.openStream, stream: s.stream}
		defer out.timeline.close()
	}
	standbys := syncrep.NewGate(syncrep.Database{Conn: s.conn, AppName: s.o.AppName}, s.o.Intervals.Sample)
	if err := standbys.Poll(ctx, s.facts.Slot.ConfirmedFlush, time.Now()); err != nil {
		return err
	}
	l := newLoop(loopParts{
		source: s.stream, sink: out, topics: s.topics(), observer: s.status, late: late, standbys: standbys,
		router: s.router, tables: tables, marks: marks, anchor: s.anchor.Position, inbox: in, log: s.log,
		notices: router.NewNotices(s.router, cp, tables.WithAddedValues(ctx, s.lookup.DescribeColumns)),
		retried: newRetriedEvent(s.status.event, cp),
		inserts: &outbox.Inserts{
			Skip: s.o.Router.SkipsMarked, Router: s.router, Conn: s.conn, Lookup: s.lookup, Members: cp.Members,
			WALEnd: s.facts.Database.WALEnd, Skipped: s.pending.SkippedInserts, Logger: s.log,
			Incidents: &s.tables.Incidents, Questions: s.questions(ctx, tables.Outboxes()),
			Preview: s.stream.Previewer(), Pending: s.pending,
		},
	}, s.loopConfig(), cp)
	l.confirm()
	s.status.setPosition(cp.Position)
	s.status.recovered()
	s.status.setPhase(connector.PhaseStreaming)
	s.log.Info().Stringer("lsn", cp.Position.LSN).Stringer("position", cp.Position).Msg(logmsg.Streaming)

	ctx, cancel := context.WithCancel(ctx)
	s.status.setRereadAt(0)
	conns.sourceConn, s.monitorConn = s.monitorConn, nil
	m := s.newMonitor(conns, poller, in, cp.Publications)
	nextRequest := tables.NextRequest()
	var background sync.WaitGroup
	background.Go(func() { m.run(ctx) })
	background.Go(func() { watchRequests(ctx, load, nextRequest, s.o.Intervals.Sample, in, s.log) })
	background.Go(func() { s.anchor.Run(ctx, conns.open, s.subscribed, cp.LastPoll.At) })
	background.Go(func() { topics.runWatch(ctx, watch, s.o.Intervals.Catalog, in) })
	background.Go(func() { s.o.WatchRisks(ctx, s.admin, s.catalog) })
	every := replication.AddressTicks * s.o.Intervals.Catalog
	background.Go(func() { in.reportLost(replication.WatchAddress(ctx, s.o.Connect, s.stream.SameServer, every)) })
	if p := conns.primary; p != nil {
		background.Go(func() { in.reportLost(replication.WatchAddress(ctx, p.open, p.isKnown, every)) })
	}
	heartbeat := &heartbeatQuery{
		sql: s.o.HeartbeatQuery, interval: s.o.Router.Notices.HeartbeatInterval, open: s.o.ConnectPrimary, log: s.log,
	}
	background.Go(func() { heartbeat.run(ctx) })
	err = l.run(ctx)
	cancel()
	background.Wait()
	if errors.Is(err, errTopicDenied) {
		s.writeDenied.Store(true)
	}
	if streamed, ok := errors.AsType[streamedError](err); ok {
		s.memory.streamingPause.begin(streamed.OpenAt(), time.Now())
		s.stream.Abort() // Close would wait until the server has sent the rest of its block
	}
	if lost := s.handleLostPublication(l, err, marks.AllMarked()); lost != nil {
		return lost
	}
	return s.explainStreamError(err)
}

func (s *session) loopConfig() loopConfig {
	return loopConfig{
		limits: s.sizer.limits(), sizer: s.sizer,
		maxDelay: s.o.MaxDelay, settleTime: kafka.SettleTime,
		idleInterval: s.o.Intervals.Idle, stopTimeout: s.o.StopTimeout,
		target: s.memory.target, snapshotOnly: s.o.Snapshot.Only,
		subscribed: s.subscribed, slotLSN: s.facts.Slot.ConfirmedFlush, resends: compareStreams(s.facts, s.subscribed),
		restartLSN: s.facts.Slot.RestartLSN, streamingPause: s.memory.streamingPause, serverStart: s.serverStart,
		skipsAttached: s.facts.Database.Version < 150000,
	}
}

func (s *session) newMarks(ctx context.Context, cp checkpoint.Checkpoint) (*outbox.Tracker, error) {
	kept, err := s.findKept(ctx)
	if err != nil {
		return nil, err
	}
	return outbox.NewTracker(ctx, cp, outbox.TrackerOptions{
		Policies: s.o.After, Entries: s.outboxes, Targets: s.targets, Kept: kept,
		LoadTarget: s.outboxCatalog().Target, Primary: s.o.ConnectPrimary, StopTimeout: s.o.StopTimeout,
		OnProblem: s.status.setMarkProblem, OnBlocked: s.status.setMarksBlocked, Logger: s.log,
	})
}

// findKept finds the outbox rows from a time with after: keep, or from before snapshot: none, and leaves them out of the
// count of pending rows.
func (s *session) findKept(ctx context.Context) (outbox.Kept, error) {
	if len(s.targets) == 0 {
		return nil, nil
	}
	kept, skipped, err := outbox.FindKept(ctx, s.conn, s.facts.Checkpoint, s.targets, func(entry string) bool {
		backlog, _ := glob.Lookup(s.o.Snapshot.Outbox, entry)
		return !s.o.Snapshot.Never && backlog != snapshot.BacklogNone
	})
	if err == nil {
		s.pending.SetKept(kept, skipped, s.facts.Database.WALEnd)
	}
	return kept, err
}

func (s *session) newCapture(
	ctx context.Context, cp checkpoint.Checkpoint, sweeps sweep.Options, late *undelivered.Sender,
	load capture.RequestLoader,
) (*capture.Coordinator, *capture.CatalogWatcher, error) {
	tables, err := capture.NewCoordinator(ctx, cp, s.facts.Slot.ConfirmedFlush, capture.Options{
		Planner: s.planner(), Hidden: s.hiddenColumns(), State: s.tables, Limits: s.o.Limits, Sweep: sweeps,
		Skip: s.o.Router.Skip, Skips: s.router.SkipsUnchanged, SignalTable: s.o.SignalTable,
		OnPartition: s.router.Partition, Topic: s.tableTopics(), KeepsKeys: s.catalog.KeepsKeys, Logger: s.log,
		Keys: s.keyLookup, OnKeyChange: s.router.ForgetKey, Settings: content.SettingsOf(s.o.Router),
		Rules: membership.NewRules(s.o.Router), Compare: s.o.Compare, Background: s.o.Background, Audit: s.auditOptions(),
		Lineage: s.lookup.Selection(s.surveyor.Lineage()), SetAsideIncompatible: s.o.SetAsideIncompatible,
	})
	if err != nil {
		return nil, nil, err
	}
	s.router.OnTruncate, s.router.OnIncomplete = tables.TruncateRouted, tables.Incomplete
	s.router.OnRenamed, s.events.OnUse = tables.Renamed, tables.EventTopicUsed
	// Resume needs the requests last, so they are loaded meanwhile.
	requests := sync.OnceValues(func() (snapshot.RequestBatch, error) { return load(ctx, cp.Requests) })
	loaded := func(context.Context, int64) (snapshot.RequestBatch, error) { return requests() }
	var poller *capture.CatalogWatcher
	err = connect.SideBySide(ctx, func(ctx context.Context) (err error) {
		poller, err = tables.Resume(ctx, s.pollConn(), cp, withoutOrders(loaded, late))
		return err
	}, func(context.Context) error {
		_, err := requests()
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	poller.OnWaiting = s.status.setWaiting
	return tables, poller, nil
}

func (s *session) newMonitor(
	conns monitorConns, poller *capture.CatalogWatcher, in inbox, publications []checkpoint.Publication,
) *monitor {
	return &monitor{
		slot: s.o.Slot, intervals: s.o.Intervals, conns: conns, poller: poller,
		horizons: newHorizonFinder(publications), isrShort: s.catalog.ISRShort, status: s.status, inbox: in, log: s.log,
		gate: QuietGate{Logger: s.log}, sender: s.sender, reread: rereadWatch{onStandby: s.facts.Database.InRecovery},
		tables: tableSync{
			surveyor: s.surveyor, input: s.surveyInput(), state: s.tables, outboxes: s.outboxes, series: s.o.Series,
			subscribed: s.subscribed, managed: !s.o.Existing, startPlan: s.plan, identities: s.o.identitySetter(),
			blocked: s.blocked, after: s.o.After,
		},
	}
}

// explainStreamError adds the position and a remedy to decoding errors.
func (s *session) explainStreamError(err error) error {
	switch {
	case replication.PublicationTooNew(err):
		names := strings.Join(s.subscribed, ",")
		return replication.RefuseNewPublication(names, s.o.Slot, s.facts.Slot.ConfirmedFlush, err)
	case replication.DecodingFailed(err):
		txn, open := s.stream.Txn()
		if !open {
			txn = replication.Transaction{}
		}
		return replication.DecodingError(s.o.Slot, s.stream.Confirmed(), txn, err)
	}
	return err
}
