package outbox

import (
	"slices"
	"time"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/replication"
)

// schedule is the Tracker's state for choosing the next job and retrying failed ones.
//
// If one row makes a statement fail, all rows of the job become suspects. They are retried in smaller and smaller
// jobs until the row is isolated. Suspects and other rows take turns, so a long-held lock blocks neither.
//
// FOR UPDATE SKIP LOCKED cannot replace this bisection. It needs the UPDATE privilege, which after: delete does
// not. It also does not skip a row that fails in a trigger or foreign key, or that waits for a lock in another
// table.
type schedule struct {
	job    Job
	picked []int // the rows of the job, by index
	busy   bool  // the job is running
	retry  retryTimer

	suspects     int  // rows with fails > 0
	suspectLimit int  // rows in the next job of suspects
	suspectsNext bool // the next job is for suspects
	suspectJob   bool // the running job holds suspects
	contended    bool // the last ordinary job hit a lock
	unseenWait   time.Duration

	outage connect.Outage
}

// lane is the scheduling state for the rows of one table that share a kind of key.
type lane struct {
	target  *Target
	byEvent *lane
	size    int // rows of the next job
	retry   retryTimer
}

func newLane(target *Target) *lane {
	return &lane{target: target, size: rowsPerMark, retry: newRetryTimer()}
}

// eventLane returns the lane for the table's rows that are identified by event id only.
func (n *lane) eventLane() *lane {
	if n.target.NoUniqueKey {
		return n
	}
	if n.byEvent == nil {
		n.byEvent = newLane(n.target.ByEvent())
	}
	return n.byEvent
}

// retryTimer delays the next job after a failure.
type retryTimer struct {
	at      time.Time // zero if the last job did not fail
	backoff connect.Backoff
}

func newRetryTimer() retryTimer {
	return retryTimer{backoff: connect.Backoff{Initial: tableRetry, Max: maxTableRetry}}
}

func (r *retryTimer) fail(now time.Time) { r.at = now.Add(r.backoff.Next()) }
func (r *retryTimer) failing() bool      { return !r.at.IsZero() }

const (
	// rowsPerMark limits the rows per statement, so that the application does not wait long for their locks.
	rowsPerMark = 1000
	// unseenAfter is the retry delay for a row whose transaction is not visible yet. It doubles up to
	// maxUnseenAfter.
	unseenAfter    = 10 * time.Millisecond
	maxUnseenAfter = 500 * time.Millisecond
	// rowRetry is the retry delay for a row that failed on a lock, trigger or constraint. It doubles up to
	// maxRowRetry.
	rowRetry    = time.Second
	maxRowRetry = 15 * time.Second
	// bisectLockWait is the lock_timeout after a lock conflict. It is long enough for an application to commit, and
	// short enough to find one locked row among a thousand in half a second.
	bisectLockWait = 20 * time.Millisecond
	// tableRetry is the retry delay after a failure that affects a whole table, or all tables. It doubles up to
	// maxTableRetry.
	tableRetry    = 100 * time.Millisecond
	maxTableRetry = 10 * time.Second
)

// Dispatch starts a job if none is running and delivered rows are due.
func (t *Tracker) Dispatch(now time.Time) {
	if t.busy || len(t.rows) == t.done || now.Before(t.retry.at) {
		return
	}
	suspects := t.suspectsNext
	if t.pick(suspects, now); len(t.picked) == 0 {
		suspects = !suspects
		t.pick(suspects, now)
	}
	if len(t.picked) == 0 {
		return
	}
	t.suspectsNext, t.suspectJob = !suspects, suspects
	if suspects || t.contended {
		t.job.LockWait = bisectLockWait
	}
	for _, i := range t.picked {
		t.rows[i].state = rowPicked
	}
	t.busy = true
	t.marker.Do(&t.job)
}

// pick fills the job with rows of one lane: either suspects or ordinary rows.
func (t *Tracker) pick(suspects bool, now time.Time) {
	t.job.Reset(nil)
	t.picked = t.picked[:0]
	if suspects && t.suspects == 0 {
		return
	}
	var ln *lane
	limit := 0
	for i, row := range t.markable {
		if (row.fails > 0) != suspects || now.Before(row.due()) {
			continue
		}
		if ln == nil {
			ln, limit = row.lane, row.lane.size
			if suspects {
				limit = t.suspectLimit
			}
			t.job.Reset(ln.target)
		}
		if ln != row.lane {
			continue
		}
		t.job.Add(row.xid, t.keys[row.at:row.at+row.n])
		if t.picked = append(t.picked, i); len(t.picked) >= limit {
			break
		}
	}
}

// markable yields the rows that are delivered and wait for a job, with their indexes in t.rows.
func (t *Tracker) markable(yield func(int, *trackedRow) bool) {
	rows := t.open()
	for i := range rows {
		switch row := &rows[i]; {
		case row.state != rowWaits:
		case t.ready(row):
			if !yield(t.head+i, row) {
				return
			}
		case !row.id.IsZero():
			return // streamed rows are delivered in order
		}
	}
}

