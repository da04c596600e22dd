package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"testing"

	"github.com/walrelay/walrelay/internal/base/killpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// rowsAgainstTime has times that contradict the numbers, as those of transactions that wait for each other do.
func rowsAgainstTime(number string) string {
	return fmt.Sprintf(backlogRows, ", created_at, "+number, ", now() - s * interval '1 s', s")
}

func TestTheRemedyOfCheckGivesPendingRowsTheOrderOfTheirNumbers(t *testing.T) {
	t.Parallel()
	c := newBacklogScenario(t, "created_at timestamptz, aggregate_seq int", nil)
	c.pg.Exec(rowsAgainstTime("aggregate_seq"))
	check := harness.Start(t, c.config, "check")
	check.Wait(longTimeout)
	remedy := regexp.MustCompile(`ALTER TABLE .* SET NOT NULL`).FindString(check.Stdout())
	if remedy == "" {
		t.Fatalf("check does not warn about the order: %s", check.Stdout())
	}
	c.pg.Exec(remedy)
	c.catchUp()
	c.expectInOrder()
}

// Release 0.7.0 began by time even with the unique index.
func TestABacklogThatBeganByTimeResumesByTime(t *testing.T) {
	t.Parallel()
	c := newBacklogScenario(t, "created_at timestamptz NOT NULL, version int NOT NULL", nil)
	c.pg.Exec(rowsAgainstTime("version"))
	c.launch(killpoint.Env + "=" + killpoint.Spec(killpoint.FirstProduced, 3))
	c.waitKilled()
	if n := len(c.kafka.Committed(t, c.name+".events")); n == 0 || n == 200 {
		t.Fatalf("%d events before the restart, want some", n)
	}
	c.pg.Exec("CREATE UNIQUE INDEX ON outbox (aggregate_id, version)")
	c.catchUp()
	var events []string
	for _, r := range c.kafka.Committed(t, c.name+".events") {
		events = append(events, string(r.Key)+" "+string(r.Value))
	}
	slices.Sort(events)
	if all, different := len(events), len(slices.Compact(events)); all != 200 || different != 200 {
		t.Errorf("%d events, of which %d differ; want 200", all, different)
	}
}
