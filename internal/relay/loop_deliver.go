package relay

import (
	"context"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/router"
)

const (
	// behindFactor times max-delay is how long a batch fills while events keep arriving.
	behindFactor = 20
	// maxBehindDelay limits that product. With one Kafka transaction per second, its fixed costs no longer matter.
	maxBehindDelay = time.Second
	// hurriedDelay replaces a longer max-delay while other work waits for deliveries.
	hurriedDelay = 10 * time.Millisecond
	// catchUpDelay replaces a shorter max-delay while the stream is a second or more behind. Fewer Kafka transactions
	// leave more CPU time for the rows.
	catchUpDelay = 50 * time.Millisecond
	// abandonAfter is how long a delivery may continue after the stream has failed.
	abandonAfter = 3 * time.Second
	// visibleTimeout is ten times what a busy broker needs to write its transaction markers.
	visibleTimeout = 2 * time.Second
	// idleBurst is how many idle intervals can be saved up; see idleDue.
	idleBurst = 4
)

// batches holds the loop's two batches. One is current, and the other is either spare or in flight.
type batches struct {
	current, spare, inFlight *router.Batch

	wanted   router.Limits // see resize
	outdated int           // how many of the two batches have other limits

	deliveries chan delivery // to the deliverer
	outcomes   chan error    // from the deliverer

	stalled        bool      // the current batch must be sent before another event is read
	urgent         bool      // the server is waiting for a confirmation
	catchingUp     bool      // the server is sending a backlog
	firstRecordAt  time.Time // when the current batch got its first record
	lastEventAt    time.Time // start of the last round that read an event
	deliveredAt    time.Time // when the last delivery ended
	movedAt        time.Time // start of the last round that advanced the position
	idleSavedSince time.Time // see idleDue
}

// delivery is a batch with the checkpoint that follows it.
type delivery struct {
	batch *router.Batch
	cp    checkpoint.Checkpoint
}

func newBatches(limits router.Limits) batches {
	return batches{
		current: router.NewBatch(limits), spare: router.NewBatch(limits), wanted: limits,
		deliveries: make(chan delivery), outcomes: make(chan error, 1),
	}
}

func (b *batches) batchBytes() int64 {
	if b.inFlight == nil {
		return int64(b.current.Bytes())
	}
	return int64(b.current.Bytes() + b.inFlight.Bytes())
}

// advance makes everything in the current batch deliverable, at l.pos.
func (l *loop) advance(endsTxn bool) {
	l.current.Advance(l.pos, endsTxn)
	l.movedAt = l.now
	l.stalled = l.stalled || l.current.Full() || l.marks.BatchFull()
}

// maybeDeliver starts the delivery of the current batch if it is due. No batch may be in flight.
func (l *loop) maybeDeliver(drained bool) {
	changed := l.current.Moved() || l.newHorizon || l.tables.NeedsCheckpoint() || l.marks.NeedsCheckpoint()
	wanted := changed || l.staleResend.wantsCheckpoint || l.late.NeedsCheckpoint() || l.sink.NeedsDelivery()
	if !wanted || !l.due(drained) {
		return
	}
	b := l.current
	if !b.Moved() {
		b.SetPosition(l.committed) // only the checkpoint is delivered
	}
	if !b.Ready() {
		saved := min(l.now.Sub(l.idleSavedSince), idleBurst*l.idleInterval)
		l.idleSavedSince = l.now.Add(-max(saved-l.idleInterval, 0))
	}
	b.MoveTail(l.spare)
	l.current, l.spare, l.inFlight = l.spare, nil, b
	l.stalled, l.urgent, l.newHorizon = false, false, false
	l.staleResend.wantsCheckpoint = false
	l.firstRecordAt = time.Now()
	l.template.Publications = l.subscribed.raiseHorizons(l.template.Publications, b.Position())
	l.template.RecordVersion = max(l.template.RecordVersion, b.Version())
	cp := l.template
	cp.Position, cp.Anchor = b.Position(), l.anchor()
	l.tables.Checkpoint(&cp)
	l.tables.Sending(b)
	l.retried.sending(&cp)
	l.late.Checkpoint(&cp, b)
	l.marks.Checkpoint(&cp, l.progress())
	if l.notices != nil {
		l.notices.Checkpoint(&cp, b)
	}
	if l.current.Tail() { // a tail that a stop has dropped must not be cut
		l.enforceLimits()
	}
	l.observer.setDelivering(l.firstRecordAt)
	l.deliveries <- delivery{batch: b, cp: cp}
}

