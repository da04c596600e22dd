package lint_test

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A router that is wired by hand may lack a callback that hides columns, and nothing else would notice.
func TestOnlyPackageConnectorCreatesRouters(t *testing.T) {
	root := mustRoot(t)
	var callers []string
	for _, file := range mustFiles(t, root) {
		if !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") || layerOf(file) == testAid {
			continue
		}
		text, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(text, []byte("router.NewRouter(")) {
			callers = append(callers, file)
		}
	}
	if !slices.Equal(callers, []string{"internal/connector/router.go"}) {
		t.Errorf("router.NewRouter is called in %v; use connector.NewRouter or connector.NewStaticRouter", callers)
	}
}
