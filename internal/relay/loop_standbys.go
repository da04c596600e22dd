package relay

import (
	"context"
	"time"

	"github.com/walrelay/walrelay/replication"
)

// The loop's part of invariant 13. Package syncrep decides.

// pollStandbys lets the Gate query the server, and confirms what that allows.
func (l *loop) pollStandbys(ctx context.Context) error {
	if l.stop.begun {
		return nil
	}
	before := l.standbys.Limit()
	if err := l.standbys.Poll(ctx, l.received, l.now); err != nil && ctx.Err() == nil { // a stop may cancel it
		return err
	}
	if l.standbys.Limit() == before {
		return nil
	}
	l.confirm()
	return l.checkRestart()
}

// awaitStandby postpones the BEGIN of a transaction that may still wait for a synchronous standby. It returns when to
// check again, or zero if the event can be handled.
func (l *loop) awaitStandby(ctx context.Context, ev *replication.Event) (until time.Time, err error) {
	if ev.Kind != replication.KindBegin || l.pos.HasTransaction(ev.Txn.CommitLSN) {
		return time.Time{}, nil
	}
	until, err = l.standbys.Hold(ctx, ev.Txn.XID, l.now)
	if !until.IsZero() {
		l.observer.addStandbyWait(ev.Txn.XID, l.now)
		l.txn.postponed = ev
	}
	if ctx.Err() != nil { // the stop has cancelled the query, and drops the transaction
		return until, nil
	}
	return until, err
}

// confirmLast confirms as much as the standbys allow, before the stream is closed.
func (l *loop) confirmLast(ctx context.Context) {
	before := l.standbys.Limit()
	if err := l.standbys.Finish(ctx, l.received); err != nil {
		l.log.Debug().Err(err).Msg("the last delivered changes are not confirmed; the next start skips them")
	}
	if l.standbys.Limit() != before {
		l.confirm()
	}
}
