package relay

import (
	"flag"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// SIMULATION.md describes the simulation, its rules and its files.

var (
	firstSeed  = flag.Uint64("model.seed", 0, "the first seed of the simulation; alone, it is the only one")
	seedCount  = flag.Uint64("model.seeds", 0, "how many worlds the simulation runs")
	traceLines = flag.Int("model.trace", 100, "how many lines of its trace a failure shows")
	traceLog   = flag.Bool("model.log", false, "add the connector's log to the trace")
	keepGoing  = flag.Bool("model.keep-going", false, "show the first world for each rule that is broken")
	always     = flag.String("model.with", "", "settings that every world has, separated by commas")
	without    = flag.String("model.without", "", "settings and events that no world has, separated by commas")
)

// runAlone makes worlds cheap. Only one goroutine has work at a time, so a second thread would only be woken in vain.
func runAlone(t *testing.T) {
	procs, percent := runtime.GOMAXPROCS(1), debug.SetGCPercent(1000)
	t.Cleanup(func() {
		runtime.GOMAXPROCS(procs)
		debug.SetGCPercent(percent)
	})
}

// TestSimulation runs random worlds. One that fails is shrunk, and printed as a script for testdata/worlds.
func TestSimulation(t *testing.T) {
	runAlone(t)
	first, worlds := max(*firstSeed, 1), uint64(1000)
	if *firstSeed != 0 || *seedCount != 0 {
		worlds = max(*seedCount, 1)
	} else if testing.Short() {
		worlds = 100 // the race detector runs the short tests, and makes a world ten times as slow
	}
	checked, broken := map[string]int{}, map[string]int{}
	for seed := first; seed < first+worlds; seed++ {
		w := drawWorld(seed)
		s := w.run(t, false)
		for what, n := range s.checked {
			checked[what] += n
		}
		if s.failure == nil {
			continue
		}
		broken[s.failure.rule]++
		if broken[s.failure.rule] == 1 {
			w = w.shrink(t, s.failure.rule)
			t.Errorf("seed %d (again with -model.seed=%[1]d): %s\nas a script:\n%s", seed, w.run(t, true).report(), w)
		} else {
			t.Errorf("seed %d: %s", seed, s.failure.text)
		}
		if !*keepGoing {
			return
		}
	}
	t.Logf("%d worlds; checked: %v", worlds, checked)
	for _, rule := range slices.Sorted(maps.Keys(broken)) {
		t.Logf("broken %d times: %s", broken[rule], rule)
	}
	for _, what := range mustBeChecked {
		if checked[what] < int(worlds/200) && *without == "" {
			t.Errorf("the worlds are too tame: they have only %d %s", checked[what], what)
		}
	}
}

// TestWorldsThatHaveFailed runs the scripts in testdata/worlds.
func TestWorldsThatHaveFailed(t *testing.T) {
	runAlone(t)
	files, err := filepath.Glob("testdata/worlds/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("worlds: %v, %v", files, err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if s := parseWorld(t, string(text)).run(t, true); s.failure != nil {
			t.Errorf("%s: %s", file, s.report())
		}
	}
}

// TestASeedDecidesItsWholeWorld runs on all cores, which gives goroutines the most freedom.
func TestASeedDecidesItsWholeWorld(t *testing.T) {
	for seed := range max(*seedCount, 40) {
		w := drawWorld(seed)
		a, b := w.run(t, true), parseWorld(t, w.String()).run(t, true)
		if !slices.Equal(a.trace, b.trace) && !*traceLog { // the log has random request IDs
			t.Fatalf("seed %d has two traces:\n%s", seed, cmp.Diff(a.trace, b.trace))
		}
	}
}
