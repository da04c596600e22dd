package lint_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A test that waits for a sentence times out when the sentence is reworded, and does not say why.
func TestEndToEndTestsDoNotWaitForWording(t *testing.T) {
	paths, err := filepath.Glob(filepath.Join(mustRoot(t), "internal", "dev", "e2e", "*_test.go"))
	if err != nil || len(paths) == 0 {
		t.Fatalf("%d files: %v", len(paths), err)
	}
	set := token.NewFileSet()
	var files []*ast.File
	for _, path := range paths {
		file, err := parser.ParseFile(set, path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	for _, at := range awaitedWording(files...) {
		t.Errorf("%s: a test waits for this text in the log; wait for state, a field or a constant of logmsg, "+
			"and then assert the text with wantLine or wantLogged", set.Position(at))
	}
}

func TestWaitsForWordingAreFound(t *testing.T) {
	const helpers = `package x
const text = logmsg.A
func until(p *Proc, message string) { p.WaitLog(d, exactMessage(message)) }
func start(message string) { until(p, message) }
`
	for body, want := range map[string]int{
		`p.WaitLog(d, harness.Message("a"))`:                                     1,
		`p.WaitLogAfter(0, d, harness.Text("a "+b))`:                             1,
		`p.WaitLog(d, harness.Field("message", "a"))`:                            1,
		`p.WaitLog(d, mentions("a sentence"))`:                                   1,
		`m := exactMessage("a"); p.WaitLog(d, m)`:                                1,
		`for _, s := range []string{"a", "b"} { p.WaitLog(d, exactMessage(s)) }`: 2,
		`start("a")`: 1,
		`wait := func(s string) { start(s) }; wait("a")`:                               1,
		`harness.WaitFor(t, "a", d, func() { return l.Message() == "a" })`:             1,
		`harness.WaitFor(t, "a", d, func() { return strings.Count(p.Stderr(), "a") })`: 1,
		`start(text)`: 0,
		`p.WaitLog(d, harness.Field("code", "a"), mentions("public.a"))`: 0,
		`wantLine(t, p.WaitLog(d, hasCode(c)), harness.Text("a b"))`:     0,
	} {
		source := helpers + "func f() { " + body + " }"
		file, err := parser.ParseFile(token.NewFileSet(), "x_test.go", source, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(awaitedWording(file)); got != want {
			t.Errorf("%s: %d findings, want %d", body, got, want)
		}
	}
}

// parameter is a parameter of the functions of one name.
type parameter struct {
	function string
	index    int
}

// wordingSearch follows the texts of waits back to literals. It knows names, not types or blocks.
type wordingSearch struct {
	globals, locals map[string][]ast.Expr // the values that each name is given
	parameters      map[string][]parameter
	awaited         map[parameter]bool // parameters that become the text of a wait
	found           map[token.Pos]bool
}

// awaitedWording returns the literals that a wait looks for in a log's prose, directly or through helpers.
func awaitedWording(files ...*ast.File) []token.Pos {
	s := wordingSearch{globals: map[string][]ast.Expr{}, awaited: map[parameter]bool{}, found: map[token.Pos]bool{}}
	var functions []*ast.FuncDecl
	for _, file := range files {
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok {
				functions = append(functions, f)
			} else {
				maps.Copy(s.globals, assignedValues(decl))
			}
		}
	}
	for known := -1; known < len(s.awaited); { // each round may find further helpers
		known = len(s.awaited)
		for _, f := range functions {
			s.search(f)
		}
	}
	return slices.Sorted(maps.Keys(s.found))
}

func (s *wordingSearch) search(f *ast.FuncDecl) {
	s.locals, s.parameters = assignedValues(f), map[string][]parameter{}
	s.addParameters(f.Name.Name, f.Type)
	for name, values := range s.locals {
		for _, value := range values {
			if closure, ok := value.(*ast.FuncLit); ok {
				s.addParameters(name, closure.Type)
			}
		}
	}
	ast.Inspect(f, func(n ast.Node) bool {
		name, args := nameAndArguments(n)
		for i, arg := range args {
			switch {
			case name == "WaitLog", name == "WaitLogAfter", name == "WaitFor":
				s.searchCondition(arg, map[string]bool{})
			case s.awaited[parameter{name, i}]:
				s.searchText(arg, map[string]bool{})
			}
		}
		return true
	})
}

func (s *wordingSearch) addParameters(function string, signature *ast.FuncType) {
	index := 0
	for _, field := range signature.Params.List {
		for _, name := range field.Names {
			s.parameters[name.Name] = append(s.parameters[name.Name], parameter{function, index})
			index++
		}
	}
}

// searchCondition looks at an argument of a wait, and at the matches that it names.
func (s *wordingSearch) searchCondition(condition ast.Expr, seen map[string]bool) {
	if name, ok := condition.(*ast.Ident); ok && !seen[name.Name] {
		seen[name.Name] = true
		for _, value := range s.locals[name.Name] {
			s.searchCondition(value, seen)
		}
	}
	ast.Inspect(condition, func(n ast.Node) bool {
		if text := comparedProse(n); text != nil {
			s.searchText(text, map[string]bool{})
		}
		return true
	})
}

// searchText records the literals and parameters that a text is made of.
func (s *wordingSearch) searchText(text ast.Expr, seen map[string]bool) {
	ast.Inspect(text, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.SelectorExpr: // a value of another package
			return false
		case *ast.BasicLit:
			if n.Kind == token.STRING {
				s.found[n.Pos()] = true
			}
		case *ast.Ident:
			if seen[n.Name] {
				break
			}
			seen[n.Name] = true
			for _, p := range s.parameters[n.Name] {
				s.awaited[p] = true
			}
			for _, value := range slices.Concat(s.locals[n.Name], s.globals[n.Name]) {
				s.searchText(value, seen)
			}
		}
		return true
	})
}

