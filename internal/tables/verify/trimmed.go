package verify

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/router/format"
)

// trimmedValue stands for a value that a record lacks because of its size. No text of PostgreSQL has a zero byte.
const trimmedValue = `"\u0000trimmed"`

// markTrimmed returns the row of r with trimmedValue in its trimmed columns. Unlike an unchanged value, a trimmed one
// must not be taken from an earlier record.
func (c *comparison) markTrimmed(r *kgo.Record, row []byte) []byte {
	at := slices.IndexFunc(r.Headers, func(h kgo.RecordHeader) bool { return h.Key == extras.HeaderTrimmed })
	var names []string
	if at < 0 || json.Unmarshal(r.Headers[at].Value, &names) != nil {
		return row
	}
	var marked []byte
	omitted := false // or spelled differently in a registry's schema
	for _, name := range names {
		if quoted := bytes.TrimSuffix(format.QuoteName(name), []byte(":")); fold.Member(row, string(quoted)) == nil {
			marked, omitted = appendMember(marked, quoted, []byte(trimmedValue)), true
		}
	}
	m := fold.Object(row)
	for name, v, ok := m.Next(); ok; name, v, ok = m.Next() {
		if bytes.Equal(v, c.placeholders[string(name)]) && (omitted || slices.Contains(names, unquote(name))) {
			v = []byte(trimmedValue)
		}
		marked = appendMember(marked, name, v)
	}
	return closeObject(marked)
}

// withTrimmed adds trimmedValue to a table's row for each of these columns that the format omits. Only the columns of
// that row are compared. They go last, unlike in markTrimmed, so that the digests differ and the row is counted.
func withTrimmed(row []byte, names []string) []byte {
	for _, name := range names {
		if quoted := bytes.TrimSuffix(format.QuoteName(name), []byte(":")); fold.Member(row, string(quoted)) == nil {
			row = closeObject(appendMember(slices.Clone(row[:len(row)-len("}")]), quoted, []byte(trimmedValue)))
		}
	}
	return row
}

// matches reports whether the topic has the table's value, or has trimmed one that is still large. An encoding can be
// shorter than the text that was measured. The table has a placeholder if its value is too large to be read.
func (c *comparison) matches(k *column) bool {
	return bytes.Equal(k.table, k.topic) || string(k.topic) == trimmedValue &&
		(len(k.table) >= extras.MinTrimmed/4 || isShortened(k.table) ||
			bytes.Equal(k.table, c.placeholders[string(k.name)]))
}
