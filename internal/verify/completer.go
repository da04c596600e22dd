package verify

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"github.com/walrelay/walrelay/internal/fold"
)

// After ADD, DROP or RENAME COLUMN, no older record has the bytes of its row. So the connector's comparisons give a
// record the table's columns before they hash it. Otherwise a second pass would have to copy both sides.

// sampleRows is how many rows show what an added column has in the rows that predate it.
const sampleRows = 4000

// lacksUnknown stands for the columns of a record that only a comparison of columns can judge.
const lacksUnknown = math.MaxUint64

// completer gives records the columns of their table.
type completer struct {
	columns []sampledColumn
	rows    int
	former  map[string]int // the column that a record's unknown name stands for, or -1

	values       [][]byte
	whole, entry []byte
}

// sampledColumn is a column, and what the first rows have in it.
type sampledColumn struct {
	name            []byte // in quotes
	nulls, defaults int
	// common is the value of most rows, if there is one, and lead by how many rows (Boyer and Moore's majority vote).
	common []byte
	lead   int
	// fill is the value for a record that lacks the column, and placeholder that of an unchanged large value.
	fill, placeholder []byte
}

// auditRow must see each encoded row of a table with a key. It returns what the pass compares.
func (c *tablePass) auditRow(row []byte) []byte {
	switch {
	case c.audit == nil:
	case c.digests:
		c.audit.columns.sample(row, c.comparison.defaults)
	case c.audit.search() != nil:
		return c.comparison.shortenRow(row)
	}
	return row
}

func (y *completer) sample(row []byte, defaults map[string][]byte) {
	if y.rows == sampleRows {
		return
	}
	y.rows++
	i, m := 0, fold.Object(row)
	for name, value, ok := m.Next(); ok; name, value, ok = m.Next() {
		if i == len(y.columns) {
			y.columns = append(y.columns, sampledColumn{name: bytes.Clone(name)})
		}
		y.columns[i].add(value, defaults[string(name)])
		i++
	}
}

func (k *sampledColumn) add(value, knownDefault []byte) {
	const maxDefault = 1 << 10
	if fold.IsNull(value) {
		k.nulls++
	} else if bytes.Equal(value, knownDefault) {
		k.defaults++
	}
	switch {
	case bytes.Equal(value, k.common):
		k.lead++
	case k.lead > 0:
		k.lead--
	case len(value) <= maxDefault:
		k.common, k.lead = append(k.common[:0], value...), 1
	}
}

// chooseFills decides, between the table and its topic, what a record has in the columns that it lacks. That is NULL or
// the column's default. A rewrite makes PostgreSQL forget a default that was dropped, as Django drops each. Unless
// changes were missed, a search then takes the value of most rows for it.
func (c *tablePass) chooseFills() {
	p, k := c.audit, &c.comparison
	if !c.digests {
		if p.search() != nil {
			k.defaults = k.shortenValues(k.defaults, p.guessed)
		}
		return
	}
	p.guessed = map[string][]byte{}
	mayGuess := p.search() != nil && !p.missed() && !c.needsAllValues()
	for i := range p.columns.columns {
		column := &p.columns.columns[i]
		name := string(column.name)
		column.fill, column.placeholder = []byte("null"), k.placeholders[name]
		isCommon := column.lead > max(1, p.columns.rows/10) && !fold.IsNull(column.common)
		if column.defaults > column.nulls {
			column.fill = k.defaults[name]
		} else if mayGuess && isCommon && k.defaults[name] == nil && column.nulls == 0 && c.mayBeDefault(column) {
			column.fill, p.guessed[name] = column.common, column.common
		}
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
	lacked := y.complete(c.row, s.comparer.former)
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

// complete sets y.whole. It returns a bit for each column that row lacks, counted from the last.
func (y *completer) complete(row []byte, former *formerNames) (lacked uint64) {
	y.split(row, former)
	y.whole = y.whole[:0]
	for i, value := range y.values {
		column, fromEnd := &y.columns[i], len(y.values)-1-i
		switch {
		case value == nil && fromEnd < 64:
			value, lacked = column.fill, lacked|1<<fromEnd
		case column.isStandIn(value):
			lacked = lacksUnknown
		}
		y.whole = appendMember(y.whole, column.name, value)
	}
	y.whole = closeObject(y.whole)
	return lacked
}

// split sets y.values. A column's own name counts before a former one.
func (y *completer) split(row []byte, former *formerNames) {
	y.values = append(y.values[:0], make([][]byte, len(y.columns))...)
	next, m := 0, fold.Object(row)
	for name, value, ok := m.Next(); ok; name, value, ok = m.Next() {
		if at := y.find(name, next); at >= 0 {
			y.values[at], next = value, at+1
		} else if at := y.findFormer(name, former); at >= 0 && y.values[at] == nil {
			y.values[at] = value
		}
	}
}

func (y *completer) find(name []byte, next int) int {
	if next < len(y.columns) && bytes.Equal(y.columns[next].name, name) {
		return next
	}
	return slices.IndexFunc(y.columns, func(k sampledColumn) bool { return bytes.Equal(k.name, name) })
}

func (y *completer) findFormer(name []byte, former *formerNames) int {
	const maxNames = 10_000 // a topic may have anything
	if former == nil {
		return -1
	}
	at, known := y.former[string(name)]
	if !known {
		if y.former == nil || len(y.former) == maxNames {
			y.former = map[string]int{}
		}
		at = y.find(former.current[nameHash(unquote(name))], 0)
		y.former[string(name)] = at
	}
	return at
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
