package repair

import (
	"hash/maphash"
	"slices"

	"github.com/walrelay/walrelay/replication"
)

// ledger holds the last record of each key that the stream has sent before or during a table's first read. It compares
// whole rows, so what it says is true whatever the stream has missed.
type ledger struct {
	rows map[uint64]ledgerRow // by the hash of the key
	// partial means that an early record is not in rows, because of a restart or of maxLedgerRows.
	partial bool

	keyOf  func(*replication.Relation) []string
	shapes [2]ledgerShape // the last of the stream, and of the read
	hash   maphash.Hash
}

type ledgerRow struct {
	hash uint64 // of the table's shape and all values; 0 if the topic may have something else
	// early means that it is older than the table's first proof, so its delete may never have been published.
	early bool
}

// ledgerShape is what the ledger needs of one definition of its table.
type ledgerShape struct {
	rel  *replication.Relation
	key  []int
	hash uint64
}

func newLedger(keyOf func(*replication.Relation) []string) *ledger {
	return &ledger{rows: map[uint64]ledgerRow{}, keyOf: keyOf}
}

// passing must see every change, whether or not it becomes a record.
func (l *ledger) passing(c *replication.Change) {
	if c.Op == replication.OpTruncate {
		clear(l.rows)
		return
	}
	key := l.hashKey(c, c.New)
	if old := l.hashKey(c, c.Old); old != key {
		delete(l.rows, old)
	}
	if row, known := l.rows[key]; known {
		l.rows[key] = ledgerRow{early: row.early}
	}
}

// sent follows passing for a change that has become a record. If full is true, the ledger takes no further key.
func (l *ledger) sent(c *replication.Change, early, full bool) {
	key := l.hashKey(c, c.New)
	if key == 0 {
		return
	}
	if _, known := l.rows[key]; full && !known {
		l.partial = l.partial || early
		return
	}
	l.rows[key] = ledgerRow{hash: l.hashRow(c), early: early}
}

// repeats accounts for a row of the read, and reports whether the last record of its key has exactly its values.
func (l *ledger) repeats(c *replication.Change) bool {
	if len(l.rows) == 0 {
		return false
	}
	key := l.hashKey(c, c.New)
	last := l.rows[key]
	delete(l.rows, key)
	return last.hash != 0 && last.hash == l.hashRow(c)
}

// hasUnreadRows reports whether an early record has a row that neither the read nor a later change has shown.
func (l *ledger) hasUnreadRows() bool {
	for _, row := range l.rows {
		if row.early {
			return true
		}
	}
	return false
}

func (l *ledger) shapeOf(c *replication.Change) *ledgerShape {
	shape, rel := &l.shapes[0], c.Relation
	if c.Txn == nil {
		shape = &l.shapes[1]
	}
	if shape.rel == rel {
		return shape
	}
	*shape = ledgerShape{rel: rel}
	key := l.keyOf(rel)
	l.hash.Reset()
	maphash.WriteComparable(&l.hash, [2]string{rel.Schema, rel.Name})
	for i, column := range rel.Columns {
		column.Identity = slices.Contains(key, column.Name)
		if column.Identity {
			shape.key = append(shape.key, i)
		}
		maphash.WriteComparable(&l.hash, column)
	}
	shape.hash = l.hash.Sum64()
	return shape
}

// hashKey hashes the key in row, which is c.Old or c.New. It returns 0 if there is no row or no key.
func (l *ledger) hashKey(c *replication.Change, row replication.Tuple) uint64 {
	key := l.shapeOf(c).key
	if len(row) == 0 || key == nil {
		return 0
	}
	l.hash.Reset()
	for _, i := range key {
		v := row[i]
		if v.Kind == replication.ValueUnchanged && len(c.Old) > 0 { // a TOASTed key is in the old row
			v = c.Old[i]
		}
		l.hashValue(v)
	}
	return l.hash.Sum64()
}

// hashRow hashes c.New. A value that the change omits equals none of a read.
func (l *ledger) hashRow(c *replication.Change) uint64 {
	shape := l.shapeOf(c).hash
	l.hash.Reset()
	maphash.WriteComparable(&l.hash, shape)
	for _, v := range c.New {
		l.hashValue(v)
	}
	return l.hash.Sum64()
}

func (l *ledger) hashValue(v replication.Value) {
	maphash.WriteComparable(&l.hash, [2]int{int(v.Kind), len(v.Text)})
	_, _ = l.hash.Write(v.Text) // never fails
}
