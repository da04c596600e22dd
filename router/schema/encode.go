package schema

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/router/format"
)

// maxKept limits the buffers that an Encoder keeps, so that one huge row does not pin memory.
const maxKept = 4 << 20

// Encoder holds the buffers for encoding. The zero value is ready for use by one goroutine.
//
// Its methods consume JSON from in, append to out, and report whether the value fits its type. The JSON is the
// router's: members are in schema order, and only embedded JSON values have whitespace.
type Encoder struct {
	// Fill replaces null in the required columns of an old row that has only its key. See Type.AllowFill.
	Fill bool

	format            Format
	in, out, overflow []byte
	text, raw         []byte
	decimals          format.Encoder
	failed            *Type // the innermost field that did not fit
}

// Encode returns a value in the wire format, and the value of OverflowHeader, which is usually empty. Both are valid
// until the next call. An error contains no part of the value.
func (e *Encoder) Encode(c *Codec, value []byte) (data, overflow []byte, err error) {
	if cap(e.out)+cap(e.overflow) > maxKept {
		*e = Encoder{Fill: e.Fill}
	}
	e.format, e.failed = c.own.Format, nil
	e.in, e.out, e.overflow = value, append(e.out[:0], c.frame...), e.overflow[:0]
	root := c.root
	if c.wrapped {
		root = root.Fields[0]
	}
	ok := e.value(root) && len(e.in) == 0
	e.in = nil
	switch {
	case !ok && e.failed != nil:
		return nil, nil, fmt.Errorf("the value of %q does not fit the %s schema %s", e.failed.Field, e.format, c.Name())
	case !ok:
		return nil, nil, fmt.Errorf("the value does not fit the %s schema %s", e.format, c.Name())
	case len(e.overflow) > 0:
		e.overflow[0] = '{'
		e.overflow = append(e.overflow, '}')
	}
	return e.out, e.overflow, nil
}

// Overflow returns the value of OverflowHeader from the last Encode.
func (e *Encoder) Overflow() []byte { return e.overflow }

func (e *Encoder) value(t *Type) bool {
	if len(e.in) > 0 && e.in[0] == 'n' && valueLength(e.in) == len("null") && (t.Optional || t.logical != logicalJSON) {
		e.in = e.in[len("null"):]
		return e.null(t)
	}
	if t.Optional {
		e.branch(!t.nullLast)
	}
	if t.Items == nil && t.Kind != "struct" {
		return e.scalar(t)
	}
	at := e.beginMessage(t.number)
	ok := t.Items == nil && e.object(t) || t.Items != nil && e.collection(t)
	e.endMessage(at)
	return ok
}

func (e *Encoder) null(t *Type) bool {
	e.branch(t.nullLast)
	e.punctuate("null")
	return t.Optional
}

// branch selects a branch of an Avro union.
func (e *Encoder) branch(second bool) {
	if e.format == Avro && second {
		e.out = append(e.out, 2)
	} else if e.format == Avro {
		e.out = append(e.out, 0)
	}
}

func (e *Encoder) object(t *Type) bool {
	pair := t.Name == mapEntry && e.skip('[')
	if !pair && !e.skip('{') {
		return false
	}
	e.punctuate("{")
	for _, f := range t.Fields {
		ok := f.Optional
		if n := len(f.member); pair || len(e.in) > n && string(e.in[:n]) == f.member {
			if !pair {
				e.in = e.in[n:]
			}
			e.punctuate(f.member)
			if ok = e.shortcut(f) || e.field(f); e.skip(',') {
				e.punctuate(",")
			}
		} else {
			e.branch(f.nullLast)
		}
		if !ok {
			if e.failed == nil {
				e.failed = f
			}
			return false
		}
	}
	e.punctuate("}")
	return pair && e.skip(']') || e.skip('}')
}

// repeat is the last JSON object of a field, and its encoding. The rows of a chunk all have the same source, which has
// more members than many a row.
type repeat struct{ in, out []byte }

// maxRepeat is the most JSON that a repeat keeps. There is one for each table.
const maxRepeat = 1 << 10

