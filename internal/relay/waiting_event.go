package relay

import (
	"context"
	"errors"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lookup"
)

// decideFailedEvent returns the router's hook that makes an event wait unless it is skipped, or nil if events do not
// wait.
func (s *session) decideFailedEvent(ctx context.Context) func(extras.FailedEvent) error {
	if !s.o.EventsWait {
		return nil
	}
	return func(e extras.FailedEvent) error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookup.Timeout)
		defer cancel()
		return onKafka(s.memory.skips.Decide(ctx, s.store, e))
	}
}

// questions makes the inserts that may be copies wait for the operator.
func (s *session) questions(ctx context.Context, state outbox.CopyState) *outbox.Questions {
	return &outbox.Questions{
		Send: s.o.SendsMarked, After: s.o.After, State: state,
		Answer: func(row extras.FailedEvent) (bool, error) {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookup.Timeout)
			defer cancel()
			send, err := s.memory.skips.Answer(ctx, s.store, row)
			return send, onKafka(err)
		},
	}
}

// hasUnstoredQuestion reports whether the loop stops at a possible copy, and must store that before anybody sees it.
func (l *loop) hasUnstoredQuestion() bool {
	event, waits := errors.AsType[*undelivered.WaitError](l.stop.cause)
	return waits && undelivered.IsCopy(event.Reason) && l.tables.HasUnstoredMembers()
}

// reportWaitingEvent shows the event at which the loop has ended with err, if it has. It returns the session's result.
func (s *session) reportWaitingEvent(ctx context.Context, err error) error {
	if s.o.EventsWait {
		s.memory.acls.SessionEnded(err)
	} else {
		s.memory.acls = undelivered.ACLFinder{}
	}
	event, ok := errors.AsType[*undelivered.WaitError](err)
	if !ok {
		return err
	}
	// The session may have been too short for the monitor.
	limited, cancel := context.WithTimeout(ctx, lookup.Timeout)
	defer cancel()
	wal, walErr := replication.ReadWAL(limited, s.conn, s.o.Slot)
	if walErr == nil {
		s.status.setRetained(wal)
	} else if ctx.Err() == nil {
		s.log.Warn().Err(walErr).Msg("cannot measure the WAL that the waiting event retains")
	}
	s.status.event.Set(event, wal, time.Now())
	s.status.setPhase(connector.PhaseRetrying)
	return err
}

// waitingEvent returns the event that waits, or nil. Instances take turns at it, so only one that keeps standing by
// leaves it to the leader. b.mu must be held.
func (b *statusBoard) waitingEvent(now time.Time) *undelivered.WaitingEvent {
	if b.status.Phase == connector.PhaseStandby && now.Sub(b.status.Since) > connector.WaitRepeat {
		b.event.Clear()
	}
	return b.event.Status()
}

// retriedEvent is the event at which an earlier session has ended.
type retriedEvent struct {
	event    *undelivered.WaitError // nil if there is none, or once it has passed
	onPassed func()
	// For an existing row: the rows of its table that were sent before this session, and with the last checkpoint.
	rowsBefore, rows int64
}

func newRetriedEvent(board *undelivered.WaitBoard, cp checkpoint.Checkpoint) retriedEvent {
	r := retriedEvent{event: board.Event(), onPassed: board.Clear}
	if r.event != nil {
		r.rowsBefore = cp.Tables[r.event.Table].Rows
	}
	return r
}

func (r *retriedEvent) sending(cp *checkpoint.Checkpoint) {
	if r.event != nil {
		r.rows = max(r.rows, cp.Tables[r.event.Table].Rows)
	}
}

// checkRetriedEvent ends the wait once Kafka has what follows the event.
func (l *loop) checkRetriedEvent() {
	r := &l.retried
	if r.event == nil || errors.Is(l.stop.cause, undelivered.ErrWaiting) {
		return
	}
	passed := uint64(l.committed.LSN) > r.event.Commit
	if oid := r.event.Table; oid != 0 { // the row may have been corrected, marked or deleted
		passed = r.rows > r.rowsBefore || !l.tables.Unfinished(oid)
	}
	if passed {
		r.event = nil
		r.onPassed()
	}
}
