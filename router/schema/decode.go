package schema

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/big"
	"slices"
	"strconv"
	"time"

	"github.com/walrelay/walrelay/router/format"
)

// Decoder converts the records of one schema to JSON. It is safe for concurrent use.
type Decoder struct {
	format Format
	root   *Type
	reader payloadReader // nil for JSON Schema
}

// payloadReader decodes a binary format.
type payloadReader interface {
	// read returns nil, a Go scalar, []any, or map[string]any for a struct or a map.
	read(payload []byte) (any, error)
}

// NewDecoder returns a Decoder. It returns ErrUnreadable for a schema that a Codec cannot have written.
func NewDecoder(v Version) (*Decoder, error) {
	d := &Decoder{format: v.Format, root: &Type{}}
	var err error
	switch v.Format {
	case Avro:
		err = d.loadAvro(v.Text)
	case Protobuf:
		err = d.loadProto(v.Text)
	default:
		d.root = cmp.Or(parseJSONSchema([]byte(v.Text)).onlyJSON(), d.root)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %s schema %d: %w", ErrUnreadable, v.Format, v.ID, err)
	}
	d.root.walk(func(t *Type) { t.member = string(format.QuoteName(t.Field)) })
	return d, nil
}

var (
	errForeign  = errors.New("it uses parts of the format that walrelay does not")
	errMismatch = errors.New("the data does not match the schema")
)

// Append appends the JSON of data. overflow is the record's OverflowHeader, if any.
func (d *Decoder) Append(dst, data, overflow []byte) ([]byte, error) {
	out, ok := d.appendPayload(dst, data)
	var columns map[string]json.RawMessage
	if !ok || len(overflow) > 0 && json.Unmarshal(overflow, &columns) != nil {
		return dst, fmt.Errorf("%w: it does not match its %s schema", ErrUnreadable, d.format)
	}
	if columns != nil {
		return restore(dst, bytes.Clone(out[len(dst):]), "", columns), nil
	}
	return out, nil
}

// appendPayload returns no error, because those of the libraries may quote the data.
func (d *Decoder) appendPayload(dst, data []byte) (_ []byte, ok bool) {
	frame := frameSize
	if len(data) > 0 && data[0] == glueMagic {
		frame = glueFrameSize
	}
	if len(data) < frame {
		return dst, false
	}
	p := printer{out: dst}
	if data = data[frame:]; d.reader == nil {
		if p.bad = !json.Valid(data); !p.bad {
			p.json(d.root, data)
		}
		return p.out, !p.bad
	}
	value, err := d.reader.read(data)
	if err != nil {
		return dst, false
	}
	p.value(d.root, value)
	return p.out, !p.bad
}

// ReplaceColumns returns a copy of a decoded value with other JSON for some columns, by their paths in OverflowHeader.
func ReplaceColumns(value []byte, columns map[string]json.RawMessage) []byte {
	return restore(nil, value, "", columns)
}

// restore appends the valid JSON in value, with its null columns replaced by those of the overflow.
func restore(dst, value []byte, prefix string, columns map[string]json.RawMessage) []byte {
	for isObject := value[0] == '{'; isObject && len(value) > 1 && value[1] == '"'; {
		start := valueLength(value[1:]) + len(",:")
		end := start + valueLength(value[start:])
		path := prefix + string(format.AppendJSONText(nil, value[1:start-1]))
		if dst = append(dst, value[:start]...); columns[path] != nil {
			dst = append(dst, columns[path]...)
		} else if path == "before" || path == "after" {
			dst = restore(dst, value[start:end], path+".", columns)
		} else {
			dst = append(dst, value[start:end]...)
		}
		value = value[end:]
	}
	return append(dst, value...)
}

// printer writes the result of a payloadReader as the JSON that an Encoder was given.
type printer struct {
	out []byte
	bad bool
}

func (p *printer) write(text string) { p.out = append(p.out, text...) }

// separate writes a comma, except at the start of an object or array.
func (p *printer) separate() {
	if c := p.out[len(p.out)-1]; c != '{' && c != '[' {
		p.write(",")
	}
}

func (p *printer) value(t *Type, value any) {
	switch v := value.(type) {
	case nil:
		p.write("null")
	case map[string]any:
		p.object(t, v)
	case []any:
		p.write("[")
		for _, item := range v {
			p.separate()
			p.value(t.Items, item)
		}
		p.write("]")
	case string:
		p.text(t, []byte(v))
	case []byte:
		if t.logical == logicalDecimal {
			p.write(`"` + decimalText(v, t.scale) + `"`)
		} else {
			p.out = format.AppendBase64(p.out, v)
		}
	case bool:
		p.out = strconv.AppendBool(p.out, v)
	case float32:
		p.float(float64(v), 32)
	case float64:
		p.float(v, 64)
	case int32:
		p.integer(t, int64(v))
	case int64:
		p.integer(t, v)
	default:
		p.bad = true
	}
}

func (p *printer) object(t *Type, members map[string]any) {
	p.write("{")
	if t.Kind == "map" {
		for _, key := range slices.Sorted(maps.Keys(members)) {
			p.separate()
			p.string([]byte(key))
			p.write(":")
			p.value(t.Items, members[key])
		}
	}
	// The markers are no columns, and JSON records have them only if they are true. A truncate has nothing else.
	truncate := members["__truncated"] == true
	for _, f := range t.Fields {
		if value := members[f.Field]; value != nil || !truncate && f.Field != "__deleted" && f.Field != "__truncated" {
			p.separate()
			p.write(f.member)
			p.value(f, value)
		}
	}
	p.write("}")
}

func (p *printer) integer(t *Type, n int64) {
	if t.logical != "" {
		p.write(`"` + timeText(t.logical, n) + `"`)
	} else {
		p.out = strconv.AppendInt(p.out, n, 10)
	}
}

func (p *printer) text(t *Type, text []byte) {
	if t.logical == logicalJSON && json.Valid(text) {
		p.out = append(p.out, bytes.TrimSpace(text)...)
	} else {
		p.string(text)
	}
}

func (p *printer) string(text []byte) {
	var err error
	p.out, err = format.AppendString(p.out, text)
	p.bad = p.bad || err != nil
}

func (p *printer) float(v float64, bits int) {
	switch {
	case math.IsNaN(v):
		p.write(`"NaN"`)
	case math.IsInf(v, 1):
		p.write(`"Infinity"`)
	case math.IsInf(v, -1):
		p.write(`"-Infinity"`)
	default:
		p.out = strconv.AppendFloat(p.out, v, 'g', -1, bits)
	}
}

// decimalText formats an unscaled value in two's complement.
func decimalText(unscaled []byte, scale int) string {
	return new(big.Rat).SetFrac(signed(unscaled), powerOfTen(scale)).FloatString(scale)
}

// timeText formats a date or time as `types: plain` does.
func timeText(logical string, n int64) string {
	t, layout, highest := time.UnixMicro(n).UTC(), "-01-02T15:04:05.999999", int64(math.MaxInt64)
	switch logical {
	case logicalTime:
		return t.Format("15:04:05.999999")
	case logicalDate:
		t, layout, highest = time.Unix(n*24*60*60, 0).UTC(), "-01-02", math.MaxInt32
	case logicalTimestamp:
		layout += "Z"
	}
	switch {
	case n == highest:
		return "infinity"
	case n == -highest-1:
		return "-infinity"
	case t.Year() < 1:
		return fmt.Sprintf("%04d%s BC", 1-t.Year(), t.Format(layout))
	}
	return fmt.Sprintf("%04d%s", t.Year(), t.Format(layout))
}
