package format

import (
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"
)

// Debezium holds the type options of `types: debezium`. The values are those of Debezium's options; empty means the
// default.
type Debezium struct {
	Decimal  string // decimal.handling.mode
	Time     string // time.precision.mode
	Interval string // interval.handling.mode
	Binary   string // binary.handling.mode
	Hstore   string // hstore.handling.mode
	// Unavailable is the placeholder for an unchanged TOAST value (unavailable.value.placeholder).
	Unavailable string
	// MoneyScale is the number of decimals that the server's lc_monetary gives to money. Up to 2, it may be left 0.
	MoneyScale int
}

// Values of Debezium's options. The first of each group is the default.
const (
	DecimalPrecise = "precise" // base64 of the unscaled value
	DecimalString  = "string"
	DecimalDouble  = "double"

	TimeAdaptive       = "adaptive" // milliseconds up to a precision of 3, else microseconds
	TimeAdaptiveMicros = "adaptive_time_microseconds"
	TimeConnect        = "connect" // milliseconds
	TimeISOString      = "isostring"

	IntervalNumeric = "numeric" // microseconds; a month has 30.4375 days
	IntervalString  = "string"  // ISO 8601

	BinaryBytes         = "bytes" // base64, as in Kafka Connect's JSON
	BinaryBase64        = "base64"
	BinaryBase64URLSafe = "base64-url-safe"
	BinaryHex           = "hex"

	HstoreJSON = "json" // a string that holds JSON
	HstoreMap  = "map"

	// UnavailableValue is the default placeholder.
	UnavailableValue = "__debezium_unavailable_value"
)

// Resolve fills in the defaults and rejects invalid values.
func (d Debezium) Resolve() (Debezium, error) {
	for _, o := range []struct {
		option string
		value  *string
		values []string
	}{
		{"decimal-handling", &d.Decimal, []string{DecimalPrecise, DecimalString, DecimalDouble}},
		{"time-precision", &d.Time, []string{TimeAdaptive, TimeAdaptiveMicros, TimeConnect, TimeISOString}},
		{"interval-handling", &d.Interval, []string{IntervalNumeric, IntervalString}},
		{"binary-handling", &d.Binary, []string{BinaryBytes, BinaryBase64, BinaryBase64URLSafe, BinaryHex}},
		{"hstore-handling", &d.Hstore, []string{HstoreJSON, HstoreMap}},
	} {
		*o.value = cmp.Or(*o.value, o.values[0])
		if !slices.Contains(o.values, *o.value) {
			return d, fmt.Errorf("%s %q is not one of %q; write one of these", o.option, *o.value, o.values)
		}
	}
	d.Unavailable = cmp.Or(d.Unavailable, UnavailableValue)
	return d, nil
}

// Debezium returns the encoding of t under `types: debezium`. It matches Debezium's JsonConverter, except as listed
// in docs/debezium.md. mod is the column's modifier (pg_attribute.atttypmod). d must come from Resolve.
func (e *Encoder) Debezium(t *Type, mod int32, d *Debezium) Append {
	t, mod = t.underlyingWithMod(mod)
	if t == nil {
		return textAppend(nil)
	}
	switch t.Kind {
	case KindBase:
		return e.debeziumBase(t, mod, d)
	case KindArray:
		return e.arrayOf(t, e.Debezium(t.Elem, mod, d))
	case KindComposite:
		if t.Guarded {
			return e.guarded(t, func(a *Attribute) Append { return e.Debezium(a.Type, a.Mod, d) })
		}
		fields := make([]Append, len(t.Fields))
		for i, f := range t.Fields {
			fields[i] = e.Debezium(f.Type, f.Mod, d)
		}
		return e.compositeOf(t, fields)
	case KindHstore:
		if d.Hstore == HstoreMap {
			return e.hstore(t)
		}
		return func(dst, text []byte) ([]byte, error) { return e.appendHstoreText(dst, text, t) }
	}
	return textAppend(t)
}

