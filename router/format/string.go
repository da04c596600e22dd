package format

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"math/bits"
	"slices"
	"unicode/utf8"
)

// AppendString appends s as a quoted JSON string. It escapes only what JSON requires: the quote, the backslash and
// control characters below U+0020. If s is not UTF-8, it returns dst unchanged and ErrInvalidUTF8.
func AppendString(dst, s []byte) ([]byte, error) {
	// Fast path for the common case: ASCII with nothing to escape.
	i := indexSpecial(s)
	if i == len(s) {
		dst = append(dst, '"')
		dst = append(dst, s...)
		return append(dst, '"'), nil
	}
	start := len(dst)
	dst, ascii := appendEscaped(dst, s)
	if !ascii && !utf8.Valid(s[i:]) {
		return dst[:start], ErrInvalidUTF8
	}
	return dst, nil
}

// escapeChunk is the number of bytes escaped per capacity check.
const (
	escapeChunk   = 512
	longestEscape = len(`\u0000`)
)

// appendEscaped appends s as a JSON string and reports whether it is all ASCII. If it is not, the caller must
// ensure that it is valid UTF-8.
func appendEscaped(dst, s []byte) (out []byte, ascii bool) {
	dst = append(dst, '"')
	seen := uint64(0)
	for len(s) > 0 {
		part := s[:min(escapeChunk, len(s))]
		s = s[len(part):]
		n := len(dst)
		dst = slices.Grow(dst, longestEscape*len(part)+8)
		m, x := escapeInto(dst[n:cap(dst)], part)
		dst = dst[:n+m]
		seen |= x
	}
	return append(dst, '"'), seen&highBits == 0
}

// escapeInto writes s, escaped, to out, which must have space for the result plus eight bytes. It returns the
// length written and the OR of all bytes of s.
//
// Each word is first stored whole. For each quote or backslash in it, a backslash is written at that position and
// the rest of the word is stored again after it. The word is never rescanned, which matters for JSON inside a
// string, where escapes occur every few bytes.
func escapeInto(out, s []byte) (n int, seen uint64) {
	i, o := 0, 0
	for ; len(s)-i >= 8; i += 8 {
		x := binary.LittleEndian.Uint64(s[i:])
		seen |= x
		binary.LittleEndian.PutUint64(out[o:], x)
		if less(x) != 0 {
			for _, c := range s[i : i+8] {
				o += escape(out[o:], c)
			}
			continue
		}
		for m := equal(x, '"'*lowBits) | equal(x, '\\'*lowBits); m != 0; m &= m - 1 {
			at := bits.TrailingZeros64(m) &^ 7 // the byte's lowest bit
			k := o + at/8
			binary.LittleEndian.PutUint64(out[k+1:], x>>at)
			out[k] = '\\'
			o++
		}
		o += 8
	}
	for _, c := range s[i:] {
		seen |= uint64(c)
		o += escape(out[o:], c)
	}
	return o, seen
}

// escape writes c to out, escaped if JSON requires it, and returns the length written.
func escape(out []byte, c byte) int {
	switch {
	case c == '"' || c == '\\':
		out[1] = c
		out[0] = '\\'
		return 2
	case c < 0x20:
		return escapeControl(out, c)
	}
	out[0] = c
	return 1
}

// escapeControl escapes a control character, in the short form if JSON has one.
func escapeControl(out []byte, c byte) int {
	const hex = "0123456789abcdef"
	switch c {
	case '\b':
		return copy(out, `\b`)
	case '\f':
		return copy(out, `\f`)
	case '\n':
		return copy(out, `\n`)
	case '\r':
		return copy(out, `\r`)
	case '\t':
		return copy(out, `\t`)
	}
	out[5] = hex[c&15]
	out[4] = hex[c>>4]
	return copy(out, `\u00`) + 2
}

// These functions test eight bytes at a time. zero(x) sets the high bit of each byte of x that is 0, and less(x) of
// each byte below 0x20. A borrow can cause a false positive, but only above a true match. The lowest set bit is
// therefore always right, and only that one is used.
const (
	lowBits  = 0x0101010101010101
	highBits = 0x8080808080808080
)

func zero(x uint64) uint64 { return (x - lowBits) &^ x & highBits }
func less(x uint64) uint64 { return (x - 0x20*lowBits) &^ x & highBits }

// equal sets the high bit of exactly those bytes that are equal in x and y. A sum of two bytes below 0x80 never
// carries into the next byte.
func equal(x, y uint64) uint64 {
	x ^= y
	return ^(x&^highBits + ^uint64(highBits) | x) & highBits
}

// special is like zero, for the bytes of s[:8] that a JSON string must escape and those beyond ASCII. Flipping bit 1
// turns the quote into 0x20, so one subtraction finds it and the control characters.
func special(s []byte) uint64 {
	x := binary.LittleEndian.Uint64(s)
	return (x | ((x ^ 0x02*lowBits) - 0x21*lowBits) | ((x ^ '\\'*lowBits) - lowBits)) & highBits
}

// indexSpecial returns the index of the first byte of s that a JSON string must escape or that is beyond ASCII, or
// len(s).
func indexSpecial(s []byte) int {
	rest := s
	for len(rest) > 32 && special(rest)|special(rest[8:])|special(rest[16:])|special(rest[24:]) == 0 {
		rest = rest[32:]
	}
	i := len(s) - len(rest)
	for ; i < len(s) && len(s) >= 8; i += 8 {
		i = min(i, len(s)-8) // the last word overlaps the one before it, which is faster than single bytes
		if m := special(s[i:]); m != 0 {
			return i + bits.TrailingZeros64(m)/8
		}
	}
	for ; i < len(s); i++ {
		if c := s[i]; c < 0x20 || c == '"' || c == '\\' || c >= utf8.RuneSelf {
			return i
		}
	}
	return i
}

// indexQuote returns the index of the first quote or backslash in s, or len(s).
func indexQuote(s []byte) int {
	i := 0
	for ; len(s)-i >= 8; i += 8 {
		x := binary.LittleEndian.Uint64(s[i:])
		if m := zero(x^'"'*lowBits) | zero(x^'\\'*lowBits); m != 0 {
			return i + bits.TrailingZeros64(m)/8
		}
	}
	for ; i < len(s); i++ {
		if c := s[i]; c == '"' || c == '\\' {
			return i
		}
	}
	return i
}

// QuoteName returns `"name":`, the start of a JSON object member. Call it once per column, not per row.
func QuoteName(name string) []byte { return append(appendName(nil, name), ':') }

// appendName appends a catalog name as a JSON string. With client_encoding UTF8, names are always valid UTF-8.
// Invalid bytes would be replaced by U+FFFD.
func appendName(dst []byte, name string) []byte {
	dst, _ = appendEscaped(dst, bytes.ToValidUTF8([]byte(name), []byte("\uFFFD")))
	return dst
}

// AppendBase64 appends data as a JSON string in standard base64 with padding, quotes
// included.
func AppendBase64(dst, data []byte) []byte {
	dst = append(dst, '"')
	dst = base64.StdEncoding.AppendEncode(dst, data)
	return append(dst, '"')
}
