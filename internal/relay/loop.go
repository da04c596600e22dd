package relay

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/pastwal"
	"github.com/walrelay/walrelay/internal/connector/syncrep"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// source is the replication stream. *replication.Stream implements it.
type source interface {
	Ready() <-chan struct{}
	TryNext() (*replication.Event, error)
	Buffered() int64
	CatchingUp() bool
	Confirm(checkpoint.LSN)
	Close(context.Context) error
}

// sink commits batches. Deliver runs on the deliverer's goroutine, the other methods on the loop's.
type sink interface {
	// Deliver commits a batch and its checkpoint in one transaction.
	Deliver(context.Context, *router.Batch, *checkpoint.Checkpoint) error
	// NeedsDelivery reports whether to deliver a checkpoint even if nothing has changed. No batch may be in flight.
	NeedsDelivery() bool
	// Diagnose converts an error of Deliver to the error that ends the session.
	Diagnose(context.Context, error) error
	// WaitVisible waits until consumers can see the last batch.
	WaitVisible(context.Context) error
}

// topicCreator looks up or creates a topic that the router does not know yet.
type topicCreator interface {
	EnsureTopic(ctx context.Context, topic string, c *replication.Change) error
}

// observer receives the loop's progress, for the status and the metrics.
type observer interface {
	setPhase(connector.Phase)
	setBuffered(bytes int64)
	setDelivering(since time.Time) // zero if no batch is in flight
	addDelivered(*router.Batch)
	setConfirmed(checkpoint.LSN)
	setRereadAt(checkpoint.LSN) // 0 once the walsender has passed the position
	addStandbyWait(checkpoint.XID, time.Time)
}

// loopParts are the components that the loop drives. Tests replace the interfaces and use the real state machines.
type loopParts struct {
	source   source
	sink     sink
	topics   topicCreator
	observer observer

	router   *router.Router
	notices  *router.Notices // nil if they are off
	tables   *capture.Coordinator
	marks    *outbox.Tracker
	standbys *syncrep.Gate
	inserts  *outbox.Inserts // may be nil
	anchor   func() checkpoint.Anchor
	retried  retriedEvent
	late     *undelivered.Sender // may be nil
	inbox    inbox
	log      zerolog.Logger
}

// loopConfig holds the values that are fixed for a session.
type loopConfig struct {
	limits         router.Limits
	sizer          *batchSizer // changes limits; nil if they are fixed
	maxDelay       time.Duration
	settleTime     time.Duration // see kafka.SettleTime
	idleInterval   time.Duration
	stopTimeout    time.Duration
	target         checkpoint.LSN // --until-caught-up: stop here; otherwise 0
	snapshotOnly   bool           // stop once all tables are read
	subscribed     subscription
	slotLSN        checkpoint.LSN // where the server starts to send
	resends        resends
	serverStart    time.Time
	skipsAttached  bool // see staleResend
	streamingPause streamingPause
	// restartLSN is a restart_lsn that the slot has had. No change that is still to come has a lower LSN.
	restartLSN checkpoint.LSN
}

// inbox carries messages from other goroutines to the loop.
type inbox struct {
	updates  chan update
	horizons chan checkpoint.Publication
	lost     chan error // a connection reached another server, or a server was lost
}

// update has either findings or one error.
type update struct {
	tables     capture.Update
	restartLSN checkpoint.LSN // of the slot; 0 if unknown
	shutdown   error          // the server is shutting down
	fatal      error          // ends the session
	call       func()         // for the loop's goroutine
}

func newInbox(publications int) inbox {
	return inbox{
		updates:  make(chan update, 16),
		horizons: make(chan checkpoint.Publication, publications), // one horizon each, so sending never blocks
		lost:     make(chan error, 1),
	}
}

// reportLost ends the session, unless err is nil or another error has been reported.
func (in inbox) reportLost(err error) {
	if err == nil {
		return
	}
	select {
	case in.lost <- err:
	default:
	}
}

func (in inbox) send(ctx context.Context, u update) {
	select {
	case in.updates <- u:
	case <-ctx.Done():
	}
}