// due reports whether to deliver the current batch now.
//
// On a quiet stream that is immediately. On a busy one the batch fills for max-delay, so that source transactions share
// a Kafka transaction. If events keep arriving, the stream is behind; the batch fills longer, which catches up faster.
func (l *loop) due(drained bool) bool {
	switch {
	case !l.accepting(), l.newHorizon, l.staleResend.wantsCheckpoint, l.tables.Rows.QuotaReached(l.now),
		drained && !l.current.Ready() && l.tables.NeedsCheckpoint(),
		drained && l.marks.NeedsCheckpoint(), drained && l.late.NeedsCheckpoint():
		return true
	}
	if l.tables.Rows.RowsPending(l.now) && !l.current.Tail() && l.current.Transactions() == 0 {
		drained = false // the batch has only snapshot rows, and more are coming
	}
	now := time.Now()
	if !l.current.Ready() { // only a position
		isAwaited := drained && l.awaited()
		return isAwaited || !now.Before(l.idleDue())
	}
	if drained {
		return l.fillTime(now) <= 0
	}
	limit := max(l.behindDelay(), l.tables.Rows.FillTime(l.current.Bytes()), l.sizer.backlogFillTime())
	return now.Sub(l.firstRecordAt) >= limit
}

// idleDue returns when a position without records is delivered. verify and find wait for it, so it is delivered early
// once the WAL is at rest. That only spends intervals in which no such position was delivered.
func (l *loop) idleDue() time.Time {
	atRest, affordable := l.movedAt.Add(l.idleInterval/4), l.idleSavedSince.Add(l.idleInterval)
	early := slices.MaxFunc([]time.Time{atRest, affordable}, time.Time.Compare)
	return slices.MinFunc([]time.Time{early, l.deliveredAt.Add(l.idleInterval)}, time.Time.Compare)
}

// busyDelay returns max-delay, unless it would slow down the reads of tables, or the end of --until-caught-up.
func (l *loop) busyDelay() time.Duration {
	if l.tables.Active() || l.atTarget() {
		return min(l.maxDelay, hurriedDelay)
	}
	return l.maxDelay
}

// behindDelay returns how long a batch fills while events keep arriving.
func (l *loop) behindDelay() time.Duration {
	delay := l.busyDelay()
	return max(delay, min(behindFactor*delay, maxBehindDelay))
}

func (l *loop) atTarget() bool { return l.target > 0 && l.pos.LSN >= l.target }

// awaited reports whether the server or the end of the run waits for the current position.
func (l *loop) awaited() bool { return l.urgent || l.atTarget() }

// fillTime returns how much longer a batch with records stays open, once all events are read.
func (l *loop) fillTime(now time.Time) time.Duration {
	delay := l.busyDelay()
	if l.catchingUp && !l.awaited() {
		delay = l.backlogDelay(now)
	}
	if !l.urgent {
		delay = max(delay, l.tables.Rows.FillTime(l.current.Bytes()))
	}
	// Kafka is still completing the last transaction, so a batch that closed sooner would only wait there.
	settling := min(l.maxDelay, l.settleTime) - now.Sub(l.deliveredAt)
	return max(delay-l.batchAge(now), settling)
}

// batchAge returns how long the current batch has had to fill.
func (l *loop) batchAge(now time.Time) time.Duration {
	return max(now.Sub(l.firstRecordAt), now.Sub(l.deliveredAt))
}

// backlogDelay replaces max-delay while the server sends a backlog. An enlarged batch waits longest, but not through a
// pause of the server.
func (l *loop) backlogDelay(now time.Time) time.Duration {
	ageAtLastEvent := l.batchAge(now) - now.Sub(l.lastEventAt)
	enlarged := min(l.sizer.backlogFillTime(), ageAtLastEvent+catchUpDelay)
	return max(l.busyDelay(), min(catchUpDelay, l.behindDelay()), enlarged)
}

