package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// repository is a git repository whose branch is main.
type repository struct {
	t    *testing.T
	root string
}

func newRepository(t *testing.T) repository {
	if testing.Short() {
		t.Skip("the test starts git")
	}
	r := repository{t, t.TempDir()}
	r.git("init", "-q", "-b", "main")
	return r
}

func (r repository) git(args ...string) {
	r.t.Helper()
	settings := []string{"-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"}
	if _, err := git(r.root, append(settings, args...)...); err != nil {
		r.t.Fatal(err)
	}
}

func (r repository) commit() {
	r.t.Helper()
	r.git("add", "-A")
	r.git("commit", "-q", "-m", "change")
}

func (r repository) write(file string, lines ...string) {
	r.t.Helper()
	writeFile(r.t, filepath.Join(r.root, file), strings.Join(lines, "\n")+"\n")
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
}

func (r repository) expectList(o options, want ...string) {
	r.t.Helper()
	var out strings.Builder
	o.list, o.count = true, 1
	if err := runChanged(&out, r.root, o, nil); err != nil {
		r.t.Fatal(err)
	}
	if got := strings.TrimSpace(out.String()); got != strings.Join(want, "\n") {
		r.t.Errorf("got:\n%s\nwant:\n%s", got, strings.Join(want, "\n"))
	}
}

func function(name, body string) string { return "func " + name + "(t *testing.T) {" + body + "}" }

func TestOnlyNewAndChangedFunctionsAreSelected(t *testing.T) {
	r := newRepository(t)
	r.write("a/a_test.go", "package a", function("TestSame", "f(1)"), function("TestEdited", "f(1)"),
		function("TestMoved", ""), function("TestLabelled", ""), function("TestRemoved", ""))
	r.write("a/gone_test.go", "package a", function("TestGone", ""))
	r.commit()
	r.git("checkout", "-q", "-b", "work")
	r.write("b/b_test.go", "package b", function("TestSame", "f(1)"))
	r.commit()
	r.git("branch", "half")
	r.git("checkout", "-q", "main")
	r.write("a/gone_test.go", "package a", function("TestGone", "later()"))
	r.write("c/c_test.go", "package c", function("TestOnMain", ""))
	r.commit()
	r.git("checkout", "-q", "work")
	r.git("rm", "-q", "a/gone_test.go")
	r.write("a/a_test.go", "package a", "// A comment.", function("TestSame", "\n\tf(1) // why\n"),
		function("TestEdited", "f(2)"), "//test:real-kafka", function("TestLabelled", ""))
	r.write("a/new_test.go", "package a", function("TestMoved", ""), function("TestNew", ""),
		function("TestMain", ""), function("Testimony", ""), function("helper", ""))
	r.write("a/testdata/x_test.go", "not Go")

	uncommitted := []string{
		"a/a_test.go: TestEdited", "a/a_test.go: TestLabelled, on real Kafka", "a/new_test.go: TestNew",
	}
	r.expectList(options{}, append(uncommitted, "b/b_test.go: TestSame")...)
	r.expectList(options{base: "half"}, uncommitted...)
	r.git("branch", "--set-upstream-to", "half")
	r.expectList(options{}, uncommitted...)
	r.expectList(options{tests: "Same|Moved"}, "a/a_test.go: TestSame", "a/new_test.go: TestMoved", "b/b_test.go: TestSame")
}

func TestATestGetsTheTagsOfItsFile(t *testing.T) {
	r := newRepository(t)
	for file, constraint := range map[string]string{
		"a": "failover || moves", "b": "unix && year", "c": "!race", "d": "windows", "e": "debezium && upstream",
	} {
		r.write(file+"_test.go", "//go:build "+constraint, "", "package p", function("Test"+strings.ToUpper(file), ""))
	}
	r.expectList(options{tests: "."},
		"a_test.go: TestA, with -tags failover",
		"b_test.go: TestB, with -tags year, on real Kafka",
		"c_test.go: TestC",
		"d_test.go: TestD is NOT RUN: its file is not built here",
		"e_test.go: TestE, with -tags debezium,upstream")
}

func TestBadOptionsAreErrors(t *testing.T) {
	r := newRepository(t)
	r.write("a_test.go", "package a", function("TestA", ""))
	r.commit()
	for want, o := range map[string]options{
		"BASE=":           {count: 1, base: "nowhere"},
		"no test matches": {count: 1, tests: "TestB"},
		"parse":           {count: 1, tests: "("},
		"1 or more":       {},
	} {
		if err := runChanged(&strings.Builder{}, r.root, o, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want an error with %q", o, err, want)
		}
	}
}