func (e *Encoder) debeziumBase(t *Type, mod int32, d *Debezium) Append {
	switch t.OID {
	case pgtype.Float4OID, pgtype.Float8OID:
		return func(dst, text []byte) ([]byte, error) { return appendDouble(dst, text, t) }
	case pgtype.OIDOID:
		return func(dst, text []byte) ([]byte, error) {
			if !isInteger(text) {
				return dst, malformed(t, reasonInteger)
			}
			return append(dst, text...), nil
		}
	case pgtype.NumericOID:
		return e.debeziumNumeric(t, mod, d)
	case moneyOID:
		return e.debeziumMoney(t, d)
	case pgtype.ByteaOID:
		return e.debeziumBytea(t, d)
	case pgtype.BitOID, pgtype.VarbitOID:
		return e.debeziumBits(t, mod)
	case pgtype.DateOID, pgtype.TimeOID, pgtype.TimestampOID:
		return debeziumTime(t, mod, d)
	case pgtype.TimestamptzOID:
		return func(dst, text []byte) ([]byte, error) { return appendZoned(dst, text, fractionDigits(mod), t) }
	case pgtype.TimetzOID:
		return func(dst, text []byte) ([]byte, error) { return appendZonedTime(dst, text, t) }
	case pgtype.IntervalOID:
		if d.Interval == IntervalString {
			return func(dst, text []byte) ([]byte, error) { return appendISOInterval(dst, text, t) }
		}
		return func(dst, text []byte) ([]byte, error) { return appendMicroDuration(dst, text, t) }
	case pgtype.PointOID:
		return func(dst, text []byte) ([]byte, error) { return appendPoint(dst, text, t) }
	case pgtype.LineOID:
		return func(dst, text []byte) ([]byte, error) { return appendLine(dst, text, t) }
	case pgtype.CircleOID:
		return func(dst, text []byte) ([]byte, error) { return appendCircle(dst, text, t) }
	case pgtype.LsegOID, pgtype.BoxOID, pgtype.PathOID, pgtype.PolygonOID:
		return func(dst, text []byte) ([]byte, error) { return e.appendFigure(dst, text, t) }
	case pgtype.JSONOID, pgtype.JSONBOID:
		return textAppend(t) // a string that holds JSON
	}
	if t.Schema != "pg_catalog" {
		switch t.Name {
		case "geometry", "geography":
			return func(dst, text []byte) ([]byte, error) { return e.appendEWKB(dst, text, t) }
		case "vector", "halfvec":
			return func(dst, text []byte) ([]byte, error) { return appendVector(dst, text, t) }
		case "sparsevec":
			return func(dst, text []byte) ([]byte, error) { return appendSparseVector(dst, text, t) }
		}
	}
	return e.base(t)
}

// debeziumBytea encodes bytea as standard base64, URL-safe base64 or hex.
func (e *Encoder) debeziumBytea(t *Type, d *Debezium) Append {
	switch d.Binary {
	case BinaryHex:
		return func(dst, text []byte) ([]byte, error) {
			if len(text) < 2 || text[0] != '\\' || text[1] != 'x' || len(text)%2 != 0 || !isHex(text[2:]) {
				return dst, malformed(t, reasonBytea)
			}
			return appendQuoted(dst, text[2:]), nil
		}
	case BinaryBase64URLSafe:
		return func(dst, text []byte) ([]byte, error) {
			mark := len(e.scratch)
			var err error
			e.scratch, err = AppendBytea(e.scratch, text)
			if err == nil {
				dst = d.AppendBinary(dst, e.scratch[mark:])
			}
			e.release(mark)
			return dst, err
		}
	}
	return func(dst, text []byte) ([]byte, error) { return e.appendBytea(dst, text, t) }
}

// isHex reports whether s consists of hexadecimal digits as PostgreSQL prints them.
func isHex(s []byte) bool {
	for _, c := range s {
		if (c < '0' || c > '9') && (c < 'a' || c > 'f') {
			return false
		}
	}
	return true
}

