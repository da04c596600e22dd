package replay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/pastwal"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// loop routes events into one batch while the previous batch is delivered. All input already exists, so a batch is
// delivered only when it is full, or at the end.
type loop struct {
	s        *session
	filling  *router.Batch
	spare    *router.Batch
	inFlight *router.Batch
	work     chan delivery
	done     chan error

	pos         checkpoint.Position // after everything appended
	base        checkpoint.Checkpoint
	inRange     bool // the open source transaction is in the range, and not delivered
	cursor      replication.CutCursor
	reports     connect.LogLimiter
	ended       bool
	interrupted bool // the stream has ended early, and another must continue at pos
}

type delivery struct {
	batch *router.Batch
	cp    checkpoint.Checkpoint
}

func newLoop(s *session, cp checkpoint.Checkpoint) *loop {
	return &loop{
		s: s, filling: router.NewBatch(s.o.Limits), spare: router.NewBatch(s.o.Limits),
		work: make(chan delivery), done: make(chan error, 1), pos: cp.Position, base: cp,
		reports: connect.LogLimiter{Interval: 200 * time.Millisecond},
	}
}

// run delivers the batches that fill passes to deliver.
func (l *loop) run(ctx context.Context, fill func(context.Context) error) error {
	finished := make(chan struct{})
	go func() {
		defer close(finished)
		for d := range l.work {
			l.done <- l.s.producer.Deliver(ctx, d.batch, &d.cp)
		}
	}()
	err := fill(ctx)
	close(l.work)
	<-finished
	if err == nil && !l.s.o.DryRun {
		settling, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		_ = l.s.producer.WaitVisible(settling) // the batch is committed; only its visibility may be late
	}
	return err
}

func (l *loop) stream(ctx context.Context) error {
	for !l.ended && l.s.to > l.pos.LSN {
		ev, err := l.s.stream.Next(ctx)
		if errors.Is(err, pastwal.ErrPassEnded) {
			if _, open := l.s.stream.Txn(); open && l.inRange && l.cursor.Changes() > 0 {
				l.advanceToTail() // these changes are counted already, so the next stream must skip them
			}
			l.interrupted = true
			break
		}
		if err != nil {
			return fmt.Errorf("read the WAL again: %w", err)
		}
		if err := l.handleEvent(ctx, ev); err != nil {
			return err
		}
		for l.filling.Full() && (l.filling.Moved() || l.cursor.MayCut()) {
			l.cut()
			if err := l.deliver(ctx); err != nil {
				return err
			}
		}
	}
	return l.flush(ctx)
}

// flush delivers the last batch, and waits for it.
func (l *loop) flush(ctx context.Context) error {
	if l.filling.Moved() {
		if err := l.deliver(ctx); err != nil {
			return err
		}
	}
	return l.await(ctx)
}

func (l *loop) handleEvent(ctx context.Context, ev *replication.Event) error {
	switch ev.Kind {
	case replication.KindBegin:
		if ev.Txn.CommitLSN >= l.s.to {
			l.ended = true
			return nil
		}
		if err := l.awaitStandby(ctx, ev.Txn.XID); err != nil {
			return err
		}
		l.inRange = !l.pos.HasTransaction(ev.Txn.CommitLSN)
		l.cursor = replication.NewCutCursor(ev.Txn, l.pos)
	case replication.KindChange:
		return l.change(ctx, ev.Change)
	case replication.KindCommit:
		if ev.Txn.EndLSN <= max(l.pos.LSN, l.pos.Cut.CommitLSN) {
			return nil // it ended at or before the start
		}
		if l.cursor.Commit(ev.Txn) != nil {
			return &checkpoint.Refusal{
				What:   fmt.Sprintf("the replay stopped at %s, but the server sends fewer changes of that transaction", l.pos),
				Risk:   "it is not known which of them were replayed",
				Remedy: "start a new replay",
			}
		}
		l.pos = checkpoint.Position{LSN: ev.Txn.EndLSN, CommitLSN: ev.Txn.CommitLSN, CommitTime: ev.Txn.CommitTime}
		l.filling.Advance(l.pos, l.inRange)
		selected := len(l.s.o.Tables) == 0 || l.s.counts.endsWith(ev.Txn.CommitLSN)
		if l.inRange && selected {
			l.s.report.Transactions++
		}
		l.reportProgress()
	case replication.KindProgress:
		if ev.LSN >= l.s.to {
			l.ended = true
		}
	}
	return nil
}

