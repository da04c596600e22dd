package ci

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// fakeMake notes its target. It fails for the targets in FAIL, and only the first time for those in FLAKY.
const fakeMake = `#!/bin/sh
echo "$1" >>calls
case $1 in
  test|test-extended) echo >bin/tests/packages.json;;
  repeat-failed) echo "flaky   repeated $*";;
esac
case " $FLAKY " in *" $1 "*) [ "$(grep -cx -- "$1" calls)" -gt 1 ] || FAIL=$1;; esac
case " $FAIL " in *" $1 "*) echo "--- FAIL: TestOf-$1"; exit 2;; esac
`

// outcome is the result of one run of the script.
type outcome struct {
	code            int
	targets, output string
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	return string(text)
}

// writeTree creates a folder for a script to run in. The map has the text of each file, by its path.
func writeTree(t *testing.T, files map[string]string) (root string) {
	t.Helper()
	if testing.Short() {
		t.Skip("the test starts bash")
	}
	root = t.TempDir()
	for name, text := range files {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o755))
		must(t, os.WriteFile(filepath.Join(root, name), []byte(text), 0o755))
	}
	return root
}

// runScript runs a copy of .ci/run in a folder that has the results of an earlier run.
func runScript(t *testing.T, env string, args ...string) outcome {
	t.Helper()
	const earlier = "bin/tests/earlier.json"
	files := map[string]string{".ci/run": readFile(t, "../../../.ci/run"), "fakes/make": fakeMake, "calls": "", earlier: ""}
	for _, name := range strings.Fields("go java mvn curl openssl psql gcc pgbouncer python3 promtool chromium apt-get") {
		files["fakes/"+name] = "#!/bin/sh\n"
	}
	root := writeTree(t, files)
	must(t, os.Chtimes(filepath.Join(root, earlier), time.Time{}, time.Now().Add(-time.Hour)))
	cmd := exec.Command("bash", append([]string{filepath.Join(root, ".ci/run")}, args...)...)
	cmd.Env = append(os.Environ(), "PATH="+filepath.Join(root, "fakes")+":"+os.Getenv("PATH"), "FAIL=", "FLAKY=")
	if env != "" {
		cmd.Env = append(cmd.Env, env)
	}
	out, err := cmd.CombinedOutput()
	if _, exited := errors.AsType[*exec.ExitError](err); !exited {
		must(t, err)
	}
	targets := strings.Fields(readFile(t, filepath.Join(root, "calls")))
	if i := slices.Index(targets, "chart"); i >= 0 { // it runs beside other steps, so it is listed last
		targets = append(slices.Delete(targets, i, i+1), "chart")
	}
	return outcome{cmd.ProcessState.ExitCode(), strings.Join(targets, " "), string(out)}
}

func (o outcome) expect(t *testing.T, code int, targets string, texts ...string) {
	t.Helper()
	if o.code != code || o.targets != targets {
		t.Errorf("exit code %d after %q, want %d after %q:\n%s", o.code, o.targets, code, targets, o.output)
	}
	for _, text := range texts {
		if !strings.Contains(o.output, text) {
			t.Errorf("the output lacks %q:\n%s", text, o.output)
		}
	}
}

// allTargets returns the targets of a run without arguments. The tests are those of "make test-all", apart from
// the last, which belongs to the other part.
func allTargets(t *testing.T) string {
	t.Helper()
	_, tests, _ := strings.Cut(readFile(t, "../../../Makefile"), "\ntest-all: ")
	tests, _, _ = strings.Cut(tests, " test-extended ##")
	return "lint build releases " + tests
}

//test:slow
func TestCIRunsTheStepsThatItIsGiven(t *testing.T) {
	runScript(t, "").expect(t, 0, allTargets(t), "ok      tools")
	runScript(t, "", "main").expect(t, 0, allTargets(t), "ok      tools")
	runScript(t, "", "extended").expect(t, 0, "build releases test-extended race fuzz vuln", "ok      tools")
	runScript(t, "", "chart", "lint", "chart").expect(t, 0, "lint chart")
	for _, unknown := range []string{"lnit", "", "lint build", "*"} {
		runScript(t, "", "lint", unknown).expect(t, 2, "", "no step", "releases", "vuln")
	}
}

//test:slow
func TestCIRunsAllStepsAfterAFailureAndStaysRed(t *testing.T) {
	runScript(t, "FAIL=lint").expect(t, 1, allTargets(t), "failed: lint\n")
	runScript(t, "FAIL=chart").expect(t, 1, allTargets(t), "=== chart\n", "--- FAIL: TestOf-chart", "failed: chart\n")
}

//test:slow
func TestCIRepeatsFailedTestsAndStaysRed(t *testing.T) {
	runScript(t, "FAIL=test", "test").expect(t, 1, "test repeat-failed",
		"flaky   repeated repeat-failed", "RESULTS=bin/tests/packages.json\n", "failed: test\n")
	runScript(t, "FAIL=test repeat-failed", "test").expect(t, 1, "test repeat-failed", "failed: test\n")
	runScript(t, "FAIL=test-rest", "rest").expect(t, 1, "test-rest", "failed: rest\n") // it has left no results
	runScript(t, "FAIL=test-extended", "rare").expect(t, 1, "test-extended repeat-failed", "failed: rare\n")
	runScript(t, "FLAKY=page", "page").expect(t, 1, "page page", "flaky   page", "failed: page\n")
	runScript(t, "FAIL=page", "page").expect(t, 1, "page page", "always  page", "failed: page\n")
}
