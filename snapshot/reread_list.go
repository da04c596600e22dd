package snapshot

import (
	"bytes"
	"container/list"
	"iter"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// reread is a key whose row must be read again, with the values that the row has got since the key was listed.
type reread struct {
	key    []string
	joined string
	place  *list.Element // nil once the key has left the list
	// fromRange means that a range has listed the key. Ranges wait for such keys; the stream cannot wait for its own.
	fromRange bool

	// after and newest are Merger.changes and table.newest when the key was listed.
	after  uint64
	newest checkpoint.XID
	moved  move // the first since the row was last asked for

	relation *replication.Relation // of values
	values   []laterValue          // by column; nil if there was no update
	size     int                   // of values
}

// laterValue is the last value of a column in the stream. txn is 0 if there was none.
type laterValue struct {
	replication.Value
	txn checkpoint.XID
}

// laterValueSize is the memory of a laterValue without its text.
const laterValueSize = 40

func (r *reread) listed() bool { return r != nil && r.place != nil }

// fits reports whether the values belong to the columns of rel.
func (r *reread) fits(rel *replication.Relation) bool {
	if r.relation == nil || r.relation == rel {
		return true
	}
	return slices.EqualFunc(r.relation.Columns, rel.Columns, func(a, b replication.Column) bool {
		return a.Name == b.Name && a.TypeOID == b.TypeOID && a.TypeMod == b.TypeMod
	})
}

// apply brings a row that was read under s up to date.
func (r *reread) apply(row replication.Tuple, s MVCC) {
	for i, v := range r.values {
		if v.txn != 0 && !s.Sees(v.txn) {
			row[i] = v.Value
		}
	}
}

// rereadList holds a table's keys to re-read, the oldest first. The zero value is empty.
type rereadList struct {
	order list.List
	byKey map[string]*reread

	fromRanges, rangeBytes int // the keys with fromRange, and their size
	valueBytes             int
	keyBytes               int  // see keySize
	total                  *int // if not nil, it includes keyBytes
	// oversized is the one key whose values may exceed the limit, so that rows of any size are completed.
	oversized *reread
}

func (l *rereadList) len() int { return len(l.byKey) }

// all yields the keys in order. The list must not change meanwhile.
func (l *rereadList) all() iter.Seq[*reread] {
	return func(yield func(*reread) bool) {
		for e := l.order.Front(); e != nil; e = e.Next() {
			if !yield(e.Value.(*reread)) {
				return
			}
		}
	}
}

// keys returns the keys for the checkpoint.
func (l *rereadList) keys() [][]string {
	keys := slices.Grow([][]string(nil), l.len())
	for r := range l.all() {
		keys = append(keys, r.key)
	}
	return keys
}

// add appends r, whose key must not be listed.
func (l *rereadList) add(r *reread) {
	if l.byKey == nil {
		l.byKey = map[string]*reread{}
	}
	l.byKey[r.joined], r.place = r, l.order.PushBack(r)
	l.count(r, 1)
}

// remove removes r and frees its values: an order may still refer to r.
func (l *rereadList) remove(r *reread) {
	l.count(r, -1)
	l.order.Remove(r.place)
	delete(l.byKey, r.joined)
	r.place, r.relation, r.values, r.size = nil, nil, nil, 0
}

// rekey gives r a joined key that is not listed.
func (l *rereadList) rekey(r *reread, joined string) {
	l.count(r, -1)
	delete(l.byKey, r.joined)
	r.key, r.joined = splitKey(joined, len(r.key)), joined
	l.byKey[joined] = r
	l.count(r, 1)
}

// keySize returns about the memory that a joined key takes in a list.
func keySize(joined string) int { return 256 + len(joined) }

// countIn moves the size of the keys to another total, which may be nil.
func (l *rereadList) countIn(total *int) {
	l.addToTotal(-l.keyBytes)
	l.total = total
	l.addToTotal(l.keyBytes)
}

func (l *rereadList) addToTotal(size int) {
	if l.total != nil {
		*l.total += size
	}
}

func (l *rereadList) count(r *reread, sign int) {
	l.keyBytes += sign * keySize(r.joined)
	l.addToTotal(sign * keySize(r.joined))
	l.valueBytes += sign * r.size
	if r.fromRange {
		l.fromRanges += sign
		l.rangeBytes += sign * len(r.joined)
	}
}

func (l *rereadList) clear() {
	for _, r := range l.byKey {
		l.remove(r)
	}
	l.byKey = nil
}

// store copies the values of an update of r's row. It returns false if they cannot be kept within limit bytes, or have
// other columns than the earlier ones.
func (l *rereadList) store(r *reread, c *replication.Change, txn checkpoint.XID, limit int64) bool {
	if !r.fits(c.Relation) {
		return false
	}
	if r.values == nil {
		r.relation, r.values = c.Relation, make([]laterValue, len(c.New))
	}
	size := 0
	for i := range c.New {
		if v := streamedValue(c, i); v.Kind != replication.ValueUnchanged {
			v.Text = bytes.Clone(v.Text)
			r.values[i] = laterValue{v, txn}
		}
		size += laterValueSize + len(r.values[i].Text)
	}
	growth := size - r.size
	r.size = size
	l.valueBytes += growth
	if growth <= 0 || int64(l.valueBytes) <= limit {
		return true
	}
	if !l.oversized.listed() {
		l.oversized = r
	}
	return l.oversized == r
}
