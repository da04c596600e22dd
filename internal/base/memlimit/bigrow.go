package memlimit

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
)

// The code in bigrow*.go keeps a huge row from exhausting the memory (DESIGN, invariant 8).
//
// PostgreSQL sends a row as one message of up to 1 GiB, and the driver holds a message whole. A RowReader below the
// driver cuts the largest values of such a row to their beginning, size and SHA-256. The router never encodes a cut
// value: it makes the row a dead letter, unless the column is not sent.
//
// A cut value is marked in its own bytes, so the mark follows it into every buffer and cache. It ends in a zero byte,
// which no text does. Two cut values are equal if the originals are.

const (
	// RowLimit is the size of the largest row that is held whole. No Kafka record can be larger.
	RowLimit = 100 << 20
	// LargeRow is the size from which the copies of a row decide the peak memory. Garbage is collected before each copy is
	// made: the collector alone lets the heap grow in proportion to what is live, and returns it slowly.
	LargeRow = 32 << 20
	// prefixSize is how much of a cut value is kept.
	prefixSize = 4 << 10
	// mark ends a cut value, after its size and hash. It is long because a logical message may have any bytes.
	mark        = "\x00walrelay has cut this value\x00"
	trailerSize = 4 + sha256.Size + len(mark)
)

// Cut describes a value that was cut.
type Cut struct {
	Prefix []byte
	Size   int
	SHA256 [sha256.Size]byte
}

// IsCut reports whether a RowReader has cut the value.
func IsCut(value []byte) bool {
	return len(value) >= trailerSize && value[len(value)-1] == 0 && bytes.HasSuffix(value, []byte(mark))
}

// ParseCut describes a value for which IsCut is true.
func ParseCut(value []byte) Cut {
	at := len(value) - trailerSize
	return Cut{value[:at], int(binary.BigEndian.Uint32(value[at:])), [sha256.Size]byte(value[at+4:])}
}

// Value returns the bytes that stand for the value.
func (c Cut) Value() []byte {
	value := binary.BigEndian.AppendUint32(bytes.Clone(c.Prefix), uint32(c.Size))
	return append(append(value, c.SHA256[:]...), mark...)
}
