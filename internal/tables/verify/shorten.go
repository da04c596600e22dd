package verify

import (
	"bytes"
	"strconv"

	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// The rows in the second pass of a search mostly have large values. Nobody sees those, so hashes take their place.

const (
	// shortenedPrefix begins such a hash. No text of PostgreSQL has a zero byte.
	shortenedPrefix = `"\u0000#`
	longestValue    = 32
)

func isShortened(value []byte) bool { return bytes.HasPrefix(value, []byte(shortenedPrefix)) }

func (c *comparison) shorten(name string, value []byte) []byte {
	if len(value) <= longestValue || bytes.Equal(value, c.placeholders[name]) {
		return value
	}
	return append(strconv.AppendUint([]byte(shortenedPrefix), c.hash(value), 36), '"')
}

func (c *comparison) shortenRow(row []byte) (short []byte) {
	m := fold.Object(row)
	for name, value, ok := m.Next(); ok; name, value, ok = m.Next() {
		short = appendMember(short, name, c.shorten(string(name), value))
	}
	return closeObject(short)
}
