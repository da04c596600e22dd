package ci

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// fakeMake notes its target. It fails for the targets in FAIL, and only the first time for those in FLAKY.
const fakeMake = `#!/bin/sh
echo "$1" >>calls
case $1 in
  test) echo >bin/tests/packages.json;;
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

// runScript runs a copy of .ci/run in a folder that has the results of an earlier run.
func runScript(t *testing.T, env string, args ...string) outcome {
	t.Helper()
	if testing.Short() {
		t.Skip("the test starts bash")
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	script, err := os.ReadFile("../../../.ci/run")
	must(err)
	root := t.TempDir()
	const earlier = "bin/tests/earlier.json"
	files := map[string]string{".ci/run": string(script), "fakes/make": fakeMake, "calls": "", earlier: ""}
	for _, name := range strings.Fields("go java mvn curl openssl psql gcc pgbouncer python3 promtool chromium apt-get") {
		files["fakes/"+name] = "#!/bin/sh\n"
	}
	for name, text := range files {
		must(os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o755))
		must(os.WriteFile(filepath.Join(root, name), []byte(text), 0o755))
	}
	must(os.Chtimes(filepath.Join(root, earlier), time.Time{}, time.Now().Add(-time.Hour)))
	cmd := exec.Command("bash", append([]string{filepath.Join(root, ".ci/run")}, args...)...)
	cmd.Env = append(os.Environ(), "PATH="+filepath.Join(root, "fakes")+":"+os.Getenv("PATH"), "FAIL=", "FLAKY=")
	if env != "" {
		cmd.Env = append(cmd.Env, env)
	}
	out, err := cmd.CombinedOutput()
	if _, exited := errors.AsType[*exec.ExitError](err); !exited {
		must(err)
	}
	calls, err := os.ReadFile(filepath.Join(root, "calls"))
	must(err)
	return outcome{cmd.ProcessState.ExitCode(), strings.Join(strings.Fields(string(calls)), " "), string(out)}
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

// allTargets returns the targets of a run without arguments. The tests are those of "make test-all".
func allTargets(t *testing.T) string {
	t.Helper()
	makefile, err := os.ReadFile("../../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	_, tests, _ := strings.Cut(string(makefile), "\ntest-all: ")
	tests, _, _ = strings.Cut(tests, " ##")
	return "lint build releases " + tests
}

//test:slow
func TestCIRunsTheStepsThatItIsGiven(t *testing.T) {
	runScript(t, "").expect(t, 0, allTargets(t), "ok      tools")
	runScript(t, "", "main").expect(t, 0, allTargets(t), "ok      tools")
	runScript(t, "", "extended").expect(t, 0, "build race fuzz vuln", "ok      tools")
	runScript(t, "", "chart", "lint", "chart").expect(t, 0, "lint chart")
	for _, unknown := range []string{"lnit", "", "lint build", "*"} {
		runScript(t, "", "lint", unknown).expect(t, 2, "", "no step", "releases", "vuln")
	}
}

//test:slow
func TestCIRunsAllStepsAfterAFailureAndStaysRed(t *testing.T) {
	runScript(t, "FAIL=lint").expect(t, 1, allTargets(t), "failed: lint\n")
}

//test:slow
func TestCIRepeatsFailedTestsAndStaysRed(t *testing.T) {
	runScript(t, "FAIL=test", "test").expect(t, 1, "test repeat-failed",
		"flaky   repeated repeat-failed", "RESULTS=bin/tests/packages.json\n", "failed: test\n")
	runScript(t, "FAIL=test repeat-failed", "test").expect(t, 1, "test repeat-failed", "failed: test\n")
	runScript(t, "FAIL=test-rest", "rest").expect(t, 1, "test-rest", "failed: rest\n") // it has left no results
	runScript(t, "FLAKY=page", "page").expect(t, 1, "page page", "flaky   page", "failed: page\n")
	runScript(t, "FAIL=page", "page").expect(t, 1, "page page", "always  page", "failed: page\n")
}
