package checkpoint

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"
)

// The position record is written in every Kafka transaction, and encoding/json would allocate. So records are put
// together from the functions in this file. FORMAT.md describes their fields.

// appender appends the JSON of a value to dst.
type appender[T any] func(dst []byte, v T) []byte

// separate appends a comma, unless dst ends with the start of an object or an array.
func separate(dst []byte) []byte {
	if last := dst[len(dst)-1]; last == '{' || last == '[' {
		return dst
	}
	return append(dst, ',')
}

// appendName starts a field of an open object. name is not escaped.
func appendName(dst []byte, name string) []byte {
	dst = append(separate(dst), '"')
	return append(append(dst, name...), `":`...)
}

// field appends a field to an open object.
func field[T any](dst []byte, name string, v T, value appender[T]) []byte {
	return value(appendName(dst, name), v)
}

// optional is like field, but omits the zero value.
func optional[T comparable](dst []byte, name string, v T, value appender[T]) []byte {
	if v == *new(T) {
		return dst
	}
	return field(dst, name, v, value)
}

// optionalTime is optional for a time.
func optionalTime(dst []byte, name string, t time.Time) []byte {
	if t.IsZero() {
		return dst
	}
	return field(dst, name, t.UnixMicro(), appendNumber)
}

// optionalKey omits a nil key, but not an empty one.
func optionalKey(dst []byte, name string, key []string) []byte {
	if key == nil {
		return dst
	}
	return field(dst, name, key, appendKey)
}

// optionalList appends a field with an array, unless it is empty.
func optionalList[T any](dst []byte, name string, list []T, element appender[T]) []byte {
	if len(list) == 0 {
		return dst
	}
	return appendList(appendName(dst, name), list, element)
}

// optionalMap appends a field with an object, unless it is empty.
func optionalMap[K cmp.Ordered, V any](dst []byte, name string, m map[K]V, key appender[K], value appender[V]) []byte {
	if len(m) == 0 {
		return dst
	}
	return appendMap(appendName(dst, name), m, key, value)
}

func appendList[T any](dst []byte, list []T, element appender[T]) []byte {
	dst = append(dst, '[')
	for _, v := range list {
		dst = element(separate(dst), v)
	}
	return append(dst, ']')
}

// appendMap appends m as an object, sorted by key. Up to 64 keys are sorted on the stack; that is twice what a delta
// holds.
func appendMap[K cmp.Ordered, V any](dst []byte, m map[K]V, key appender[K], value appender[V]) []byte {
	keys := make([]K, 0, 64)
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	dst = append(dst, '{')
	for _, k := range keys {
		dst = append(key(separate(dst), k), ':')
		dst = value(dst, m[k])
	}
	return append(dst, '}')
}

func appendNumber[T ~int32 | ~int64 | ~uint32 | ~uint64](dst []byte, n T) []byte {
	if n < 0 {
		return strconv.AppendInt(dst, int64(n), 10)
	}
	return strconv.AppendUint(dst, uint64(n), 10)
}

// appendOID appends an OID as the key of an object.
func appendOID(dst []byte, oid uint32) []byte {
	return append(appendNumber(append(dst, '"'), oid), '"')
}

func appendLSN(dst []byte, l LSN) []byte { return append(l.Append(append(dst, '"')), '"') }

// appendJSON appends a value that is written rarely.
func appendJSON[T any](dst []byte, v T) []byte {
	text, err := json.Marshal(v)
	if err != nil { // cannot happen for maps of strings and numbers
		panic(err)
	}
	return append(dst, text...)
}

// appendString appends s as a JSON string.
//
// Invalid UTF-8 becomes U+FFFD, as in encoding/json. Only database and publication names in a SQL_ASCII database
// can contain it. The stored name then differs from the real one and the start is refused, so two names are never
// confused.
func appendString(dst []byte, s string) []byte {
	dst = append(dst, '"')
	start := 0
	for i := 0; i < len(s); {
		c := s[i]
		if c >= utf8.RuneSelf {
			r, size := utf8.DecodeRuneInString(s[i:])
			if r == utf8.RuneError && size == 1 {
				dst = append(dst, s[start:i]...)
				dst = append(dst, "\uFFFD"...)
				start = i + size
			}
			i += size
			continue
		}
		if c >= ' ' && c != '"' && c != '\\' {
			i++
			continue
		}
		dst = append(dst, s[start:i]...)
		if c == '"' || c == '\\' {
			dst = append(dst, '\\', c)
		} else {
			dst = append(dst, '\\', 'u', '0', '0', lowerHex[c>>4], lowerHex[c&0xf])
		}
		i++
		start = i
	}
	dst = append(dst, s[start:]...)
	return append(dst, '"')
}

const lowerHex = "0123456789abcdef"
