package main

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// TestFixedWorldsSurviveTheirFaults is the part of "make torture" that every change must pass. A change in what is
// drawn gives these seeds other worlds, so run it a few times after one.
//
//test:slow
func TestFixedWorldsSurviveTheirFaults(t *testing.T) {
	survive(t, "-seed", "1", "-worlds", "6", "-faults", "20", "-restricted", "0")
}

// These seeds have kept rows with a late commit, delivered rows without marks, and both ways to recover.
//
//test:slow
func TestFixedWorldsRecoverFromLostSlots(t *testing.T) {
	survive(t, "-seeds", "230,234,235", "-faults", "0", "-restricted", "0", "-lost-slots", "-outboxes",
		"-without", upgradeFault)
}

// These seeds have Debezium's table and pooled ids, which lose their slot in a promotion after events have expired. In
// the third, a tenant's outbox gets its mark column late.
//
//test:extended
func TestFixedWorldsOfEachLayoutRecoverFromLostSlots(t *testing.T) {
	survive(t, "-seeds", "5053,5038,5112", "-faults", "0", "-restricted", "0", "-lost-slots", "-layouts", "100")
}

// Each of the four changes fits the world of this seed. It has an anchor slot, and a planned stop before the move.
//
//test:extended
func TestAFixedWorldSurvivesChangesOfKafka(t *testing.T) {
	survive(t, "-seeds", "7222", "-faults", "0", "-restricted", "0", "-kafka-changes", "all", "-without", upgradeFault)
}

// The world of this seed has synchronous_standby_names = '*'.
//
//test:extended
func TestAFixedWorldLeavesItsCommitsToTheSynchronousStandby(t *testing.T) {
	survive(t, "-seeds", "3", "-faults", "0", "-restricted", "0", "-synchronous")
}

//test:extended
func TestRestrictedWorldsSurviveTheirFaults(t *testing.T) {
	survive(t, "-seed", "100", "-worlds", "2", "-faults", "8", "-restricted", "100")
}

//test:extended
func TestWorldsThatRefuseLikeAuroraSurviveTheirFaults(t *testing.T) {
	survive(t, "-seeds", "230,234", "-faults", "8", "-restricted", "0", "-aurora", "-lost-slots", "-outboxes",
		"-without", "postgres-restore,"+upgradeFault)
}

func survive(t *testing.T, flags ...string) {
	harness.EachMajor(t, func(t *testing.T, major int) {
		var out strings.Builder
		dir := t.TempDir()
		tally := filepath.Join(dir, "tally")
		err := torture(t.Context(), append([]string{
			"-binary", harness.Binary(t), "-pg", strconv.Itoa(major), "-parallel", "4",
			"-quick", "-without", "postgres-restore", "-layouts", "0",
			"-shrink", "0", "-cases", dir, "-tally", tally,
		}, flags...), &out)
		t.Log(&out)
		if err != nil {
			t.Error(err)
			logCases(t, dir)
		}
		entries, err := readTallies([]string{tally})
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			if e.faults() == 0 {
				t.Errorf("no fault struck the world of seed %d", e.Seed)
			}
			// check warns of Debezium's table because of upgrades. A failover, as in these worlds, must cost it no event.
			if slices.Contains(e.Used, unsentAsWarned) {
				t.Errorf("a recovery has left events unsent in the world of seed %d", e.Seed)
			}
		}
	})
}

// logCases prints the end of each failed world's log, because the directory goes with the test.
func logCases(t *testing.T, dir string) {
	logs, err := filepath.Glob(filepath.Join(dir, "*", "torture.log"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range logs {
		text, err := os.ReadFile(path)
		t.Logf("%s (%v):\n%s", path, err, text[max(0, len(text)-20000):])
	}
}
