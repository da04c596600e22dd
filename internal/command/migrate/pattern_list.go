package migrate

import (
	"regexp"
	"regexp/syntax"
	"slices"
	"sync"
	"unicode"
)

// patterns is one of Debezium's lists of regular expressions, which match whole names. A list often has an expression
// for each table or column, so trying each on each name would take minutes. Instead a name walks a trie of the
// expressions' outlines. An outline keeps the characters and the dots of an expression, and has anyText for the rest.
type patterns struct {
	root     outline
	confirms []func(name string) bool // by expression; nil if its outline is exact
	known    map[string][]int         // the results of matching
	invalid  bool                     // an expression was left out
}

// The steps of an outline that are no characters.
const (
	anyRune rune = -1 - iota
	anyText
)

// outline is a node of the trie.
type outline struct {
	step  rune
	next  []*outline
	ended []int // the expressions that end here
}

func newPatterns(expressions []string) *patterns {
	p := &patterns{known: map[string][]int{}, confirms: make([]func(string) bool, len(expressions))}
	for i, expr := range expressions {
		re, err := parseWhole(expr)
		if err != nil {
			p.invalid = true
			continue
		}
		steps, exact := outlineOf(re)
		node := &p.root
		for _, step := range steps {
			node = node.add(step)
		}
		node.ended = append(node.ended, i)
		if !exact {
			compiled := sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(whole(expr)) })
			p.confirms[i] = func(name string) bool { return compiled().MatchString(name) }
		}
	}
	return p
}

// outlineOf returns steps that match every name that re matches. If exact is set, they match no other.
func outlineOf(re *syntax.Regexp) (steps []rune, exact bool) {
	if re.Op != syntax.OpConcat || re.Sub[len(re.Sub)-1].Op != syntax.OpEndText { // such as ^(?:a)|(b)$
		return []rune{anyText}, false
	}
	exact = true
	for _, part := range re.Sub[1 : len(re.Sub)-1] { // between the anchors
		switch part.Op {
		case syntax.OpLiteral:
			for _, r := range part.Rune {
				steps = append(steps, fold(r))
				keepsCase := part.Flags&syntax.FoldCase == 0 && unicode.SimpleFold(r) != r
				exact = exact && !keepsCase
			}
		case syntax.OpAnyCharNotNL:
			steps = append(steps, anyRune)
		default:
			steps, exact = append(steps, anyText), false
		}
	}
	return steps, exact
}

// fold returns the same character for all that differ only in case.
func fold(r rune) rune {
	least := r
	for other := unicode.SimpleFold(r); other != r; other = unicode.SimpleFold(other) {
		least = min(least, other)
	}
	return least
}

// add returns the node after a step, creating it if needed.
func (o *outline) add(step rune) *outline {
	i := slices.IndexFunc(o.next, func(n *outline) bool { return n.step == step })
	if i < 0 {
		i, o.next = len(o.next), append(o.next, &outline{step: step})
	}
	return o.next[i]
}

// reach adds o to the nodes, and those that follow it without a character.
func (o *outline) reach(nodes []*outline) []*outline {
	if slices.Contains(nodes, o) {
		return nodes
	}
	nodes = append(nodes, o)
	for _, n := range o.next {
		if n.step == anyText {
			nodes = n.reach(nodes)
		}
	}
	return nodes
}

// advance adds the nodes that follow o after a character.
func (o *outline) advance(r rune, nodes []*outline) []*outline {
	if o.step == anyText {
		nodes = o.reach(nodes)
	}
	for _, n := range o.next {
		isDot := n.step == anyRune && r != '\n'
		if isDot || n.step == r {
			nodes = n.reach(nodes)
		}
	}
	return nodes
}

// matching returns the ascending indexes of the expressions that match a name.
func (p *patterns) matching(name string) (found []int) {
	if found, ok := p.known[name]; ok || p.isEmpty() {
		return found
	}
	var next []*outline
	nodes := p.root.reach(nil)
	for _, r := range name {
		for _, n := range nodes {
			next = n.advance(fold(r), next)
		}
		nodes, next = next, nodes[:0]
	}
	for _, n := range nodes {
		for _, i := range n.ended {
			if p.confirms[i] == nil || p.confirms[i](name) {
				found = append(found, i)
			}
		}
	}
	slices.Sort(found)
	p.known[name] = found
	return found
}

func (p *patterns) match(name string) bool { return p.matching(name) != nil }

func (p *patterns) isEmpty() bool { return len(p.confirms) == 0 }

// admits reports whether an include list lets a name pass.
func (p *patterns) admits(name string) bool { return p.isEmpty() || p.match(name) }