// comparedProse returns the text that n compares with the prose of a log, or nil.
func comparedProse(n ast.Node) ast.Expr {
	if comparison, ok := n.(*ast.BinaryExpr); ok && isProse(comparison.X) {
		return comparison.Y
	}
	name, args := nameAndArguments(n)
	switch {
	case len(args) == 1 && slices.Contains([]string{"Message", "Text", "exactMessage", "logged"}, name):
		return args[0]
	case len(args) == 1 && name == "mentions" && strings.Contains(literalOf(args[0]), " "):
		return args[0]
	case len(args) == 2 && name == "Field" && isProseField(args[0]):
		return args[1]
	case len(args) == 2 && isProse(args[0]): // such as strings.Contains
		return args[1]
	}
	return nil
}

func isProse(e ast.Expr) bool {
	name, args := nameAndArguments(e)
	if name == "Field" && len(args) == 1 {
		return isProseField(args[0])
	}
	return len(args) == 0 && (name == "Message" || name == "Stderr")
}

func isProseField(name ast.Expr) bool {
	return slices.Contains([]string{`"message"`, `"why"`, `"hint"`, `"cause"`, `"error"`}, literalOf(name))
}

func literalOf(e ast.Expr) string {
	if literal, ok := e.(*ast.BasicLit); ok {
		return literal.Value
	}
	return ""
}

// nameAndArguments returns the parts of a call, without its package or receiver. The name is empty for other nodes.
func nameAndArguments(n ast.Node) (string, []ast.Expr) {
	if call, ok := n.(*ast.CallExpr); ok {
		switch f := call.Fun.(type) {
		case *ast.Ident:
			return f.Name, call.Args
		case *ast.SelectorExpr:
			return f.Sel.Name, call.Args
		}
	}
	return "", nil
}

// assignedValues returns the expressions that are assigned to each name. A loop's variable gets the whole list.
func assignedValues(root ast.Node) map[string][]ast.Expr {
	values := map[string][]ast.Expr{}
	add := func(target, value ast.Expr) {
		if name, ok := target.(*ast.Ident); ok {
			values[name.Name] = append(values[name.Name], value)
		}
	}
	ast.Inspect(root, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.AssignStmt:
			for i, value := range n.Rhs {
				add(n.Lhs[i], value)
			}
		case *ast.ValueSpec:
			for i, value := range n.Values {
				add(n.Names[i], value)
			}
		case *ast.RangeStmt:
			add(n.Value, n.X)
		}
		return true
	})
	return values
}