// awaitStandby waits until queries see a transaction, if commits wait for a synchronous standby (invariant 13).
func (l *loop) awaitStandby(ctx context.Context, xid checkpoint.XID) error {
	var warnings *connect.LogLimiter
	for {
		now := time.Now()
		if err := l.s.standbys.Poll(ctx, l.s.to, now); err != nil {
			return err
		}
		until, err := l.s.standbys.Hold(ctx, xid, now)
		if until.IsZero() || err != nil {
			return err
		}
		if warnings == nil {
			warnings = &connect.LogLimiter{Interval: connector.WaitRepeat}
			warnings.Allow(now) // most waits take a millisecond
		} else if warnings.Allow(now) {
			l.s.o.Logger.Warn().Uint64("xid", uint64(xid)).Msg(logmsg.StandbyWaits)
		}
		if err := connect.Sleep(ctx, time.Until(until)); err != nil {
			return err
		}
	}
}

func (l *loop) change(ctx context.Context, c *replication.Change) error {
	if c.Txn == nil {
		switch {
		case c.LSN > l.s.to:
			l.ended = true
			return nil
		case l.pos.HasMessage(c.LSN):
			return nil
		}
		if err := l.s.route(ctx, c, l.filling); err != nil {
			return err
		}
		// If a transaction is still cut, this walsender has left it out.
		l.pos.LSN, l.pos.Cut, l.pos.CutAt = c.LSN, checkpoint.Cut{}, checkpoint.Place{}
		l.filling.Advance(l.pos, false)
		return nil
	}
	resent := l.cursor.Locate(c)
	l.s.router.Observe(c)
	moved := l.s.router.Moved(c)
	if !l.inRange || resent {
		return nil
	}
	if moved {
		l.s.router.Exclude(c, l.filling)
		return nil
	}
	return l.s.route(ctx, c, l.filling)
}

// cut ends the current batch inside a source transaction that is larger than a batch.
func (l *loop) cut() {
	if !l.filling.Moved() {
		l.advanceToTail()
	}
}

// advanceToTail moves the position past the changes of the open source transaction that are routed so far.
func (l *loop) advanceToTail() {
	l.pos = l.cursor.Cut(l.pos)
	l.filling.Advance(l.pos, false)
}

// deliver waits for the previous batch and starts delivering the current one.
func (l *loop) deliver(ctx context.Context) error {
	if l.s.o.DryRun {
		l.filling.MoveTail(l.spare)
		l.filling.Reset()
		l.filling, l.spare = l.spare, l.filling
		return nil
	}
	if err := l.await(ctx); err != nil {
		return err
	}
	b := l.filling
	b.MoveTail(l.spare)
	l.filling, l.spare, l.inFlight = l.spare, nil, b
	l.base.RecordVersion = max(l.base.RecordVersion, b.Version())
	l.work <- delivery{b, checkpoint.Checkpoint{
		Position: b.Position(), Source: l.base.Source, Replay: l.base.Replay, RecordVersion: l.base.RecordVersion,
	}}
	return nil
}

// await waits for the batch in flight and confirms it to the temporary slot.
func (l *loop) await(ctx context.Context) error {
	if l.inFlight == nil {
		return nil
	}
	select {
	case err := <-l.done:
		if err != nil {
			return err
		}
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	// Invariant 1 (durable before confirmed). The anchor slot relies on this position: it does not pass a running
	// replay.
	if l.s.stream != nil { // the rows of an outbox have none
		lsn := min(l.inFlight.Position().LSN, l.s.standbys.Limit())
		l.s.stream.Confirm(lsn)
		l.s.standbys.Confirmed(lsn, time.Now())
	}
	l.inFlight.Reset()
	l.spare, l.inFlight = l.inFlight, nil
	return nil
}

// reportProgress calls Options.Progress at a limited rate.
func (l *loop) reportProgress() {
	if l.s.o.Progress == nil || !l.reports.Allow(time.Now()) {
		return
	}
	l.s.o.Progress(Progress{At: l.pos.LSN, From: l.s.from, To: l.s.to, Records: l.s.counts.total})
}
