package polling

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/replication"
)

// retryEventAfter is how long a session polls the other tables while an event waits. The next session looks up the
// topics again.
const retryEventAfter = 5 * time.Second

// errTopicDenied ends a session whose batch Kafka has rejected for a missing ACL. The next one finds the event.
var errTopicDenied = errors.New("not authorized to write to a topic")

// eventWait is the state of dead-letter.events: wait that outlives a session.
type eventWait struct {
	board *undelivered.WaitBoard
	acls  undelivered.ACLFinder
	shard int64              // of the board's event
	skips []undelivered.Skip // only during Skip
}

func (w *eventWait) decide(e extras.FailedEvent) error { return undelivered.SkipOrWait(e, w.skips...) }

// Skip makes the pending rows that skip covers dead letters, and returns their number. It works like any instance
// until each table is caught up or waits for another event, so it publishes the rows around them too.
func (p *Poller) Skip(ctx context.Context, skip undelivered.Skip) (deadLetters uint64, err error) {
	p.o.UntilCaughtUp, p.wait.skips, p.wait.acls.Suspected = true, []undelivered.Skip{skip}, true
	err = p.session(ctx)
	return p.routerMetrics.DeadLetters(), errors.Join(err, context.Cause(ctx))
}

// roundUnlessWaiting is round for a table whose events may wait. Such a table is left alone until the session ends.
func (s *session) roundUnlessWaiting(ctx context.Context, t *table) (outcome, error) {
	w := &s.p.wait
	if t.waits {
		return outcome{complete: w.skips != nil}, nil
	}
	o, err := s.round(ctx, t)
	shown := w.board.Event()
	isShown := shown != nil && shown.Table == t.relation.OID
	event, waits := errors.AsType[*undelivered.WaitError](err)
	if !waits {
		if err == nil && isShown && !o.awaitedTopic && !slices.Contains(o.untried, w.shard) {
			w.board.Clear()
		}
		return o, err
	}
	if t.waits = true; s.waitingSince.IsZero() {
		s.waitingSince = time.Now()
	}
	if shown == nil || isShown {
		w.shard = s.failedShard
		w.board.Set(event, replication.WAL{}, time.Now())
	}
	return outcome{published: o.published}, nil
}

// checkWaitingEvent ends the session when the waiting events are due again. It forgets that of a dropped table.
func (s *session) checkWaitingEvent() error {
	w := &s.p.wait
	e := w.board.Event()
	if e != nil && !slices.ContainsFunc(s.tables, func(t *table) bool { return t.relation.OID == e.Table }) {
		w.board.Clear()
	}
	if w.skips != nil || s.waitingSince.IsZero() || time.Since(s.waitingSince) < retryEventAfter {
		return nil
	}
	return undelivered.ErrWaiting
}

// noteDenial prepares the next session for a missing ACL. err has ended the polling, and the result replaces it.
func (s *session) noteDenial(err error) error {
	if !s.p.o.EventsWait {
		return err
	}
	if s.p.wait.acls.SessionEnded(err); kafka.TopicDenied(err) {
		return fmt.Errorf("%w: %w", errTopicDenied, err)
	}
	return err
}
