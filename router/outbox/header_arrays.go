package outbox

import (
	"encoding/base64"
	"fmt"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
)

// headerArrays is the part of a Plan for Options.HeaderNames and HeaderValues.
type headerArrays struct {
	names, values int  // column indexes
	binary        bool // the values are bytea[]
	buf           []byte
}

// compileHeaderArrays sets p.arrays.
func (p *Plan) compileHeaderArrays(o *Options) (err error) {
	if o.HeaderNames == "" && o.HeaderValues == "" {
		return nil
	}
	if p.source.omits(o.HeaderNames) || p.source.omits(o.HeaderValues) {
		return nil
	}
	a := &headerArrays{}
	if a.names, err = p.arrayColumn(o.HeaderNames); err != nil {
		return fmt.Errorf("header-names: %w", err)
	}
	if a.values, err = p.arrayColumn(o.HeaderValues); err != nil {
		return fmt.Errorf("header-values: %w", err)
	}
	a.binary = p.source.columns[a.values].typeOID == pgtype.ByteaArrayOID
	p.arrays = a
	return nil
}

// arrayColumn returns the index of a column whose JSON is an array.
func (p *Plan) arrayColumn(name string) (int, error) {
	c, err := p.source.jsonColumn(name)
	if err != nil {
		return -1, err
	}
	column := &p.source.columns[c]
	isArray := column.pgType != nil && column.pgType.Underlying().Kind == format.KindArray
	if !isArray && column.typeOID != pgtype.JSONOID && column.typeOID != pgtype.JSONBOID {
		return -1, fmt.Errorf("column %q is a %s; use an array, such as text[]", name, typeName(column.typeOID))
	}
	return c, nil
}

// elements opens column c as an array. NULL counts as empty.
func (p *Plan) elements(row replication.Tuple, c int) (_ arrayElements, err error) {
	if row[c].Kind != replication.ValueText {
		return arrayElements{}, nil
	}
	a := p.arrays
	start := len(a.buf)
	if a.buf, err = p.source.columns[c].json(a.buf, row[c].Text); err != nil {
		return arrayElements{}, p.encodeError(c, err)
	}
	text := trimJSON(a.buf[start:])
	if len(text) < 2 || text[0] != '[' {
		return arrayElements{}, &RowError{Reason: ReasonMalformed, Detail: fmt.Sprintf(
			"%s, whose elements become headers, is not an array; use an array or NULL", p.describeColumn(c))}
	}
	return openArray(text), nil
}

// appendArrayHeaders adds a header for each pair of name and value, by the rules of appendMemberHeader.
func (p *Plan) appendArrayHeaders(s *Scratch, taken []Header, row replication.Tuple) error {
	a := p.arrays
	a.buf = a.buf[:0]
	names, err := p.elements(row, a.names)
	if err != nil {
		return err
	}
	values, err := p.elements(row, a.values)
	if err != nil {
		return err
	}
	for {
		hasName, hasValue := names.next(), values.next()
		if !hasName && !hasValue {
			return nil
		}
		if !hasName || !hasValue || names.value[0] != '"' {
			return &RowError{Reason: ReasonMalformed, Detail: fmt.Sprintf(
				"%s and %s do not form pairs; give each header one name and one value",
				p.describeColumn(a.names), p.describeColumn(a.values))}
		}
		n := len(s.headers)
		if err := p.appendMemberHeader(s, taken, a.names, names.value, values.value); err != nil {
			return err
		}
		if a.binary && len(s.headers) > n { // the JSON of bytea is base64
			start := len(s.buf)
			if s.buf, err = base64.StdEncoding.AppendDecode(s.buf, s.headers[n].Value); err != nil {
				return p.encodeError(a.values, err)
			}
			s.headers[n].Value = s.since(start)
		}
	}
}
