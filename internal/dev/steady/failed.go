package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"
)

// maxRepeats is how often a test must fail alone to count as always failing, if the time suffices.
const maxRepeats = 3

// failure is a test that has failed in an earlier run, with the results of its repeats.
type failure struct {
	target
	name     string
	failed   int
	passed   bool
	noResult string // why the last repeat has neither passed nor failed
}

// repeatFailed repeats the failed tests in these files of go test -json, and prints a verdict for each. Every test gets
// its first repeat before any gets a second, and none starts after the limit.
func repeatFailed(out io.Writer, files []string, limit time.Duration, run runner) error {
	failures, err := readFailures(files)
	if err != nil {
		return err
	}
	deadline := time.Now().Add(limit)
	for range maxRepeats {
		for _, f := range failures {
			if !f.passed && f.noResult == "" {
				f.repeat(deadline, run)
			}
		}
	}
	for _, f := range failures {
		fmt.Fprintln(out, f.verdict())
	}
	return nil
}

// readFailures returns the failed tests. .ci/tests ends the names of the files from real brokers with "kafka.json".
func readFailures(files []string) (failures []*failure, err error) {
	for _, file := range files {
		out, err := os.ReadFile(file)
		if err != nil {
			return nil, fmt.Errorf("read the results of tests: %w", err)
		}
		for id, t := range parseReport(out).tests {
			if t.failed > 0 {
				where := target{dir: ".", pkg: id.pkg, realKafka: strings.HasSuffix(file, "kafka.json")}
				failures = append(failures, &failure{target: where, name: id.name})
			}
		}
	}
	slices.SortStableFunc(failures, func(a, b *failure) int {
		return cmp.Or(cmp.Compare(a.pkg, b.pkg), cmp.Compare(a.name, b.name))
	})
	return failures, nil
}

func (f *failure) repeat(deadline time.Time, run runner) {
	const timeIsUp = "the time for repeats is up"
	left := time.Until(deadline)
	if left <= 0 {
		f.noResult = timeIsUp
		return
	}
	r, err := run(job{target: f.target, tests: []string{f.name}, count: 1, parallel: 1, timeout: left})
	switch t := r.of(f.name); {
	case t.passed > 0:
		f.passed = true
	case !time.Now().Before(deadline): // the timeout is no failure of the test
		f.noResult = timeIsUp
	case t.failed > 0:
		f.failed++
	case err != nil:
		f.noResult = err.Error()
	default:
		f.noResult = "the test did not run"
	}
}

func (f *failure) verdict() string {
	name := fmt.Sprintf("%s (%s%s)", f.name, f.pkg, f.needs())
	switch {
	case f.passed:
		return fmt.Sprintf("flaky   %s: passed alone, in repeat %d", name, f.failed+1)
	case f.failed > 0:
		return fmt.Sprintf("always  %s: failed alone too, in %d of %[2]d repeats", name, f.failed)
	}
	return fmt.Sprintf("unknown %s: %s", name, f.noResult)
}
