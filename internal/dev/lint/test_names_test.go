package lint_test

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

// .ci/tests selects tests by the names under its labels. It would ignore a misspelled or misplaced label, and a test
// with the name of another package's slow one would never run.
func TestTheLabelsOfTestsSelectWhatTheySay(t *testing.T) {
	onlyInE2E := map[string]bool{"//test:quick": true, "//test:real-kafka": true, "//test:slow": false}
	testFunc := regexp.MustCompile(`(?m)^((?://test:.*\n)*)func (Test\w*)\(\w+ \*testing\.T\)`)
	files := map[string][]string{}
	var slow []string
	root := os.DirFS(mustRoot(t))
	err := fs.WalkDir(root, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, "_test.go") {
			return err
		}
		source, err := fs.ReadFile(root, name)
		stray := strings.Count(string(source), "\n//test:")
		for _, match := range testFunc.FindAllStringSubmatch(string(source), -1) {
			files[match[2]] = append(files[match[2]], name)
			for _, label := range strings.Fields(match[1]) {
				stray--
				if e2e, known := onlyInE2E[label]; !known || e2e != (path.Dir(name) == "internal/dev/e2e") {
					t.Errorf("%s: %s has no meaning above %s", name, label, match[2])
				} else if label == "//test:slow" {
					slow = append(slow, match[2])
				}
			}
		}
		if stray != 0 {
			t.Errorf("%s: a label does not stand directly above a test", name)
		}
		return err
	})
	if err != nil || len(slow) == 0 {
		t.Fatalf("%d slow tests: %v", len(slow), err)
	}
	for _, test := range slow {
		if len(files[test]) > 1 {
			t.Errorf("the slow test %s is in %v; rename one of them", test, files[test])
		}
	}
}