// loop reads events from the stream, routes them into a batch, and passes batches to the deliverer. It owns the router
// and the batches, without locks.
//
// The next batch fills while one is delivered. When that batch is full too, the loop stops reading. The stream's queue
// then fills, the receiver stops, and the walsender waits. There is no other backpressure.
type loop struct {
	loopParts
	loopConfig
	batches

	now         time.Time           // start of this round
	received    checkpoint.LSN      // the stream has sent everything up to here
	pos         checkpoint.Position // after everything that was added to a batch
	committed   checkpoint.Position // in Kafka
	txn         openTxn
	history     *history // nil once the resent WAL is verified
	staleResend staleResend
	ahead       lookAhead
	limitPause  limitPause
	awaitsTopic atomic.Bool // the deliverer reads it

	// template has the fields that one checkpoint passes on to the next.
	template   checkpoint.Checkpoint
	newHorizon bool // template has a horizon that no checkpoint has yet

	stop stopState
	// These are the two signs of a server shutdown.
	connectionsRefused, repliesRequested shutdownTimer
	requestedAt                          checkpoint.LSN // where the server last requested a reply
}

// stopState tracks the graceful stop.
type stopState struct {
	begun    bool
	signal   <-chan struct{}  // nil after beginStop
	deadline <-chan time.Time // nil until beginStop
	cause    error            // a change that cannot be decoded, delivered or dead-lettered; nil for a signal
}

var errLoopEnded = errors.New("the stream has ended")

func newLoop(parts loopParts, config loopConfig, cp checkpoint.Checkpoint) *loop {
	return &loop{
		loopParts: parts, loopConfig: config, batches: newBatches(config.limits),
		now: time.Now(), received: config.slotLSN, pos: cp.Position, committed: cp.Position,
		history:     newHistory(cp, config.slotLSN, config.resends, config.serverStart),
		staleResend: newStaleResend(config, cp),
		template: checkpoint.Checkpoint{
			Source: cp.Source, Publications: cp.Publications, Rewound: cp.Rewound, RecordVersion: cp.RecordVersion,
		},
	}
}

// run streams until the target is reached, an error occurs, or ctx ends. In the last case it first delivers the
// current batch.
func (l *loop) run(ctx context.Context) error {
	// Invariant 5: only a timeout cancels a delivery. If the stop signal did, the outcome would be unknown.
	deliverCtx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	var deliverer sync.WaitGroup
	deliverer.Go(func() {
		for d := range l.deliveries {
			err := l.sink.Deliver(deliverCtx, d.batch, &d.cp)
			if err == nil && !l.awaitsTopic.Load() { // a loop that is busy with lookups does not wait for Kafka
				l.observer.setDelivering(time.Time{})
			}
			l.outcomes <- err
		}
	})
	err := l.stream(ctx)
	defer l.observer.setDelivering(time.Time{})
	if err != nil && l.inFlight != nil && !l.stop.begun { // a stop has already had its timeout
		l.awaitDelivery()
	}
	cancel(errLoopEnded)
	close(l.deliveries)
	deliverer.Wait()
	mayExit := l.stop.cause != nil && !errors.Is(l.stop.cause, pastwal.ErrPassEnded)
	if err == nil || l.stop.cause != nil {
		l.confirmLast(ctx)
	}
	if err == nil || mayExit {
		l.waitVisible(context.WithoutCancel(ctx))
	}
	if err == nil && l.target > 0 && !l.stop.begun {
		return l.tables.RefuseDropped() // the target is reached, but not everything before it may be in Kafka
	}
	return err
}

// stream runs rounds: fill the current batch, deliver it if it is due, and wait.
func (l *loop) stream(ctx context.Context) error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	l.stop.signal = ctx.Done()
	l.checkRetriedEvent() // another instance may have delivered it
	for {
		l.now = time.Now()
		if err := l.pollStandbys(ctx); err != nil {
			return err
		}
		drained, pausedUntil, err := l.fill(ctx)
		if err != nil {
			return err
		}
		l.catchingUp = pausedUntil.IsZero() && l.source.CatchingUp()
		if l.inFlight == nil {
			if l.finished() {
				if l.backlogWasAll() {
					l.stop = stopState{} // the run ends as if the stream had reached the target
				}
				return l.stop.cause
			}
			l.maybeDeliver(drained)
		}
		l.marks.Dispatch(l.now)
		l.observer.setBuffered(l.source.Buffered() + l.batchBytes())
		if l.accepting() && (!drained || l.tables.Rows.RowsPending(l.now) && l.betweenTxns()) {
			err = l.poll(ctx)
		} else {
			err = l.wait(ctx, timer, pausedUntil)
		}
		if err != nil {
			return err
		}
	}
}

