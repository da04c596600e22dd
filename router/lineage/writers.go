package lineage

import (
	"sync"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// writers holds the owners of names that only the stream has shown. Between two polls:
//
//	ALTER TABLE a RENAME TO b; INSERT INTO b …; DROP TABLE b
//
// All forests of a session share it, because a backlog may bring too many names to copy them for each new one.
type writers struct {
	mu     sync.Mutex
	byName map[string]writer
}

// writer is the last table that was sent under a name.
type writer struct {
	oid uint32
	// until is the end of the WAL at the next poll, or 0. By then the table has lost the name, or that poll has seen it.
	until checkpoint.LSN
}

// storedWriters returns the tables that wrote last under the name of another member.
func storedWriters(members map[string]checkpoint.Member) *writers {
	w := &writers{byName: map[string]writer{}}
	for name, m := range members {
		if m.Wrote != nil && m.Wrote.OID != m.OID {
			w.byName[name] = writer{oid: m.Wrote.OID}
		}
	}
	return w
}

// Streamed records that the stream has a change of a table. It must follow Inspect, if that Matters.
func (t *Tracker) Streamed(rel *replication.Relation) {
	f, name := t.load(), rel.Schema+"."+rel.Name
	if f.wasCapturedAs(rel.OID, name) || !t.Selects(rel.OID, rel.Schema, rel.Name) {
		return
	}
	f.writers.mu.Lock()
	defer f.writers.mu.Unlock()
	f.writers.byName[name] = writer{oid: rel.OID}
	if f.owners[name] != nil { // its present owner has replaced this table
		t.version.Add(1)
	}
}

// hasOther reports whether another table than oid was sent under a name.
func (w *writers) hasOther(name string, oid uint32) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	last, found := w.byName[name]
	return found && last.oid != oid
}

// expire forgets the writers that all slots have passed, as keepDropped does with tables.
func (w *writers) expire(c catalog) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for name, last := range w.byName {
		switch {
		case last.until == 0:
			w.byName[name] = writer{oid: last.oid, until: c.walEnd}
		case last.until < c.oldestSlot:
			delete(w.byName, name)
		}
	}
}
