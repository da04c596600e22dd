package lint_test

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

// "make test" skips end-to-end tests by name, in all packages. Another package's test of such a name would never run.
func TestNoOtherTestHasTheNameOfAnEndToEndTest(t *testing.T) {
	const e2e = "internal/dev/e2e"
	testFunc := regexp.MustCompile(`(?m)^func (Test\w*)\(\w+ \*testing\.T\)`)
	inE2E, elsewhere := map[string]bool{}, map[string]string{}
	root := os.DirFS(mustRoot(t))
	err := fs.WalkDir(root, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, "_test.go") {
			return err
		}
		source, err := fs.ReadFile(root, name)
		for _, match := range testFunc.FindAllStringSubmatch(string(source), -1) {
			if path.Dir(name) == e2e {
				inE2E[match[1]] = true
			} else {
				elsewhere[match[1]] = name
			}
		}
		return err
	})
	if err != nil || len(inE2E) == 0 {
		t.Fatalf("%d end-to-end tests: %v", len(inE2E), err)
	}
	for test, file := range elsewhere {
		if inE2E[test] {
			t.Errorf("%s: %s is also a test in %s; rename one of them", file, test, e2e)
		}
	}
}
