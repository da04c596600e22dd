package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// target is a package, with what its tests need to run.
type target struct {
	dir       string // in which go test runs
	pkg       string // an import path, or "." for the package in dir
	tags      string // build tags, separated by commas
	realKafka bool
}

// job is one call of go test.
type job struct {
	target
	tests           []string
	count, parallel int
	timeout         time.Duration
}

// runner runs a job, and returns what go test has printed. The error is that of the process.
type runner func(job) (report, error)

func goTest(j job) (report, error) {
	args := []string{
		"test", "-json", "-vet=off", "-run", "^(" + strings.Join(j.tests, "|") + ")$",
		"-count", strconv.Itoa(j.count), "-parallel", strconv.Itoa(j.parallel), "-timeout", j.timeout.String(),
	}
	if j.tags != "" { // an empty list would replace the tags in GOFLAGS
		args = append(args, "-tags", j.tags)
	}
	if _, err := os.Stat(filepath.Join(j.dir, "go.mod")); err == nil && j.pkg == "." {
		args = append(args, "-mod=mod") // as in "make chart", for a module of tests that follows the main go.mod
	}
	cmd := exec.Command("go", append(args, j.pkg)...)
	cmd.Dir = j.dir
	if j.realKafka {
		cmd.Env = append(cmd.Environ(), "WALRELAY_TEST_KAFKA=kafka")
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("run go test: %w", err)
	}
	return parseReport(out), err
}

// testID names a top-level test.
type testID struct{ pkg, name string }

// tally counts the runs of a test.
type tally struct {
	passed, failed, skipped int
	output                  []byte // of the first run that has not passed, with its subtests
}

// report is the content of the output of go test -json.
type report struct {
	tests map[testID]*tally
	other []byte // output that belongs to no test, such as the compiler's
}

func parseReport(out []byte) report {
	r := report{tests: map[testID]*tally{}}
	for line := range bytes.Lines(out) {
		var event struct{ Action, Package, Test, Output string }
		if json.Unmarshal(line, &event) != nil { // the go command's own errors, or the last line of a killed run
			r.other = append(r.other, line...)
			continue
		}
		if event.Test == "" {
			r.other = append(r.other, event.Output...)
			continue
		}
		name, _, isSubtest := strings.Cut(event.Test, "/")
		id := testID{event.Package, name}
		if r.tests[id] == nil {
			r.tests[id] = &tally{}
		}
		t := r.tests[id]
		if t.failed == 0 {
			t.output = append(t.output, event.Output...)
		}
		if !isSubtest {
			t.count(event.Action)
		}
	}
	return r
}

func (t *tally) count(action string) {
	switch action {
	case "pass":
		t.passed++
		if t.failed == 0 {
			t.output = nil
		}
	case "fail":
		t.failed++
	case "skip":
		t.skipped++
	}
}

// of returns the tally of a test in the report of one package. It is zero if the test has not run.
func (r report) of(name string) tally {
	for id, t := range r.tests {
		if id.name == name {
			return *t
		}
	}
	return tally{}
}