// events returns the output of go test -json for results such as "pass TestA".
func events(results ...string) (text string) {
	for _, result := range results {
		action, name, _ := strings.Cut(result, " ")
		text += fmt.Sprintf(`{"Action":%q,"Package":"p","Test":%q}`+"\n", action, name)
	}
	return text
}

func TestEveryRunMustPassIdleAndUnderLoad(t *testing.T) {
	r := newRepository(t)
	r.write("a_test.go", "package a", function("TestA", ""))
	both := events("pass TestA", "pass TestA")
	for name, tt := range map[string]struct {
		outputs []string
		exit    error
		steady  bool
	}{
		"all pass":           {outputs: []string{both, both}, steady: true},
		"one fails idle":     {outputs: []string{events("fail TestA", "pass TestA"), both}},
		"one fails loaded":   {outputs: []string{both, events("pass TestA", "fail TestA")}},
		"a run is missing":   {outputs: []string{both, events("pass TestA/sub", "pass TestA")}},
		"the package failed": {outputs: []string{both, both}, exit: errors.New("exit status 1")},
	} {
		calls := 0
		err := runChanged(&strings.Builder{}, r.root, options{tests: ".", count: 2}, func(job) (report, error) {
			calls++
			return parseReport([]byte(tt.outputs[calls-1])), tt.exit
		})
		if (err == nil) != tt.steady || calls != 2 {
			t.Errorf("%s: %d calls of go test, and the error %v", name, calls, err)
		}
	}
}

func TestGoTestGetsTheCountTheTagsAndTheKafka(t *testing.T) {
	r := newRepository(t)
	r.write("go.mod", "module m")
	r.write("a/a_test.go", "//go:build special", "", "package a", `import ("os"; "testing")`, "var runs int",
		function("TestA", `if runs++; runs == 2 { t.Fatal("on", os.Getenv("WALRELAY_TEST_KAFKA")) }`),
		function("TestAB", `panic("not selected")`))
	where := target{dir: filepath.Join(r.root, "a"), pkg: ".", tags: "special", realKafka: true}
	got, err := goTest(job{target: where, tests: []string{"TestA"}, count: 3, parallel: 1, timeout: time.Minute})
	if a := got.of("TestA"); err == nil || a.passed != 2 || a.failed != 1 || !strings.Contains(string(a.output), "on kafka") {
		t.Errorf("error %v, %d passed, %d failed: %s%s", err, a.passed, a.failed, a.output, got.other)
	}
}

func TestFailedTestsAreRepeatedAloneWithinTheLimit(t *testing.T) {
	dir := t.TempDir()
	files := []string{filepath.Join(dir, "e2e-rest.json"), filepath.Join(dir, "e2e-kafka.json")}
	writeFile(t, files[0], events("pass TestFine", "fail TestAlways/sub", "fail TestAlways", "fail TestFlaky")+`{"Act`)
	writeFile(t, files[1], events("fail TestKafka"))
	for limit, want := range map[time.Duration][]string{
		time.Hour: {
			"always  TestAlways (p): failed alone too, in 3 of 3 repeats",
			"flaky   TestFlaky (p): passed alone, in repeat 2",
			"flaky   TestKafka (p, on real Kafka): passed alone, in repeat 1",
		},
		90 * time.Second: {
			"always  TestAlways (p): failed alone too, in 1 of 1 repeats",
			"unknown TestFlaky (p): the time for repeats is up",
			"unknown TestKafka (p, on real Kafka): the time for repeats is up",
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			began, runs := time.Now(), map[string]int{}
			var out strings.Builder
			err := repeatFailed(&out, files, limit, func(j job) (report, error) {
				<-time.After(min(time.Minute, j.timeout))
				name, action := strings.Join(j.tests, "|"), "fail "
				runs[name]++
				if j.realKafka || name == "TestFlaky" && runs[name] == 2 {
					action = "pass "
				}
				return parseReport([]byte(events(action + name))), nil
			})
			if got := strings.Split(strings.TrimSpace(out.String()), "\n"); err != nil || !slices.Equal(got, want) {
				t.Errorf("limit %s: error %v:\n%s", limit, err, &out)
			}
			if took := time.Since(began); took > limit {
				t.Errorf("the repeats took %s of %s", took, limit)
			}
		})
	}
}
