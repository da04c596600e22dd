package snapshot

import (
	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// Reread lists the key of the change that Merger.Change has just passed, because its record lacks a value. It returns
// false if the row will not be read. A full list does not become a read of all keys, which nobody has asked for.
func (m *Merger) Reread(c *replication.Change) bool {
	t := m.tables[c.Relation.OID]
	if t == nil || t.whole {
		return false
	}
	if t.state != checkpoint.TableReading && t.condition() == "" {
		return true // the whole read is still to come
	}
	index := t.keyIndex.of(c.Relation, t.identity())
	if index == nil {
		return false
	}
	_, key := t.changedKeys(c, index)
	if t.again.byKey[key] == nil && t.listFull() {
		return false
	}
	t.addReread(key, false)
	return true
}

// Completed records that a lookup has given every value to the record of the change that Merger.Change has just passed.
// So its row counts as sent in full, and its key leaves the list. During any other read of the table, the key may be
// listed for another reason, and stays.
func (m *Merger) Completed(c *replication.Change) {
	t := m.tables[c.Relation.OID]
	if t == nil || t.again.len()+len(t.sent.partly) == 0 {
		return
	}
	index := t.keyIndex.of(c.Relation, t.identity())
	if index == nil {
		return
	}
	_, key := t.changedKeys(c, index)
	if t.sent.forget(splitKey(key, len(index))) {
		t.markDirty()
	}
	if len(t.ranges) == 0 && t.request == nil && t.onlyKeys == nil {
		t.unlist(t.again.byKey[key])
	}
}
