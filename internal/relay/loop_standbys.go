package relay

import (
	"context"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// The loop's part of invariant 13. Package syncrep decides.

// mayPollStandbys reports whether the loop may wait for the server. Without standbys, the answer matters only for the
// next transaction, and a silent server must not hold up the changes that have arrived.
func (l *loop) mayPollStandbys() bool {
	return !l.stop.begun && (!l.txn.open || l.standbys.Synchronous())
}

// pollStandbys lets the Gate query the server, and confirms what that allows.
func (l *loop) pollStandbys(ctx context.Context) error {
	if !l.mayPollStandbys() {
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
	if err := l.pollStandbys(ctx); err != nil { // on a busy stream, no round may begin between transactions
		return time.Time{}, err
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

const (
	// limitPauseTime covers the two polls that the Gate needs, and the usual transactions.
	limitPauseTime = 5 * time.Second
	// limitPauseGap separates two pauses, if a long transaction has outlasted the first.
	limitPauseGap = time.Minute
)

// limitPause stops the stream until the Gate's limit has reached it. A publication that is newer than the slot needs a
// slot that is confirmed up to the last delivery, and on a busy server the limit always follows at a distance.
type limitPause struct {
	until     time.Time // zero unless the stream pauses
	notBefore time.Time
	failedAt  checkpoint.LSN // the limit at the end of the last pause
}

// pauseForPublication begins a pause, if only the limit keeps the next session from subscribing to a publication.
func (l *loop) pauseForPublication() {
	p := &l.limitPause
	reachable := min(l.neededFrom(), l.received) // the limit cannot pass what the server has yet to resend
	if !p.until.IsZero() || !l.subscribed.canExtend(l.template.Publications, reachable) {
		return
	}
	sameTransaction := !p.notBefore.IsZero() && l.standbys.Limit() == p.failedAt
	if now := time.Now(); !sameTransaction && !now.Before(p.notBefore) {
		p.until = now.Add(limitPauseTime)
	}
}

// awaitLimit returns the end of the pause, or zero if the stream may be read. If the pause succeeds, checkRestart ends
// the session.
func (l *loop) awaitLimit() (until time.Time) {
	p := &l.limitPause
	if p.until.IsZero() || l.now.Before(p.until) {
		return p.until
	}
	*p = limitPause{notBefore: l.now.Add(limitPauseGap), failedAt: l.standbys.Limit()}
	l.log.Warn().Stringer("confirmed", l.confirmable()).
		Str("hint", "look for the oldest backend_xid in pg_stat_activity, and in pg_prepared_xacts").
		Msg("cannot use the new publication yet; with synchronous standbys, it waits for open transactions in all databases")
	return time.Time{}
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