// repeated encodes a field that has no overflow, and often the same value as last time.
func (e *Encoder) repeated(f *Type) bool {
	in, at, last := e.in, len(e.out), f.last
	if len(last.in) > 0 && bytes.HasPrefix(in, last.in) { // an object ends with its brace
		e.in, e.out = in[len(last.in):], append(e.out, last.out...)
		return true
	}
	ok := e.value(f)
	if n := len(in) - len(e.in); ok && in[0] == '{' && n <= maxRepeat {
		last.in, last.out = append(last.in[:0], in[:n]...), append(last.out[:0], e.out[at:]...)
	}
	return ok
}

// field encodes the value of a field. A column that does not fit goes to the overflow.
func (e *Encoder) field(f *Type) bool {
	if f.last != nil {
		return e.repeated(f)
	}
	in, at := e.in, len(e.out)
	if ok := e.value(f); ok || f.path == nil {
		return ok
	}
	e.in, e.out, e.failed = in, e.out[:at], nil
	token := e.token()
	if e.Fill && f.filler != nil && string(token) == "null" {
		return e.fill(f)
	}
	e.overflow = append(append(append(e.overflow, ','), f.path...), token...)
	return e.null(f)
}

func (e *Encoder) collection(t *Type) bool {
	brackets := t.brackets()
	if !e.skip(brackets[0]) {
		return false
	}
	e.punctuate(brackets[:1])
	start, count := len(e.out), uint64(0)
	for ; !e.skip(brackets[1]); count++ {
		if count > 0 {
			if e.punctuate(","); !e.skip(',') {
				return false
			}
		}
		at := e.beginMessage(protoItems)
		if t.Kind == "map" && !e.mapKey() || !e.value(t.Items) {
			return false
		}
		e.endMessage(at)
	}
	e.punctuate(brackets[1:])
	if e.format == Avro { // one block, then an empty one
		if count > 0 {
			e.insertVarint(start, count<<1)
		}
		e.out = append(e.out, 0)
	}
	return true
}

func (t *Type) brackets() string {
	if t.Kind == "array" {
		return "[]"
	}
	return "{}"
}

func (e *Encoder) mapKey() bool {
	ok := e.scalar(&Type{Kind: "string", encoding: encoding{number: protoKey}})
	e.punctuate(":")
	return ok && e.skip(':')
}

// beginMessage starts a nested Protobuf message and returns its offset for endMessage. The root has the number 0.
func (e *Encoder) beginMessage(number uint64) int {
	if e.format != Protobuf || number == 0 {
		return -1
	}
	e.tag(number, wireBytes)
	return len(e.out)
}

func (e *Encoder) endMessage(at int) {
	if at >= 0 {
		e.insertVarint(at, uint64(len(e.out)-at))
	}
}

func (e *Encoder) insertVarint(at int, v uint64) {
	e.raw = binary.AppendUvarint(e.raw[:0], v)
	e.out = slices.Insert(e.out, at, e.raw...)
}

func (e *Encoder) tag(number, wire uint64) {
	if e.format == Protobuf {
		e.out = binary.AppendUvarint(e.out, number<<3|wire)
	}
}

// punctuate appends text if the output is JSON.
func (e *Encoder) punctuate(text string) {
	if e.format == JSONSchema {
		e.out = append(e.out, text...)
	}
}

func (e *Encoder) skip(c byte) bool {
	if len(e.in) == 0 || e.in[0] != c {
		return false
	}
	e.in = e.in[1:]
	return true
}

// token consumes one value.
func (e *Encoder) token() []byte {
	value := e.in[:valueLength(e.in)]
	e.in = e.in[len(value):]
	return value
}

// valueLength returns the length of the JSON value at the start of text, with the whitespace around it.
func valueLength(text []byte) int {
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			if n := bytes.IndexByte(text[i+1:], '"'); n >= 0 && text[i+n] != '\\' {
				i += n + 1
			} else {
				i += format.StringLength(text[i:]) - 1
			}
		case '{', '[':
			i += format.JSONLength(text[i:]) - 1
		case ',', ':', '}', ']':
			return i
		}
	}
	return len(text)
}
