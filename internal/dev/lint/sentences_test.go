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
	otherDSN    = "replication.Connect takes no key, and its errors name source.dsn"
	notText     = "it looks for a marker in SQL or in a column's name, which no message has"
)

// maySearch has the reasons by package and function.
var maySearch = map[string]string{
	"check.execWithEnumValues":       foreignText,
	"config.syntaxProblem":           foreignText,
	"connect.PingKafka":              foreignText,
	"credentials.fetchError":         foreignText,
	"migrate.parseProperties":        foreignText,
	"outbox.whyNoJSON":               foreignText,
	"registry.glueError":             foreignText,
	"registry.mayHaveField":          foreignText,
	"relay.handleLostPublication":    foreignText,
	"replication.WithoutRowData":     foreignText,
	"replication.classifyConnect":    foreignText,
	"replication.loginCode":          foreignText,
	"request.readError":              foreignText,
	"pgserver.initdb":                foreignText,
	"pgserver.launchOnFreePort":      foreignText,
	"replication.isTLSFailure":       foreignText,
	"replication.withoutTLSFallback": foreignText,
	"snapshot.isRowSecurity":         foreignText,
	"tracing.New":                    foreignText,

	"advise.Message":     wrapperText,
	"connector.Describe": wrapperText,
	"main.messages":      wrapperText,
	"problem.WithHint":   wrapperText,

	"guard.allTriggers": notText,
	"outbox.names":      notText,

	"connector.Error":                 otherDSN,
	"replication.NewPrimaryConnector": otherDSN,

	"check.groups":             "refusals and errors have no kind, so it compares two texts without their subjects, whatever their words are",
	"checkpoint.upgradeAdvice": "it migrates the texts of earlier releases, which no longer change",
	"problem.Steps":            "it cuts at the marks of problem.Run, which no word can contain",
	"router.failedEvent":       "the text is a part of dead letters, and comes in outbox.RowError",
	"stale.Is":                 "it reads the stored reason, which is a format and is not printed as a sentence",
}

var (
	stringSearch = regexp.MustCompile(`^(Contains|Cut|(Cut|Has|Trim)(Prefix|Suffix)|(Last)?Index|Replace(All)?|SplitN?)$`)
	regexpSearch = regexp.MustCompile(`^(MatchString|Find(All)?String\w*|ReplaceAllString)$`)
	phrase       = regexp.MustCompile(`[A-Za-z] [A-Za-z]`)
	sentenceName = regexp.MustCompile(`^(Advice|Detail|Error|Fix|Impact|Message|Reason|Remedy|Risk|SQL|Summary|Text|` +
		`What|Why|advice|note|remedy|sentence)$`)
)

// hasWords reports whether an expression has a literal with a phrase, or names one of the constants that do.
func hasWords(e ast.Expr, phrases map[string]bool) bool {
	for n := range ast.Preorder(e) {
		if literal, ok := n.(*ast.BasicLit); ok && phrase.MatchString(literal.Value) {
			return true
		}
		if name, ok := n.(*ast.Ident); ok && phrases[name.Name] {
			return true
		}
	}
	return false
}

// phrasesOf returns the names that a file declares for phrases.
func phrasesOf(file *ast.File) map[string]bool {
	phrases := map[string]bool{}
	for n := range ast.Preorder(file) {
		if spec, ok := n.(*ast.ValueSpec); ok {
			for i, value := range spec.Values {
				phrases[spec.Names[i].Name] = hasWords(value, phrases)
			}
		}
	}
	return phrases
}

// searchesSentence reports whether a call searches for a phrase, or searches a message, a remedy or an error. It knows
// those only by their names.
func searchesSentence(call *ast.CallExpr, phrases map[string]bool) (found bool) {
	function, ok := call.Fun.(*ast.SelectorExpr)
	if !ok || len(call.Args) == 0 {
		return false
	}
	switch from, name := types.ExprString(function.X), function.Sel.Name; {
	case from == "strings" && stringSearch.MatchString(name):
		if hasWords(call.Args[1], phrases) {
			return true
		}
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
	phrases := phrasesOf(file)
	for _, declaration := range file.Decls {
		function, ok := declaration.(*ast.FuncDecl)
		if !ok {
			continue
		}
		for n := range ast.Preorder(function) {
			if call, ok := n.(*ast.CallExpr); ok && searchesSentence(call, phrases) {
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
		if !isProductCode(file) {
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

// The functions of maySearch find these words in the texts of other packages. In another wording they would not.
func TestTheWordsThatCodeSearchesForAreWrittenAlike(t *testing.T) {
	placeholders := regexp.MustCompile(`( -c|--bootstrap-server) [A-Z][A-Z:_]+`)
	root := mustRoot(t)
	for _, file := range mustFiles(t, root) {
		if !isProductCode(file) {
			continue
		}
		source, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		for _, found := range placeholders.FindAllString(string(source), -1) {
			if found != " -c FILE" && found != "--bootstrap-server HOST:PORT" {
				t.Errorf("%s: advise.Local does not fill in %q; write -c FILE or --bootstrap-server HOST:PORT", file, found)
			}
		}
	}
}

func isProductCode(file string) bool {
	return strings.HasSuffix(file, ".go") && !strings.HasSuffix(file, "_test.go") && !strings.HasPrefix(file, "internal/dev/")
}

func TestASearchOfASentenceIsRecognized(t *testing.T) {
	for call, want := range map[string]bool{
		`strings.Contains(a.Remedy, full)`:                     true,
		`strings.HasPrefix(err.Error(), "no")`:                 true,
		`strings.TrimSuffix(f.Message+"; ", "; ")`:             true,
		`pattern.FindStringSubmatch(refusal.What)`:             true,
		`strings.CutSuffix(lead, "repair with")`:               true,
		`const w = "gaps until "; strings.HasPrefix(first, w)`: true,
		`strings.Split(m.Text, "\n")`:                          false,
		`strings.Cut(table, ".")`:                              false,
		`slices.Contains(r.Notes, note)`:                       false,
		`strings.Join([]string{a.Remedy, b}, "; ")`:            false,
	} {
		if got := searchers(t, []byte("package p\nfunc f() { "+call+" }")) != nil; got != want {
			t.Errorf("%s: got %v, want %v", call, got, want)
		}
	}
}
