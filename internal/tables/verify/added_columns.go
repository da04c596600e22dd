package verify

import (
	"bytes"
	"fmt"

	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/replication"
)

// columnFiller writes NULL into the columns that were added to the table after a record was written. A keyless table is
// compared by whole rows, so both sides need the same columns.
type columnFiller struct {
	names  [][]byte // in quotes, in the order of the table
	values [][]byte // NULL, as each column encodes it
	buffer []byte
}

func (c *tablePass) newColumnFiller() (*columnFiller, error) {
	tuple := make(replication.Tuple, len(c.rel.Columns))
	for i := range tuple {
		tuple[i].Kind = replication.ValueNull
	}
	encoded, err := c.form.AppendRow(nil, tuple)
	if err != nil {
		return nil, fmt.Errorf("encode an empty row of %s: %w", c.table, err)
	}
	y := &columnFiller{}
	m := fold.Object(encoded)
	for name, value, ok := m.Next(); ok; name, value, ok = m.Next() {
		y.names, y.values = append(y.names, name), append(y.values, value)
	}
	return y, nil
}

// complete returns the row with all columns of the table and no others, and whether it lacked
// some. The result is valid until the next call.
func (y *columnFiller) complete(row []byte) (whole []byte, lacked bool) {
	if y == nil || y.isWhole(row) {
		return row, false
	}
	y.buffer = y.buffer[:0]
	for i, name := range y.names {
		value := fold.Member(row, string(name))
		if value == nil {
			value, lacked = y.values[i], true
		}
		y.buffer = appendMember(y.buffer, name, value)
	}
	return closeObject(y.buffer), lacked
}

// isWhole reports whether a row has exactly the table's columns, in order. It is also true for a non-object, which
// stays unchanged.
func (y *columnFiller) isWhole(row []byte) bool {
	n := 0
	m := fold.Object(row)
	for name, _, ok := m.Next(); ok; name, _, ok = m.Next() {
		if n == len(y.names) || !bytes.Equal(name, y.names[n]) {
			return false
		}
		n++
	}
	return m.Bad || n == len(y.names)
}
