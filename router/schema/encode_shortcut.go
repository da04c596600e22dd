package schema

import (
	"bytes"
	"math"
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
		const maxDigits = 18 // cannot overflow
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
	} else if !e.string(f, in[:end]) {
		e.out = e.out[:at]
		return false
	}
	e.in = in[end:]
	return true
}
