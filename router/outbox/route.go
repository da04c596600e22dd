package outbox

import (
	"cmp"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"

	"github.com/walrelay/walrelay/replication"
)

// RouteOptions selects an event's topic from a field's value, like Debezium's EventRouter. Regex must match the
// whole value, and Replacement is the topic.
type RouteOptions struct {
	By          string // a column or field; empty: aggregate_type
	Regex       string // RE2 syntax; empty: (.*)
	Replacement string // $1, ${1} and ${name} are groups, \$ is a literal $; empty: outbox.event.$1
}

// IsZero reports whether no option is set. The topic template is used then.
func (o RouteOptions) IsZero() bool { return o == RouteOptions{} }

// Defaults for RouteOptions.
const (
	defaultRouteRegex       = "(.*)"
	defaultRouteReplacement = "outbox.event.$1"
)

// topicRoute is a compiled RouteOptions. It caches results, because matching allocates and there are few distinct
// values.
type topicRoute struct {
	column      int
	name        string // of the field, as configured
	regex       *regexp.Regexp
	source      string // of regex, as configured
	replacement []replacePart

	seen map[string]topicEntry // by the field's value
}

// replacePart is literal text or a group reference.
type replacePart struct {
	literal string
	group   int // -1 for literal text
}

// compileRoute compiles o. The caller sets the column.
func compileRoute(o RouteOptions) (*topicRoute, error) {
	r := &topicRoute{
		name: cmp.Or(o.By, fieldAggregateType.rule().name), source: cmp.Or(o.Regex, defaultRouteRegex),
		seen: map[string]topicEntry{},
	}
	// Parse it unwrapped first, so that errors quote the user's text and a stray ) cannot close our group.
	if _, err := syntax.Parse(r.source, syntax.Perl); err != nil {
		return nil, fmt.Errorf("regex: %w (Java's lookaround and backreferences are not supported)", err)
	}
	var err error
	if r.regex, err = regexp.Compile(`\A(?:` + r.source + `)\z`); err != nil {
		return nil, fmt.Errorf("regex: %w", err)
	}
	if r.replacement, err = compileReplacement(cmp.Or(o.Replacement, defaultRouteReplacement), r.regex); err != nil {
		return nil, fmt.Errorf("replacement: %w", err)
	}
	return r, nil
}

// compileReplacement parses a replacement as Java does: $12 is group 12 if that exists, otherwise group 1 followed
// by "2".
func compileReplacement(text string, regex *regexp.Regexp) (parts []replacePart, err error) {
	var literal strings.Builder
	for rest := text; rest != ""; {
		switch rest[0] {
		case '\\':
			if len(rest) == 1 {
				return nil, fmt.Errorf("%q ends in a \\; write \\\\ for a backslash", text)
			}
			literal.WriteByte(rest[1])
			rest = rest[2:]
		case '$':
			group, n := groupReference(rest, regex)
			if n == 0 {
				return nil, fmt.Errorf("%q has a $ that names no group of the regex, which has %d%s; "+
					"write $1 or ${name}, or \\$ for the character",
					text, regex.NumSubexp(), groupNames(regex))
			}
			if literal.Len() > 0 {
				parts = append(parts, replacePart{literal: literal.String(), group: -1})
				literal.Reset()
			}
			parts = append(parts, replacePart{group: group})
			rest = rest[n:]
		default:
			literal.WriteByte(rest[0])
			rest = rest[1:]
		}
	}
	if literal.Len() > 0 {
		parts = append(parts, replacePart{literal: literal.String(), group: -1})
	}
	return parts, nil
}

// groupReference parses the $ reference at the start of text. length is 0 if the group does not exist.
func groupReference(text string, regex *regexp.Regexp) (group, length int) {
	if name, ok := strings.CutPrefix(text, "${"); ok {
		name, _, closed := strings.Cut(name, "}")
		group = regex.SubexpIndex(name)
		if n, ok := parseInteger([]byte(name)); ok && n >= 0 && n <= int64(regex.NumSubexp()) {
			group = int(n)
		}
		if !closed || group < 0 {
			return 0, 0
		}
		return group, len("${}") + len(name)
	}
	for i := 1; i < len(text) && text[i] >= '0' && text[i] <= '9'; i++ {
		next := group*10 + int(text[i]-'0')
		if next > regex.NumSubexp() {
			break
		}
		group, length = next, i+1
	}
	return group, length
}

// groupNames lists the named groups, for an error.
func groupNames(regex *regexp.Regexp) string {
	var names []string
	for _, name := range regex.SubexpNames() {
		if name != "" {
			names = append(names, name)
		}
	}
	if names == nil {
		return ""
	}
	return " (" + strings.Join(names, ", ") + ")"
}

// maxRoutedValue is the length of the longest value that is cached.
const maxRoutedValue = 1024

// topicOf returns the topic for a row. It does not allocate for a cached value.
func (r *topicRoute) topicOf(p *Plan, row replication.Tuple) topicEntry {
	v := &row[r.column]
	if v.Kind != replication.ValueText || len(v.Text) == 0 && !p.eventRouter {
		return topicEntry{err: &RowError{Reason: ReasonRoute, Detail: fmt.Sprintf(
			"routing field %s is NULL or empty; fill the column", r.name)}}
	}
	e, ok := r.seen[string(v.Text)]
	if !ok {
		e = r.match(p, string(v.Text))
		if len(v.Text) > maxRoutedValue {
			return e
		}
		if len(r.seen) >= maxCachedTopics {
			clear(r.seen)
		}
		r.seen[string(v.Text)] = e
	}
	return e
}

// match computes the topic for a value.
func (r *topicRoute) match(p *Plan, value string) topicEntry {
	groups := r.regex.FindStringSubmatch(value)
	if groups == nil && p.eventRouter {
		if p.env.TopicPrefix != "" {
			value = p.env.TopicPrefix + "." + value
		}
		return topicEntry{name: truncateTopic(value), err: p.checkTopic(value, r.source)}
	}
	if groups == nil {
		return topicEntry{err: &RowError{Reason: ReasonRoute, Detail: fmt.Sprintf(
			"the regex %q does not match all of %s, which is %s; correct the row's column, or the outbox's route",
			r.source, r.name, quoteCut(value))}}
	}
	var b strings.Builder
	for _, part := range r.replacement {
		if part.group < 0 {
			b.WriteString(part.literal)
		} else {
			b.WriteString(groups[part.group])
		}
	}
	name := b.String()
	err := p.checkTopic(name, r.source)
	return topicEntry{name: truncateTopic(name), err: err}
}