// due returns the earliest time for the row's next attempt.
func (row *trackedRow) due() time.Time {
	if row.tryAt.Before(row.lane.retry.at) {
		return row.lane.retry.at
	}
	return row.tryAt
}

// Done signals that the running job has ended. The caller must then call Complete.
func (t *Tracker) Done() <-chan *Job { return t.marker.Done() }

// Complete processes the result of the job that has ended. Unless the caller is stopping, progress extends the time
// that Drained waits.
func (t *Tracker) Complete(now time.Time, stopping bool) {
	t.busy = false
	done, awaited, hasNewRow := 0, false, false
	for n, i := range t.picked {
		row := &t.rows[i]
		row.state = rowWaits
		switch {
		case t.job.IsDone(n):
			awaited = awaited || row.id.before(t.drainUpTo)
			hasNewRow = hasNewRow || !row.id.before(nextID(t.start)) // an earlier session may have deleted the others
			t.finish(row)
			done++
		case t.job.Err == nil:
			row.tryAt = now.Add(max(t.unseenWait, unseenAfter))
		}
	}
	ln := t.rows[t.picked[0]].lane
	switch err := t.job.Err; {
	case err == nil:
		t.succeeded(ln, done)
		if hasNewRow && t.OnDone != nil {
			t.OnDone(ln.target.String(), t.job.foundNone)
		}
		if !t.drainBy.IsZero() && !stopping && awaited {
			t.drainBy = now.Add(drainTimeout) // --until-caught-up waits as long as marking makes progress
		}
	case isRowError(err):
		t.bisect(ln, err, now)
	case isTableError(err):
		ln.retry.fail(now)
		if isRedefined(err) {
			err = t.reload(ln, err)
		}
		if err != nil {
			t.failed(err, now)
		}
	default:
		t.retry.fail(now)
		t.failed(err, now)
	}
	t.compact()
}

// finish records that a row needs no more work.
func (t *Tracker) finish(row *trackedRow) {
	row.state = rowDone
	t.done++
	if row.fails > 0 {
		t.suspects--
	}
	if row.id.IsZero() {
		t.reads--
		t.readBytes -= row.n
	}
}

func (t *Tracker) succeeded(ln *lane, done int) {
	t.retry, ln.retry = newRetryTimer(), newRetryTimer()
	switch {
	case done == 0: // no transaction was visible, so no statement ran
		t.unseenWait = min(2*max(t.unseenWait, unseenAfter), maxUnseenAfter)
		return
	case t.suspectJob:
		t.suspectLimit = min(2*t.suspectLimit, rowsPerMark)
	default:
		t.contended = false
		ln.size = min(2*ln.size, rowsPerMark)
	}
	t.unseenWait = 0
	t.recovered()
}

// bisect handles a job that failed because of one of its rows, or because it had too many.
func (t *Tracker) bisect(ln *lane, err error, now time.Time) {
	first := &t.rows[t.picked[0]]
	n := len(t.picked)
	if !t.suspectJob {
		t.contended = t.contended || isLocked(err)
		if isTimeout(err) {
			ln.size = max(n/2, 1)
		}
		for _, i := range t.picked {
			t.rows[i].fails = 1
		}
		t.suspects += n
		t.suspectsNext = true
	}
	if t.suspectLimit = max(n/2, 1); n > 1 {
		return
	}
	first.tryAt = now.Add(min(rowRetry<<min(first.fails-1, 8), maxRowRetry))
	first.fails = min(first.fails, 100) + 1
	// Do not log a lock that is released within a second.
	if !isLocked(err) || first.fails > 2 {
		t.failed(err, now)
	}
}

// reload loads the target again after its table was redefined. It returns the error to report, or nil if marking
// can continue.
func (t *Tracker) reload(ln *lane, err error) error {
	target, loadErr := t.o.LoadTarget(t.base, ln.target.OID, ln.target.Entry)
	switch {
	case loadErr != nil:
		return loadErr
	case target == nil:
		t.o.Logger.Warn().Str("table", ln.target.String()).Msg(logmsg.MarkingTableDropped)
		for i := range t.rows {
			if row := &t.rows[i]; row.lane.target.OID == ln.target.OID && row.state == rowWaits && t.ready(row) {
				t.finish(row)
			}
		}
		t.recovered()
		return nil
	}
	main := t.lanes[target.OID]
	if target.Same(main.target) {
		return err // the table is unchanged, so the error comes from a trigger
	}
	if ln != main || !target.SameKey(main.target) {
		t.rekey(target)
	} else {
		main.target, main.byEvent = target, nil
	}
	clear(t.plans)
	t.o.Logger.Info().Str("table", target.String()).Strs("key", target.Key).
		Msg("outbox table has changed; marking continues with its new definition")
	return nil
}

