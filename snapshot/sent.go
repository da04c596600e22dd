package snapshot

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// On a first start, the stream sends every row written since the slot was created. Chunks contain these rows too,
// and skip them. For a row that was read under snapshot S and last written by transaction X:
//
//  1. X is in the stream if the slot's snapshot does not see it. The chunk is emitted after everything that S sees
//     has passed, including X. So the row has been emitted.
//  2. It was emitted in full, unless its key is in sent.partly: its last change lacked a column, or the relay did
//     not deliver it. The checkpoint that covers such a change lists its key for a re-read.
//  3. The row's xmin is X or a subtransaction of X, which the slot's snapshot treats alike. xmin has 32 bits. After
//     the first epoch it may belong to an old, frozen row, so the row is not skipped.
//  4. A rewriting ALTER TABLE sets the xmin of every row. A table that was unpublished for a while has rows that
//     the stream lacks. So rows are only skipped if the catalog under S proves that neither has happened
//     (Chunk.Unbroken).
//
// In doubt, the row is emitted: a second record is correct, a missing one is not.

// sent tracks what the stream has sent during a table's first snapshot.
type sent struct {
	on     bool                // rows may be skipped
	partly [][]string          // keys of rows that were not emitted in full; disjoint from table.again
	keys   map[string]struct{} // partly, joined
	bytes  int                 // of keys; see keySize
}

// secondEpoch is the first transaction id after the 32-bit ids wrap around.
const secondEpoch checkpoint.XID = 1 << 32

// maySkipSent reports whether the table's chunks may skip rows that the stream sends.
func (t *table) maySkipSent() bool {
	slot := t.m.o.SlotSnapshot
	return !t.whole && !t.def.Outbox && !t.def.HiddenKey && t.request == nil && !slot.IsZero() &&
		slot.Xmin < secondEpoch
}

// skipSent reports whether the stream has already sent this version of row i.
func (t *table) skipSent(ch *chunk, i int) bool {
	if !t.sent.on || i >= len(ch.Xmins) || ch.Xmins[i] >= secondEpoch || t.m.o.SlotSnapshot.Sees(ch.Xmins[i]) {
		return false
	}
	if len(t.sent.keys) == 0 {
		return true
	}
	ch.buf = ch.appendKey(ch.buf[:0], i)
	if _, partly := t.sent.keys[string(ch.buf)]; !partly {
		return true
	}
	t.sent.forget(splitKey(string(ch.buf), len(ch.identity)))
	return false
}

// sentPartly records that the newest row of a joined key was not emitted in full.
func (t *table) sentPartly(key string, columns int) {
	if !t.sent.on {
		return
	}
	if _, known := t.sent.keys[key]; known {
		return
	}
	if t.again.byKey[key] != nil {
		return // it is read in any case
	}
	t.markDirty()
	tooLarge := t.sent.bytes >= min(maxListBytes, t.m.listShare())/2
	if tooLarge || t.again.len()+len(t.sent.partly) >= t.m.o.MaxAgain/2 {
		// Too many for the checkpoint. The other half is reserved for keys to re-read, whose overflow would cause a
		// full re-read.
		t.sent = sent{}
		return
	}
	if t.sent.keys == nil {
		t.sent.keys = map[string]struct{}{}
	}
	t.sent.keys[key] = struct{}{}
	t.sent.bytes += keySize(key)
	t.sent.partly = append(t.sent.partly, splitKey(key, columns))
}

// forget removes a key whose row is being read, or has been sent in full. It reports whether the key was there.
func (s *sent) forget(key []string) bool {
	if len(s.keys) == 0 {
		return false
	}
	joined := joinKey(key)
	if _, known := s.keys[joined]; !known {
		return false
	}
	delete(s.keys, joined)
	s.bytes -= keySize(joined)
	s.partly = slices.DeleteFunc(s.partly, func(k []string) bool { return slices.Equal(k, key) })
	return true
}

// NotSent records that a change produced no record, so the snapshot must not skip its row.
func (m *Merger) NotSent(c *replication.Change) {
	t := m.tables[c.Relation.OID]
	if t == nil || len(c.New) == 0 {
		return
	}
	if t.state == checkpoint.TableDone || t.whole || t.def.Outbox {
		return
	}
	index := t.keyIndex.of(c.Relation, t.identity())
	if index == nil {
		return // table.keyMissing turns skipping off
	}
	old, key := t.changedKeys(c, index)
	t.unsent(c, old, key)
	t.sentPartly(key, len(index))
	t.displaced(key)
	if t.supersedes && c.Op == replication.OpUpdate {
		t.deadLettered(c, old, key)
	} else if last := t.lastPassed(); last != nil {
		last.incomplete = true // for rereadMoved
	}
}
