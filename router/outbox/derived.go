package outbox

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
)

// A path (column->member), a decoded payload and a trace context are derived columns. Compile appends them to the
// source's columns, and AppendEvent computes them first. All later steps treat them like any other column.

// arrow separates the parts of a path.
const arrow = "->"

// derivation computes a column from another one. The zero value marks a column that the row itself has.
type derivation struct {
	step   step
	from   int    // column index
	member string // for stepMember and stepTrace
}

type step uint8

const (
	stepNone     step = iota
	stepDocument      // the text or bytes of from, which must be JSON
	stepMember        // the JSON of a member or element of the document from
	stepText          // the content of from if it is a JSON string, otherwise its JSON
	stepDecode        // from, after Options.Decode
	stepTrace         // an entry of the trace context from
)

// derivedRow is a row with its derived columns. Its buffers are reused.
type derivedRow struct {
	values replication.Tuple
	state  []derivedState
	buf    []byte // growing it keeps earlier values valid
	err    error  // of the first column that could not be computed; such a column is NULL
	decoder
}

type derivedState uint8

const (
	stateOpen derivedState = iota
	stateDone
	stateMissing // NULL because a JSON member does not exist
	stateFailed  // NULL because of an error
)

// derive returns the index of the column that d computes, and adds it if it is new.
func (s *Source) derive(name string, d derivation) int {
	if c := slices.IndexFunc(s.columns, func(c eventColumn) bool { return c.derivation == d }); c >= 0 {
		return c
	}
	c := eventColumn{name: name, derivation: d, typeOID: pgtype.TextOID, json: format.AppendString}
	switch d.step {
	case stepDocument, stepMember:
		c.typeOID, c.json = pgtype.JSONOID, appendAsIs
	case stepDecode:
		c.typeOID = pgtype.ByteaOID
		c.json = func(dst, data []byte) ([]byte, error) { return format.AppendBase64(dst, data), nil }
	}
	c.pgType = format.Builtin(c.typeOID)
	s.columns = append(s.columns, c)
	return len(s.columns) - 1
}

// isPath reports whether name is a path. A table's column may have an arrow in its name.
func (s *Source) isPath(name string) bool {
	return strings.Contains(name, arrow) && !s.hasColumn(name)
}

func (s *Source) hasColumn(name string) bool {
	return !s.isMessage() && slices.ContainsFunc(s.table.Columns, func(c replication.Column) bool {
		return c.Name == name
	})
}

// column returns the index of a column, or of the text that a path leads to.
func (s *Source) column(name string) (int, error) {
	if s.isPath(name) {
		return s.memberText(name)
	}
	c, ok := s.index(name)
	if !ok {
		return -1, fmt.Errorf("the table has no column %q; available: %s", name, strings.Join(s.names(), ", "))
	}
	return c, nil
}

// memberText returns the index of the text that a path leads to. For a message, the path may be a member's name.
func (s *Source) memberText(path string) (int, error) {
	c, err := s.jsonAt(strings.Split(path, arrow))
	if err != nil {
		return -1, err
	}
	return s.derive(path, derivation{step: stepText, from: c}), nil
}

// jsonAt returns the index of the JSON that the parts of a path lead to. A last part that is empty stands for the
// whole document.
func (s *Source) jsonAt(parts []string) (c int, err error) {
	first := 1
	if s.isMessage() { // the first part is a member too
		c, first = s.wholeMessage(), 0
	} else if c, err = s.column(parts[0]); err != nil {
		return -1, err
	}
	for i := first; i < len(parts); i++ {
		member, name := parts[i], strings.Join(parts[:i+1], arrow)
		if member == "" && i < len(parts)-1 || strings.HasPrefix(member, ">") || strings.HasPrefix(member, "'") {
			return -1, fmt.Errorf("%q is not a path; write column->member, without quotes and without ->>",
				strings.Join(parts, arrow))
		}
		if s.columns[c].step == stepMember { // a string may hold JSON too
			c = s.derive(s.columns[c].name, derivation{step: stepText, from: c})
		}
		if c, err = s.document(c); err != nil {
			return -1, err
		}
		if member != "" {
			c = s.derive(name, derivation{step: stepMember, from: c, member: member})
		}
	}
	return c, nil
}

// document returns the index of the JSON in column c. If c is the payload, that is the JSON after decoding.
func (s *Source) document(c int) (int, error) {
	column := &s.columns[c]
	if !mayHoldJSON(column.typeOID) {
		return -1, fmt.Errorf("column %q is a %s, not a JSON object; use a json, jsonb, text or bytea column",
			column.name, typeName(column.typeOID))
	}
	decoded := derivation{step: stepDecode, from: c}
	if i := slices.IndexFunc(s.columns, func(c eventColumn) bool { return c.derivation == decoded }); i >= 0 {
		c = i
	}
	return s.derive(column.name, derivation{step: stepDocument, from: c}), nil
}

func mayHoldJSON(oid uint32) bool {
	return !slices.Contains([]uint32{pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID, pgtype.TimestampOID,
		pgtype.TimestamptzOID, pgtype.UUIDOID, pgtype.BoolOID, pgtype.OIDOID}, oid)
}

