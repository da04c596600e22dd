package e2e

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/snapshot"
)

func TestTheRemedyOfCheckGivesPendingRowsTheOrderOfTheirNumbers(t *testing.T) {
	t.Parallel()
	c := newBacklogScenario(t, "created_at timestamptz, aggregate_seq int", nil)
	c.pg.Exec(fmt.Sprintf(backlogRows, ", created_at, aggregate_seq", ", now(), s"))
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

// While a first start waits, the application creates many aggregates. Their low numbers must stay out of the read.
// The row that it waits for is corrected, and keeps its place.
func TestNewAggregatesDoNotLetTheStreamOvertakeTheBacklog(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "backlog", func(s *eventShop) {
		s.SQL(`ALTER TABLE outbox ALTER id TYPE text, ADD aggregate_seq int NOT NULL,
			ADD created_at timestamptz NOT NULL DEFAULT now()`)
		const insert = "INSERT INTO outbox (id, aggregate_type, aggregate_seq, payload) " +
			"SELECT n, '%s', %s, 'x' FROM generate_series(%d, %d) n"
		s.SQL(fmt.Sprintf(insert, "late", "n", 1, 3))
		s.SQL("UPDATE outbox SET created_at = created_at - aggregate_seq * interval '1s'")
		s.start()
		s.waitsAt("1")
		s.SQL("UPDATE outbox SET payload = 'corrected' WHERE id = '1'")
		s.SQL(fmt.Sprintf(insert, "late", "n", 4, 4))
		s.SQL(fmt.Sprintf(insert, "good", "1", 5, 5+snapshot.DefaultMaxAgain))
		s.Kafka.CreateTopic(s.t, s.Name+".late", 1)
		s.has("late", "1 2 3 4")
	})
}
