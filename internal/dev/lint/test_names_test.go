package lint_test

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// .ci/tests selects tests by the names under its labels. It would ignore a misspelled or misplaced label, and a test
// with the name of another package's slow or extended one would never run.
func TestTheLabelsOfTestsSelectWhatTheySay(t *testing.T) {
	inPackages := []string{"slow", "extended"}
	inE2E := []string{"quick", "quick real-kafka", "real-kafka", "extended", "extended real-kafka"}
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
			labels := strings.Fields(strings.ReplaceAll(match[1], "//test:", ""))
			if len(labels) == 0 {
				continue
			}
			stray -= len(labels)
			slices.Sort(labels)
			allowed := inPackages
			if path.Dir(name) == "internal/dev/e2e" {
				allowed = inE2E
			}
			if !slices.Contains(allowed, strings.Join(labels, " ")) {
				t.Errorf("%s: %s has the labels %v; want one of %q", name, match[2], labels, allowed)
			}
			if labels[0] == "slow" || labels[0] == "extended" {
				slow = append(slow, match[2])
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
			t.Errorf("the slow or extended test %s is in %v; rename one of them", test, files[test])
		}
	}
}

// "make area" finds its tests by the prefixes in areas.txt, so it would never run a file with another prefix.
func TestEveryEndToEndFileBelongsToOneArea(t *testing.T) {
	root := os.DirFS(mustRoot(t))
	read := func(name string) string {
		text, err := fs.ReadFile(root, name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	files, err := fs.Glob(root, "internal/dev/e2e/*_test.go")
	if err != nil || len(files) == 0 {
		t.Fatalf("%d files: %v", len(files), err)
	}
	contributing := read("CONTRIBUTING.md")
	areas := map[string][]string{} // by prefix
	for line := range strings.Lines(read("internal/dev/e2e/areas.txt")) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		area, prefixes, _ := strings.Cut(line, ":")
		if !strings.Contains(contributing, "\n| `AREA="+area+"` |") {
			t.Errorf("the table of areas in CONTRIBUTING.md lacks %s", area)
		}
		for prefix := range strings.FieldsSeq(prefixes) {
			areas[prefix] = append(areas[prefix], area)
		}
	}
	unused := maps.Clone(areas)
	for _, file := range files {
		prefix, _, _ := strings.Cut(path.Base(file), "_")
		if len(areas[prefix]) != 1 {
			t.Errorf("%s is in the areas %v; name %q once in internal/dev/e2e/areas.txt", file, areas[prefix], prefix)
		}
		delete(unused, prefix)
	}
	for prefix := range unused {
		t.Errorf("no file has the prefix %q; remove it from internal/dev/e2e/areas.txt", prefix)
	}
}
