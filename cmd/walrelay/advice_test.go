package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// advised finds the command lines in a text: walrelay, its subcommands, and the arguments up to the next
// punctuation or prose word.
var advised = regexp.MustCompile(`\bwalrelay((?: (?:check|init|migrate|debezium|tail|run|status|snapshot|outbox|verify|replay|checkpoint|slot|reset|config|demo|clean|skip|show|set|drop|print|schema)\b)+)((?: --?[a-z][a-z-]*(?:[ =][^ ,;:)]+)?)*)`)

// Every command that a message, a help text or the manual prints exists, with its flags.
func TestAdvisedCommandsExist(t *testing.T) {
	n := 0
	check := func(where, text string) {
		for _, m := range advised.FindAllStringSubmatch(text, -1) {
			n++
			cmd, rest, err := newRootCommand(&app{}).Find(strings.Fields(m[1]))
			if err != nil || len(rest) > 0 && cmd.HasSubCommands() {
				t.Errorf("%s advises %q, which is no command", where, m[0])
				continue
			}
			for _, flag := range regexp.MustCompile(` (--?)([a-z][a-z-]*)`).FindAllStringSubmatch(m[2], -1) {
				if flag[1] == "--" && cmd.Flags().Lookup(flag[2]) == nil && cmd.InheritedFlags().Lookup(flag[2]) == nil ||
					flag[1] == "-" && cmd.Flags().ShorthandLookup(flag[2]) == nil && cmd.InheritedFlags().ShorthandLookup(flag[2]) == nil {
					t.Errorf("%s advises %q, and %s has no %s%s", where, m[0], cmd.CommandPath(), flag[1], flag[2])
				}
			}
		}
	}
	eachFile(t, ".go", func(path string, text []byte) {
		ast.Inspect(parse(t, path, text), func(node ast.Node) bool {
			said := literal(node)
			check(path, said)
			return said == ""
		})
	})
	eachFile(t, ".md", func(path string, text []byte) {
		if filepath.Base(path) != "CHANGELOG.md" { // which speaks of earlier releases
			check(path, string(text))
		}
	})
	if n < 100 {
		t.Errorf("only %d commands were found: does the pattern still match?", n)
	}
}

// No remedy takes a slot, a publication or a superuser's rights from somebody.
func TestNoRemedyTakesWhatIsSomebodyElses(t *testing.T) {
	eachFile(t, ".go", func(path string, text []byte) {
		ast.Inspect(parse(t, path, text), func(node ast.Node) bool {
			for _, remedy := range remediesOf(node) {
				ast.Inspect(remedy, func(value ast.Node) bool {
					for _, harm := range []string{"pg_drop_replication_slot", "DROP PUBLICATION", "SUPERUSER", "DISABLE ROW LEVEL SECURITY"} {
						if strings.Contains(literal(value), harm) {
							t.Errorf("%s: a remedy says %s", path, harm)
						}
					}
					return true
				})
			}
			return true
		})
	})
}

// remediesOf returns the value of a field Remedy, or the steps in a call of advise.With.
func remediesOf(node ast.Node) []ast.Expr {
	if field, ok := node.(*ast.KeyValueExpr); ok && types.ExprString(field.Key) == "Remedy" {
		return []ast.Expr{field.Value}
	}
	if call, ok := node.(*ast.CallExpr); ok && types.ExprString(call.Fun) == "advise.With" {
		return call.Args[1:]
	}
	return nil
}

// eachFile returns the repository's files with an extension, but for tests.
func eachFile(t *testing.T, extension string, do func(path string, text []byte)) {
	t.Helper()
	err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || strings.HasSuffix(path, "_test.go") || filepath.Ext(path) != extension {
			return err
		}
		text, err := os.ReadFile(path)
		if err == nil {
			do(path, text)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func parse(t *testing.T, path string, text []byte) *ast.File {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, text, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// literal returns the text of a string, or of several that are added up; "" for other nodes.
func literal(node ast.Node) string {
	switch node := node.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(node.Value); err == nil && node.Kind == token.STRING {
			return text
		}
	case *ast.BinaryExpr:
		if left, right := literal(node.X), literal(node.Y); left != "" && right != "" && node.Op == token.ADD {
			return left + right
		}
	}
	return ""
}
