package survey

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/registry"
	"github.com/walrelay/walrelay/router/schema"
)

// ErrHeld ends a session instead of setting a table aside. The table's changes stay in the WAL, and the next session
// tries again.
var ErrHeld = errors.New("the stream waits for a table")

// holdGap ends a hold whose problem has not been seen for this long. Sessions retry much more often.
const holdGap = time.Minute

// hold is one wait for a table.
type hold struct {
	since, seen time.Time // the first and the last report
	// walEnd is the end of WAL at the first catalog poll after the last report, or 0.
	walEnd checkpoint.LSN
	// over means that the stream waits no longer, because the time is up or the slot is in danger.
	over bool
}

func (w hold) isWaiting(now time.Time) bool { return !w.over && now.Sub(w.seen) < holdGap }

// holds are the waits in progress, by OID.
type holds map[uint32]hold

// wait reports a table's problem. It returns ErrHeld while the stream must wait for the table.
func (h holds) wait(a SetAside, limit time.Duration, now time.Time) error {
	if !a.passing || !a.intact {
		return nil
	}
	w := hold{since: now, seen: now}
	if last, ok := h[a.oid]; ok && now.Sub(last.seen) < holdGap {
		w.since, w.over = last.since, last.over
	}
	until := w.since.Add(limit)
	w.over = w.over || !now.Before(until)
	if h[a.oid] = w; w.over {
		return nil
	}
	// The cause is not wrapped, because a refusal would end the run.
	return advise.Wrap(fmt.Errorf("%w: %s: %s", ErrHeld, a.Table, a.Reason), a.markedRemedy(),
		"nothing is lost until "+until.Format(time.RFC3339)+", when source.hold ends and the table is set aside, "+
			"or until the slot nears max_slot_wal_keep_size")
}

// Held returns the number of tables that the stream waits for.
func (r *SetAsideList) Held() (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, w := range r.holds {
		if w.isWaiting(time.Now()) {
			n++
		}
	}
	return n
}

// BlockedTopics returns the refusal for each topic that a captured table cannot use. Such a table has lost nothing, so it
// stays captured. Only a record for the topic makes the stream wait.
func (r *SetAsideList) BlockedTopics() map[string]error {
	r.mu.Lock()
	defer r.mu.Unlock()
	topics := map[string]error{}
	for _, a := range r.blocked {
		topics[a.topic] = a.refusal
	}
	return topics
}

// BlockedWarnings returns a warning for each table of BlockedTopics. During a wait it is a problem, so that no retry
// looks ready.
func (r *SetAsideList) BlockedWarnings() (warnings []problem.Problem) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, oid := range slices.Sorted(maps.Keys(r.blocked)) {
		a := r.blocked[oid]
		w := problem.Refused.About(a.Table, "a change of "+a.Table+" makes the whole stream wait: "+a.Reason)
		w.Remedy, w.Warning = a.Remedy, !r.holds[oid].isWaiting(time.Now())
		w.Message = problem.Message{Steps: problem.Steps(a.markedRemedy()), Runbook: "walrelaytableheld"}
		warnings = append(warnings, w)
	}
	return warnings
}

// ProtectSlot ends all waits if the slot retains three quarters of its limit. A lost slot would cost the changes of
// every table, and events. The last quarter is for the WAL that is written while the stream catches up.
func (r *SetAsideList) ProtectSlot(wal replication.WAL) {
	if wal.Limit < 0 || wal.Retained < wal.Limit/4*3 {
		return
	}
	r.log.Error().Int64("retained_bytes", wal.Retained).Int64("limit_bytes", wal.Limit).
		Msg(logmsg.HoldEndsEarly)
	r.mu.Lock()
	defer r.mu.Unlock()
	for oid, w := range r.holds {
		w.over = true
		r.holds[oid] = w
	}
}

// end forgets the holds that the stream has got past, so that the next problem gets the full time again.
func (h holds) end(walEnd, committed checkpoint.LSN) {
	for oid, w := range h {
		if w.walEnd == 0 {
			w.walEnd = walEnd
			h[oid] = w
		} else if committed >= w.walEnd {
			delete(h, oid)
		}
	}
}

// TopicError marks an error from looking up or creating a table's topic. Such a problem can pass.
type TopicError struct{ Err error }

// Error returns the text of the cause.
func (e *TopicError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *TopicError) Unwrap() error { return e.Err }

// Failure describes a table that could not be routed or read.
type Failure struct {
	OID   uint32
	Table string
	Err   error
	// Captured means that a catalog poll has found the table captured. A new table does not wait for its topic.
	Captured bool
	// Dropped means that changes of the table were dropped before. Waiting would not make its topic complete.
	Dropped bool
	// Incompatible is set with format.schema-registry.on-incompatible: set-aside.
	Incompatible bool
}

// SetAside converts f. It returns false if setting the table aside is no answer to its error.
func (f Failure) SetAside() (SetAside, bool) {
	a, ok := FromRefusal(f.OID, f.Table, f.Err)
	_, topic := errors.AsType[*TopicError](f.Err)
	topic = topic || errors.Is(f.Err, extras.ErrNoStandInKey)
	a.passing = topic && f.Captured
	stop, _ := errors.AsType[*router.StopError](f.Err)
	switch {
	case ok:
	case stop != nil && stop.Reason == router.ReasonIncompatible && f.Incompatible:
		a = SetAside{Reason: stop.Err.Error(), Remedy: advise.IncompatibleSchema, passing: true}
	case errors.Is(f.Err, registry.ErrEncryption):
		a = SetAside{Reason: f.Err.Error(), Remedy: "exclude the columns and reload, or disable the rule", passing: true}
	case errors.Is(f.Err, schema.ErrUnavailable) && !errors.Is(f.Err, registry.ErrNeverReached):
		a = SetAside{Reason: f.Err.Error(), Remedy: "make the schema registry available", passing: true}
	default:
		return SetAside{}, false
	}
	a.oid, a.Table, a.Captured, a.intact = f.OID, f.Table, true, !f.Dropped
	return a, true
}
