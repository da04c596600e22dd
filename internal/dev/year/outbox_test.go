//go:build year

package year

import (
	"strings"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// rotateOutbox replaces the outbox with an empty one, and later drops the old one. Neither may become a copied table.
func (s *shop) rotateOutbox() {
	s.relay.tolerate("public.outbox_next", "public.outbox_old")
	s.warehouse.tolerate("public.outbox_next", "public.outbox_old")
	s.events.tolerate("outbox table was replaced", "public.outbox_old was an outbox")
	s.SQL("CREATE TABLE outbox_next (LIKE outbox INCLUDING ALL);")
	s.app.await(aWhile / 2)
	s.SQL("BEGIN; ALTER TABLE outbox RENAME TO outbox_old; ALTER TABLE outbox_next RENAME TO outbox; COMMIT;")
	s.app.await(aWhile)
	if !eventually(func() bool { return s.PG.Value("SELECT count(*) FROM outbox_old WHERE published_at IS NULL") == "0" }) {
		s.report.fault(wrongEvents, 1, "the old outbox keeps pending rows")
	}
	// Without the old table, a connector that has yet to begin with the new one must take its first rows for copies.
	if !eventually(func() bool { return s.PG.Value("SELECT count(published_at) FROM outbox") != "0" }) {
		s.report.fault(wrongEvents, 1, "no row of the new outbox is marked")
	}
	s.SQL("DROP TABLE outbox_old;")
}

// loseSlot takes the slots from the connector for events, as a failover does, and follows the runbook.
func (s *shop) loseSlot() {
	if s.events == s.relay { // tables would get their current rows instead of each change, which the consumer requires
		return
	}
	slot := "walrelay_" + strings.ReplaceAll(s.Name, "-", "_") + "_events"
	slots := " FROM pg_replication_slots WHERE starts_with(slot_name, '" + slot + "')"
	s.events.tolerate("has yet to send the events of that gap")
	s.events.process.Kill()
	harness.WaitFor(s.t, "the release of the slots", harness.DefaultTimeout, func() (bool, error) {
		return s.PG.Value("SELECT count(*)"+slots+" AND active") == "0", nil
	})
	s.PG.Exec("SELECT pg_drop_replication_slot(slot_name)" + slots)
	s.app.await(aWhile / 2)
	if code, output := s.events.command("recover", "--yes"); code != 0 {
		s.t.Fatalf("recover exits with %d: %s", code, output)
	}
	s.app.await(aWhile / 2)
	s.events.restart()
}
