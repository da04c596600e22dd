package snapshot

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// change handles a change to a table that is read by ranges.
func (t *table) change(c *replication.Change) {
	if t.def.Outbox && c.Op != replication.OpCreate {
		return // later changes to a row do not undo its event
	}
	if c.Op == replication.OpTruncate {
		t.truncated()
		return
	}
	index := t.identityIn(c.Relation)
	if index == nil {
		t.keyMissing()
		return
	}
	oldKey, newKey := t.changedKeys(c, index)
	if t.def.Outbox {
		t.eventPassed(c, newKey)
		return
	}
	t.complete(c, oldKey)
	t.supersedes = true
	e := passedChange{old: oldKey, key: newKey, incomplete: t.incomplete(c)}
	if e.incomplete {
		e.moved = c.Op == replication.OpCreate || newKey != oldKey || t.readsPages()
	}
	t.pass(c, e)
	t.remember(e)
	if e.incomplete && !t.m.delivered(c) { // a delivered change is already in the stored progress
		t.sentPartly(newKey, len(index))
	}
}

// identityIn returns the indexes of the columns that match a change to its row, or nil. An outbox insert must find its
// row even after ALTER TABLE … RENAME id, because the read would repeat its event.
func (t *table) identityIn(rel *replication.Relation) []int {
	findRenamed := t.m.o.FindRenamed
	if t.keyIndex.of(rel, t.identity()) == nil && t.def.Outbox && findRenamed != nil {
		t.keyIndex.index = findRenamed(rel, t.identity())
	}
	return t.keyIndex.index
}

// truncated handles a TRUNCATE.
func (t *table) truncated() {
	for _, ch := range t.chunks {
		if !ch.Snapshot.Sees(t.m.txn) {
			ch.dropAll()
		}
	}
	if t.m.resending() { // a resent truncate must not clear keys added after it
		t.relistAll()
	} else if t.again.len() > 0 {
		t.again.clear()
		t.markDirty()
	}
	if t.state != checkpoint.TableReading {
		for _, p := range t.passed {
			for i := range p.changes {
				p.changes[i].moved = false
			}
		}
	}
	if p := t.track(); p != nil {
		p.truncated = true
	}
}

// eventPassed keeps an outbox row that the stream has sent out of the read. If the row is not delivered, the stream
// sends it again.
func (t *table) eventPassed(c *replication.Change, key string) {
	t.unlist(t.again.byKey[key])
	t.leaveToStream(c, key)
}

// leaveToStream keeps the row of an outbox insert out of all chunks.
func (t *table) leaveToStream(c *replication.Change, key string) {
	t.trackInsert(c, key)
	for _, ch := range t.chunks {
		ch.drop(key)
	}
}

// skipped handles a change that produces no record. It can move a row from an unread range into one that was read, so
// that no chunk has it. That is a key change, or any update in physical order. It also outdates the row's values.
func (t *table) skipped(c *replication.Change) {
	if t.whole || len(c.New) == 0 {
		return
	}
	index := t.keyIndex.of(c.Relation, t.identity())
	if index == nil {
		t.keyMissing()
		return
	}
	e := passedChange{skipped: true}
	e.old, e.key = t.changedKeys(c, index)
	e.moved = e.old != e.key
	t.pass(c, e)
	t.remember(e)
	if c.Op == replication.OpUpdate && !t.stores(c) {
		t.displaced(e.key)
	}
}

// pass applies a change to the chunks in memory and to the listed keys.
func (t *table) pass(c *replication.Change, e passedChange) {
	for _, ch := range t.chunks {
		if ch.Snapshot.Sees(t.m.txn) {
			continue
		}
		switch row := ch.lookup(e.old); {
		case !e.incomplete && !e.skipped: // consumers have the row
			ch.drop(e.old)
			ch.drop(e.key)
		case e.old == e.key && row >= 0 && ch.state(row) == rowDropped: // they got it with an earlier change
		default:
			ch.supersede(e)
		}
	}
	t.countNewKey(c, e)
	wasListed := t.follow(c, e)
	if !e.moved || t.stores(c) {
		return
	}
	if wasListed || t.mayMiss(c) {
		t.addReread(e.key, false)
	}
}

// deadLettered handles an update that has superseded its row, and then got no record in the topic. Consumers lack its
// values, which later updates may leave out. So it counts as incomplete.
func (t *table) deadLettered(c *replication.Change, old, key string) {
	e := passedChange{old: old, key: key, number: t.m.changes, incomplete: true, moved: old != key || t.readsPages()}
	for _, ch := range t.chunks {
		if !ch.Snapshot.Sees(t.m.txn) {
			ch.supersede(e)
		}
	}
	if last := t.lastPassed(); last != nil {
		*last = e
	}
	if e.moved && t.mayMiss(c) {
		t.addReread(key, false)
	}
}

