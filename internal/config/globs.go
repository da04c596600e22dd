package config

import (
	"errors"
	"slices"
	"strings"
	"unicode"

	"github.com/walrelay/walrelay/internal/base/glob"
)

// Globs selects tables by schema.table patterns.
//
// '*' matches zero or more characters, '?' matches exactly one, and '\' escapes the next character. A pattern is
// split at its first dot. The two parts must match the whole schema name and the whole table name, so '*' never
// crosses that dot. Further dots belong to the table name. A leading '!' excludes. A table is selected if an
// including pattern matches it and no excluding pattern does, regardless of order.
//
// Names are compared as stored in the catalog: case-sensitive and without SQL quotes. A '*' in an actual table name
// has no special meaning.
type Globs []string

// Match reports whether the table is selected. It does not allocate.
func (g Globs) Match(schema, table string) bool {
	return selects(g, func(pattern string) bool {
		ps, pt, ok := strings.Cut(pattern, ".")
		return ok && glob.Match(ps, schema) && glob.Match(pt, table)
	})
}

// Excludes reports whether an excluding pattern matches the table.
func (g Globs) Excludes(schema, table string) bool {
	return slices.ContainsFunc(g, func(p string) bool {
		pattern, negative := strings.CutPrefix(p, "!")
		return negative && Globs{pattern}.Match(schema, table)
	})
}

// Indexed returns a method such as Match as a function whose time does not grow with the names in the list.
func (g Globs) Indexed(method func(g Globs, schema, table string) bool) func(schema, table string) bool {
	index := glob.NewIndex(g)
	return func(schema, table string) bool { return method(index.For(schema+"."+table), schema, table) }
}

// selects reports whether an including pattern matches, and no excluding one.
func selects(patterns []string, matches func(pattern string) bool) (matched bool) {
	for _, p := range patterns {
		pattern, negative := strings.CutPrefix(p, "!")
		if negative && matches(pattern) {
			return false
		}
		matched = matched || !negative && matches(pattern)
	}
	return matched
}

// Validate returns the joined errors of all invalid patterns, or nil.
func (g Globs) Validate() error {
	var errs []error
	for _, p := range g {
		if fault := checkGlob(p, true); fault != nil {
			errs = append(errs, errors.New(fault.reason+"; "+fault.remedy))
		}
	}
	return errors.Join(errs...)
}

// PrefixGlobs selects logical messages by prefix. The syntax is that of Globs, except that a dot is not special.
type PrefixGlobs []string

// Match reports whether messages with this prefix are selected.
func (g PrefixGlobs) Match(prefix string) bool {
	return selects(g, func(pattern string) bool { return glob.Match(pattern, prefix) })
}

// globFault is what is wrong with a pattern.
type globFault struct{ reason, remedy string }

// checkGlob returns nil if a pattern is valid.
func checkGlob(p string, table bool) *globFault {
	body := strings.TrimPrefix(p, "!")
	if body == "" {
		return &globFault{"the pattern is empty", "write schema.table with * and ?, or leave it out"}
	}
	if strings.TrimLeftFunc(body, unicode.IsSpace) != body { // "! public.salaries" would exclude nothing
		return &globFault{"the pattern begins with a space", "remove the space, also after a !"}
	}
	if strings.Contains(body, `"`) {
		return &globFault{"the pattern has SQL quotes", "write names as they are, without quotes, such as public.Order Items"}
	}
	for i := 0; i < len(body); i++ {
		if body[i] != '\\' {
			continue
		}
		if i++; i == len(body) || !strings.ContainsRune(`*?\!`, rune(body[i])) {
			return &globFault{`the pattern has a \ that escapes nothing`, `write \*, \?, \! or \\ for a literal`}
		}
	}
	if !table {
		return nil
	}
	schema, name, ok := strings.Cut(body, ".")
	if !ok || schema == "" || name == "" {
		return &globFault{"the pattern is not of the form schema.table", "write for example public." +
			strings.Trim(body, ".") + " or *." + strings.Trim(body, ".")}
	}
	return nil
}

// ExactName returns the only name that a Globs pattern matches. ok is false if it can match several.
func ExactName(pattern string) (name string, ok bool) {
	var b strings.Builder
	for i := 0; i < len(pattern); i++ {
		switch pattern[i] {
		case '*', '?':
			return "", false
		case '\\':
			if i++; i == len(pattern) {
				return "", false
			}
		}
		b.WriteByte(pattern[i])
	}
	return b.String(), true
}
