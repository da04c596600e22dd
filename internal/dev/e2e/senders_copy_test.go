package e2e

import (
	"regexp"
	"testing"
)

func TestARenamedCopyIsRefusedUntilARemedyIsApplied(t *testing.T) {
	t.Parallel()
	for name, remedy := range map[string]func(u senders, refusal string){
		"staging": func(u senders, _ string) { u.setUp("two", onlyEvents, `, topic: "{prefix}.events"`) },
		"shard": func(u senders, refusal string) {
			u.pg.Exec("DELETE FROM outbox; " + regexp.MustCompile(`(?s)COMMENT ON .* IS NULL`).FindString(refusal))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			u := startSenders(t)
			u.setUp("one", onlyEvents, "")
			u.run(0, "one")
			// This leaves what every kind of copy has: the catalog without the slots.
			const slots = " FROM pg_replication_slots WHERE database = current_database()"
			u.pg.WaitValue("0", "SELECT count(*)"+slots+" AND active")
			u.pg.Exec("SELECT pg_drop_replication_slot(slot_name)" + slots)
			u.setUp("two", onlyEvents, "")
			u.run(4, "two", "may be a copy", "connector one")
			u.pg.WaitValue("0", "SELECT count(*)"+slots)
			remedy(u, u.sh(3, "walrelay check -c two.yaml", "may be a copy"))
			u.run(0, "two")
		})
	}
}
