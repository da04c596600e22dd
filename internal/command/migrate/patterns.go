package migrate

import (
	"errors"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/walrelay/walrelay/internal/base/quoting"
)

// patterns returns the expressions of an option. They ignore case.
func (t *translator) patterns(option string) *patterns {
	return t.compileList(option, "exact", t.expressions(option), ignoreASCIICase)
}

// listKey identifies the expressions that are derived in one way from the value of an option.
type listKey struct{ form, value string }

// compileList compiles the expressions of an option, after rewriting each. form names that way of deriving them. All
// translations of a connector share the result.
func (t *translator) compileList(option, form string, expressions []string, rewrite func(string) string) *patterns {
	key := listKey{form, t.get(option)}
	if t.lists[key] == nil {
		for i, expr := range expressions {
			expressions[i] = rewrite(expr)
		}
		t.lists[key] = newPatterns(expressions)
	}
	if t.lists[key].invalid {
		t.fail(option, notRE2)
	}
	return t.lists[key]
}

var quotedOrNotASCII = regexp.MustCompile(`\\Q.*?(\\E|$)|\\[[:ascii:]]|\[(\\.|[^\]])*\]|\\?[^[:ascii:]]`)

func ignoreCase(expr string) string { return "(?i)" + expr }

// ignoreASCIICase returns an expression that ignores case as Debezium does. Go would also equate é and É.
func ignoreASCIICase(expr string) string {
	return "(?i)" + quotedOrNotASCII.ReplaceAllStringFunc(expr, func(part string) string {
		if letter := strings.TrimPrefix(part, `\`); letter[0] >= utf8.RuneSelf {
			return "(?-i:" + letter + ")"
		}
		return part
	})
}

// hiding returns the test of an option that hides columns. It also matches names that differ only in Unicode's case or
// normalization. They look the same, so the user meant to hide them, although Debezium does not.
func (t *translator) hiding(option string) func(name string) bool {
	similar := t.compileList(option, "similar", t.expressions(option), func(expr string) string {
		return ignoreCase(norm.NFC.String(expr))
	})
	exact := t.patterns(option)
	return func(name string) bool {
		if exact.match(name) {
			return true
		}
		hidden := similar.match(norm.NFC.String(name))
		if hidden {
			t.unsafe(option, name+" is hidden, although Debezium SENDS it: the option has its name in another "+
				"Unicode form or case")
		}
		return hidden
	}
}

// expressions splits an option at its unescaped commas.
func (t *translator) expressions(option string) []string {
	list := splitList(strings.ReplaceAll(t.get(option), `\,`, "\x00"), ",")
	for i := range list {
		list[i] = strings.ReplaceAll(list[i], "\x00", ",")
	}
	return list
}

const notRE2 = "the expression is not valid RE2; list the names instead, in a copy of the connector's file"

// javaClass matches Java's nested and intersected classes. Go accepts them, but with another meaning.
var javaClass = regexp.MustCompile(`\[[^\]]*(\[|&&)`)

func whole(expr string) string { return "^(?:" + expr + ")$" }

func parseWhole(expr string) (*syntax.Regexp, error) {
	if javaClass.MatchString(expr) {
		return nil, errors.New(notRE2)
	}
	return syntax.Parse(whole(expr), syntax.Perl)
}

// compile returns an expression that matches whole names. After an error it matches only the empty name.
func (t *translator) compile(option, expr string) *regexp.Regexp {
	if _, err := parseWhole(expr); err != nil {
		t.fail(option, notRE2)
		expr = ""
	}
	return regexp.MustCompile(whole(expr))
}

// filter returns the test that the options KIND.include.list and KIND.exclude.list define.
func (t *translator) filter(kind string) func(name string) bool {
	include, exclude := t.patterns(kind+".include.list"), t.patterns(kind+".exclude.list")
	return func(name string) bool { return include.admits(name) && !exclude.match(name) }
}

// globs converts an option's expressions. ok is false if globs cannot express them. A lone dot is taken literally, as
// it is almost always meant; callers compare the result with the catalog.
func (t *translator) globs(option string) (list []string, ok bool) {
	for _, expr := range t.expressions(option) {
		re, err := syntax.Parse(expr, syntax.Perl)
		if err != nil {
			return nil, false
		}
		alternatives := globsOf(re)
		if alternatives == nil {
			return nil, false
		}
		list = append(list, alternatives...)
	}
	return list, true
}

// maxGlobs limits the number of globs that one expression expands to.
const maxGlobs = 200

func globsOf(re *syntax.Regexp) (list []string) {
	switch re.Op {
	case syntax.OpLiteral:
		return []string{quoting.Glob(string(re.Rune))}
	case syntax.OpAnyCharNotNL:
		return []string{"."}
	case syntax.OpEmptyMatch, syntax.OpBeginText, syntax.OpEndText:
		return []string{""}
	case syntax.OpStar, syntax.OpPlus:
		if re.Sub[0].Op == syntax.OpAnyCharNotNL {
			return []string{map[syntax.Op]string{syntax.OpStar: "*", syntax.OpPlus: "?*"}[re.Op]}
		}
	case syntax.OpCharClass:
		for span := range slices.Chunk(re.Rune, 2) {
			for r := span[0]; r <= span[1] && len(list) <= maxGlobs; r++ {
				list = append(list, quoting.Glob(string(r)))
			}
		}
	case syntax.OpAlternate, syntax.OpCapture:
		for _, sub := range re.Sub {
			alternatives := globsOf(sub)
			if alternatives == nil {
				return nil
			}
			list = append(list, alternatives...)
		}
	case syntax.OpConcat:
		list = []string{""}
		for _, sub := range re.Sub {
			heads, tails := list, globsOf(sub)
			list = nil
			for _, head := range heads[:min(len(heads), maxGlobs+1)] {
				for _, tail := range tails {
					list = append(list, head+tail)
				}
			}
		}
	}
	if len(list) > maxGlobs {
		return nil
	}
	return list
}
