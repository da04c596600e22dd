package lint_test

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/constant"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	releasedIDs = "internal/dev/lint/testdata/released-ids.txt"
	newIDs      = "internal/dev/lint/testdata/new-ids.txt"
	idPackage   = module + "/internal/base/problem"
)

var wellFormedID = regexp.MustCompile(`^[a-z0-9]+(?:-[a-z0-9]+)+$`)

// The compiler requires an id for section.add. This test requires that the id is listed once, and stays in use.
func TestEveryFindingHasAListedIDThatStays(t *testing.T) {
	root := mustRoot(t)
	used, listed := usedIDs(t, root), map[string]bool{}
	for _, file := range []string{releasedIDs, newIDs} {
		text, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		for id := range strings.FieldsSeq(string(text)) {
			switch {
			case listed[id]:
				t.Errorf("%s lists %s a second time", file, id)
			case !wellFormedID.MatchString(id):
				t.Errorf("%s lists %s, but an id is several lowercase words with hyphens", file, id)
			case used[id] == "" && file == releasedIDs:
				t.Errorf("the id %s is released, so it must not be renamed or removed", id)
			case used[id] == "":
				t.Errorf("%s lists %s, which no code uses", file, id)
			}
			listed[id] = true
		}
	}
	for _, id := range slices.Sorted(maps.Keys(used)) {
		if !listed[id] {
			t.Errorf("%s: add the id %q to %s", used[id], id, newIDs)
		}
	}
}

// compiledPackage is the output of go list -export.
type compiledPackage struct {
	ImportPath, Dir, Export string
	GoFiles, Imports        []string
}

// usedIDs returns every constant of the type problem.ID in the product, with one place where it is used.
func usedIDs(t *testing.T, root string) map[string]string {
	cmd := exec.Command("go", "list", "-export", "-deps", "-json=ImportPath,Dir,Export,GoFiles,Imports",
		"./internal/command/check", "./internal/relay", "./internal/relay/polling")
	cmd.Dir, cmd.Stderr = root, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	packages := map[string]compiledPackage{}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var p compiledPackage
		if err := decoder.Decode(&p); err != nil {
			t.Fatal(err)
		}
		packages[p.ImportPath] = p
	}
	fset, used := token.NewFileSet(), map[string]string{}
	config := types.Config{Importer: importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(packages[path].Export)
	})}
	for _, p := range packages {
		if !slices.Contains(p.Imports, idPackage) {
			continue
		}
		var files []*ast.File
		for _, name := range p.GoFiles {
			file, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, file)
		}
		info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}}
		if _, err := config.Check(p.ImportPath, fset, files, info); err != nil {
			t.Fatal(err)
		}
		for expr, typed := range info.Types {
			at := fset.Position(expr.Pos())
			if why := evadesID(expr, info, filepath.Base(at.Filename)); why != "" {
				t.Errorf("%s: %s", at, why)
			}
			if isID(typed.Type) && typed.Value != nil && constant.StringVal(typed.Value) != "" {
				used[constant.StringVal(typed.Value)] = at.String()
			}
		}
	}
	return used
}

func isID(t types.Type) bool { return t != nil && t.String() == idPackage+".ID" }

// evadesID says how an expression could make a finding whose id is empty, or is not among the constants.
func evadesID(expr ast.Expr, info *types.Info, file string) string {
	switch e := expr.(type) {
	case *ast.CompositeLit:
		if info.TypeOf(e).String() == module+"/internal/command/check.Finding" && file != "report.go" {
			return "make a finding with section.add"
		}
	case *ast.CallExpr:
		if info.Types[e.Fun].IsType() && isID(info.TypeOf(e)) && info.Types[e].Value == nil {
			return "an id must be a constant"
		}
		for _, arg := range e.Args {
			if a := info.Types[arg]; isID(a.Type) && a.Value != nil && constant.StringVal(a.Value) == "" {
				return "the id is empty"
			}
		}
	}
	return ""
}
