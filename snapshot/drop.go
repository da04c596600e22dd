package snapshot

import (
	"encoding/binary"
	"hash/maphash"
	"slices"

	"github.com/walrelay/walrelay/replication"
)

// rowState is what the passed changes have made of a chunk's row.
type rowState uint8

const (
	rowCurrent  rowState = iota
	rowOutdated          // by a change without a record: it is emitted, but completes no change
	rowDropped           // the stream has sent a newer one
	rowOwed              // superseded, but consumers may lack its values: its key is listed in its place
)

// chunk is a Chunk in memory, with the states of its rows.
type chunk struct {
	*Chunk
	cursor     int // rows before it are emitted or dropped
	allDropped bool
	states     []rowState // nil: all are current
	// identity holds the columns that match changes to rows.
	identity []int

	// asked holds the keys of an OrderKeys, with nil for those that the chunk is too old for. It overrules states.
	asked map[string]*reread

	// slots is an open-addressing hash table from key to row number + 1, built on first use.
	slots []int32
	// relation and mapped cache the result of mapColumns.
	relation *replication.Relation
	mapped   []int
	buf      []byte
	tuple    replication.Tuple
}

var seed = maphash.MakeSeed()

func newChunk(c *Chunk) *chunk {
	ch := &chunk{Chunk: c, identity: c.Shape.Key}
	if names := c.Order.Table.Identity; names != nil {
		ch.identity = columnsOf(c.Shape.Relation, names)
	}
	return ch
}

func (c *chunk) dropAll() { c.allDropped = true }

func (c *chunk) state(i int) rowState {
	switch {
	case c.allDropped:
		return rowDropped
	case c.states == nil:
		return rowCurrent
	}
	return c.states[i]
}

func (c *chunk) setState(i int, s rowState) {
	if c.states == nil {
		c.states = make([]rowState, c.Rows.Len())
	}
	c.states[i] = s
}

// supersede applies a change that the chunk does not see. The order of the calls does not matter.
func (c *chunk) supersede(e passedChange) {
	state := rowDropped
	switch {
	case e.skipped:
		state = rowOutdated
	case e.incomplete && e.old == e.key && c.Order.Pages == nil: // otherwise it is a move, which lists its key itself
		state = rowOwed
	}
	c.raise(e.old, state)
	if e.key != e.old {
		c.raise(e.key, state)
	}
}

// raise gives the row with a joined key at least the state s.
func (c *chunk) raise(key string, s rowState) {
	if i := c.lookup(key); i >= 0 {
		c.setState(i, max(s, c.state(i)))
	}
}

// drop drops the row with a joined key, if present.
func (c *chunk) drop(key string) {
	if i := c.lookup(key); i >= 0 {
		c.dropRow(i)
	}
}

func (c *chunk) dropRow(i int) { c.setState(i, rowDropped) }

// has reports whether the row with a joined key was read, even if it was dropped since.
func (c *chunk) has(key string) bool { return c.lookup(key) >= 0 }

// current returns the row with a joined key as of the passed changes, or nil if it is absent, emitted or superseded.
// The row is valid until the chunk is used again.
func (c *chunk) current(key string) replication.Tuple {
	i := c.lookup(key)
	if i < c.cursor {
		return nil
	}
	c.tuple = c.Rows.Tuple(i, c.tuple)
	switch r, asked := c.asked[key]; {
	case asked && c.answers(r) && r.joined == key:
		r.apply(c.tuple, c.Snapshot)
	case asked, c.state(i) != rowCurrent:
		return nil
	}
	return c.tuple
}

func (c *chunk) lookup(key string) int {
	if c.Rows.Len() == 0 || key == "" {
		return -1
	}
	if c.slots == nil {
		c.index()
	}
	mask := uint64(len(c.slots) - 1)
	for at := maphash.String(seed, key) & mask; ; at = (at + 1) & mask {
		n := c.slots[at]
		if n == 0 {
			return -1
		}
		c.buf = c.appendKey(c.buf[:0], int(n-1))
		if string(c.buf) == key {
			return int(n - 1)
		}
	}
}

