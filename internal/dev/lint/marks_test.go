package lint_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Every part of capture uses marks, and so do verify and the commands.
func TestMarksStandBelowThePipeline(t *testing.T) {
	pkgs := mustList(t, mustRoot(t))
	i := slices.IndexFunc(pkgs, func(p pkg) bool { return p.path == "internal/tables/stale" })
	if i < 0 {
		t.Fatal("package stale not found")
	}
	for _, imported := range pkgs[i].imports {
		if layerOf(imported) > source {
			t.Errorf("%s must not import %s", pkgs[i].path, imported)
		}
	}
}

// A reason that is built or parsed elsewhere escapes the test that freezes the stored ones. The search is by text, so it
// knows a mark only by the usual names of its variable.
func TestOnlyPackageStaleHandlesTheReasonsOfMarks(t *testing.T) {
	handles := regexp.MustCompile(`StaleMark\{[^}]|(\bm|[mM]ark|[mM]arks\[[^]]+\])\.Reason\b`)
	root := mustRoot(t)
	var folders []string
	for _, file := range mustFiles(t, root) {
		if !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") {
			continue
		}
		text, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		if handles.Match(text) {
			folders = append(folders, filepath.Dir(file))
		}
	}
	slices.Sort(folders)
	if folders = slices.Compact(folders); !slices.Equal(folders, []string{"checkpoint", "internal/tables/stale"}) {
		t.Errorf("StaleMark.Reason is handled in %v; use stale.Mark and stale.Parse", folders)
	}
}
