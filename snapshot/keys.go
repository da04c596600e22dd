package snapshot

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
)

// ReadKeys reads the rows of some keys of a finished or unknown table, like the keys that any read has to read again.
// It waits for Release first. The keys are in the order of def.Key, and def must be neither an outbox nor whole. No
// keys end such a read.
//
// The read leaves no trace in the table's progress, which stays done or unknown. So a restart forgets it, and Add
// replaces it.
func (m *Merger) ReadKeys(def Table, keys [][]string) {
	done, known := m.Known(def.OID)
	switch {
	case known && done.State != checkpoint.TableDone:
		return
	case len(keys) == 0 && known:
		m.Add(m.tables[def.OID].def, done)
		return
	case len(keys) == 0:
		m.Remove(def.OID)
		return
	}
	m.Add(def, checkpoint.TableProgress{State: checkpoint.TableWaiting, Again: keys})
	m.tables[def.OID].onlyKeys = &done
}

// ReadsKeys reports whether the table's read is an unfinished one of ReadKeys.
func (m *Merger) ReadsKeys(oid uint32) bool {
	t := m.tables[oid]
	return t != nil && t.onlyKeys != nil && t.state != checkpoint.TableDone
}

// unknown reports whether only ReadKeys has added the table. Its first snapshot is still due if snapshots are turned on.
func (t *table) unknown() bool { return t.onlyKeys != nil && t.onlyKeys.State == "" }

// plannedKeys is planned for ReadKeys. It gives up if the table has another key by now.
func (t *table) plannedKeys(c *Chunk) {
	if c.Shape.Whole || !slices.Equal(c.Shape.names(), t.def.Key) {
		t.again.clear()
	}
	t.key, t.shape, t.state = t.def.Key, c.Shape.Relation, checkpoint.TableReading
}

// KeysLeft returns the keys that a read of ReadKeys has not sent yet.
func (m *Merger) KeysLeft(oid uint32) [][]string {
	if !m.ReadsKeys(oid) {
		return nil
	}
	return m.tables[oid].again.keys()
}

// AddKeys adds the result of next to a read that has only a few keys of these columns left.
func (m *Merger) AddKeys(oid uint32, columns []string, next func() [][]string) {
	t := m.tables[oid]
	if t == nil || t.state != checkpoint.TableReading || len(t.ranges) > 0 || !slices.Equal(t.identity(), columns) {
		return
	}
	if n := t.again.len(); n == 0 || n > 2*rereadsPerOrder || t.again.keyBytes > maxListBytes/4 {
		return
	}
	for _, key := range next() {
		t.list(joinKey(key), key, false)
	}
	t.markDirty()
}
