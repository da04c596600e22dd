package lint_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Reasons for which a function may search a text for people.
const (
	foreignText = "the text is a server's or a library's, which has no value for it"
	wrapperText = "fmt.Errorf keeps a wrapper's own words only around the text of its cause"
	storedText  = "the checkpoints of all releases store the text and its remedy as one"
	otherDSN    = "the errors of a connection name source.dsn, and some of them are exported values"
)

// maySearch has the reasons by package and function.
var maySearch = map[string]string{
	"check.execWithEnumValues":    foreignText,
	"config.syntaxProblem":        foreignText,
	"connect.PingKafka":           foreignText,
	"credentials.fetchError":      foreignText,
	"outbox.whyNoJSON":            foreignText,
	"registry.glueError":          foreignText,
	"relay.handleLostPublication": foreignText,
	"replication.WithoutRowData":  foreignText,
	"replication.classifyConnect": foreignText,
	"replication.loginCode":       foreignText,
	"request.readError":           foreignText,
	"snapshot.isRowSecurity":      foreignText,

	"advise.Message":     wrapperText,
	"connector.Describe": wrapperText,
	"main.messages":      wrapperText,
	"problem.WithHint":   wrapperText,

	"problem.Mark":             storedText,
	"stale.Is":                 storedText,
	"tablestate.eventsMessage": storedText,

	"connector.Error":                 otherDSN,
	"replication.NewPrimaryConnector": otherDSN,

	"check.groups":       "it compares two texts without their subjects, whatever their words are",
	"check.procedure":    "it replaces the table in a statement by a parameter",
	"problem.Steps":      "it cuts at the marks of problem.Run, which no word can contain",
	"router.failedEvent": "the text is a part of dead letters, and comes in an exported type",
}

var (
	stringSearch = regexp.MustCompile(`^(Contains|Cut|(Cut|Has|Trim)(Prefix|Suffix)|(Last)?Index|Replace(All)?|SplitN?)$`)
	regexpSearch = regexp.MustCompile(`^(MatchString|Find(All)?String\w*|ReplaceAllString)$`)
	sentenceName = regexp.MustCompile(`^(Advice|Detail|Error|Fix|Impact|Message|Reason|Remedy|Risk|SQL|Summary|Text|` +
		`What|Why|advice|note|remedy|sentence)$`)
)

// searchesSentence reports whether a call searches a message, a remedy or an error. It knows those only by their names.
func searchesSentence(call *ast.CallExpr) (found bool) {
	function, ok := call.Fun.(*ast.SelectorExpr)
	if !ok || len(call.Args) == 0 {
		return false
	}
	switch from, name := types.ExprString(function.X), function.Sel.Name; {
	case from == "problem" && name == "Mark":
		return true
	case from == "strings" && stringSearch.MatchString(name):
		if types.ExprString(call.Args[1]) == `"\n"` { // that concerns the layout, and not the words
			return false
		}
	case !regexpSearch.MatchString(name):
		return false
	}
	ast.Inspect(call.Args[0], func(n ast.Node) bool {
		name, ok := n.(*ast.Ident)
		found = found || ok && sentenceName.MatchString(name.Name)
		return true
	})
	return found
}

// searchers returns the functions of a source file that search a sentence, as package.function.
func searchers(t *testing.T, source []byte) (names []string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), "", source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for _, declaration := range file.Decls {
		function, ok := declaration.(*ast.FuncDecl)
		if !ok {
			continue
		}
		for n := range ast.Preorder(function) {
			if call, ok := n.(*ast.CallExpr); ok && searchesSentence(call) {
				names = append(names, file.Name.Name+"."+function.Name.Name)
				break
			}
		}
	}
	return names
}

// Code that searches a message changes its behavior when somebody rewords the message, or when a user's name resembles it.
func TestNoCodeSearchesOurOwnSentences(t *testing.T) {
	root, unused := mustRoot(t), maps.Clone(maySearch)
	for _, file := range mustFiles(t, root) {
		if !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") || strings.HasPrefix(file, "internal/dev/") {
			continue
		}
		source, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range searchers(t, source) {
			if delete(unused, name); maySearch[name] == "" {
				t.Errorf("%s: %s searches a sentence; keep what it needs in a field or a typed error", file, name)
			}
		}
	}
	for name := range unused {
		t.Errorf("%s searches no sentence; remove it from maySearch", name)
	}
}

func TestASearchOfASentenceIsRecognized(t *testing.T) {
	for call, want := range map[string]bool{
		`strings.Contains(a.Remedy, full)`:          true,
		`strings.HasPrefix(err.Error(), "no")`:      true,
		`strings.TrimSuffix(f.Message+"; ", "; ")`:  true,
		`pattern.FindStringSubmatch(refusal.What)`:  true,
		`problem.Mark(command, words)`:              true,
		`strings.Split(m.Text, "\n")`:               false,
		`strings.Cut(table, ".")`:                   false,
		`slices.Contains(r.Notes, note)`:            false,
		`strings.Join([]string{a.Remedy, b}, "; ")`: false,
	} {
		if got := searchers(t, []byte("package p\nfunc f() { "+call+" }")) != nil; got != want {
			t.Errorf("%s: got %v, want %v", call, got, want)
		}
	}
}
