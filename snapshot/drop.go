package snapshot

import (
	"encoding/binary"
	"hash/maphash"
	"slices"

	"github.com/walrelay/walrelay/replication"
)

// chunk is a Chunk in memory, with the set of its dropped rows.
type chunk struct {
	*Chunk
	cursor     int // rows before it are emitted or dropped
	allDropped bool
	bits       []uint64 // dropped rows
	// identity holds the columns that match changes to rows.
	identity []int

	// unresolved holds the joined keys of an OrderKeys that need another re-read after this one.
	unresolved map[string]bool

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
	if c.Order.Kind == OrderKeys {
		ch.unresolved = map[string]bool{}
	}
	if names := c.Order.Table.Identity; names != nil {
		ch.identity = columnsOf(c.Shape.Relation, names)
	}
	return ch
}

func (c *chunk) dropAll() { c.allDropped = true }

func (c *chunk) dropped(i int) bool {
	return c.allDropped || len(c.bits) > 0 && c.bits[i>>6]&(1<<(i&63)) != 0
}

// drop drops the row with a joined key, if present.
func (c *chunk) drop(key string) {
	if i := c.lookup(key); i >= 0 {
		c.dropRow(i)
	}
}

func (c *chunk) dropRow(i int) {
	if c.bits == nil {
		c.bits = make([]uint64, (c.Rows.Len()+63)/64)
	}
	c.bits[i>>6] |= 1 << (i & 63)
}

// has reports whether the row with a joined key was read, even if it was dropped since.
func (c *chunk) has(key string) bool { return c.lookup(key) >= 0 }

// find returns the row with a joined key, or -1 if it is absent, emitted or dropped.
func (c *chunk) find(key string) int {
	i := c.lookup(key)
	if i < c.cursor || c.dropped(i) {
		return -1
	}
	return i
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

// identityOf returns the values of the identity columns of row i.
func (c *chunk) identityOf(i int) []string {
	c.buf = c.appendKey(c.buf[:0], i)
	return splitKey(string(c.buf), len(c.identity))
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

// fill copies a change's missing columns from the row that it supersedes. The values point into the chunk.
func (c *chunk) fill(ch *replication.Change, row int) {
	filled := false
	for i := range ch.New {
		if ch.New[i].Kind != replication.ValueUnchanged {
			continue
		}
		if !filled {
			c.mapColumns(ch.Relation)
			c.tuple = c.Rows.Tuple(row, c.tuple)
			filled = true
		}
		if at := c.mapped[i]; at >= 0 {
			ch.New[i] = c.tuple[at]
		}
	}
}

// mapColumns maps the columns of a change's relation to the chunk's, which may differ after DDL.
func (c *chunk) mapColumns(rel *replication.Relation) {
	if c.relation == rel {
		return
	}
	c.relation, c.mapped = rel, c.mapped[:0]
	for _, column := range rel.Columns {
		same := func(own replication.Column) bool { return own.Name == column.Name && own.TypeOID == column.TypeOID }
		c.mapped = append(c.mapped, slices.IndexFunc(c.Shape.Relation.Columns, same))
	}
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