// fill adds changes and then snapshot rows to the current batch. It returns the results of readEvents.
func (l *loop) fill(ctx context.Context) (drained bool, pausedUntil time.Time, err error) {
	if err := l.tables.Dispatch(ctx, l.now); err != nil {
		return false, pausedUntil, err
	}
	drained, pausedUntil, err = l.readEvents(ctx)
	_, undeliverable := errors.AsType[*router.StopError](err)
	switch {
	case errors.Is(err, pastwal.ErrPassEnded), errors.Is(err, capture.ErrBacklogFirst), errors.Is(err, errLookedAhead):
		// Nobody waits for an exit, and under a quota the last batches may need longer than stop-timeout.
		l.stop.cause = err
		l.stopReading()
	case undeliverable, errors.Is(err, survey.ErrHeld), replication.PublicationTooNew(err),
		errors.Is(err, replication.ErrStreamed), errors.Is(err, undelivered.ErrWaiting):
		// The transactions before the failed change are still delivered.
		l.stop.cause = err
		l.beginStop()
	case err != nil:
		return false, pausedUntil, err
	}
	if !pausedUntil.IsZero() {
		// Order the read that the stream has just paused for. Nothing else may wake the loop during the pause.
		if err := l.tables.Dispatch(ctx, l.now); err != nil {
			return false, pausedUntil, err
		}
	}
	switch {
	case !l.accepting():
		l.tables.Rows.Blocked(capture.OnKafka, l.now)
	case !l.betweenTxns():
		l.tables.Rows.Blocked(capture.OnStream, l.now)
	default:
		if err := l.emitRows(ctx); err != nil {
			return false, pausedUntil, err
		}
		if err := l.emitLateEvents(ctx); err != nil {
			return false, pausedUntil, err
		}
	}
	return drained && !l.canLookAhead(), pausedUntil, l.heartbeat()
}

// emitRows adds snapshot rows to the current batch. If one is an event that must wait, those before it are delivered.
func (l *loop) emitRows(ctx context.Context) error {
	added, err := l.tables.Rows.Emit(ctx, l, l.current, l.pos.CommitLSN, l.now)
	if added {
		l.advance(false)
	}
	if !errors.Is(err, undelivered.ErrWaiting) || !l.tables.Rows.PutBack() {
		return err
	}
	if l.current.Tail() {
		l.advance(false)
	}
	l.stop.cause = err
	l.beginStop()
	return nil
}

// acceptsHeartbeat reports whether a heartbeat may be added to the current batch.
func (l *loop) acceptsHeartbeat() bool {
	return l.notices != nil && l.history == nil && l.betweenTxns() && l.accepting()
}

// heartbeat adds a heartbeat if one is due.
func (l *loop) heartbeat() error {
	if !l.acceptsHeartbeat() {
		return nil
	}
	added, err := l.notices.Heartbeat(l.now, l.pos, l.current)
	if added && err == nil {
		l.advance(false)
	}
	return err
}

// poll handles one pending message, if there is one.
func (l *loop) poll(ctx context.Context) error {
	select {
	case err := <-l.outcomes:
		return l.handleOutcome(ctx, err)
	case p := <-l.inbox.horizons:
		l.handleHorizon(p)
	case u := <-l.inbox.updates:
		return l.handleUpdate(ctx, u)
	case <-l.marks.Done():
		return l.handleMarked()
	case err := <-l.inbox.lost:
		return err
	case <-l.stop.signal:
		l.beginStop()
	default:
	}
	return nil
}

// wait blocks until there is a message, which it handles, or other work.
func (l *loop) wait(ctx context.Context, timer *time.Timer, pausedUntil time.Time) error {
	var wake <-chan time.Time
	if d := l.nextWake(pausedUntil); d > 0 {
		timer.Reset(d)
		wake = timer.C
	}
	var ready <-chan struct{}
	if reads := pausedUntil.IsZero() || l.tables.NeedsLookAhead(); reads && l.accepting() {
		ready = l.source.Ready()
	}
	select {
	case <-ready:
	case <-wake:
	case err := <-l.outcomes:
		return l.handleOutcome(ctx, err)
	case p := <-l.inbox.horizons:
		l.handleHorizon(p)
	case u := <-l.inbox.updates:
		return l.handleUpdate(ctx, u)
	case err := <-l.inbox.lost:
		return err
	case c := <-l.tables.Chunks():
		l.now = time.Now()
		return l.tables.HandleChunk(ctx, c, l.now)
	case <-l.marks.Done():
		l.now = time.Now()
		return l.handleMarked()
	case <-l.stop.signal:
		l.beginStop()
	case <-l.stop.deadline:
		if l.stop.cause != nil {
			return l.stop.cause
		}
		return fmt.Errorf("stop: the current batch was not delivered within stop-timeout (%s); "+
			"nothing is lost, the next start delivers it", l.stopTimeout)
	}
	return nil
}

