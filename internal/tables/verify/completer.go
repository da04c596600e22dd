package verify

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// After ADD or DROP COLUMN, no older record has the bytes of its row. So the connector's comparisons give a
// record the table's columns before they hash it. Otherwise a second pass would have to copy both sides.

// sampleRows is how many rows are read before the read of the topic may overlap.
const sampleRows = 4000

// lacksUnknown stands for the columns of a record that only a comparison of columns can judge.
const lacksUnknown = math.MaxUint64

// completer gives records the columns of their table.
type completer struct {
	columns []sampledColumn
	rows    int

	values       [][]byte
	whole, entry []byte
}

// sampledColumn is a column of the first row.
type sampledColumn struct {
	name        []byte // in quotes
	placeholder []byte // of an unchanged large value
}

// auditRow must see each encoded row of a table with a key. It returns what the pass compares.
func (c *tablePass) auditRow(row []byte) []byte {
	switch {
	case c.audit == nil:
	case c.digests:
		c.audit.columns.sample(row, c.comparison.placeholders)
	case c.audit.search() != nil:
		return c.comparison.shortenRow(row)
	}
	return row
}

func (y *completer) sample(row []byte, placeholders map[string][]byte) {
	if y.rows == sampleRows { // the topic may be read concurrently from here on
		return
	}
	y.rows++
	if y.rows > 1 {
		return
	}
	m := fold.Object(row)
	for name, _, ok := m.Next(); ok; name, _, ok = m.Next() {
		y.columns = append(y.columns, sampledColumn{bytes.Clone(name), placeholders[string(name)]})
	}
}

// rowDigest returns what the first pass keeps of a record's row: its hash, and then the columns that it lacks, if any.
func (s *records) rowDigest(c *change) []byte {
	if s.audit == nil || c.row == nil || s.audit.columns.rows == 0 {
		return s.digest(&s.hashed[1], c.row)
	}
	y := &s.audit.columns
	if y.isComplete(c.row) {
		return s.digest(&s.hashed[1], c.row)
	}
	lacked := y.complete(c.row)
	if lacked != 0 && c.flags&flagMoved != 0 { // the values may be under its previous key
		lacked = lacksUnknown
	}
	y.entry = append(y.entry[:0], s.digest(&s.hashed[1], y.whole)...)
	if lacked != 0 {
		y.entry = binary.AppendUvarint(y.entry, lacked)
	}
	return y.entry
}

// isComplete reports whether complete would give a row its own bytes, as it does for nearly all.
func (y *completer) isComplete(row []byte) bool {
	before := byte('{')
	for i := range y.columns {
		column := &y.columns[i]
		at := 1 + len(column.name) // of the colon
		if len(row) <= at || row[0] != before || row[at] != ':' || !bytes.Equal(row[1:at], column.name) {
			return false
		}
		var value []byte
		if value, row = fold.CutValue(row[at+1:]); column.isStandIn(value) {
			return false
		}
		before = ','
	}
	return string(row) == "}"
}

// isStandIn reports whether a record's value is none of the row.
func (k *sampledColumn) isStandIn(value []byte) bool {
	return value == nil || string(value) == trimmedValue || bytes.Equal(value, k.placeholder)
}

// complete sets y.whole, with NULL in the columns that row lacks. It returns a bit for each, counted from the last.
func (y *completer) complete(row []byte) (lacked uint64) {
	y.split(row)
	y.whole = y.whole[:0]
	for i, value := range y.values {
		column, fromEnd := &y.columns[i], len(y.values)-1-i
		switch {
		case value == nil && fromEnd < 64:
			value, lacked = []byte("null"), lacked|1<<fromEnd
		case column.isStandIn(value):
			lacked = lacksUnknown
		}
		y.whole = appendMember(y.whole, column.name, value)
	}
	y.whole = closeObject(y.whole)
	return lacked
}

// split sets y.values.
func (y *completer) split(row []byte) {
	y.values = append(y.values[:0], make([][]byte, len(y.columns))...)
	next, m := 0, fold.Object(row)
	for name, value, ok := m.Next(); ok; name, value, ok = m.Next() {
		if at := y.find(name, next); at >= 0 {
			y.values[at], next = value, at+1
		}
	}
}

func (y *completer) find(name []byte, next int) int {
	if next < len(y.columns) && bytes.Equal(y.columns[next].name, name) {
		return next
	}
	return slices.IndexFunc(y.columns, func(k sampledColumn) bool { return bytes.Equal(k.name, name) })
}

// lackedBy returns the columns that a row of the first pass lacks.
func lackedBy(x change) uint64 {
	lacked, _ := binary.Uvarint(x.row[digestSize:])
	return lacked
}

// endsComplete reports whether the hash of a key's last record, which is a row, stands for all that consumers have.
// It does not if an earlier record has a column that the last one lacks, such as an unchanged large value.
func endsComplete(live []change) bool {
	lacked := lackedBy(live[len(live)-1])
	for _, x := range slices.Backward(live) {
		if lacked == 0 || x.kind != kindSet {
			break
		}
		if earlier := lackedBy(x); earlier == lacksUnknown || lacked&^earlier != 0 {
			return false
		}
	}
	return true
}