// nextWake returns the delay after which the loop has work even if nothing arrives, or 0 for never.
func (l *loop) nextWake(pausedUntil time.Time) (wake time.Duration) {
	if l.acceptsHeartbeat() {
		wake = l.notices.UntilHeartbeat(l.now)
	}
	var pause time.Duration
	if !pausedUntil.IsZero() {
		pause = max(pausedUntil.Sub(l.now), time.Millisecond)
	}
	var poll time.Duration
	if l.mayPollStandbys() {
		poll = max(l.standbys.NextPoll().Sub(l.now), time.Millisecond)
	}
	for _, d := range [...]time.Duration{l.tables.NextWake(l.now), l.marks.NextWake(l.now), pause, poll, l.untilDue()} {
		if d > 0 && (wake == 0 || d < wake) {
			wake = d
		}
	}
	return wake
}

// untilDue returns the delay after which the current batch is due, or 0 if time alone does not make it due.
func (l *loop) untilDue() time.Duration {
	if l.inFlight != nil || l.stop.begun || !l.current.Moved() {
		return 0
	}
	now := time.Now()
	if !l.current.Ready() {
		return max(l.idleDue().Sub(now), time.Millisecond)
	}
	return max(l.fillTime(now), 10*time.Microsecond)
}

// handleOutcome handles the result of the delivery in flight.
func (l *loop) handleOutcome(ctx context.Context, err error) error {
	l.observer.setDelivering(time.Time{})
	if err != nil {
		l.inFlight = nil
		return l.sink.Diagnose(ctx, err)
	}
	return l.handleCommitted()
}

// handleCommitted records that the batch in flight is committed, and confirms it.
func (l *loop) handleCommitted() error {
	b := l.inFlight
	l.inFlight, l.spare = nil, b
	l.committed = b.Position()
	l.tables.Delivered()
	l.late.Delivered()
	l.marks.Delivered(l.committed)
	l.deliveredAt = time.Now()
	l.confirm()
	testhook.KillAt(testhook.Confirmed)
	l.observer.addDelivered(b)
	l.checkRetriedEvent()
	b.Reset()
	if l.sizer != nil && l.tables.Active() {
		l.resize(l.sizer.snapshotLimits())
	} else if l.sizer != nil {
		l.resize(l.sizer.limits())
	}
	return l.checkRestart()
}

// confirm lets PostgreSQL discard the WAL that is no longer needed.
func (l *loop) confirm() {
	if l.history != nil {
		return // the WAL below the checkpoint may not be what was delivered
	}
	lsn := l.confirmable()
	l.source.Confirm(lsn)
	l.standbys.Confirmed(lsn, time.Now())
	l.observer.setConfirmed(max(lsn, l.slotLSN)) // a transaction from before the session keeps lsn at 0
}

// confirmable returns the LSN that may be confirmed. The snapshot, unmarked outbox rows and synchronous standbys can
// hold it back.
//
// Invariant 1 (durable before confirmed): it never exceeds the committed position. Inside a cut transaction, that
// position's LSN is the end of the previous transaction.
func (l *loop) confirmable() checkpoint.LSN { return min(l.neededFrom(), l.standbys.Limit()) }

// neededFrom returns the LSN from which a restart needs the WAL.
func (l *loop) neededFrom() checkpoint.LSN {
	return l.marks.Confirmable(min(l.committed.LSN, l.tables.Confirmable()), l.progress())
}

func (l *loop) progress() outbox.Progress {
	return outbox.Progress{Routed: l.pos, Sent: l.received, Row: l.txn.cursor.Row(), ByCount: l.txn.cursor.ByCount()}
}

// awaitDelivery gives the batch in flight time to finish after the stream has failed. Whatever the outcome, the next
// session learns it from the checkpoint.
func (l *loop) awaitDelivery() {
	select {
	case err := <-l.outcomes:
		if err == nil {
			_ = l.handleCommitted() // it can only ask for a restart, which follows anyway
		}
	case <-time.After(abandonAfter):
	}
}

// waitVisible delays the exit until consumers can see the last batch. A timeout is not an error, because other
// producers may have open transactions on the same topics.
func (l *loop) waitVisible(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, visibleTimeout)
	defer cancel()
	if err := l.sink.WaitVisible(ctx); err != nil {
		l.log.Debug().Err(err).Msg("last batch is committed but not yet visible in all partitions")
	}
}