// accepting reports whether anything may be added to the current batch.
func (l *loop) accepting() bool { return !l.stalled && !l.stop.begun }

// betweenTxns reports whether the stream is between source transactions.
//
// A transaction that was cut before a restart counts as open. Snapshot rows must wait for its remainder, which has
// lower positions. So the stream must not pause for those rows either.
func (l *loop) betweenTxns() bool { return !l.txn.open && l.pos.Cut.IsZero() }

// stopReading drops the open transaction. The loop reads no more events, and ends once it has delivered the rest.
func (l *loop) stopReading() {
	l.stop.begun = true
	l.current.DropTail()
}

// beginStop starts the graceful stop: stopReading, with stop-timeout to deliver the rest.
func (l *loop) beginStop() {
	l.stopReading()
	l.stop.signal, l.stop.deadline = nil, time.After(l.stopTimeout)
	l.observer.setPhase(connector.PhaseStopping)
}

// finished reports whether the loop has nothing left to do.
func (l *loop) finished() bool {
	switch {
	case l.stop.begun:
		return !l.current.Moved() && !l.hasUnstoredQuestion() && l.marks.Drained(l.now)
	case l.target > 0:
		return l.reachedTarget() && l.marks.Drained(l.now)
	case l.snapshotOnly:
		return l.tables.Finished() && l.marks.Drained(l.now)
	}
	return false
}

// reachedTarget reports whether everything that --until-caught-up waits for is in Kafka.
func (l *loop) reachedTarget() bool {
	return l.committed.LSN >= l.target && l.tables.Finished() && !l.marks.AwaitsResend(l.progress())
}

// backlogWasAll reports whether a backlog has ended the stream, and left nothing to do for another session.
func (l *loop) backlogWasAll() bool {
	if l.target == 0 || !errors.Is(l.stop.cause, pastwal.ErrPassEnded) {
		return false
	}
	return l.reachedTarget() && !l.marks.HasWork()
}

// handleMarked handles the result of marking outbox rows.
func (l *loop) handleMarked() error {
	l.marks.Complete(time.Now(), l.stop.begun)
	l.confirm()
	return l.checkRestart()
}

func (l *loop) handleUpdate(ctx context.Context, u update) error {
	l.now = time.Now()
	switch {
	case u.fatal != nil:
		return u.fatal
	case u.call != nil:
		u.call()
		return nil
	case u.shutdown != nil:
		return l.handleShutdown(ctx, u.shutdown)
	}
	l.restartLSN = max(l.restartLSN, u.restartLSN)
	u.tables.Requests.Requests = l.late.Accept(u.tables.Requests.Requests)
	if err := l.tables.Apply(u.tables, l.now); err != nil {
		return err
	}
	if l.tables.AwaitsRenewal() {
		return l.checkRestart()
	}
	return nil
}

// handleHorizon puts a publication's horizon into the next checkpoint.
func (l *loop) handleHorizon(p checkpoint.Publication) {
	next := slices.Clone(l.template.Publications) // the checkpoint in flight shares the slice
	for i := range next {
		if next[i].Name == p.Name {
			next[i] = p
		}
	}
	l.template.Publications, l.newHorizon = next, true
}

// checkRestart ends the session if the next one can subscribe to another publication, or if a new walsender is due.
// It does not during a stop, which must deliver the current batch, or before a new horizon is committed.
func (l *loop) checkRestart() error {
	if l.stop.begun || l.newHorizon || l.inFlight != nil {
		return nil
	}
	confirmed := l.confirmable()
	if l.subscribed.canExtend(l.template.Publications, confirmed) {
		return errPublicationsReady
	}
	l.pauseForPublication()
	if p := l.streamingPause; p.active && p.over(l.restartLSN, l.now) && l.betweenTxns() && !l.tables.Active() &&
		l.target == 0 {
		return errStreamAgain
	}
	// A renewal that the tables await replaces the walsender too, and they may have something to store first.
	if l.history == nil && l.staleResend.isRenewalDue(confirmed) && !l.tables.AwaitsRenewal() {
		l.confirm()
		return capture.ErrRenewWalsender
	}
	return l.tables.CheckRenewal(confirmed)
}