// isHex reports whether the column's text is PostgreSQL's hexadecimal form of its bytes.
func (c *eventColumn) isHex() bool { return c.typeOID == pgtype.ByteaOID && c.step == stepNone }

// origin returns the index of the row's own column that column c is computed from.
func (s *Source) origin(c int) int {
	for s.columns[c].step != stepNone {
		c = s.columns[c].from
	}
	return c
}

// alias splits an entry of the form column:name. The default name is the column's, or the last part of a path.
func (s *Source) alias(entry string) (column, name string) {
	if column, name, renamed := strings.Cut(entry, ":"); renamed && !s.hasColumn(entry) {
		return column, name
	}
	if !s.isPath(entry) {
		return entry, entry
	}
	parts := strings.Split(strings.TrimSuffix(entry, arrow), arrow)
	return entry, parts[len(parts)-1]
}

// start begins the next row.
func (d *derivedRow) start(row replication.Tuple) {
	d.shrink()
	copy(d.values, row)
	clear(d.state)
	d.buf, d.err = d.buf[:0], nil
}

// shrink releases a large buffer, and what points into it.
func (d *derivedRow) shrink() {
	if cap(d.buf) > maxKeptBuffer {
		d.buf = nil
		clear(d.values)
		d.in.Reset(nil)
	}
}

// maxKeptBuffer keeps one large payload from holding memory for good, in each of many plans.
const maxKeptBuffer = 1 << 20

// load computes column c of the current row, once.
func (p *Plan) load(c int) replication.Value {
	d, column := p.derived, &p.source.columns[c]
	if column.step == stepNone || d.state[c] != stateOpen {
		return d.values[c]
	}
	from := p.load(column.from)
	d.values[c], d.state[c] = replication.Value{Kind: replication.ValueNull}, max(d.state[column.from], stateDone)
	if from.Kind != replication.ValueText {
		return d.values[c]
	}
	text, found, err := p.compute(c, from.Text)
	if err != nil {
		d.state[c] = stateFailed
		d.err = cmp.Or(d.err, error(&RowError{Reason: ReasonMalformed, Detail: fmt.Sprintf(
			"%s %v", p.describeColumn(column.from), err)}))
	} else if found {
		d.values[c] = replication.Value{Kind: replication.ValueText, Text: text}
	}
	return d.values[c]
}

// compute applies the step of column c to text. An error continues a sentence about the column that text is from.
func (p *Plan) compute(c int, text []byte) (out []byte, found bool, err error) {
	d, column := p.derived, &p.source.columns[c]
	if p.source.columns[column.from].isHex() {
		start := len(d.buf)
		if d.buf, err = format.AppendBytea(d.buf, text); err != nil {
			return nil, false, fmt.Errorf("cannot be read: %w", err)
		}
		text = d.buf[start:]
	}
	start := len(d.buf)
	switch column.step {
	case stepDocument:
		if !json.Valid(text) || !utf8.Valid(text) {
			return nil, false, fmt.Errorf("is not JSON (%s); correct the row, or the outbox entry", whyNoJSON(text))
		}
		return trimJSON(text), true, nil
	case stepMember:
		if out, err = d.member(text, column.member); out == nil && text[0] != 'n' {
			d.state[c] = stateMissing
		}
		return out, out != nil && out[0] != 'n', err
	case stepText:
		if text[0] != '"' {
			return text, true, nil
		}
		if hasHalfSurrogate(text) {
			return nil, false, errHalfSurrogate
		}
		d.buf = format.AppendJSONText(d.buf, text)
		return d.buf[start:], true, nil
	case stepDecode:
		d.buf, out, err = d.decode(d.buf, text)
		return out, true, err
	}
	out = d.traceEntry(text, column.member)
	return out, out != nil || len(text) == 0 && column.member == "traceparent", nil
}

// member returns the JSON of a member of document, or of an element if name is a number. It returns nil if there is
// none. The last of two equal names wins, as in jsonb.
func (d *derivedRow) member(document []byte, name string) (value []byte, err error) {
	if document[0] == '{' {
		for m := (objectMembers{rest: document[1 : len(document)-1]}); m.next(); {
			start := len(d.buf)
			d.buf = format.AppendJSONText(d.buf, m.name)
			if string(d.buf[start:]) == name {
				value = m.value
			}
			d.buf = d.buf[:start]
		}
		return value, nil
	}
	if isNothing(document) {
		return nil, nil
	}
	n, isIndex := parseInteger([]byte(name))
	if document[0] != '[' || !isIndex || n < 0 {
		return nil, fmt.Errorf("is not a JSON object, so it has no member %q; correct the row, or the outbox entry",
			name)
	}
	for e := openArray(document); e.next(); n-- {
		if n == 0 {
			return e.value, nil
		}
	}
	return nil, nil
}

// loadAll computes all derived columns of the current row.
func (p *Plan) loadAll() error {
	d := p.derived
	for c := range d.values {
		p.load(c)
	}
	if d.err == nil && d.state[p.payload] == stateMissing {
		// As NULL it would become a tombstone, which deletes the key's earlier events from a compacted topic.
		return &RowError{Reason: ReasonMalformed, Detail: fmt.Sprintf(
			"the payload, %s, does not exist; add it, and use null for an event without a value",
			p.describeColumn(p.payload))}
	}
	return d.err
}
