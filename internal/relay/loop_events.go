package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

const (
	// eventsPerRound is how many events are read before the loop attends to anything else.
	eventsPerRound = 256
	// During a snapshot, a round reads up to eventsPerTxn events to reach the end of a source transaction. Rows are
	// emitted only there, and a stream that never pauses must not starve them.
	eventsPerTxn = 16 * eventsPerRound
	// After roundTime, a round ends at the next commit. Lookups can take so long that the next event has always arrived.
	roundTime = 20 * time.Millisecond
)

// openTxn is the source transaction that the stream is sending.
type openTxn struct {
	open    bool
	skipAll bool // it was delivered before the restart
	cursor  replication.CutCursor
	// postponed is a BEGIN that waits for snapshot rows or a standby, the first event after a staleResend, or nil.
	postponed *replication.Event
}

// readEvents handles a limited number of events. drained means that no more can be read now. If that is because the
// snapshot, the outbox marks or a standby pause the stream, pausedUntil is the time to check again.
func (l *loop) readEvents(ctx context.Context) (drained bool, pausedUntil time.Time, err error) {
	began := time.Now()
	for n := 0; n < eventsPerRound || l.txn.open && n < eventsPerTxn && l.tables.Active(); n++ {
		if !l.accepting() {
			break
		}
		if l.betweenTxns() {
			paused, until := l.tables.Rows.Paused(l.now)
			waits, err := l.awaitBacklog(paused)
			if err != nil {
				return false, time.Time{}, err
			}
			if paused || waits {
				if until.IsZero() {
					until = l.now.Add(time.Second)
				}
				return true, until, nil
			}
			if until := l.awaitLimit(); !until.IsZero() {
				return true, until, nil
			}
		}
		if !l.marks.CanStream(l.progress()) {
			return true, l.now.Add(time.Second), nil
		}
		ev, err := l.nextEvent()
		if err != nil {
			return false, time.Time{}, err
		}
		if ev == nil {
			return true, time.Time{}, nil
		}
		if n == 0 {
			l.lastEventAt = l.now
		}
		if l.staleResend.isOverAt(ev) {
			if wait, err := l.endStaleResend(ev); wait || err != nil {
				l.txn.postponed = ev
				return true, l.staleResend.nextCheck, err
			}
		}
		if until, err := l.awaitStandby(ctx, ev); !until.IsZero() || err != nil {
			return true, until, err
		}
		if err := l.handleEvent(ctx, ev); err != nil {
			return false, time.Time{}, err
		}
		if ev.Kind == replication.KindCommit && time.Since(began) >= roundTime {
			break
		}
	}
	return false, time.Time{}, nil
}

func (l *loop) nextEvent() (*replication.Event, error) {
	if ev := l.txn.postponed; ev != nil {
		l.txn.postponed = nil
		return ev, nil
	}
	return l.source.TryNext()
}

func (l *loop) handleEvent(ctx context.Context, ev *replication.Event) error {
	switch ev.Kind {
	case replication.KindBegin:
		if l.followsBacklog(ev.Txn) {
			l.reached(l.pos.LSN)
			l.txn.postponed = ev
			return nil
		}
		if l.betweenTxns() && l.tables.Rows.Precedes(ev.Txn) {
			l.txn.postponed = ev
			return nil
		}
		return l.handleBegin(ev.Txn)
	case replication.KindChange:
		return l.handleChange(ctx, ev.Change)
	case replication.KindCommit:
		return l.handleCommit(ev.Txn)
	case replication.KindProgress:
		return l.handleProgress(ctx, ev)
	}
	return nil
}

func (l *loop) handleBegin(txn *replication.Transaction) error {
	l.repliesRequested.reset()
	l.observer.setRereadAt(0)
	if l.history != nil {
		if err := l.historyChecked(l.history.begins(txn)); err != nil {
			return err
		}
	}
	if err := l.endPassedCut(txn.CommitLSN); err != nil {
		return err
	}
	l.txn.open = true
	l.txn.skipAll = l.pos.HasTransaction(txn.CommitLSN)
	l.txn.cursor = replication.NewCutCursor(txn, l.pos)
	if l.txn.cursor.ByCount() {
		l.log.Warn().Stringer("position", l.pos).Msg("the checkpoint has only the number of delivered changes of a " +
			"large transaction; continuing after that many, and checking its tables")
	}
	l.marks.Begin(l.received)
	l.tables.Begin(txn.XID)
	return nil
}

func (l *loop) handleCommit(txn *replication.Transaction) error {
	if err := l.txn.cursor.Commit(txn); err != nil {
		return err
	}
	l.txn.open = false
	if l.history != nil {
		if err := l.historyChecked(l.history.reached(txn.EndLSN)); err != nil {
			return err
		}
	}
	l.reached(txn.EndLSN)
	if l.txn.skipAll {
		l.txn.skipAll = false
		return nil
	}
	return l.endTxn(txn, l.txn.cursor.Changes())
}