// lastPassed returns the current change, if it is remembered.
func (t *table) lastPassed() *passedChange {
	p := t.passed[t.m.txn]
	if p == nil || len(p.changes) == 0 || p.changes[len(p.changes)-1].number != t.m.changes {
		return nil
	}
	return &p.changes[len(p.changes)-1]
}

// stores reports whether the stored progress accounts for c: its key is listed, or has been re-read.
func (t *table) stores(c *replication.Change) bool { return t.resumed && t.m.delivered(c) }

// mayMiss reports whether consumers may never get the row that c has moved without a complete record.
func (t *table) mayMiss(c *replication.Change) bool {
	reading := t.state == checkpoint.TableReading
	switch {
	case t.onlyKeys != nil:
		return false
	case c.Op == replication.OpCreate:
		// A row that has entered a row filter needs its values even if the read, once it begins, leaves it out.
		return reading || t.condition() != ""
	}
	return reading && len(t.ranges) > 0
}

// complete fills the values that an update lacks from the row that it supersedes, if that is in memory and current.
// The values point into the chunk.
func (t *table) complete(c *replication.Change, key string) {
	if c.Op != replication.OpUpdate || !t.incomplete(c) {
		return
	}
	for _, ch := range t.chunks {
		if ch.Snapshot.Sees(t.m.txn) || t.m.maySee(ch.LSN, ch.own.Xmax) { // it may have the value of a later change
			continue
		}
		row := ch.current(key)
		if row == nil {
			continue
		}
		for i, at := range ch.mapColumns(c.Relation) {
			if at >= 0 && t.lacks(c, i) {
				c.New[i] = row[at]
			}
		}
	}
}

// incomplete reports whether the record of a change lacks a value.
func (t *table) incomplete(c *replication.Change) bool {
	for i := range c.New {
		if t.lacks(c, i) {
			return true
		}
	}
	return false
}

// lacks reports whether the stream has no value for column i of the new row, and the record needs one.
func (t *table) lacks(c *replication.Change, i int) bool {
	return streamedValue(c, i).Kind == replication.ValueUnchanged &&
		!t.omitted.has(t.m.o.Omits, c.Relation, i)
}

// streamedValue returns column i of the new row. An unchanged value is taken from the old row or key, if it is there.
func streamedValue(c *replication.Change, i int) replication.Value {
	switch {
	case c.New[i].Kind != replication.ValueUnchanged, len(c.Old) == 0, c.Old[i].Kind != replication.ValueText:
	case !c.OldIsKey, c.Relation.Columns[i].Identity:
		return c.Old[i]
	}
	return c.New[i]
}

// omittedColumns caches the result of Options.Omits for one relation.
type omittedColumns struct {
	relation *replication.Relation
	columns  []int
}

func (o *omittedColumns) has(omits func(*replication.Relation) []int, rel *replication.Relation, column int) bool {
	if omits != nil && o.relation != rel {
		o.relation, o.columns = rel, omits(rel)
	}
	return slices.Contains(o.columns, column)
}

// trackInsert tracks a streamed outbox row while ranges remain to be read.
func (t *table) trackInsert(c *replication.Change, key string) {
	switch n := len(t.ranges); {
	case t.key == nil:
		t.inserted.add(c, key, nil, nil)
	case n == 0:
	case t.ceiling != "" && t.ranges[n-1].To != nil && len(t.key) > 1:
		t.inserted.add(c, key, t.key[1:], []string{t.ceiling})
	default:
		t.inserted.add(c, key, t.key, t.ranges[n-1].To)
	}
	if len(t.inserted.keys) > t.m.o.MaxInserted && t.m.failed == nil {
		t.m.failed = t.tooManyInserts()
	}
}

// keyMissing handles a change that lacks the chunks' key columns, after DDL.
func (t *table) keyMissing() {
	for _, ch := range slices.Clone(t.chunks) {
		if !ch.Snapshot.Sees(t.m.txn) {
			t.discardChunk(ch)
		}
	}
	if p := t.track(); p != nil {
		t.requireVisible(p)
	}
	if t.sent.on {
		t.sent = sent{}
		t.markDirty()
	}
}

// changedKeys returns the keys before and after a change, joined; the new one is empty for
// a delete.
func (t *table) changedKeys(c *replication.Change, index []int) (oldKey, newKey string) {
	b := t.m.scratch[:0]
	if len(c.New) > 0 {
		b = appendKey(b, c.New, c.Old, index)
		newKey = string(b)
	}
	if len(c.Old) > 0 {
		b = appendKey(b[:0], c.Old, c.Old, index)
		oldKey = string(b)
	} else {
		oldKey = newKey
	}
	t.m.scratch = b
	return oldKey, newKey
}
