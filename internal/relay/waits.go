package relay

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/pastwal"
)

// warningGap without a warning means that the walsender no longer waits. While it does, each status update wakes it,
// and it warns again.
const warningGap = 5 * time.Second

// serverWarning is a series of warnings from the walsender.
type serverWarning struct {
	text        string
	first, last time.Time
}

// addServerWarning records a notice of the streaming connection, such as one about synchronized_standby_slots.
func (b *statusBoard) addServerWarning(text string, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	// A standby logs in for each attempt to take the slot. A warning then, as about an expiring password, is no stall.
	if b.stream.Load() == nil {
		return
	}
	w := &b.serverWarning
	if now.Sub(w.last) > warningGap {
		w.first = now
	}
	w.text, w.last = text, now
}

// standbyWait is the series of checks that have found a transaction invisible. It ends after standbyGap without one.
type standbyWait struct {
	xid         checkpoint.XID
	first, last time.Time
}

const standbyGap = time.Second

func (b *statusBoard) addStandbyWait(xid checkpoint.XID, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.standbyWait.xid != xid {
		b.standbyWait = standbyWait{xid: xid, first: now}
	}
	b.standbyWait.last = now
}

// starting reports whether p is a step towards streaming. Slot creation is left out: it reports what it waits for.
func starting(p connector.Phase) bool {
	return p == connector.PhaseConnecting || p == connector.PhaseFencing || p == connector.PhaseLoading || p == connector.PhaseRetrying
}

// backlogRead records that a session has ended as planned after a backlog. The instance keeps its role while it moves
// the slot's restart_lsn and starts the next session, unless that fails or takes too long.
func (b *statusBoard) backlogRead(now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.resumeBy = now.Add(pastwal.MoveTimeout + connector.WaitRepeat)
}

// readinessPhase returns the phase that decides about the instance's role.
func (b *statusBoard) readinessPhase(now time.Time) connector.Phase {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.Before(b.resumeBy) {
		return connector.PhaseStreaming
	}
	return b.status.Phase
}

// currentWait is the one place that decides whether the connector is stalled, and why. b.mu must be held.
func (b *statusBoard) currentWait(now time.Time) connector.Wait {
	if w, ok := b.stall.Wait(now, "confirmed", b.kafka.Cause); ok {
		return w
	}
	if s := b.serverWarning; now.Sub(s.last) <= warningGap && s.last.Sub(s.first) >= connector.StallAfter {
		return connector.Wait{
			Code: problem.Waiting, Message: logmsg.SourceWarns, Since: s.first, Cause: s.text,
			Problem: connector.WithCause("PostgreSQL keeps warning on the stream", s.text),
		}
	}
	if s := b.standbyWait; now.Sub(s.last) <= standbyGap && s.last.Sub(s.first) >= connector.StallAfter {
		cause := fmt.Sprintf("the commit of transaction %d waits for a synchronous standby, and a failover could undo "+
			"it; check that the servers in synchronous_standby_names are running", s.xid)
		return connector.Wait{
			Code: problem.Waiting, Message: logmsg.StandbyWaits, Since: s.first, Cause: cause,
			Problem: connector.WithCause("nothing is delivered for "+now.Sub(s.first).Round(time.Second).String(), cause),
		}
	}
	if e := b.waitingEvent(now); e != nil && len(b.failure) == 0 {
		return e.Wait()
	}
	p, took := b.status.Phase, now.Sub(b.startingSince)
	if !starting(p) || took < connector.WaitRepeat || now.Before(b.resumeBy) {
		return connector.Wait{}
	}
	w := connector.Wait{Code: problem.Waiting, Message: logmsg.StartWaits, Since: b.startingSince}
	if len(b.failure) > 0 && (p == connector.PhaseRetrying || p == connector.PhaseConnecting) { // why the last session ended
		w.Code, w.Cause = b.failure[0].Code, b.failure[0].String()
		return w
	}
	w.Cause = cmp.Or(strings.Join(b.status.WaitingFor, ", "), b.kafka.Cause(now.Add(-connector.WaitRepeat)))
	if p == connector.PhaseFencing {
		w.Cause = connector.WithCause("Kafka must first end the previous transaction, "+
			"which needs its coordinator and the leaders of its partitions", w.Cause)
	}
	w.Problem = connector.WithCause(fmt.Sprintf("not streaming for %s, in phase %s", took.Round(time.Second), p), w.Cause)
	return w
}

func (b *statusBoard) waitLog(log zerolog.Logger) *connector.WaitLog {
	return &connector.WaitLog{Logger: log, Current: func(now time.Time) (connector.Wait, connector.Phase, uint64) {
		b.mu.Lock()
		defer b.mu.Unlock()
		return b.currentWait(now), b.status.Phase, b.deliveries
	}}
}
