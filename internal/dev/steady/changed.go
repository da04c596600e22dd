package main

import (
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// options are the flags for runChanged.
type options struct {
	base, tests     string
	count, parallel int
	list            bool
}

// timePerRound is go test's default timeout, here for each run of a package's selected tests.
const timePerRound = 10 * time.Minute

// runChanged runs the selected tests idle and under load. It returns an error unless every run passes or skips.
func runChanged(out io.Writer, root string, o options, run runner) error {
	if o.count < 1 {
		return fmt.Errorf("the count is %d; use 1 or more", o.count)
	}
	jobs, err := plan(out, root, o)
	if err != nil || o.list {
		return err
	}
	if len(jobs) == 0 {
		fmt.Fprintln(out, "no test to run; name some with TESTS=, or an earlier commit with BASE=")
		return nil
	}
	passesIdle := runJobs(out, "idle", jobs, run)
	stop := startLoad()
	passesLoaded := runJobs(out, "under load", jobs, run)
	stop()
	if !passesIdle || !passesLoaded {
		return errors.New("not every run has passed")
	}
	return nil
}

// plan prints the selected tests, and groups those that can run together.
func plan(out io.Writer, root string, o options) (jobs []job, err error) {
	var tests []test
	if o.tests != "" {
		tests, err = matchingTests(root, o.tests)
	} else {
		tests, err = changedTests(root, o.base)
	}
	if err != nil {
		return nil, err
	}
	for _, t := range tests {
		where, err := t.target(root)
		if errors.Is(err, errNotBuilt) {
			fmt.Fprintf(out, "%s: %s is NOT RUN: %v\n", t.file, t.name, err)
			continue
		}
		if err != nil {
			return nil, err
		}
		fmt.Fprintf(out, "%s: %s%s\n", t.file, t.name, where.needs())
		at := slices.IndexFunc(jobs, func(j job) bool { return j.target == where })
		if at < 0 {
			at = len(jobs)
			timeout := time.Duration(o.count) * timePerRound
			jobs = append(jobs, job{target: where, count: o.count, parallel: o.parallel, timeout: timeout})
		}
		jobs[at].tests = append(jobs[at].tests, t.name)
	}
	return jobs, nil
}

// needs describes what is special about a target, to follow a test's name.
func (t target) needs() (text string) {
	if t.tags != "" {
		text += ", with -tags " + t.tags
	}
	if t.realKafka {
		text += ", on real Kafka"
	}
	return text
}

// runJobs prints a line for each test, and reports whether all have passed.
func runJobs(out io.Writer, condition string, jobs []job, run runner) (ok bool) {
	ok = true
	for _, j := range jobs {
		fmt.Fprintf(out, "\n=== %s, %s%s\n", j.dir, condition, j.needs())
		r, err := run(j)
		for _, name := range j.tests {
			switch t := r.of(name); {
			case t.passed == j.count:
				fmt.Fprintf(out, "ok      %s: passed %d times\n", name, t.passed)
			case t.passed+t.skipped == j.count:
				fmt.Fprintf(out, "SKIPPED %s: %d of %d times\n", name, t.skipped, j.count)
			default:
				ok = false
				fmt.Fprintf(out, "%sFAILED  %s: passed %d and failed %d of %d times\n",
					t.output, name, t.passed, t.failed, j.count)
			}
		}
		if err != nil {
			ok = false
			fmt.Fprintf(out, "%s%v\n", r.other, err)
		}
	}
	return ok
}

// startLoad keeps two threads for each core busy until stop is called.
func startLoad() (stop func()) {
	threads := 2 * runtime.NumCPU()
	before := runtime.GOMAXPROCS(threads + 1) // one more reads the output of go test
	var stopped atomic.Bool
	var spinners sync.WaitGroup
	for range threads {
		spinners.Go(func() {
			for !stopped.Load() {
				continue
			}
		})
	}
	return func() {
		stopped.Store(true)
		spinners.Wait()
		runtime.GOMAXPROCS(before)
	}
}
