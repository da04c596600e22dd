// Command steady finds tests that fail only sometimes. Run it in the module's folder.
//
// Without arguments, it runs each new or changed test many times, first on the idle machine and then under load.
//
// With the JSON output of earlier runs as arguments, it repeats each failed test alone, and reports whether the test is
// flaky or always fails. .ci/run uses that.
package main

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"time"
)

func main() {
	var o options
	flag.StringVar(&o.base, "base", "", "compare with this `commit`; the default is the branch's upstream, or main")
	flag.StringVar(&o.tests, "run", "", "run the tests that match this `regexp`, whether they have changed or not")
	flag.IntVar(&o.count, "count", 20, "runs of each test, idle and again under load")
	flag.IntVar(&o.parallel, "parallel", runtime.NumCPU()+3, "tests that run at once")
	flag.BoolVar(&o.list, "list", false, "print the tests, and run nothing")
	limit := flag.Duration("limit", 10*time.Minute, "time for all repeats of failed tests")
	flag.Parse()
	var err error
	if flag.NArg() > 0 {
		err = repeatFailed(os.Stdout, flag.Args(), *limit, goTest)
	} else {
		err = runChanged(os.Stdout, ".", o, goTest)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "steady:", err)
		os.Exit(1)
	}
}
