package config

import (
	"fmt"
	"slices"
	"strings"
)

// Problem is one error in a configuration.
type Problem struct {
	Path   string // where in the file, such as outbox[0].table
	Line   int    // 1-based line in the file; 0 if the key is absent
	Value  string // as written in the file; empty if there is none, *** if it may be secret
	Reason string // what is wrong
	Remedy string // how to fix it
}

// String formats the problem on one line: PATH: REASON; REMEDY (line N, value V).
func (p Problem) String() string {
	var b strings.Builder
	if p.Path != "" {
		b.WriteString(p.Path + ": ")
	}
	b.WriteString(p.Reason)
	if p.Remedy != "" {
		b.WriteString("; " + p.Remedy)
	}
	var facts []string
	if p.Line > 0 {
		facts = append(facts, fmt.Sprintf("line %d", p.Line))
	}
	if p.Value != "" {
		facts = append(facts, "value "+p.Value)
	}
	if len(facts) > 0 {
		b.WriteString(" (" + strings.Join(facts, ", ") + ")")
	}
	return b.String()
}

// Problems is this package's error type. It lists all problems of a configuration in file order, followed by
// missing keys.
type Problems struct {
	list []Problem
	// suppressed holds the paths of misspelled keys, so that they are not also reported as missing.
	suppressed map[string]bool
	columns    map[string]Columns
}

// maxProblems limits the list. A file that is no configuration at all can have a problem for each of its values.
const maxProblems = 1000

// Columns returns as much of source.columns as could be decoded. It is nil only if the file is not YAML.
func (p *Problems) Columns() map[string]Columns { return p.columns }

// List returns a copy of the problems.
func (p *Problems) List() []Problem { return append([]Problem(nil), p.list...) }

// Error returns one line per problem.
func (p *Problems) Error() string {
	lines := make([]string, len(p.list))
	for i, q := range p.list {
		lines[i] = q.String()
	}
	return strings.Join(lines, "\n")
}

// isFull reports whether add ignores further problems.
func (p *Problems) isFull() bool { return len(p.list) > maxProblems }

// add appends a problem. It escapes line breaks to keep each problem on one line.
func (p *Problems) add(q Problem) {
	if p.isFull() {
		return
	} else if len(p.list) == maxProblems {
		q = Problem{Reason: "further problems are not listed", Remedy: "correct those above first"}
	}
	q.Value = oneLine(q.Value)
	q.Reason = oneLine(q.Reason)
	p.list = append(p.list, q)
}

// suppress marks path as already reported.
func (p *Problems) suppress(path string) {
	if p.suppressed == nil {
		p.suppressed = make(map[string]bool)
	}
	p.suppressed[path] = true
}

// reported reports whether there is already a problem at path or at one of its parents.
func (p *Problems) reported(path string) bool {
	if p.isFull() { // so a long file is not searched for each of its values
		return true
	}
	for c := range p.suppressed {
		if c == path || inside(path, c) {
			return true
		}
	}
	return slices.ContainsFunc(p.list, func(q Problem) bool { return q.Path == path || inside(path, q.Path) })
}

// reportedWithin is like reported, but also considers the children of path.
func (p *Problems) reportedWithin(path string) bool {
	return p.reported(path) || slices.ContainsFunc(p.list, func(q Problem) bool { return inside(q.Path, path) })
}

// err returns p, or an untyped nil if there are no problems.
func (p *Problems) err() error {
	if len(p.list) == 0 {
		return nil
	}
	return p
}

// inside reports whether path lies within outer: a.b within a, a[0].b within a.
func inside(path, outer string) bool {
	rest, ok := strings.CutPrefix(path, outer)
	return ok && outer != "" && rest != "" && (rest[0] == '.' || rest[0] == '[')
}

var lineBreaks = strings.NewReplacer("\r", `\r`, "\n", `\n`)

func oneLine(s string) string { return lineBreaks.Replace(s) }