// endTxn moves the position past a source transaction with this many changes.
func (l *loop) endTxn(txn *replication.Transaction, changes uint64) error {
	if l.notices != nil {
		if err := l.notices.Commit(txn, changes, l.current); err != nil {
			return err
		}
	}
	l.pos = checkpoint.Position{LSN: txn.EndLSN, CommitLSN: txn.CommitLSN, CommitTime: txn.CommitTime}
	l.advance(true)
	return l.heartbeat() // on a busy stream, no round may end between transactions
}

func (l *loop) handleProgress(ctx context.Context, ev *replication.Event) error {
	if l.history != nil {
		if err := l.historyChecked(l.history.reached(ev.LSN)); err != nil {
			return err
		}
	}
	l.urgent = l.urgent || ev.Urgent
	if ev.Urgent && l.shutdownAwaits(ev.LSN) {
		return l.closeForShutdown(ctx, nil)
	}
	l.reached(ev.LSN)
	if ev.LSN < l.pos.LSN {
		l.observer.setRereadAt(ev.LSN)
	} else {
		l.observer.setRereadAt(0)
	}
	if err := l.endPassedCut(ev.LSN); err != nil {
		return err
	}
	if ev.LSN > l.pos.LSN {
		l.pos.LSN = ev.LSN
		l.advance(false)
	}
	return nil
}

// endPassedCut ends a cut transaction if the stream, at lsn, has passed it. This walsender has then found none of its
// changes published. Its xid and the length of its commit record are unknown.
func (l *loop) endPassedCut(lsn checkpoint.LSN) error {
	c := l.pos.Cut
	if c.IsZero() || lsn <= c.CommitLSN {
		return nil
	}
	txn := &replication.Transaction{CommitLSN: c.CommitLSN, EndLSN: c.CommitLSN + 1, CommitTime: l.pos.CommitTime}
	return l.endTxn(txn, c.Changes)
}

// historyChecked starts confirming once the resent WAL is verified.
func (l *loop) historyChecked(done bool, err error) error {
	if done && err == nil {
		l.history = nil
		l.confirm()
	}
	return err
}

// reached records that the stream has sent everything that ends at or before lsn.
func (l *loop) reached(lsn checkpoint.LSN) {
	l.received = max(l.received, lsn)
	l.tables.Reached(l.received)
}

func (l *loop) handleChange(ctx context.Context, c *replication.Change) error {
	if l.history != nil {
		if err := l.history.changes(c); err != nil {
			return err
		}
	}
	resent := c.Txn != nil && (l.txn.cursor.Locate(c) || l.txn.skipAll)
	verdict, err := l.tables.Change(ctx, c, l.now)
	if err != nil {
		return err
	}
	l.router.Observe(c)
	l.inserts.Observe(c)
	moved := l.router.Moved(c) // an outbox row that moves to another partition is not a new event
	switch {
	case c.Txn == nil:
		if l.pos.HasMessage(c.LSN) {
			return nil
		}
		if err := l.endPassedCut(c.LSN); err != nil {
			return err
		}
	case resent: // delivered and counted before the restart
		if moved || verdict == snapshot.Unsent {
			return nil
		}
		return l.marks.Resent(c, l.progress())
	}
	switch {
	case moved && !l.tables.Unfinished(c.Relation.OID):
		// While the backlog is being read, a moved row may be in no chunk. Then this is its only event, and is sent.
		l.router.Exclude(c, l.current)
	case verdict == snapshot.Emit:
		_, err = l.RouteChange(ctx, c)
	case verdict == snapshot.Hold:
		err = l.hold(ctx, c)
	default:
		l.router.Invalidate(c.Relation.OID)
	}
	if err != nil {
		return err
	}
	l.tables.RecordIfDropped(c, l.current)
	if c.Txn == nil {
		// The position moves exactly to the end of the message's record. One byte more would skip a transaction whose
		// commit record starts there.
		l.pos.LSN = c.LSN
		l.advance(false)
		return nil
	}
	l.enforceLimits()
	return nil
}

// enforceLimits keeps the current batch within its limits while a source transaction is open. Complete transactions
// are delivered first, to make room. A transaction that exceeds the limits alone is cut, and a restart continues after
// its last delivered change.
func (l *loop) enforceLimits() {
	if !l.current.Full() && !l.marks.BatchFull() {
		return
	}
	l.stalled = l.current.Moved()
	if l.stalled || !l.txn.cursor.MayCut() {
		return
	}
	if l.pos.Cut.IsZero() {
		if err := l.tables.CheckCut(); err != nil {
			l.stop.cause = err
			l.stopReading()
			return
		}
	}
	l.stalled, l.pos = true, l.txn.cursor.Cut(l.pos)
	if l.notices != nil {
		l.notices.Cut()
	}
	l.advance(false)
}

