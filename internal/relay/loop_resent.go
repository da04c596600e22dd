package relay

import (
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/replication"
)

// A restart of PostgreSQL takes the slot back to where it was last saved, and the walsender decodes delivered WAL again.
// On PostgreSQL 14 it learns from that WAL which tables are partitions, and misses their ATTACH or DETACH once more.
// No catalog poll would notice, because the checkpoint has those partitions already. So the loop takes nothing new from
// such a walsender: it moves the slot past the resent WAL, and asks for another.

const (
	// resentWait limits the wait for what holds the slot back: the marks of resent outbox rows, and unfinished reads.
	resentWait = 10 * time.Second
	// resentCheckEvery separates the checkpoints of that wait. Reads release the slot only with a checkpoint.
	resentCheckEvery = 200 * time.Millisecond
)

// staleResend is the state of that replacement.
type staleResend struct {
	end       checkpoint.LSN // of the resent WAL; 0 if the walsender may stay
	cut       checkpoint.LSN // the commit of a transaction that is delivered in part; only its BEGIN rules out a restore
	deadline  time.Time      // zero until the stream has reached end
	nextCheck time.Time

	wantsCheckpoint bool
	// renewAt is end, if the stream has had to continue with this walsender. It is replaced when the slot is there.
	renewAt checkpoint.LSN
}

func newStaleResend(config loopConfig, cp checkpoint.Checkpoint) staleResend {
	if config.skipsAttached && len(cp.Trees) > 0 && config.slotLSN < cp.Position.LSN {
		return staleResend{end: cp.Position.LSN, cut: cp.Position.Cut.CommitLSN}
	}
	return staleResend{}
}

// isOverAt reports whether all resent WAL precedes an event.
func (r staleResend) isOverAt(ev *replication.Event) bool {
	switch {
	case r.end == 0:
		return false
	case ev.Kind == replication.KindBegin:
		return ev.Txn.CommitLSN >= r.end
	case ev.Kind == replication.KindProgress:
		return ev.LSN >= r.end && ev.LSN > r.cut
	}
	return ev.Kind == replication.KindChange && ev.Change.Txn == nil && ev.Change.LSN > r.end
}

// isRenewalDue reports whether a walsender that had to stay can be replaced at the confirmed LSN.
func (r staleResend) isRenewalDue(confirmed checkpoint.LSN) bool {
	return r.renewAt > 0 && confirmed >= r.renewAt
}

// endStaleResend returns capture.ErrRenewWalsender if another walsender would start later than this one. wait means
// that it must be called again, at the latest at nextCheck, before the stream continues.
func (l *loop) endStaleResend(next *replication.Event) (wait bool, err error) {
	r := &l.staleResend
	if r.deadline.IsZero() {
		r.deadline = l.now.Add(resentWait)
		if l.history != nil {
			if err := l.historyChecked(l.history.reached(r.end)); err != nil {
				return false, err
			}
		}
		if l.history != nil && next.Kind == replication.KindBegin { // the last delivered transaction is cut
			if err := l.historyChecked(l.history.begins(next.Txn)); err != nil {
				return false, err
			}
		}
		l.reached(r.end)
	}
	if l.confirmable() < r.end && l.now.Before(r.deadline) {
		if !l.now.Before(r.nextCheck) {
			r.nextCheck, r.wantsCheckpoint = l.now.Add(resentCheckEvery), l.tables.Confirmable() < r.end
		}
		return true, nil
	}
	end := r.end
	r.end = 0
	if l.history != nil || l.confirmable() <= l.slotLSN {
		r.renewAt = end
		l.log.Warn().Stringer("resent_from", l.slotLSN).Stringer("resent_to", end).
			Str("hint", "if a partition was attached or detached in that WAL, run this for its table after the next "+
				"reconnect: walrelay verify -c FILE --repair --table TABLE").
			Msg("cannot replace the walsender yet; PostgreSQL 14 may miss an ATTACH or DETACH in the WAL that it has resent")
		return false, nil
	}
	l.confirm()
	return false, capture.ErrRenewWalsender
}
