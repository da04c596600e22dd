package relay

import (
	"errors"

	"github.com/walrelay/walrelay/replication"
)

// errLookedAhead ends a session that has read changes without delivering them. The next one receives them again.
var errLookedAhead = errors.New("the pending rows of an outbox are sent; continuing with the stream")

// lookAhead is the state of a stream that is read while an outbox's backlog pauses its delivery. That shows which of
// the table's rows the stream has too. The position stays where it is, so nothing of this is confirmed.
type lookAhead struct {
	skipped  bool               // a transaction or a message was read, so this stream can deliver no more
	progress *replication.Event // the last keepalive, which counts if nothing was skipped
	starved  bool               // the stream had no event when one was last needed
}

// awaitBacklog reports whether the stream must wait for the backlog of an outbox, and looks ahead as far as that needs.
// Call it between source transactions. paused is the result of Emitter.Paused.
func (l *loop) awaitBacklog(paused bool) (bool, error) {
	a := &l.ahead
	switch {
	case paused && l.tables.HoldsStream():
		return true, l.lookAhead()
	case a.skipped && l.tables.HasUnstoredProgress():
		return true, nil
	case a.skipped:
		return true, errLookedAhead
	case a.progress != nil:
		l.txn.postponed, a.progress = a.progress, nil
	}
	return false, nil
}

func (l *loop) lookAhead() error {
	a := &l.ahead
	a.starved = false
	for n := 0; n < eventsPerTxn && l.tables.NeedsLookAhead(); n++ {
		ev, err := l.nextEvent()
		if ev == nil || err != nil {
			a.starved = true
			return err
		}
		a.skipped = a.skipped || ev.Kind != replication.KindProgress
		switch ev.Kind {
		case replication.KindProgress:
			a.progress = new(*ev)
			l.tables.ReachedAhead(ev.LSN)
		case replication.KindCommit:
			l.tables.ReachedAhead(ev.Txn.EndLSN)
		case replication.KindChange:
			if err := l.tables.ChangeAhead(ev.Change); err != nil {
				return err
			}
		}
	}
	return nil
}

// canLookAhead reports whether another round would look further ahead.
func (l *loop) canLookAhead() bool { return !l.ahead.starved && l.tables.NeedsLookAhead() }

// followsBacklog reports whether a transaction must wait for the backlog of an outbox. The stream is not paused while
// it resends, and only this BEGIN may show that it has resent everything.
func (l *loop) followsBacklog(txn *replication.Transaction) bool {
	return l.betweenTxns() && l.tables.HoldsStream() && !l.pos.HasTransaction(txn.CommitLSN)
}
