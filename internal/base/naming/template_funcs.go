package naming

import (
	"bytes"
	"fmt"
	"unicode"
	"unicode/utf8"
)

// Func is a function applied to a field.
type Func struct {
	Kind     FuncKind
	From, To string
}

// FuncKind identifies a function.
type FuncKind uint8

// The functions.
const (
	FuncLower   FuncKind = iota + 1 // lower: Unicode lower case
	FuncReplace                     // replace:From:To: replaces every occurrence; To may be empty
	FuncDefault                     // default:To: used if the value so far is NULL or empty
)

// parseFunc parses one function with its arguments, name:arg:arg.
func parseFunc(text string) (Func, error) {
	pieces := splitUnescaped(text, ':')
	for i := range pieces {
		var err error
		if pieces[i], err = unescapeAll(pieces[i]); err != nil {
			return Func{}, err
		}
	}
	args := pieces[1:]
	switch pieces[0] {
	case "lower":
		if len(args) != 0 {
			return Func{}, fmt.Errorf("lower takes no argument, not %q; write {x|lower}", text)
		}
		return Func{Kind: FuncLower}, nil
	case "replace":
		if len(args) != 2 || args[0] == "" {
			return Func{}, fmt.Errorf("replace takes a text and its replacement, not %q; "+
				"write {x|replace:a:b}, with \\: for a colon", text)
		}
		return Func{Kind: FuncReplace, From: args[0], To: args[1]}, nil
	case "default":
		if len(args) != 1 || args[0] == "" {
			return Func{}, fmt.Errorf("default takes one text, not %q; write {x|default:y}, with \\: for a colon", text)
		}
		return Func{Kind: FuncDefault, To: args[0]}, nil
	}
	return Func{}, fmt.Errorf("unknown function %q; use lower, replace:a:b or default:y", pieces[0])
}

// ApplyFuncs replaces dst[start:] with the result of funcs. Each function appends its output and then moves it over its
// input, so no second buffer is needed.
func ApplyFuncs(dst []byte, start int, funcs []Func) []byte {
	for i := range funcs {
		f := &funcs[i]
		end := len(dst)
		switch f.Kind {
		case FuncLower:
			dst = appendLower(dst, start)
		case FuncReplace:
			dst = appendReplaced(dst, start, f.From, f.To)
		case FuncDefault:
			if end == start {
				dst = append(dst, f.To...)
			}
			continue
		}
		dst = append(dst[:start], dst[end:]...)
	}
	return dst
}

// appendLower appends dst[start:] in lower case. Invalid UTF-8 is kept; topic names are validated elsewhere.
func appendLower(dst []byte, start int) []byte {
	for end := len(dst); start < end; {
		c := dst[start]
		switch {
		case 'A' <= c && c <= 'Z':
			dst = append(dst, c+'a'-'A')
			start++
		case c < utf8.RuneSelf:
			dst = append(dst, c)
			start++
		default:
			r, n := utf8.DecodeRune(dst[start:end])
			if r == utf8.RuneError && n == 1 {
				dst = append(dst, c)
			} else {
				dst = utf8.AppendRune(dst, unicode.ToLower(r))
			}
			start += n
		}
	}
	return dst
}

// appendReplaced appends dst[start:] with each from replaced by to. from is not
// empty.
func appendReplaced(dst []byte, start int, from, to string) []byte {
	end := len(dst)
	for start < end {
		i := indexString(dst[start:end], from)
		if i < 0 {
			return append(dst, dst[start:end]...)
		}
		dst = append(dst, dst[start:start+i]...)
		dst = append(dst, to...)
		start += i + len(from)
	}
	return dst
}

// indexString is like bytes.Index for a string. Converting a long s to a slice would allocate.
func indexString(b []byte, s string) int {
	for i := 0; ; i++ {
		j := bytes.IndexByte(b[i:], s[0])
		if j < 0 || i+j+len(s) > len(b) {
			return -1
		}
		i += j
		if string(b[i:i+len(s)]) == s {
			return i
		}
	}
}