// AcceptsRows implements capture.Output. Snapshot rows wait while too many earlier ones are unmarked.
func (l *loop) AcceptsRows() bool { return l.marks.CanRead() }

// RouteChange routes a change or a snapshot row into the current batch. It implements capture.Output.
func (l *loop) RouteChange(ctx context.Context, c *replication.Change) (routed bool, err error) {
	if c.Read != nil {
		// The position can be too high: a transaction that commits after it may have changed this row before it.
		c.LSN = min(c.Read.CommitLSN, max(l.restartLSN, 2)-1)
	}
	records := l.current.Records()
	if err := l.route(ctx, c, l.current); err != nil {
		return false, l.tables.SetAside(ctx, c.Relation, err)
	}
	// The checkpoint lists an outbox row that where leaves out, like a dead letter. So a restart does not mark it,
	// even if where has changed by then.
	noEvent := l.current.Records() == records || l.current.LastIsDeadLetter()
	outcome := l.router
	if !noEvent {
		l.tables.PartialRows.Sent(c, outcome.LostValue(), l.router.RecordKey)
	} else if outcome.LostValue() {
		l.tables.PartialRows.Add(c, l.router.RecordKey)
	}
	if !noEvent && outcome.LeavesRowIncomplete(c) {
		if err := l.tables.CompleteRow(ctx, c, l.now); err != nil {
			return true, err
		}
	}
	if !noEvent && outcome.CompletedRow() {
		l.tables.RowCompleted(c)
	}
	return true, l.marks.Routed(c, noEvent, l.progress())
}

// hold routes a change that must be delivered after its table's snapshot rows.
func (l *loop) hold(ctx context.Context, c *replication.Change) error {
	b, err := l.tables.Rows.HeldBatch(c.Relation.OID)
	if err == nil {
		l.router.Hold(c, b)
		err = l.route(ctx, c, b)
	}
	if err != nil {
		return l.tables.SetAside(ctx, c.Relation, err)
	}
	if l.router.LostValue() {
		l.tables.PartialRows.Add(c, l.router.RecordKey)
	}
	return nil
}

// route appends a change's records to b. It first looks up or creates topics that are not known yet.
func (l *loop) route(ctx context.Context, c *replication.Change, b *router.Batch) error {
	if fate, err := l.inserts.Decide(ctx, c); err != nil {
		return err
	} else if fate != outbox.Sent {
		if fate == outbox.SkippedMark {
			l.tables.PartialRows.SkippedInsert(c)
		}
		l.router.Exclude(c, b)
		return nil
	}
	if err := l.router.FillToast(c); err != nil {
		return err
	}
	for {
		if l.current.Records() == 0 {
			l.firstRecordAt = time.Now()
		}
		records := b.Records()
		var err error
		if l.notices == nil {
			err = l.router.Route(c, b)
		} else {
			err = l.notices.Route(c, b, l.current)
		}
		if err == nil && c.Relation != nil {
			l.reportRouted(c, b, b.Records() > records)
		}
		missing, ok := errors.AsType[*router.MissingTopicError](err)
		if !ok {
			return err
		}
		if err := l.ensureTopic(ctx, missing.Topic, c); err != nil {
			if l.router.RejectTopic(c, missing.Topic, err) {
				continue // it becomes a dead letter, or waits
			}
			return &survey.TopicError{Err: err}
		}
	}
}

// reportRouted tells the Coordinator what has become of a row. appended means that it has the last record of b.
func (l *loop) reportRouted(c *replication.Change, b *router.Batch, appended bool) {
	if appended && !b.LastIsDeadLetter() {
		l.tables.Sent(c)
		return
	}
	if c.Read == nil {
		l.tables.NotSent(c)
	}
	if appended {
		l.tables.DeadLettered(c, l.router.RecordKey)
	}
}

// ensureTopic looks up or creates a topic. The stop signal must not discard the current batch, so it cancels the call
// only after stop-timeout, like a delivery.
func (l *loop) ensureTopic(ctx context.Context, topic string, c *replication.Change) error {
	callCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	release := context.AfterFunc(ctx, func() {
		_ = connect.Sleep(callCtx, l.stopTimeout) // ends early when the call has returned
		cancel()
	})
	defer release()
	l.awaitsTopic.Store(true)
	defer l.awaitsTopic.Store(false)
	if l.inFlight == nil || len(l.outcomes) > 0 { // this wait stalls delivery too
		l.observer.setDelivering(time.Now())
		defer l.observer.setDelivering(time.Time{})
	}
	err := l.topics.EnsureTopic(callCtx, topic, c)
	if err != nil && callCtx.Err() != nil {
		// Not wrapped: the caller would mistake the cancellation for a clean stop.
		return onKafka(fmt.Errorf("stop: cannot create or access topic %s within stop-timeout (%s): %s",
			topic, l.stopTimeout, err.Error()))
	}
	return err
}
