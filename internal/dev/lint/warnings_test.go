package lint_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/problem"
)

const warningsList = "internal/dev/lint/testdata/warnings.txt"

// reasonsForNoClass are the words that a row of warningsList may have in place of a class. The file explains them.
var reasonsForNoClass = []string{"status", "metric", "retried", "asked", "command", "harmless"}

var warningRow = regexp.MustCompile(`^(\S+\.go \S+) (\d+) (\w+): (\S.*)$`)

// Nobody reads the log of a connector that seems healthy. A warning from problem.Line has a code, and needs no row.
func TestEveryWarningInTheLogHasAClassOrAReason(t *testing.T) {
	root := mustRoot(t)
	text, err := os.ReadFile(filepath.Join(root, warningsList))
	if err != nil {
		t.Fatal(err)
	}
	listed := map[string]int{}
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		m := warningRow.FindStringSubmatch(line)
		if m == nil {
			t.Errorf("%s: want FILE FUNCTION COUNT CLASS: TEXT, got %s", warningsList, line)
			continue
		}
		n, _ := strconv.Atoi(m[2]) // the pattern allows only digits
		listed[m[1]] += n
		if fault := judgeWarningRow(m[3], m[4]); fault != "" {
			t.Errorf("%s: %s: %s", warningsList, m[1], fault)
		}
	}
	logged := loggedWarnings(t, root)
	for _, place := range slices.Sorted(maps.Keys(logged)) {
		if missing := logged[place] - listed[place]; missing > 0 {
			t.Errorf("a warning has no class; see the head of %s, and add:\n%s %d CLASS: TEXT", warningsList, place, missing)
		}
	}
	for _, place := range slices.Sorted(maps.Keys(listed)) {
		if listed[place] > logged[place] {
			t.Errorf("%s lists %d warnings for %s, which logs %d", warningsList, listed[place], place, logged[place])
		}
	}
}

// judgeWarningRow returns what is wrong with the end of a row, or "".
func judgeWarningRow(word, text string) string {
	class := problem.Class(word)
	switch {
	case word == "status" && !slices.Contains(problem.Codes(), problem.Code(strings.Trim(strings.Fields(text)[0], ","))):
		return "the text must begin with a problem's code"
	case slices.Contains(reasonsForNoClass, word):
		return ""
	case class.IDs() == nil:
		return fmt.Sprintf("%q is neither a class nor one of %v", word, reasonsForNoClass)
	}
	for id := range strings.FieldsSeq(text) {
		if problem.ID(id).Class() != class {
			return fmt.Sprintf("the id %q does not have the class %s", id, class)
		}
	}
	return ""
}

// loggedWarnings counts the uses of the level warn in the product, by file and function.
func loggedWarnings(t *testing.T, root string) map[string]int {
	counts := map[string]int{}
	for _, name := range mustFiles(t, root) {
		isOutside := strings.HasPrefix(name, "internal/dev/") || strings.HasPrefix(name, "examples/")
		if !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") || isOutside {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			function := "-"
			if f, ok := decl.(*ast.FuncDecl); ok {
				function = f.Name.Name
			}
			ast.Inspect(decl, func(n ast.Node) bool {
				if call, ok := n.(*ast.CallExpr); ok && beginsWarning(call) {
					counts[name+" "+function]++
				}
				return true
			})
		}
	}
	return counts
}

// beginsWarning counts every WithLevel, because its level may be warn.
func beginsWarning(call *ast.CallExpr) bool {
	method, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	isWarn := method.Sel.Name == "Warn" && len(call.Args) == 0
	return isWarn || method.Sel.Name == "WithLevel"
}

func TestRowsOfWarningsAreJudged(t *testing.T) {
	for row, isValid := range map[string]bool{
		"happened: partitions-added": true, "ticket: unclean-elections": true, "retried: by the next poll": true,
		"status: reload": true, "status: somewhere": false, "note: unclean-elections": false, "ticket: later": false,
		"unimportant: really": false,
	} {
		word, text, _ := strings.Cut(row, ": ")
		if fault := judgeWarningRow(word, text); (fault == "") != isValid {
			t.Errorf("%s: got %q", row, fault)
		}
	}
}

// A misspelled id in class.go would leave its warning without a class, so that accept could not end it.
func TestEveryIDWithAClassIsListed(t *testing.T) {
	var listed []string
	for _, file := range []string{releasedIDs, newIDs} {
		text, err := os.ReadFile(filepath.Join(mustRoot(t), file))
		if err != nil {
			t.Fatal(err)
		}
		listed = append(listed, strings.Fields(string(text))...)
	}
	for _, class := range []problem.Class{problem.Happened, problem.Ticket, problem.Note} {
		for _, id := range class.IDs() {
			if !slices.Contains(listed, string(id)) {
				t.Errorf("class.go has the id %s, which is in neither %s nor %s", id, releasedIDs, newIDs)
			}
		}
	}
}

// accept could not end a warning without a class.
func TestEveryWarningOfTheSurveyHasAClass(t *testing.T) {
	files, err := filepath.Glob(filepath.Join(mustRoot(t), "internal/tables/survey/*.go"))
	if err != nil {
		t.Fatal(err)
	}
	call, found := regexp.MustCompile(`\bwarnAbout\(\s*"([a-z0-9-]+)"`), 0
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range call.FindAllSubmatch(text, -1) {
			if found++; problem.ID(m[1]).Class() == "" {
				t.Errorf("%s: give %s a class in class.go, or use noteAbout if it is a choice", file, m[1])
			}
		}
	}
	if found == 0 {
		t.Error("no warning was found: has the survey moved?")
	}
}
