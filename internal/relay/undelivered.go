package relay

import (
	"context"
	"sync"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// newSender returns the session's Sender of undelivered events. stop ends its search, and waits for it.
func (s *session) newSender(
	ctx context.Context, cp checkpoint.Checkpoint, to inbox,
) (sender *undelivered.Sender, stop func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	var searches sync.WaitGroup
	onLoop := func(call func()) { to.send(ctx, update{call: call}) }
	sender, err = undelivered.NewSender(cp, undelivered.SenderOptions{
		Options: s.o.Router, Router: s.router, Search: s.o.SearchLetters, Board: s.status.deadEvents, Logger: s.log,
		Go: func(search func(context.Context, func(func()))) { searches.Go(func() { search(ctx, onLoop) }) },
	})
	return sender, func() { cancel(); searches.Wait() }, err
}

// withoutOrders passes the requests for undelivered events to late. It is for the start, before the loop does that.
func withoutOrders(load capture.RequestLoader, late *undelivered.Sender) capture.RequestLoader {
	return func(ctx context.Context, from int64) (snapshot.RequestBatch, error) {
		b, err := load(ctx, from)
		b.Requests = late.Accept(b.Requests)
		return b, err
	}
}

// emitLateEvents adds undelivered events and their receipts to the current batch, between source transactions.
func (l *loop) emitLateEvents(ctx context.Context) error {
	for l.late.HasEvent() && l.history == nil && l.betweenTxns() && l.accepting() && l.AcceptsRows() {
		route := func(c *replication.Change) error { return l.routeLateEvent(ctx, c) }
		mark := func(c *replication.Change) error { return l.marks.Routed(c, false, l.progress()) }
		if err := l.late.Emit(l.current, l.pos.CommitLSN, route, mark); err != nil {
			return err
		}
		l.advance(false)
	}
	return nil
}

// routeLateEvent returns a refusal only if the batch is unchanged.
func (l *loop) routeLateEvent(ctx context.Context, c *replication.Change) error {
	if c.Relation != nil && l.tables.Unfinished(c.Relation.OID) {
		return undelivered.ErrBeingRead
	}
	if err := l.route(ctx, c, l.current); err != nil {
		return err
	}
	err := l.marks.Routed(c, false, l.progress())
	if err != nil {
		l.current.DropTail()
	}
	return err
}

// storedUndelivered returns the warnings about the undelivered events of a connector that is not running.
func storedUndelivered(cp checkpoint.Checkpoint) []problem.Problem {
	ledger, err := undelivered.LedgerOf(cp)
	if err != nil {
		return problem.Warnings(problem.Undelivered, err.Error())
	}
	return ledger.Problems()
}