// rekey handles a table whose key has changed. Its tracked rows keep only the event id, which is part of every key.
func (t *Tracker) rekey(target *Target) {
	byEvent := newLane(target.ByEvent())
	for i := range t.rows {
		row := &t.rows[i]
		if row.lane.target.OID != target.OID {
			continue
		}
		if at := slices.Index(row.lane.target.Key, row.lane.target.EventID); len(row.lane.target.Key) > 1 {
			id := SplitKey(t.keys[row.at:row.at+row.n], len(row.lane.target.Key))[at]
			key := AppendColumn(nil, []byte(id))
			if row.id.IsZero() && row.state != rowDone {
				t.readBytes += len(key) - row.n
			}
			row.at, row.n = len(t.keys), len(key)
			t.keys = append(t.keys, key...)
		}
		row.lane = byEvent
	}
	t.lanes[target.OID] = newLane(target)
	t.lanes[target.OID].byEvent = byEvent
}

func (t *Tracker) failed(err error, now time.Time) {
	if !t.outage.Fail(now, "") {
		return
	}
	t.o.OnProblem("delivered outbox rows cannot be marked: " + replication.WithoutRowData(err))
	t.o.Logger.Error().Err(err).Int("attempts", t.outage.Attempts).Int("rows", len(t.rows)-t.done).
		Msg(logmsg.MarkingFailed)
}

// recovered ends the outage once no row and no table is failing.
func (t *Tracker) recovered() {
	if !t.outage.Active() || t.suspects > 0 {
		return
	}
	for _, n := range t.lanes {
		if n.retry.failing() || n.byEvent != nil && n.byEvent.retry.failing() {
			return
		}
	}
	t.o.Logger.Info().Int("attempts", t.outage.Attempts).Dur("took_seconds", time.Since(t.outage.Since)).
		Msg("marking of outbox rows recovered")
	t.outage.End()
	t.o.OnProblem("")
}

// compact removes finished rows once they are an eighth of all.
func (t *Tracker) compact() {
	if t.done < len(t.rows) && t.done < max(len(t.rows)/8, rowsPerMark) {
		return
	}
	kept, keys := t.rows[:0], t.keys[:0]
	for i := range t.rows {
		row := t.rows[i]
		if row.state == rowDone {
			continue
		}
		at := len(keys)
		keys = append(keys, t.keys[row.at:row.at+row.n]...)
		row.at = at
		kept = append(kept, row)
	}
	clear(t.rows[len(kept):])
	t.rows, t.keys, t.done, t.head = kept, keys, 0, 0
}

// NextWake returns the time until Dispatch or Drained must be called again, or 0 if there is no need.
func (t *Tracker) NextWake(now time.Time) time.Duration {
	if !t.drainBy.IsZero() {
		return 20 * time.Millisecond
	}
	if t.busy || len(t.rows) == t.done {
		return 0
	}
	var at time.Time
	found := false
	for _, row := range t.markable {
		if due := row.due(); !found || due.Before(at) {
			at, found = due, true
		}
		if !at.After(now) {
			break
		}
	}
	if !found {
		return 0
	}
	if at.Before(t.retry.at) {
		at = t.retry.at
	}
	return max(at.Sub(now), time.Millisecond)
}

// Drained reports whether the run may end: all rows are marked, or the wait has timed out and the next start marks
// the rest. The first call with unmarked rows starts the timeout.
func (t *Tracker) Drained(now time.Time) bool {
	t.ending = true
	if !t.busy && len(t.rows) == t.done && !t.NeedsCheckpoint() {
		return true
	}
	if t.drainBy.IsZero() {
		t.drainBy, t.drainUpTo = now.Add(min(drainTimeout, t.o.StopTimeout/2)), t.sealed
	}
	if now.Before(t.drainBy) && t.HasWork() {
		return false
	}
	if n := len(t.rows) - t.done; n > 0 && t.HasWork() {
		t.o.Logger.Warn().Int("rows", n).Msg("delivered outbox rows are not marked yet: the next start marks them")
	}
	return true
}

// AwaitsResend reports whether rows of an earlier session may be unmarked, which the stream has not sent again yet.
func (t *Tracker) AwaitsResend(at Progress) bool { return t.active() && at.Sent < t.start.LSN }

// AllMarked reports whether no streamed row is left to mark.
func (t *Tracker) AllMarked() bool { return t.oldest() == nil }

// HasWork reports whether delivered rows still need to be marked, or removed from the checkpoint.
func (t *Tracker) HasWork() bool {
	if t.busy || t.NeedsCheckpoint() {
		return true
	}
	return slices.ContainsFunc(t.open(), func(row trackedRow) bool { return row.state != rowDone && t.ready(&row) })
}
