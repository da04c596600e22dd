package lint_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Every part of capture uses marks and member states, and so do verify, routing and the commands.
func TestMarksAndMemberStatesStandBelowThePipeline(t *testing.T) {
	highest := map[string]layer{"internal/tablestate/stale": source, "internal/tablestate/memberstate": stored}
	for _, p := range mustList(t, mustRoot(t)) {
		limit, limited := highest[p.path]
		if !limited {
			continue
		}
		delete(highest, p.path)
		for _, imported := range p.imports {
			if layerOf(imported) > limit {
				t.Errorf("%s must not import %s", p.path, imported)
			}
		}
	}
	if len(highest) > 0 {
		t.Errorf("packages not found: %v", highest)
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
	if folders = slices.Compact(folders); !slices.Equal(folders, []string{"checkpoint", "internal/tablestate/stale"}) {
		t.Errorf("StaleMark.Reason is handled in %v; use stale.Mark and stale.Parse", folders)
	}
}
