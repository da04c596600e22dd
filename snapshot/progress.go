package snapshot

import (
	"github.com/walrelay/walrelay/checkpoint"
)

// Progress returns the tables whose progress changed since the last call, or nil. The result belongs in the
// checkpoint of the batch that holds the rows and changes emitted so far.
func (m *Merger) Progress() map[uint32]checkpoint.TableProgress {
	if len(m.dirty) == 0 {
		return nil
	}
	changed := make(map[uint32]checkpoint.TableProgress, len(m.dirty))
	for _, t := range m.dirty {
		t.dirty = false
		changed[t.def.OID] = t.stored()
		if t.removed && m.tables[t.def.OID] == t {
			delete(m.tables, t.def.OID)
		}
	}
	m.dirty = m.dirty[:0]
	return changed
}

// Hold returns the highest LSN that may be confirmed, so that a restart receives the changes that it must track. ok
// is false if there is no limit.
//
// Call it together with Progress. The limit only applies once that checkpoint is durable. Until then, a restart may
// find a finished table unfinished and need the earlier limit.
func (m *Merger) Hold() (lsn checkpoint.LSN, ok bool) {
	if !m.Active() {
		return 0, false
	}
	lsn, ok = m.reached, true
	if m.open {
		lsn = m.before
	}
	if len(m.unseen) > 0 {
		lsn = min(lsn, m.unseen[0].before)
	}
	if m.overflow.xid > 0 {
		lsn = min(lsn, m.overflow.before)
	}
	for _, t := range m.queue {
		if !t.def.Outbox {
			break
		}
		if t.state == checkpoint.TableWaiting && len(t.inserted.keys) == 0 { // a restart has nothing to remember
			t.since = max(t.since, lsn)
		}
		lsn = min(lsn, t.since)
	}
	return lsn, ok
}

// HoldsBack returns the table of a wait, if it is an outbox that limits Hold until it is read. That is so once the
// stream has had one of its events, or waits for its rows.
func (m *Merger) HoldsBack(w Wait) (Table, bool) {
	t := m.tables[w.OID]
	if t == nil || t.wait != w || t.state != checkpoint.TableWaiting {
		return Table{}, false
	}
	if len(t.inserted.keys) == 0 && !t.inBacklog() {
		return Table{}, false
	}
	return t.def, true
}

// Covered reports whether the slot's snapshot is no longer needed. That is when a newer snapshot covers it, and all
// outbox backlogs and first snapshots are done.
func (m *Merger) Covered() bool {
	if !m.covered {
		return m.o.SlotSnapshot.IsZero()
	}
	for _, t := range m.queue {
		if t.def.Outbox || t.sent.on {
			return false
		}
	}
	return true
}

// HeldMayWait reports whether the stream may pause until a table that is read whole is emitted. It must first pass
// all transactions that the rows reflect.
func (m *Merger) HeldMayWait(oid uint32) bool {
	t := m.tables[oid]
	return t != nil && t.whole && t.opened && m.hasPassed(t.snapshot, t.upTo)
}

// Note includes a table's progress in the next checkpoint.
func (m *Merger) Note(oid uint32) {
	if t := m.tables[oid]; t != nil {
		t.markDirty()
	}
}

// Waiting returns the waits that need a Release.
func (m *Merger) Waiting() []Wait {
	var list []Wait
	for _, t := range m.queue {
		if t.state == checkpoint.TableWaiting {
			list = append(list, t.wait)
		}
	}
	return list
}

// Each calls f with every table that is known, and its progress.
func (m *Merger) Each(f func(t Table, p checkpoint.TableProgress)) {
	for _, t := range m.tables {
		if !t.removed && !t.unknown() {
			f(t.def, t.progress())
		}
	}
}

// Label returns a table's name for display.
func (m *Merger) Label(oid uint32) string {
	if t := m.tables[oid]; t != nil {
		return t.def.String()
	}
	return ""
}

// Dirty reports whether any progress is not in a checkpoint yet.
func (m *Merger) Dirty() bool { return len(m.dirty) > 0 }
