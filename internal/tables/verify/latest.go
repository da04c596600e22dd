package verify

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// All records of a key are compared in memory, and a busy row has millions. Unlike verify, the connector's comparisons
// look for no duplicates. So they hold records back from the spill, and drop those that a later one makes irrelevant.

const (
	// maxHeld limits the memory of those records. heldSize is what each takes besides its entry.
	maxHeld, heldSize = 4 << 20, 128
)

// latestRecords holds the last record of each shape, for the keys that were read recently.
type latestRecords struct {
	byHash map[uint64][]heldRecord
	bytes  int
	// recentReads has the hashes of some keys; see isFirstRead.
	recentReads [1 << 10]uint64
}

type heldRecord struct {
	columns uint64 // see columnsOf
	entry   []byte
}

// hold takes the current record, which must be certain.
func (s *records) hold(hash uint64) error {
	c, l := &s.change, &s.latest
	if !s.digests && c.kind != kindSet { // a row whose key has changed may need the values before the delete
		if err := s.spillKey(hash); err != nil {
			return err
		}
	}
	next := heldRecord{columns: s.columnsOf(c), entry: bytes.Clone(s.entry)}
	held := slices.DeleteFunc(l.byHash[hash], func(h heldRecord) bool {
		replaced := c.replaces(parseChange(h.entry), h.columns == next.columns)
		if replaced {
			l.bytes -= heldSize + len(h.entry)
		}
		return replaced
	})
	if l.byHash == nil {
		l.byHash = map[uint64][]heldRecord{}
	}
	l.byHash[hash] = append(held, next)
	l.bytes += heldSize + len(next.entry)
	if l.bytes < maxHeld {
		return nil
	}
	return s.spillHeld()
}

// isFirstRead reports whether a record is from a read, and the first that this pass has for its key in a while. Most
// keys have no other, so holding it would only cost time. A row that is read again and again is held from then on,
// unless another such row shares its slot.
func (s *records) isFirstRead(c *change) bool {
	if c.order.seq != snapshotSeq || !s.digests {
		return false
	}
	l, hash := &s.latest, binary.LittleEndian.Uint64(c.key)
	slot := &l.recentReads[hash%uint64(len(l.recentReads))]
	isFirst := *slot != hash
	*slot = hash
	return isFirst
}

// replaces reports whether a key folds to the same row without an earlier record.
func (c *change) replaces(earlier change, sameColumns bool) bool {
	switch {
	case !bytes.Equal(c.key, earlier.key), c.order.partition != earlier.order.partition:
		return false
	case c.order.comparePosition(earlier.order) < 0: // after a rewind, the higher position orders the partitions
		return false
	case c.kind == kindDelete, c.kind == kindTombstone:
		return true
	}
	return sameColumns && c.kind == earlier.kind && c.op == earlier.op && c.flags == earlier.flags
}

// columnsOf identifies the columns for which a record has values.
func (s *records) columnsOf(c *change) (sum uint64) {
	if s.digests && c.row != nil {
		return lackedBy(*c)
	}
	m := fold.Object(c.row)
	for name, value, ok := m.Next(); ok; name, value, ok = m.Next() {
		if !bytes.Equal(value, s.comparer.placeholders[string(name)]) {
			sum += s.hash(name)
		}
	}
	return sum
}

// spillHeld must follow the last record.
func (s *records) spillHeld() error {
	for hash := range s.latest.byHash {
		if err := s.spillKey(hash); err != nil {
			return err
		}
	}
	return nil
}

func (s *records) spillKey(hash uint64) error {
	for _, h := range s.latest.byHash[hash] {
		s.latest.bytes -= heldSize + len(h.entry)
		if err := s.out.Add(hash, h.entry); err != nil {
			return err
		}
	}
	delete(s.latest.byHash, hash)
	return nil
}
