package ci

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// sampleTests has a test for each combination of labels. They are indented, so that the real script ignores them.
var sampleTests = map[string]string{
	"one/one_test.go": `
		func TestPackage(t *testing.T) {}
		//test:slow
		func TestSlow(t *testing.T) {}
		//test:extended
		func TestRarePackage(t *testing.T) {}
	`,
	"two/two_test.go": `
		func TestProgram(t *testing.T) { harness.` + `Binary(t) }
		//test:extended
		func TestRareProgram(t *testing.T) {}
	`,
	"internal/dev/e2e/outbox_marks_test.go": `
		func TestPlain(t *testing.T) {}
		//test:extended
		func TestPlainButRare(t *testing.T) {}
		//test:real-kafka
		func TestBrokers(t *testing.T) {}
	`,
	"internal/dev/e2e/owner_test.go": `
		//test:real-kafka
		//test:extended
		func TestRareBrokers(t *testing.T) {}
	`,
	"internal/dev/e2e/case_test.go": `
		//test:quick
		func TestQuick(t *testing.T) {}
		//test:real-kafka
		//test:quick
		func TestQuickBrokers(t *testing.T) {}
	`,
}

// runPart runs a copy of .ci/tests on sampleTests. It returns the tests that go test would run, in sorted order.
func runPart(t *testing.T, args ...string) (tests, output string, err error) {
	t.Helper()
	files := map[string]string{
		".ci/tests":                  readFile(t, "../../../.ci/tests"),
		"internal/dev/e2e/areas.txt": "# A comment.\nstream: case\noutbox: outbox owner\n",
		"fakes/go":                   "#!/bin/sh\necho m; [ $2 = -m ] || printf 'm/%s\\n' one two internal/dev/e2e\n",
		"fakes/gotestsum":            "#!/bin/sh\necho \"$WALRELAY_TEST_KAFKA $*\" >>calls\n",
		"calls":                      "",
	}
	for name, source := range sampleTests {
		files[name] = strings.ReplaceAll(source, "\t", "")
	}
	root := writeTree(t, files)
	cmd := exec.Command("bash", append([]string{filepath.Join(root, ".ci/tests")}, args...)...)
	cmd.Env = append(os.Environ(), "PATH="+filepath.Join(root, "fakes")+":"+os.Getenv("PATH"),
		"GOTESTSUM=gotestsum", "PARALLEL=2", "TEST_TIMEOUT=1m", "TESTFLAGS=", "WALRELAY_TEST_KAFKA=")
	out, err := cmd.CombinedOutput()
	var names []string
	for call := range strings.Lines(readFile(t, filepath.Join(root, "calls"))) {
		names = append(names, selectedBy(strings.Fields(call))...)
	}
	slices.Sort(names)
	return strings.Join(names, " "), string(out), err
}

// selectedBy returns the sample tests that one call of gotestsum runs.
func selectedBy(args []string) (names []string) {
	matches := func(flag, name string, unset bool) bool {
		i := slices.Index(args, flag)
		if i < 0 {
			return unset
		}
		return regexp.MustCompile(args[i+1]).MatchString(name)
	}
	suffix := ""
	if args[0] == "kafka" {
		suffix = "@kafka"
	}
	for file, source := range sampleTests {
		if !slices.Contains(args, "./"+filepath.Dir(file)) {
			continue
		}
		for _, name := range regexp.MustCompile(`Test\w+`).FindAllString(source, -1) {
			if matches("-run", name, true) && !matches("-skip", name, false) {
				names = append(names, name+suffix)
			}
		}
	}
	return names
}

func TestEachTestRunsInThePartOfItsLabels(t *testing.T) {
	for part, want := range map[string]string{
		"quick":       "TestPackage TestProgram TestQuick TestQuickBrokers",
		"rest":        "TestBrokers@kafka TestPlain TestQuickBrokers@kafka TestSlow",
		"extended":    "TestPlainButRare TestRareBrokers@kafka TestRarePackage TestRareProgram",
		"kafka":       "TestBrokers@kafka TestQuickBrokers@kafka TestRareBrokers@kafka",
		"area outbox": "TestBrokers TestPlain TestPlainButRare TestRareBrokers",
		"area stream": "TestQuick TestQuickBrokers",
	} {
		if got, out, err := runPart(t, strings.Fields(part)...); got != want || err != nil {
			t.Errorf("%s runs %q, want %q: %v\n%s", part, got, want, err, out)
		}
	}
}

func TestAnUnknownAreaListsTheAreas(t *testing.T) {
	for _, area := range []string{"", "owner", "out*", "#"} {
		got, out, err := runPart(t, "area", area)
		if got != "" || err == nil || !strings.HasSuffix(out, ":\n  stream: case\n  outbox: outbox owner\n") {
			t.Errorf("the area %q runs %q: %v\n%s", area, got, err, out)
		}
	}
}
