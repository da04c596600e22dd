package fold

import "bytes"

// This file scans JSON without decoding or allocating, because it runs for every record. Values can be compared as
// bytes: records and table rows use the same encoder.

// skipSpace returns the index of the next non-whitespace byte.
func skipSpace(b []byte, i int) int {
	for i < len(b) && isSpace(b[i]) {
		i++
	}
	return i
}

func isSpace(c byte) bool { return c == ' ' || c == '\n' || c == '\t' || c == '\r' }

// skipString returns the index after the string that starts at i, or -1 if it is unterminated.
func skipString(b []byte, i int) int {
	for i++; i < len(b); {
		n := bytes.IndexByte(b[i:], '"')
		if n < 0 {
			return -1
		}
		end := i + n
		escapes := 0
		for k := end - 1; k >= i && b[k] == '\\'; k-- {
			escapes++
		}
		i = end + 1
		if escapes%2 == 0 {
			return i
		}
	}
	return -1
}

// skipValue returns the index after the value that starts at i, or -1 if there is none. It checks only brackets and
// strings.
func skipValue(b []byte, i int) int {
	if i >= len(b) {
		return -1
	}
	switch b[i] {
	case '"':
		return skipString(b, i)
	case '{', '[':
		depth := 0
		for i < len(b) {
			switch b[i] {
			case '"':
				if i = skipString(b, i); i < 0 {
					return -1
				}
				continue
			case '{', '[':
				depth++
			case '}', ']':
				depth--
				if depth == 0 {
					return i + 1
				}
			}
			i++
		}
		return -1
	}
	start := i
	for i < len(b) && b[i] != ',' && b[i] != '}' && b[i] != ']' && b[i] != ' ' && b[i] != '\n' && b[i] != '\t' &&
		b[i] != '\r' {
		i++
	}
	if i == start {
		return -1
	}
	return i
}

// CutValue returns the value with which b begins, or nil, and what follows it.
func CutValue(b []byte) (value, rest []byte) {
	end := skipValue(b, 0)
	if end < 0 {
		return nil, b
	}
	return b[:end], b[end:]
}

// Members iterates over the members of a JSON object.
type Members struct {
	b   []byte
	At  int  // index of the next member's name
	Bad bool // the object is malformed
}

// Object returns an iterator over b. If b is not an object, the iterator is empty and Bad is set.
func Object(b []byte) Members {
	m := Members{b: b, At: skipSpace(b, 0)}
	if m.At >= len(b) || b[m.At] != '{' {
		m.Bad = true
		return m
	}
	m.At = skipSpace(b, m.At+1)
	if m.At < len(b) && b[m.At] == '}' {
		m.finish()
	}
	return m
}

func (m *Members) finish() {
	m.Bad = skipSpace(m.b, m.At+1) != len(m.b)
	m.At = -1
}

// Next returns the raw quoted name and the raw value of the next member. ok is false at the end, and if the object
// is malformed, which also sets Bad.
func (m *Members) Next() (name, value []byte, ok bool) {
	if m.Bad || m.At < 0 {
		return nil, nil, false
	}
	b, i := m.b, m.At
	m.Bad = true
	if i >= len(b) || b[i] != '"' {
		return nil, nil, false
	}
	end := skipString(b, i)
	if end < 0 {
		return nil, nil, false
	}
	name = b[i:end]
	i = skipSpace(b, end)
	if i >= len(b) || b[i] != ':' {
		return nil, nil, false
	}
	i = skipSpace(b, i+1)
	if end = skipValue(b, i); end < 0 {
		return nil, nil, false
	}
	value = b[i:end]
	i = skipSpace(b, end)
	switch {
	case i < len(b) && b[i] == ',':
		m.At, m.Bad = skipSpace(b, i+1), false
	case i < len(b) && b[i] == '}':
		m.At = i
		m.finish()
		if m.Bad {
			return nil, nil, false
		}
	default:
		return nil, nil, false
	}
	return name, value, true
}

// Member returns the value of the named member, or nil.
func Member(b []byte, name string) []byte {
	m := Object(b)
	for n, v, ok := m.Next(); ok; n, v, ok = m.Next() {
		if string(n) == name {
			return v
		}
	}
	return nil
}

// IsNull reports whether v is absent or null.
func IsNull(v []byte) bool { return len(v) == 0 || string(v) == "null" }
