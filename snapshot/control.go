package snapshot

import (
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
)

// Suspend stops reading a table until Resume, and discards its reads in flight. The table stays in the queue, so its
// changes are still tracked. To the merge this is only a long gap between two chunks.
//
// A whole read cannot keep its transaction open, so it starts over as after a restart. The caller must discard the
// changes that it holds.
//
// Suspend, Resume and Cancel report whether they had an effect. They have none on an outbox table: its read limits
// what is confirmed, and cannot be repeated.
func (m *Merger) Suspend(oid uint32, now time.Time) bool {
	t := m.controllable(oid)
	if t == nil || t.suspended {
		return false
	}
	m.discardReads(t)
	m.endPause(t, now)
	m.active = slices.DeleteFunc(m.active, func(q *table) bool { return q == t })
	t.probed, t.pauses = false, pauses{}
	t.relistAll()
	if t.opened {
		t.restartWhole()
	}
	t.setSuspended(true)
	return true
}

// restartWhole gives up the snapshot of a whole read. Changes were not tracked under it, so the next one must see
// every transaction that has passed.
func (t *table) restartWhole() {
	t.opened, t.rowsEmitted, t.holdAll, t.emitBefore = false, false, false, false
	t.truncateDue, t.rows, t.headway = true, 0, headway{}
	if t.behind() { // it catches up with them
		return
	}
	for _, p := range t.m.unseen {
		t.passed[p.xid] = &passed{mustBeVisible: true}
	}
	t.tracked, t.m.tracking[t] = len(t.passed), true
	t.overflow.raise(bound{t.m.overflow.xid, t.m.changes})
}

func (t *table) setSuspended(suspended bool) {
	t.suspended = suspended
	t.markDirty()
}

// Resume continues a suspended read after its last delivered row.
func (m *Merger) Resume(oid uint32) bool {
	t := m.controllable(oid)
	if t == nil || !t.suspended {
		return false
	}
	t.setSuspended(false)
	return true
}

// Cancel ends a table's read without its remaining rows. The caller must discard the changes that it holds.
func (m *Merger) Cancel(oid uint32) bool {
	t := m.controllable(oid)
	if t == nil {
		return false
	}
	m.Add(t.def, checkpoint.TableProgress{State: checkpoint.TableDone, Cancelled: true, Rows: t.rows, Began: t.began})
	m.Note(oid)
	return true
}

func (m *Merger) controllable(oid uint32) *table {
	if t := m.tables[oid]; t != nil && t.state != checkpoint.TableDone && !t.def.Outbox && t.onlyKeys == nil {
		return t
	}
	return nil
}
