package snapshot

import (
	"cmp"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// The backlog of an outbox is its pending rows whose inserts the stream does not have. They precede the stream's
// events. A row does not show which kind it is, so the caller looks ahead: while the stream is paused, it reads on,
// delivers nothing, and passes the inserts to InsertAhead. See "Outbox tables" in DESIGN.md.

// beginning is what an outbox table needs for that. None of it is stored.
type beginning struct {
	holds      bool           // see HoldStream
	bySequence bool           // see ReadBySequence
	until      checkpoint.LSN // see FinishAfter
	firstAhead checkpoint.LSN // of the first insert that was seen ahead; the table was published by then
}

// inBacklog reports whether the stream waits for the table's rows.
func (t *table) inBacklog() bool {
	switch {
	case !t.def.Outbox, t.state == checkpoint.TableDone:
		return false
	case t.beginning.holds:
		return true
	}
	return !t.beside && !t.m.o.SlotSnapshot.IsZero() && t.state != checkpoint.TableWaiting
}

// endBacklog lets the stream run concurrently with the rest of an outbox table's read.
func (t *table) endBacklog() {
	t.beside, t.beginning.holds = true, false
	t.markDirty()
}

// looksAhead reports whether the caller looks ahead for this table. That ends the session, so the read must be one that
// the next session can resume.
func (t *table) looksAhead() bool {
	return t.request == nil && t.onlyKeys == nil && !t.def.HiddenKey
}

// hasBacklogLeft reports whether the table has unsent rows that the stream could wait for.
func (t *table) hasBacklogLeft() bool {
	if t == nil || !t.def.Outbox || t.state == checkpoint.TableDone || !t.looksAhead() {
		return false
	}
	return t.key == nil || len(t.ranges) > 0
}

// mayBeStreamed reports whether the stream may have the insert of a row. It has none that the slot's snapshot sees.
func (t *table) mayBeStreamed(ch *chunk, i int) bool {
	return len(ch.Xmins) > 0 && !t.m.o.SlotSnapshot.Sees(ch.Xmins[i])
}

// waitsForLookAhead reports whether the insert of a chunk's next row may still be found in the stream.
func (t *table) waitsForLookAhead(ch *chunk) bool {
	if !t.inBacklog() || !t.looksAhead() || ch.cursor == ch.Rows.Len() {
		return false
	}
	return max(t.m.reached, t.m.ahead) < ch.LSN && t.mayBeStreamed(ch, ch.cursor)
}

// deferRow replaces the look-ahead for a read that cannot be resumed, as with Table.HiddenKey. It lists a row that may
// be in the stream for a re-read, and reports whether it did.
func (t *table) deferRow(ch *chunk, i int) bool {
	if !t.def.Outbox || t.beside || t.looksAhead() || !t.mayBeStreamed(ch, i) {
		return false
	}
	t.addReread(ch.joinedKey(i), true)
	if t.again.len() >= t.m.o.MaxAgain {
		t.endBacklog()
	}
	return true
}

// Overtakes reports whether a change would be a new event, while rows of its table's backlog are unsent.
func (m *Merger) Overtakes(c *replication.Change) bool {
	t := m.tables[c.Relation.OID]
	return c.Op == replication.OpCreate && t.hasBacklogLeft() && !m.delivered(c) && c.LSN >= t.early.unpublished
}

// HasBacklogLeft reports whether HoldStream would pause the stream.
func (m *Merger) HasBacklogLeft(oid uint32) bool { return m.tables[oid].hasBacklogLeft() }

// HoldStream pauses the stream until a table's backlog is sent. Call it right after Add.
func (m *Merger) HoldStream(oid uint32) {
	t := m.tables[oid]
	t.beginning.holds = t.hasBacklogLeft()
}

// HoldsStream reports whether a backlog pauses the stream, or will once the delivered changes are resent.
func (m *Merger) HoldsStream() bool { return m.backlog() }

// ReadBySequence records that only the second column of a table's key grows with new rows. Call it right after Add.
func (m *Merger) ReadBySequence(oid uint32) { m.tables[oid].beginning.bySequence = true }

// FinishAfter keeps a table unfinished until the stream has reached lsn. An earlier session may have looked ahead that
// far, and the inserts that it has seen must meet the same rules again. Call it right after Add.
func (m *Merger) FinishAfter(oid uint32, lsn checkpoint.LSN) {
	m.tables[oid].beginning.until = lsn
}

// NeedsLookAhead reports whether a row waits for ReachedAhead.
func (m *Merger) NeedsLookAhead() bool {
	return slices.ContainsFunc(m.active, func(t *table) bool {
		return len(t.chunks) > 0 && t.waitsForLookAhead(t.chunks[0])
	})
}

// Awaits reports whether the stream is paused for a table.
func (m *Merger) Awaits(oid uint32) bool {
	t := m.tables[oid]
	return t != nil && t.inBacklog()
}

// InsertAhead leaves a row to the stream, which will deliver its insert c.
func (m *Merger) InsertAhead(c *replication.Change) {
	t := m.tables[c.Relation.OID]
	if !m.Awaits(c.Relation.OID) || c.LSN < t.early.unpublished {
		return
	}
	index := t.identityIn(c.Relation)
	if index == nil { // as in table.change, nothing shows which row it is
		return
	}
	_, key := t.changedKeys(c, index)
	t.leaveToStream(c, key)
	b := &t.beginning
	b.firstAhead = cmp.Or(b.firstAhead, c.LSN)
	if b.holds && c.LSN < b.firstAhead && !t.crowded() {
		// It may precede the table's publication, and then the next walsender need not send it.
		t.addReread(key, true)
	}
}

// ReachedAhead records that InsertAhead has had the inserts of all transactions that end at or before lsn.
func (m *Merger) ReachedAhead(lsn checkpoint.LSN) { m.ahead = max(m.ahead, lsn) }

// awaitsStream reports whether the stream has yet to deliver what a look-ahead has seen.
func (t *table) awaitsStream() bool {
	return t.def.Outbox && t.m.reached < max(t.beginning.until, t.m.ahead)
}
