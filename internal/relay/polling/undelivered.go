package polling

import (
	"context"
	"errors"
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// letterMemory sizes the fetches of dead letters and events.
const letterMemory = 64 << 20

// watchLetters counts the undelivered events for the status, until ctx ends.
func (p *Poller) watchLetters(ctx context.Context) {
	if p.o.UntilCaughtUp {
		return
	}
	k, err := p.o.LazyKafka()
	if err != nil {
		p.o.Logger.Warn().Err(err).Msg("cannot count the undelivered events")
		return
	}
	defer k.Close()
	letters := undelivered.Letters{Reader: fold.NewReader(k.Client, letterMemory), Options: p.o.Router}
	letters.Watch(ctx, p.deadEvents, p.o.Logger)
}

// Settle sends or dismisses the undelivered events of an outbox, beside any running instances. why is the reason for
// the first event that could not be sent.
func (p *Poller) Settle(ctx context.Context, outbox string, o undelivered.Order) (why string, err error) {
	// The lock has its own connection, so that its transaction locks no table.
	lock, err := p.o.Connect(ctx)
	if err != nil {
		return "", err
	}
	defer func() { _ = postgres.Close(context.WithoutCancel(ctx), lock) }() // the server releases the lock
	if err := lock.PgConn().Exec(ctx, `BEGIN; SET LOCAL idle_in_transaction_session_timeout = 0;
SELECT pg_catalog.pg_advisory_xact_lock(pg_catalog.hashtextextended('walrelay undelivered', 0))`).Close(); err != nil {
		return "", fmt.Errorf("wait for other commands that send undelivered events: %w", err)
	}
	s := &session{p: p, log: p.o.Logger, topicErrors: map[string]error{}}
	defer s.close(ctx)
	if err := s.open(ctx); err != nil {
		return "", err
	}
	finder := undelivered.Finder{
		Letters: undelivered.Letters{Reader: fold.NewReader(s.admin, letterMemory), Options: p.o.Router},
		Conn:    s.conn, Router: s.router, Topics: s.catalog,
	}
	var attempt undelivered.Attempt
	err = finder.Search(ctx, outbox, o, func(page undelivered.Page) (err error) {
		for events := page.Events; len(events) > 0 && err == nil; {
			if err := lock.Ping(ctx); err != nil {
				return fmt.Errorf("keep the lock for undelivered events: %w", err)
			}
			events, err = s.settleBatch(ctx, &attempt, events)
		}
		return err
	})
	return attempt.Why, err
}

// settleBatch publishes one batch of events, and then their receipts. It returns the remaining events.
func (s *session) settleBatch(
	ctx context.Context, attempt *undelivered.Attempt, events []undelivered.Event,
) ([]undelivered.Event, error) {
	var settled []*undelivered.Event
	route := func(c *replication.Change) error { return s.routePatiently(ctx, c) }
	for ; len(events) > 0 && !s.batch.Full() && len(settled) < s.p.o.Limits.Records; events = events[1:] {
		if due, err := attempt.Route(&events[0], 0, route); err != nil {
			return nil, err
		} else if due {
			settled = append(settled, &events[0])
		}
	}
	if err := s.flush(ctx); err != nil {
		return nil, err
	}
	testhook.KillAt(testhook.Committed)
	for _, e := range settled {
		if err := e.AppendReceipt(s.router, s.batch); err != nil {
			return nil, err
		}
	}
	return events, s.flush(ctx)
}

// routePatiently is route for a caller that has locked no rows, and so can wait for a topic.
func (s *session) routePatiently(ctx context.Context, c *replication.Change) error {
	for {
		s.topicTime = 0
		err := s.route(ctx, c)
		slow, isSlow := errors.AsType[*slowTopic](err)
		if !isSlow {
			return err
		}
		s.awaitTopic(ctx, slow)
	}
}

// flush publishes the batch, and empties it.
func (s *session) flush(ctx context.Context) error {
	if s.batch.Records() == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, throttledTimeout)
	defer cancel()
	s.batch.Advance(checkpoint.Position{}, false)
	if _, err := s.publisher.Publish(ctx, s.batch); err != nil {
		return err
	}
	s.batch.Reset()
	return nil
}
