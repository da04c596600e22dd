package harness

import (
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestServersUseTmpfsOnlyIfItHasRoom(t *testing.T) {
	dir := t.TempDir()
	if !hasRoom(dir, 1) {
		t.Error("no room for one byte")
	}
	if hasRoom(dir, math.MaxInt64) {
		t.Error("room for 8 EiB")
	}
	if hasRoom(filepath.Join(dir, "missing"), 1) {
		t.Error("room in a directory that does not exist")
	}
}

func TestARunRemovesTheServersOfKilledRunsOnly(t *testing.T) {
	SkipInShort(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	exists := func(run runDir) bool {
		_, err := os.Stat(run.Name())
		return err == nil
	}
	parent := t.TempDir()
	start := func() runDir {
		run, err := newRunDir(parent)
		must(err)
		must(os.WriteFile(filepath.Join(run.Name(), "server.log"), nil, 0o644))
		return run
	}
	running, killed := start(), start()
	must(killed.reaper.cmd.Process.Kill())
	if killed.reaper.release() == nil {
		t.Fatal("the reaper has survived the kill")
	}
	must(killed.Close())
	for _, run := range []runDir{running, killed} {
		must(os.Chtimes(run.Name(), time.Time{}, time.Now().Add(-time.Hour)))
	}

	next := start()
	if exists(killed) || !exists(running) {
		t.Errorf("the killed run's directory exists: %t; the running one's: %t", exists(killed), exists(running))
	}
	for _, run := range []runDir{running, next} {
		must(run.reaper.release()) // closes the pipe, as the exit of the process does
		must(run.Close())
		if exists(run) {
			t.Errorf("%s is left after its process", run.Name())
		}
	}
}