func (c *chunk) index() {
	size := 16
	for size < 2*c.Rows.Len() {
		size *= 2
	}
	c.slots = make([]int32, size)
	mask := uint64(size - 1)
	for i := range c.Rows.Len() {
		c.buf = c.appendKey(c.buf[:0], i)
		at := maphash.Bytes(seed, c.buf) & mask
		for c.slots[at] != 0 {
			at = (at + 1) & mask
		}
		c.slots[at] = int32(i + 1)
	}
}

func (c *chunk) appendKey(dst []byte, i int) []byte {
	c.tuple = c.Rows.Tuple(i, c.tuple)
	return appendKey(dst, c.tuple, nil, c.identity)
}

// joinedKey returns the joined identity columns of row i.
func (c *chunk) joinedKey(i int) string {
	c.buf = c.appendKey(c.buf[:0], i)
	return string(c.buf)
}

// keyOf is the key of row i.
func (c *chunk) keyOf(i int) []string {
	c.tuple = c.Rows.Tuple(i, c.tuple)
	key := make([]string, len(c.Shape.Key))
	for n, at := range c.Shape.Key {
		key[n] = string(c.tuple[at].Text)
	}
	return key
}

// mapColumns maps the columns of a change's relation to the chunk's, which may differ after DDL. A column that
// the chunk lacks, or has not fetched, gets -1.
func (c *chunk) mapColumns(rel *replication.Relation) []int {
	if c.relation == rel {
		return c.mapped
	}
	c.relation, c.mapped = rel, c.mapped[:0]
	for _, column := range rel.Columns {
		same := func(own replication.Column) bool { return own.Name == column.Name && own.TypeOID == column.TypeOID }
		at := slices.IndexFunc(c.Shape.Relation.Columns, same)
		if slices.Contains(c.omitted, at) {
			at = -1
		}
		c.mapped = append(c.mapped, at)
	}
	return c.mapped
}

// appendKey appends the joined key: a unique encoding of the key columns. Unchanged values are taken from old.
func appendKey(dst []byte, row, old replication.Tuple, index []int) []byte {
	for _, i := range index {
		v := &row[i]
		if v.Kind == replication.ValueUnchanged && len(old) > 0 {
			v = &old[i]
		}
		n := uint32(len(v.Text))
		if v.Kind != replication.ValueText {
			n = 1<<32 - 1
		}
		dst = binary.BigEndian.AppendUint32(dst, n)
		dst = append(dst, v.Text...)
	}
	return dst
}

func joinKey(key []string) string {
	var b []byte
	for _, k := range key {
		b = binary.BigEndian.AppendUint32(b, uint32(len(k)))
		b = append(b, k...)
	}
	return string(b)
}

// splitKey is the inverse of appendKey; null becomes the empty string.
func splitKey(joined string, columns int) []string {
	key := make([]string, columns)
	for i := range key {
		n := binary.BigEndian.Uint32([]byte(joined[:4]))
		joined = joined[4:]
		if n == 1<<32-1 {
			continue
		}
		key[i], joined = joined[:n], joined[n:]
	}
	return key
}

// keyCache finds key columns in relations.
type keyCache struct {
	relation *replication.Relation
	key      []string
	index    []int
}

// of returns the indexes of the key columns in rel, or nil if one is missing.
func (k *keyCache) of(rel *replication.Relation, key []string) []int {
	if k.relation == rel && len(k.key) == len(key) && (len(key) == 0 || &k.key[0] == &key[0]) {
		return k.index
	}
	k.relation, k.key, k.index = rel, key, columnsOf(rel, key)
	return k.index
}

// columnsOf returns the indexes of the named columns in rel, or nil if one is missing.
func columnsOf(rel *replication.Relation, names []string) (index []int) {
	for _, name := range names {
		i := slices.IndexFunc(rel.Columns, func(c replication.Column) bool { return c.Name == name })
		if i < 0 {
			return nil
		}
		index = append(index, i)
	}
	return index
}
