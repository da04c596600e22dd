package verify

import (
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// Every entry begins with its key: see fold.AppendBytes.

// order sorts the records of a key by position, then by offset. A snapshot row has the maximum seq, so it sorts
// after the transaction at the same LSN. Two reads can have one position, and be in different partitions if some were
// added between them. So their timestamps come before the offsets.
type order struct {
	commit     checkpoint.LSN
	seq        uint64
	written    int64 // of a snapshot row, in milliseconds
	partition  int32
	byPosition bool // see comparison.keepsPosition; it is not spilled
	offset     int64
}

const snapshotSeq = ^uint64(0)

// setPosition reads the header position, and reports whether it is valid.
func (o *order) setPosition(header []byte) bool {
	commit, seq, isRead, err := checkpoint.ParseHeader(string(header))
	if err != nil {
		return false
	}
	o.commit, o.seq = commit, seq
	if isRead {
		o.seq = snapshotSeq
	}
	return true
}

// in formats the location of a record.
func (o order) in(topic string) string { return fmt.Sprintf("%s[%d]@%d", topic, o.partition, o.offset) }

func (o order) compare(p order) int {
	return cmp.Or(o.comparePosition(p), cmp.Compare(o.written, p.written), cmp.Compare(o.offset, p.offset))
}

func (o order) comparePosition(p order) int {
	return cmp.Or(cmp.Compare(o.commit, p.commit), cmp.Compare(o.seq, p.seq))
}

// What a record does to the row of its key.
const (
	kindSet       byte = iota // sets the columns that it holds
	kindDelete                // d
	kindTombstone             // a null value
	kindTaken                 // another table's row has the key now
)

// Flags of a record.
const (
	flagUncertain  byte = 1 << iota // its transaction may or may not be visible in the snapshot
	flagReplayed                    // delivered again by walrelay replay
	flagNoPosition                  // without a position
	flagMoved                       // previous is the key that the row had before
	flagFilled                      // filled in with columns that were added later
	flagRepair                      // sent by a sweep or the audit
	flagUnsure                      // it may be of another table or connector, so its row is never extra
	flagAggregate                   // entry for the order check of an aggregate; row is the seq
)

// change holds the parts of a record that folding needs. The slices point into the entry it was parsed from.
type change struct {
	key      []byte
	kind, op byte
	flags    byte
	order    order
	sum      uint64 // hash of the whole value for a snapshot row, otherwise 0
	previous []byte
	row      []byte // the columns that the record holds; an event's value
}

func (c *change) append(dst []byte) []byte {
	dst = fold.AppendBytes(dst, c.key)
	dst = append(dst, c.kind, c.op, c.flags)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(c.order.commit))
	dst = binary.AppendUvarint(dst, c.order.seq+1) // 0 for a snapshot row
	dst = binary.AppendUvarint(dst, uint64(c.order.partition))
	dst = binary.AppendUvarint(dst, uint64(c.order.offset))
	if c.order.seq == snapshotSeq {
		dst = binary.AppendUvarint(dst, c.sum)
		dst = binary.AppendVarint(dst, c.order.written)
	}
	if c.flags&flagMoved != 0 {
		dst = fold.AppendBytes(dst, c.previous)
	}
	return append(dst, c.row...)
}

func parseChange(entry []byte) (c change) {
	c.key, entry = fold.CutBytes(entry)
	c.kind, c.op, c.flags = entry[0], entry[1], entry[2]
	c.order.commit = checkpoint.LSN(binary.LittleEndian.Uint64(entry[3:]))
	entry = entry[3+8:]
	seq, n := binary.Uvarint(entry)
	entry = entry[n:]
	partition, n := binary.Uvarint(entry)
	entry = entry[n:]
	offset, n := binary.Uvarint(entry)
	entry = entry[n:]
	c.order.seq, c.order.partition, c.order.offset = seq-1, int32(partition), int64(offset)
	if c.order.seq == snapshotSeq {
		c.sum, n = binary.Uvarint(entry)
		entry = entry[n:]
		c.order.written, n = binary.Varint(entry)
		entry = entry[n:]
	}
	if c.flags&flagMoved != 0 {
		c.previous, entry = fold.CutBytes(entry)
	}
	c.row = entry
	return c
}

// row is a table row, encoded as its record should be.
type row struct {
	key, value []byte
	id         []byte // see tablePass.rowID
	leftOut    bool   // snapshot.rows does not select it, so the topic has it only if it has changed
	recent     bool   // it was written after the floor
}

// Flags of a row.
const rowLeftOut, rowRecent byte = 1, 2

func (r *row) append(dst []byte) []byte { return r.appendValue(fold.AppendBytes(dst, r.key)) }

func (r *row) appendValue(dst []byte) []byte {
	var flags byte
	if r.leftOut {
		flags |= rowLeftOut
	}
	if r.recent {
		flags |= rowRecent
	}
	return append(fold.AppendBytes(append(dst, flags), r.id), r.value...)
}

// appendRow appends a row, using hash as its key.
func appendRow(dst []byte, hash uint64, r row) []byte {
	dst = append(dst, digestSize)
	dst = binary.LittleEndian.AppendUint64(dst, hash)
	return r.appendValue(dst)
}

func parseRow(entry []byte) (r row) {
	r.key, entry = fold.CutBytes(entry)
	r.leftOut, r.recent = entry[0]&rowLeftOut != 0, entry[0]&rowRecent != 0
	r.id, r.value = fold.CutBytes(entry[1:])
	return r
}

// carry is a lookup of columns that a key's records omit. Their values are carried over from the records of the
// row's previous key, before the key change.
type carry struct {
	previous []byte // the entry's key
	before   order
	found    []byte // the columns known so far, an object
	row      row    // the table row
	flags    byte
}

func (c *carry) append(dst []byte) []byte {
	dst = fold.AppendBytes(dst, c.previous)
	dst = append(dst, c.flags)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(c.before.commit))
	dst = binary.LittleEndian.AppendUint64(dst, c.before.seq)
	dst = fold.AppendBytes(dst, c.found)
	return c.row.append(dst)
}

func parseCarry(entry []byte) (c carry) {
	c.previous, entry = fold.CutBytes(entry)
	c.flags, entry = entry[0], entry[1:]
	c.before.commit = checkpoint.LSN(binary.LittleEndian.Uint64(entry))
	c.before.seq = binary.LittleEndian.Uint64(entry[8:])
	c.found, entry = fold.CutBytes(entry[16:])
	c.row = parseRow(entry)
	return c
}
