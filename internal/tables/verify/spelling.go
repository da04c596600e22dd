package verify

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/router/format"
)

// spelling gives equal values equal bytes, for a topic that Debezium may have written to. Java spells floats and
// escapes differently, and has another order for the members of an hstore. Rows and records both get Java's spelling.
// Keys keep their bytes, by which Kafka partitions and compacts.
//
// With format.types: debezium, only a float has a fraction or an exponent, so other numbers keep every digit.
// A nil *spelling changes nothing. It is safe for concurrent use.
type spelling struct {
	// types has the innermost type of each column, by quoted name, if that is real, halfvec or hstore. Otherwise it
	// has "".
	types map[string]string
	// decoded means that the values come from a registry format. They have one spelling, and decimals are numbers.
	decoded bool
}

// spelledTypesSQL looks through domains and arrays.
const spelledTypesSQL = `
WITH RECURSIVE part (name, oid) AS (
  SELECT attname, atttypid FROM pg_catalog.pg_attribute WHERE attrelid = $1 AND attnum > 0
   UNION
  SELECT p.name, greatest(t.typbasetype, t.typelem) FROM part p JOIN pg_catalog.pg_type t ON t.oid = p.oid)
SELECT p.name::text, t.typname::text FROM part p JOIN pg_catalog.pg_type t ON t.oid = p.oid
 WHERE t.typtype = 'b' AND t.typname IN ('float4', 'halfvec', 'hstore')`

func (c *tablePass) chooseSpelling(ctx context.Context) error {
	if c.o.Router.Debezium == nil || c.o.Simulated != nil {
		return nil
	}
	found := map[string]string{}
	var column, typeName string
	rows := postgres.Query(ctx, c.conn, spelledTypesSQL, c.table.OID)
	if _, err := pgx.ForEachRow(rows, []any{&column, &typeName}, func() error {
		found[column] = typeName
		return nil
	}); err != nil {
		return fmt.Errorf("read the column types of %s: %w", c.table, err)
	}
	c.spelling = &spelling{types: map[string]string{}}
	_, c.spelling.decoded = c.form.Registered()
	for _, k := range c.rel.Columns {
		c.spelling.types[string(bytes.TrimSuffix(format.QuoteName(k.Name), []byte(":")))] = found[k.Name]
	}
	return nil
}

// row returns a row with its values respelled. The result is valid until buffer is used again.
func (s *spelling) row(buffer *[]byte, row []byte) []byte {
	if s == nil {
		return row
	}
	out, m := (*buffer)[:0], fold.Object(row)
	for name, value, ok := m.Next(); ok; name, value, ok = m.Next() {
		out = s.appendValue(appendMember(out, name, nil), name, value)
	}
	if m.Bad {
		return row
	}
	*buffer = closeObject(out)
	return *buffer
}

// values respells a map by quoted column name, before it is shared.
func (s *spelling) values(values map[string][]byte) {
	if s == nil {
		return
	}
	for name, value := range values {
		values[name] = s.appendValue(nil, []byte(name), value)
	}
}

func (s *spelling) appendValue(dst, name, value []byte) []byte {
	typeName := s.types[string(name)]
	if typeName == "hstore" {
		return append(dst, sortedHstore(value)...)
	}
	malformed := bytes.Contains(value, []byte(`\u`)) && !json.Valid(value)
	switch {
	case s.decoded, malformed:
		return append(dst, value...)
	case typeName != "" && value[0] != '"':
		return format.RespellAsJava(appendReals(dst, value), len(dst))
	}
	return format.RespellAsJava(append(dst, value...), len(dst))
}

// appendSpelled is appendEvent. If the value is encoded as by JsonConverter, it gets Java's spelling. The payload is a
// string there, so its own numbers stay as they are.
func (e *events) appendSpelled(dst, key, value []byte) []byte {
	dst = appendEvent(dst, key, value)
	if !e.respells || !json.Valid(value) {
		return dst
	}
	return format.RespellAsJava(dst, len(dst)-len(value))
}

// appendReals appends a real, or an array of them, with the fewest digits. Java 17 may write more: 1.23456792E8 and
// PostgreSQL's 1.2345679e+08 are the same real, but not the same double.
func appendReals(dst, value []byte) []byte {
	for len(value) > 0 {
		n := max(1, len(value)-len(bytes.TrimLeft(value, "0123456789.eE+-")))
		if f, err := strconv.ParseFloat(string(value[:n]), 32); err == nil && fitsReal(value[:n]) {
			dst = strconv.AppendFloat(dst, f, 'e', -1, 32)
		} else {
			dst = append(dst, value[:n]...)
		}
		value = value[n:]
	}
	return dst
}

// fitsReal reports whether a number has no more digits than a real needs. After ALTER COLUMN … TYPE real, a longer one
// is the former double, which differs from the rounded value.
func fitsReal(number []byte) bool {
	const realDigits = 9
	mantissa, _, _ := bytes.Cut(bytes.ToLower(number), []byte("e"))
	return len(bytes.Trim(bytes.ReplaceAll(mantissa, []byte("."), nil), "-0")) <= realDigits
}

// sortedHstore sorts the members of an object, or of one in a string. It returns any other value as it is.
func sortedHstore(value []byte) []byte {
	var members map[string]*string
	if json.Unmarshal([]byte(unquote(value)), &members) != nil || members == nil {
		return value
	}
	sorted, _ := json.Marshal(members) // strings can always be encoded
	if value[0] == '"' {
		sorted, _ = json.Marshal(string(sorted))
	}
	return sorted
}
