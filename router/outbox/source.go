package outbox

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
)

// Source describes the input of a Plan: a table's columns, or the JSON members of logical messages. Either way, a
// row is a tuple with one text or NULL value per column.
type Source struct {
	label   string // for errors, such as "outbox table public.outbox"
	path    string // for the CloudEvents attribute source, such as public.outbox
	columns []eventColumn
	// table is nil for messages. They have one column per field, named after it, plus any that the configuration
	// mentions. A message may lack any of them, so presence is checked per row.
	table *replication.Relation

	// Mapping is nil if columns are found by their names.
	Mapping extras.Mapping
	// FailRows makes Compile accept an entry that does not fit. Each row then fails with the reason.
	FailRows bool

	namesakes []namesake
}

// eventColumn is one column of a source.
type eventColumn struct {
	name string
	// typeOID is the column's type, or the base type of a domain.
	typeOID uint32
	pgType  *format.Type  // of a table column; nil if unknown
	json    format.Append // encodes the value as in `types: plain`
	jsonOf  int           // for messages: if not 0, this column holds the raw JSON of that column
	derivation
}

// TypeFunc looks up a type. It returns nil for an unknown type, whose values are treated as text.
type TypeFunc func(oid uint32) (*format.Type, error)

// TableSource returns the Source for a table.
func TableSource(rel *replication.Relation, enc *format.Encoder, typeOf TypeFunc) (Source, error) {
	s := Source{
		label: fmt.Sprintf("outbox table %s.%s", rel.Schema, rel.Name), path: rel.Schema + "." + rel.Name,
		columns: make([]eventColumn, len(rel.Columns)), table: rel,
	}
	for i, c := range rel.Columns {
		t, err := typeOf(c.TypeOID)
		if err != nil {
			return s, fmt.Errorf("look up the type of column %s: %w", c.Name, err)
		}
		s.columns[i] = eventColumn{name: c.Name, typeOID: c.TypeOID, pgType: t, json: enc.Plain(t)}
		if t != nil {
			s.columns[i].typeOID = t.Underlying().OID
		}
	}
	return s, nil
}

// jsonColumn returns the column to use for writing name as JSON. A table column is encoded by its type. For a path or
// an extra member of a message, it adds a column with the raw JSON.
func (s *Source) jsonColumn(name string) (int, error) {
	if s.isPath(name) {
		return s.jsonAt(strings.Split(name, arrow))
	}
	c, err := s.column(name)
	if err != nil || !s.isMessage() || c < int(numFields) {
		return c, err
	}
	s.columns = append(s.columns, eventColumn{name: jsonPrefix + name, typeOID: pgtype.JSONOID, jsonOf: c,
		json: appendAsIs})
	return len(s.columns) - 1, nil
}

// wholeMessage returns the column with a message's content, which paths start from.
func (s *Source) wholeMessage() int {
	c, _ := s.index(jsonPrefix)
	return c
}

// width returns the number of values in a row before its derived columns are computed.
func (s *Source) width() int {
	if s.isMessage() {
		return len(s.columns)
	}
	return len(s.table.Columns)
}

// jsonPrefix marks raw JSON columns. It cannot collide, because names contain no NUL.
const jsonPrefix = "\x00json of "

func appendAsIs(dst, text []byte) ([]byte, error) { return append(dst, text...), nil }

// MessageSource returns the Source for logical messages with a prefix. Compile adds the columns that the
// configuration mentions. Plan.MessageRow converts a message to a row.
func MessageSource(prefix string) Source {
	s := Source{label: fmt.Sprintf("outbox messages %q", prefix), path: prefix}
	for f := range numFields {
		c := eventColumn{name: f.rule().name, typeOID: pgtype.TextOID, json: format.AppendString}
		switch f {
		case fieldPayload:
			c.typeOID = pgtype.JSONOID
			c.json = appendAsIs
		case fieldSeq, fieldSchemaVersion:
			c.json = appendCount
		}
		s.columns = append(s.columns, c)
	}
	return s
}

// appendCount appends text as a JSON number if it is an integer, and otherwise as a string. Message fields have no
// declared types.
func appendCount(dst, text []byte) ([]byte, error) {
	if _, ok := parseInteger(text); ok {
		return append(dst, text...), nil
	}
	return format.AppendString(dst, text)
}

// parseInteger parses an integer of up to 18 digits, in the form that PostgreSQL and JSON use.
func parseInteger(text []byte) (n int64, ok bool) {
	digits := bytes.TrimPrefix(text, []byte{'-'})
	if len(digits) == 0 || len(digits) > 18 || digits[0] == '0' && len(digits) > 1 {
		return 0, false
	}
	for _, c := range digits {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = n*10 + int64(c-'0')
	}
	if len(digits) < len(text) {
		n = -n
	}
	return n, true
}

// isMessage reports whether s describes logical messages, whose set of columns is not fixed.
func (s *Source) isMessage() bool { return s.table == nil }

// index returns the index of the named column. A message source adds the column if it is new.
func (s *Source) index(name string) (int, bool) {
	if !s.isMessage() {
		c := s.named(name)
		return c, c >= 0
	}
	for i, c := range s.columns {
		if isOwn := c.step == stepNone || i < int(numFields); isOwn && c.name == name {
			return i, true
		}
	}
	s.columns = append(s.columns, eventColumn{name: name, typeOID: pgtype.TextOID, json: format.AppendString})
	return len(s.columns) - 1, true
}

func (s *Source) names() []string {
	var names []string
	for _, c := range s.columns {
		if c.step == stepNone && !strings.HasPrefix(c.name, jsonPrefix) {
			names = append(names, c.name)
		}
	}
	return names
}
