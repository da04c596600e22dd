package snapshot

import (
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/memlimit"
)

// chunksInFlight returns the number of chunks in memory or being read.
func (m *Merger) chunksInFlight() int {
	n := 0
	for _, o := range m.outstanding {
		if o.Kind != OrderPlan && o.Kind != OrderSnapshot && !o.Cancelled() {
			n++
		}
	}
	for _, t := range m.active {
		n += len(t.chunks)
	}
	return n
}

// holdsLargeRow reports whether a chunk in memory exceeds its limit by so much that no more should be read.
func (m *Merger) holdsLargeRow() bool {
	for _, t := range m.active {
		for _, c := range t.chunks {
			if int64(c.Rows.Bytes()) > m.o.ChunkBytes+memlimit.LargeRow {
				return true
			}
		}
	}
	return false
}

// backlogChunks is chunksInFlight for the backlogs that the stream waits for.
func (m *Merger) backlogChunks() (n int) {
	for _, t := range m.active {
		if t.inBacklog() && t.key != nil {
			n += len(t.orders) + len(t.chunks)
		}
	}
	return n
}

// Order returns the next read order. It returns nil if there is nothing to read or the limits of Options are
// reached.
func (m *Merger) Order(now time.Time) *Order {
	m.clock = now
	for _, t := range m.active {
		if !now.Before(t.again.retryAt) {
			t.again.retryAt = time.Time{}
		}
	}
	if len(m.queue) == 0 || len(m.outstanding) >= m.o.Readers || m.resending() {
		return nil
	}
	// An outbox backlog comes first, and the stream waits for it. The chunks of other tables wait for the stream,
	// so they must not count against the limit.
	backlog := m.backlog()
	for _, t := range m.active {
		if backlog || m.chunksInFlight() > 2*m.o.Readers { // one beyond the limit, because all others may wait for it
			break
		}
		if o := t.earlyRereads(now); o != nil {
			return m.issue(t, o)
		}
	}
	if isFull := m.chunksInFlight() >= 2*m.o.Readers || m.holdsLargeRow(); isFull && !backlog {
		return nil
	}
	full := backlog && m.backlogChunks() >= 2*m.o.Readers
	mustWait := func(t *table) bool {
		if t.inBacklog() {
			return full && t.key != nil // a plan has no rows, and limits the inserts that must be tracked
		}
		return backlog
	}
	for _, t := range m.active {
		if mustWait(t) {
			continue
		}
		if o := t.order(now); o != nil {
			return m.issue(t, o)
		}
	}
	for _, t := range m.queue {
		if !backlog && len(m.active) >= 2*m.o.Readers {
			break
		}
		if mustWait(t) || !m.mayStart(t) {
			continue
		}
		m.active = append(m.active, t)
		if o := t.order(now); o != nil {
			return m.issue(t, o)
		}
	}
	return nil
}

// takeTurns lets other tables go before one that keeps getting new keys, as rows enter its row filter.
func (m *Merger) takeTurns() {
	at := slices.IndexFunc(m.active, func(t *table) bool { return t.again.served })
	if at < 0 {
		return
	}
	t := m.active[at]
	t.again.served = false
	if t.again.listedAt.IsZero() || len(t.ranges)+len(t.orders)+len(t.chunks) > 0 {
		return
	}
	m.active = append(slices.Delete(m.active, at, at+1), t)
	next := slices.IndexFunc(m.queue, m.mayStart)
	if next < 0 {
		return
	}
	m.active[len(m.active)-1] = m.queue[next]
	t.relistAll()
	t.replayed = MVCC{} // so it tracks nothing meanwhile
	t.queueRank = m.queue[len(m.queue)-1].queueRank
	m.queue = append(slices.DeleteFunc(m.queue, func(q *table) bool { return q == t }), t)
}

// mayStart reports whether a queued table only waits for its turn.
func (m *Merger) mayStart(t *table) bool {
	return t.state != checkpoint.TableWaiting && !t.suspended && !slices.Contains(m.active, t)
}

// issue completes an order of t, and counts it as outstanding.
func (m *Merger) issue(t *table, o *Order) *Order {
	m.nextID++
	o.ID, o.Table, o.floor = m.nextID, t.def, t.nextFloor()
	o.Flushed = o.Flushed && !m.o.Replica    // a replica gets only flushed WAL
	if o.Kind != OrderKeys || t.def.Outbox { // other keys complete changes that were streamed, wherever their rows are
		o.Where = t.condition()
	}
	if !t.def.Outbox {
		o.Omits = m.o.Omits
	}
	o.asksXmin, o.databaseXmin = t.needsXmin(), t.databaseXmin
	o.seen, o.onReplica = m.seenChanges(), m.o.Replica
	m.outstanding[o.ID] = o
	t.orders = append(t.orders, o)
	return o
}

// condition returns the SQL condition that limits the table's read, or "".
func (t *table) condition() string {
	switch {
	case t.whole: // it truncates first, so it must read every row
	case t.request != nil:
		return t.request.Where
	case t.m.o.FirstRows != nil:
		return t.m.o.FirstRows(t.def)
	}
	return ""
}

// backlog reports whether the pending rows of an outbox must be emitted before any streamed change.
func (m *Merger) backlog() bool {
	for _, t := range m.queue {
		if !t.def.Outbox {
			break
		}
		if t.inBacklog() {
			return true
		}
	}
	return false
}

// Paused reports whether the caller must not start another source transaction, because a read must see all passed
// changes. That is the read of an outbox backlog, or the start of a whole read. wake, if not zero, is when to call
// Paused again.
func (m *Merger) Paused(now time.Time) (paused bool, wake time.Time) {
	m.clock = now
	if m.resending() {
		return false, time.Time{}
	}
	if m.backlog() {
		return true, time.Time{}
	}
	if m.pause == nil && !now.Before(m.nextPause) {
		for _, t := range m.active {
			if t.wantsPause(now) {
				m.pause = &pause{t: t}
				break
			}
		}
	}
	switch p := m.pause; {
	case p == nil:
		return false, time.Time{}
	case m.open, p.t.opened && p.t.truncateDue:
		return true, time.Time{} // until the transaction ends or the truncate is emitted
	case p.began.IsZero():
		p.began = now
		return true, now.Add(p.t.pauses.limit())
	case now.Sub(p.began) < p.t.pauses.limit():
		return true, p.began.Add(p.t.pauses.limit())
	default:
		p.t.pauseFailed(now)
		m.endPause(p.t, now)
		return false, time.Time{}
	}
}

// endPause resumes the stream for at least as long as it was paused.
func (m *Merger) endPause(t *table, now time.Time) {
	if m.pause == nil || m.pause.t != t {
		return
	}
	if !m.pause.began.IsZero() {
		m.nextPause = now.Add(now.Sub(m.pause.began))
	}
	m.pause = nil
}

// pausedFor reports whether the stream is paused for t, between source transactions.
func (m *Merger) pausedFor(t *table) bool { return m.pause != nil && m.pause.t == t && !m.open }

// Wake returns the time of the next scheduled retry, when Order should be called again, or zero.
func (m *Merger) Wake() time.Time {
	var wake time.Time
	for _, t := range m.active {
		for _, at := range [...]time.Time{t.retryAt, t.again.retryAt} {
			if at.IsZero() {
				continue
			}
			if wake.IsZero() || at.Before(wake) {
				wake = at
			}
		}
	}
	return wake
}
