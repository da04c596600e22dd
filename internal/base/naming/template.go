package naming

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// The code in template*.go parses the templates for topic names and record keys. Configuration checks and routing both
// use it, so they agree on the syntax.
//
// A template is literal text with fields in braces. A field's functions apply from left to right:
//
//	{prefix}.{schema}.{table}
//	{tenant|default:none}.{event_type|lower|replace:.v2:}
//
// A backslash escapes the characters { } | : and \. The caller decides which fields exist.

// Template is a parsed template.
type Template []Part

// Part is either literal text or a field.
type Part struct {
	Literal string
	Field   string // empty for literal text
	Funcs   []Func
}

// ParseTemplate parses source. Its errors do not repeat source.
func ParseTemplate(source string) (Template, error) {
	var t Template
	for source != "" {
		parse := parseLiteral
		if source[0] == '{' {
			parse = parseField
		}
		part, rest, err := parse(source)
		if err != nil {
			return nil, err
		}
		t, source = append(t, part), rest
	}
	return t, nil
}

// ParseFixedTemplate is like ParseTemplate, but allows only the given fields and no functions.
func ParseFixedTemplate(source string, fields ...string) (Template, error) {
	t, err := ParseTemplate(source)
	if err != nil {
		return nil, err
	}
	for _, p := range t {
		switch {
		case p.Field != "" && !slices.Contains(fields, p.Field):
			return nil, fmt.Errorf("unknown field {%s}", p.Field)
		case len(p.Funcs) > 0:
			return nil, fmt.Errorf("field {%s} cannot have functions here", p.Field)
		}
	}
	return t, nil
}

// Expand returns the text of t for the given field values. A missing value counts as empty.
func (t Template) Expand(values map[string]string) string {
	var text []byte
	for _, p := range t {
		if p.Field == "" {
			text = append(text, p.Literal...)
			continue
		}
		start := len(text)
		text = ApplyFuncs(append(text, values[p.Field]...), start, p.Funcs)
	}
	return string(text)
}

// parseLiteral parses s up to the next field.
func parseLiteral(s string) (p Part, rest string, err error) {
	if end := indexUnescaped(s, '{'); end >= 0 {
		s, rest = s[:end], s[end:]
	}
	if indexUnescaped(s, '}') >= 0 {
		return Part{}, "", errors.New(`unmatched }; write \} for a brace`)
	}
	p.Literal, err = unescapeAll(s)
	return p, rest, err
}

// parseField parses the field at the start of s.
func parseField(s string) (p Part, rest string, err error) {
	end := indexUnescaped(s, '}')
	if end < 0 || indexUnescaped(s[1:end], '{') >= 0 {
		return Part{}, "", errors.New(`unmatched {; close the field, or write \{ for a brace`)
	}
	pieces := splitUnescaped(s[1:end], '|')
	if p.Field, err = unescapeAll(pieces[0]); err != nil {
		return Part{}, "", err
	}
	if p.Field == "" {
		return Part{}, "", errors.New("field without a name; write {name}")
	}
	for _, piece := range pieces[1:] {
		f, err := parseFunc(piece)
		if err != nil {
			return Part{}, "", err
		}
		p.Funcs = append(p.Funcs, f)
	}
	return p, s[end+1:], nil
}

// indexUnescaped returns the index of the first unescaped c in s, or -1.
func indexUnescaped(s string, c byte) int {
	for i := 0; i < len(s); i++ {
		switch s[i] {
		case '\\':
			i++
		case c:
			return i
		}
	}
	return -1
}

// splitUnescaped splits s at each unescaped c. The pieces keep their backslashes.
func splitUnescaped(s string, c byte) []string {
	var pieces []string
	for {
		i := indexUnescaped(s, c)
		if i < 0 {
			return append(pieces, s)
		}
		pieces = append(pieces, s[:i])
		s = s[i+1:]
	}
}

// unescapeAll resolves the backslashes of s.
func unescapeAll(s string) (string, error) {
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] == '\\' {
			if i+1 == len(s) || strings.IndexByte(`{}|:\`, s[i+1]) < 0 {
				return "", fmt.Errorf(`invalid escape at %q, only { } | : \ can be escaped; write \\ for a backslash`, s[i:])
			}
			i++
		}
		b.WriteByte(s[i])
	}
	return b.String(), nil
}