// debeziumBits encodes bit(1) as a boolean and other bit strings as little-endian bytes without trailing zero
// bytes. As in Debezium, the length of the string is lost.
func (e *Encoder) debeziumBits(t *Type, mod int32) Append {
	if mod == 1 {
		return func(dst, text []byte) ([]byte, error) {
			switch string(text) {
			case "0":
				return append(dst, "false"...), nil
			case "1":
				return append(dst, "true"...), nil
			case "": // an empty varbit(1) is neither true nor false
				return append(dst, `""`...), nil
			}
			return dst, malformed(t, reasonBits)
		}
	}
	return func(dst, text []byte) ([]byte, error) {
		mark := len(e.scratch)
		defer e.release(mark)
		for end := len(text); end > 0; end -= 8 {
			var b byte
			for _, c := range text[max(0, end-8):end] {
				if c != '0' && c != '1' {
					return dst, malformed(t, reasonBits)
				}
				b = b<<1 | c&1
			}
			e.scratch = append(e.scratch, b)
		}
		bits := e.scratch[mark:]
		for len(bits) > 0 && bits[len(bits)-1] == 0 {
			bits = bits[:len(bits)-1]
		}
		return AppendBase64(dst, bits), nil
	}
}

// appendHstoreText appends an hstore as a string that holds a JSON object.
func (e *Encoder) appendHstoreText(dst, text []byte, t *Type) ([]byte, error) {
	mark := len(e.scratch)
	var err error
	e.nested, err = e.appendHstore(e.nested[:0], text, t)
	e.release(mark)
	if err == nil {
		dst, err = AppendString(dst, e.nested)
	}
	if cap(e.nested) > maxScratch {
		e.nested = nil
	}
	return dst, err
}

// UnavailableValue returns the JSON placeholder for an unchanged TOAST value of type t. As in Debezium, its form
// depends on the type.
func (d *Debezium) UnavailableValue(t *Type) []byte {
	t = t.Underlying()
	text, err := AppendString(nil, []byte(d.Unavailable))
	if err != nil {
		text = []byte(`"` + UnavailableValue + `"`) // not reached with a validated configuration
	}
	switch {
	case t == nil:
	case t.Kind == KindBase && t.OID == pgtype.ByteaOID && d.Binary == BinaryBytes:
		return AppendBase64(nil, []byte(d.Unavailable))
	case t.OID == pgtype.PathOID, t.OID == pgtype.PolygonOID, t.Kind == KindBase && t.Name == "geometry":
		// A string would not match the schema.
		return append(AppendBase64([]byte(`{"wkb":`), []byte(d.Unavailable)), `,"srid":null,"extensions":null}`...)
	case t.Kind == KindHstore:
		object := append(append(append(append([]byte{'{'}, text...), ':'), text...), '}')
		if d.Hstore == HstoreMap {
			return object
		}
		text, _ = AppendString(nil, object)
	case t.Kind == KindArray:
		switch elem := t.Elem.Underlying(); {
		case elem != nil && (elem.OID == pgtype.Int4OID || elem.OID == pgtype.Int8OID || elem.OID == pgtype.DateOID):
			return numbers(d.Unavailable)
		case elem != nil && elem.OID == pgtype.ByteaOID && d.Binary == BinaryBytes:
			text = AppendBase64(nil, []byte(d.Unavailable))
		}
		return append(append([]byte{'['}, text...), ']')
	}
	return text
}

// AppendBinary appends raw bytes, such as a logical message's content, encoded like a bytea.
func (d *Debezium) AppendBinary(dst, data []byte) []byte {
	switch d.Binary {
	case BinaryHex:
		dst = append(dst, '"')
		dst = hex.AppendEncode(dst, data)
		return append(dst, '"')
	case BinaryBase64URLSafe:
		dst = append(dst, '"')
		dst = base64.URLEncoding.AppendEncode(dst, data)
		return append(dst, '"')
	}
	return AppendBase64(dst, data)
}

// numbers returns the bytes of s as a JSON array of numbers.
func numbers(s string) []byte {
	dst := []byte{'['}
	for i := range len(s) {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = fmt.Appendf(dst, "%d", int8(s[i]))
	}
	return append(dst, ']')
}
