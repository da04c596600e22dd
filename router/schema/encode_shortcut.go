package schema

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/bits"
)

// shortcut is a kind of field whose usual values are encoded in one pass. Most columns are of these kinds, and for them
// finding the end and the type of a value would cost more than encoding it.
type shortcut uint8

const (
	noShortcut shortcut = iota
	shortString
	shortInt32
	shortInt64
)

// maxDigits cannot overflow an int64.
const maxDigits = 18

func shortcutFor(f Format, t *Type) shortcut {
	if f == JSONSchema || t.logical == logicalJSON {
		return noShortcut
	}
	return map[string]shortcut{"string": shortString, "int32": shortInt32, "int64": shortInt64}[t.Kind]
}

// shortcut encodes a string without an escaped quote, or a natural number, exactly as field does. For any other
// value it changes nothing, and returns false.
func (e *Encoder) shortcut(f *Type) bool {
	in, at := e.in, len(e.out)
	if f.shortcut == noShortcut || len(in) == 0 {
		return false
	}
	end, n := 0, int64(0)
	if f.shortcut != shortString {
		for ; end < min(len(in), maxDigits) && in[end]-'0' <= 9; end++ {
			n = n*10 + int64(in[end]-'0')
		}
	} else if i := bytes.IndexByte(in[1:], '"'); in[0] == '"' && i >= 0 && in[i] != '\\' {
		end = i + len(`""`)
	}
	if end == 0 || end == len(in) || in[end] != ',' && in[end] != '}' {
		return false
	}
	if f.shortcut == shortInt32 && n > math.MaxInt32 {
		return false
	}
	if f.Optional {
		e.branch(!f.nullLast)
	}
	if f.shortcut != shortString {
		e.integer(f.number, n)
	} else if (f.scale <= 0 || !e.shortDecimal(f, in[1:end-1])) && !e.string(f, in[:end]) {
		e.out = e.out[:at]
		return false
	}
	e.in = in[end:]
	return true
}

// shortDecimal encodes a number without a sign that has exactly its scale. Others take a detour through base64.
func (e *Encoder) shortDecimal(f *Type, text []byte) bool {
	point, n := len(text)-f.scale-1, uint64(0)
	ok := f.logical == logicalDecimal && f.limit == nil && point > 0 && len(text) <= maxDigits &&
		text[point] == '.' && (point == 1 || text[0] != '0')
	for i := 0; ok && i < len(text); i++ {
		if digit := text[i] - '0'; i != point {
			ok, n = digit <= 9, n*10+uint64(digit)
		}
	}
	if ok {
		e.raw = binary.BigEndian.AppendUint64(e.raw[:0], n)
		e.bytes(f.number, e.raw[7-bits.Len64(n)/8:]) // the shortest with a sign bit
	}
	return ok
}
