package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// The slot's position is saved only occasionally. A crash can move it back to before the second publication
// existed.
func TestACrashMovesTheSlotBackBeforeAPublication(t *testing.T) {
	t.Parallel()
	b := newFixtureOn(t, harness.Postgres(t, harness.Dedicated(), harness.Setting("checkpoint_timeout", "1h")), harness.Kafka(t))
	b.set("outbox", []map[string]any{{"table": "public.ev", "snapshot": "all"}})
	b.set("snapshot.mode", "initial")
	b.pg.Exec(fmt.Sprintf(`CREATE TABLE t (id int PRIMARY KEY);
		CREATE TABLE ev (id int PRIMARY KEY, event_type text DEFAULT '%s', aggregate_id text DEFAULT 'a', payload jsonb DEFAULT '{}')`, b.name))
	b.pg.Exec(`CREATE PUBLICATION ` + b.slot() + ` FOR TABLE t`)
	b.pg.Exec(`SELECT pg_create_logical_replication_slot($1, 'pgoutput')`, b.slot())
	file := filepath.Join(b.pg.Server.Dir(), "data", "pg_replslot", b.slot(), "state")
	state, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	p := b.stream()
	both := fmt.Sprint([]string{b.slot(), b.slot() + "_insert"})
	next := 0
	event := func() {
		next++
		b.pg.Exec(`INSERT INTO ev (id) VALUES ($1)`, next)
	}
	harness.WaitFor(t, "the second publication to be named", longTimeout, func() (bool, error) {
		event()
		return slices.ContainsFunc(p.Lines(), func(l harness.Line) bool {
			return l.Message() == logmsg.SlotHeld && fmt.Sprint(l.Fields["publications"]) == both
		}), nil
	})
	event()
	topic := "outbox.event." + b.name
	b.kafka.WaitCommitted(t, topic, next)
	if err := b.pg.Server.Quit(); err != nil {
		t.Fatal(err)
	}
	// Restore the old state, because the server may have saved a newer one.
	if err := os.WriteFile(file, state, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := b.pg.Server.Restart(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	harness.WaitFor(t, "the server to answer", longTimeout, func() (bool, error) {
		_, err := b.pg.TryQuery(`SELECT 1`) // the old connection is lost
		return err == nil, nil
	})
	for range 10 {
		event()
	}
	waitRecovered(t, p, 0)
	for range 10 {
		event()
	}
	records := b.kafka.WaitCommitted(t, topic, next)
	seen := map[string]int{}
	for _, r := range records {
		for _, h := range r.Headers {
			if h.Key == "id" {
				seen[string(h.Value)]++
			}
		}
	}
	for id := 1; id <= next; id++ {
		if n := seen[fmt.Sprint(id)]; n != 1 {
			t.Errorf("event %d is there %d times", id, n)
		}
	}
	b.stop(p)
}
