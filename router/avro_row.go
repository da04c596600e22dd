package router

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"math"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/internal/base/memlimit"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/schema"
)

// The branches of an Avro union, as zigzag integers.
const (
	firstBranch  = 0
	secondBranch = 2
)

// avroColumn writes the values of one column as Avro. It knows the usual tokens of a few kinds, and leaves all others
// to package schema.
type avroColumn struct {
	index         int // in the row
	field         *schema.Type
	kind          avroKind
	optional      bool          // as in field, which is seldom in the CPU's cache when there are many tables
	null, present byte          // the branches, if the field is optional
	general       *schema.Codec // nil until a value needs it
	filler        []byte        // the field's Filler as Avro; nil until a row needs it
}

type avroKind uint8

const (
	avroOther avroKind = iota
	avroString
	avroBytes
	avroInt32
	avroInt64
)

func newAvroColumn(index int, field *schema.Type) avroColumn {
	c := avroColumn{index: index, field: field, optional: field.Optional, null: firstBranch, present: secondBranch}
	if field.Default != nil { // a default must be of the first branch
		c.null, c.present = secondBranch, firstBranch
	}
	switch field.Kind {
	case "string":
		c.kind = avroString
	case "bytes":
		c.kind = avroBytes
	case "int8", "int16", "int32":
		c.kind = avroInt32
	case "int64":
		c.kind = avroInt64
	}
	return c
}

// isDebeziumText reports whether `types: debezium` writes the values of a type as strings of their unchanged text.
func isDebeziumText(t *format.Type) bool {
	if t == nil || t.Guarded {
		return false
	}
	switch t.OID {
	case pgtype.TextOID, pgtype.VarcharOID, pgtype.BPCharOID, pgtype.UUIDOID, pgtype.JSONOID, pgtype.JSONBOID:
		return true
	}
	if t.Kind == format.KindDomain {
		return isDebeziumText(t.Base)
	}
	return t.Kind == format.KindEnum
}

// isOrdinaryText reports whether tablePlan.appendValue would accept a text as a string.
func isOrdinaryText(text []byte) bool {
	return len(text) <= largeValue && !memlimit.IsCut(text) && utf8.Valid(text)
}

// appendRow is tablePlan.appendRow for Avro. It reports false for a row that needs the general conversion.
func (w *avroWriter) appendRow(
	dst []byte, p *tablePlan, columns []avroColumn, row, fill replication.Tuple, onlyKey bool,
) (out []byte, ok bool) {
	if len(row) != len(p.columns) {
		return dst, false
	}
	for i := range columns {
		c := &columns[i]
		v := p.sentValue(c.index, row, fill, onlyKey)
		switch {
		case v == nil:
			return dst, false
		case v.Kind == replication.ValueNull && onlyKey && !c.optional:
			dst, ok = w.appendFiller(dst, c)
		case v.Kind == replication.ValueNull:
			dst, ok = append(dst, c.null), c.optional
		case v.Kind == replication.ValueText && p.columns[c.index].isText:
			dst, ok = appendAvroBytes(c.begin(dst), v.Text), isOrdinaryText(v.Text)
		default:
			dst, ok = w.appendValue(dst, p, c, v)
		}
		if !ok {
			return dst, false
		}
	}
	return dst, true
}

// begin appends what precedes a value that is not null.
func (c *avroColumn) begin(dst []byte) []byte {
	if c.optional {
		return append(dst, c.present)
	}
	return dst
}

// appendValue converts the JSON of one value, which has passed its column's mask.
func (w *avroWriter) appendValue(dst []byte, p *tablePlan, c *avroColumn, v *replication.Value) ([]byte, bool) {
	if len(v.Text) > maxAvroToken {
		return dst, false
	}
	token, err := p.appendValue(w.token[:0], c.index, v)
	if w.token = token; err != nil { // the general conversion reports it
		return dst, false
	}
	return w.appendToken(dst, c, token)
}

// appendFiller writes a required column of an old row that has only its key, as for a delete.
func (w *avroWriter) appendFiller(dst []byte, c *avroColumn) ([]byte, bool) {
	if c.filler == nil && c.field.Filler() != nil {
		if filler, ok := w.appendToken(nil, c, c.field.Filler()); ok {
			c.filler = filler
		}
	}
	return append(dst, c.filler...), c.filler != nil
}

// appendToken converts one JSON value.
func (w *avroWriter) appendToken(dst []byte, c *avroColumn, token []byte) ([]byte, bool) {
	if out, ok := w.appendUsual(c.begin(dst), c.kind, token); ok {
		return out, true
	}
	if c.general == nil {
		c.general = schema.NewCodec(schema.Avro, c.field, true) // as a key, so that nothing overflows
	}
	data, _, err := w.encoder.Encode(c.general, token)
	if err != nil {
		return dst, false
	}
	return append(dst, data[confluentFrameSize:]...), true
}

const (
	// maxAvroToken limits the text of a value that passes through avroWriter.token, which is never released.
	maxAvroToken = 256 << 10
	// confluentFrameSize is the size of the magic byte and the schema id that begin the result of a new schema.Codec.
	confluentFrameSize = 5
)

// appendUsual converts a natural number, or a string without escapes.
func (w *avroWriter) appendUsual(dst []byte, kind avroKind, token []byte) ([]byte, bool) {
	switch kind {
	case avroInt32:
		n, ok := parseNatural(token)
		return binary.AppendVarint(dst, n), ok && n <= math.MaxInt32
	case avroInt64:
		n, ok := parseNatural(token)
		return binary.AppendVarint(dst, n), ok
	case avroString:
		text, ok := unquoted(token)
		return appendAvroBytes(dst, text), ok
	case avroBytes:
		text, ok := unquoted(token)
		raw, err := base64.StdEncoding.AppendDecode(w.raw[:0], text)
		w.raw = raw
		return appendAvroBytes(dst, raw), ok && err == nil
	}
	return dst, false
}

// parseNatural parses a number that has only digits, and too few to overflow.
func parseNatural(token []byte) (n int64, ok bool) {
	const maxDigits = 18
	for _, c := range token {
		if c-'0' > 9 {
			return 0, false
		}
		n = n*10 + int64(c-'0')
	}
	return n, len(token) > 0 && len(token) <= maxDigits
}

// unquoted returns the text of a JSON string that has no escape.
func unquoted(token []byte) (text []byte, ok bool) {
	if len(token) < len(`""`) || token[0] != '"' || bytes.IndexByte(token, '\\') >= 0 {
		return nil, false
	}
	return token[1 : len(token)-1], true
}

func appendAvroBytes[T string | []byte](dst []byte, data T) []byte {
	return append(binary.AppendVarint(dst, int64(len(data))), data...)
}

// appendOptionalLong appends a value of the union of null and long.
func appendOptionalLong(dst []byte, n int64) []byte {
	return binary.AppendVarint(append(dst, secondBranch), n)
}
