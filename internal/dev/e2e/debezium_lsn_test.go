package e2e

import (
	"encoding/json"
	"testing"
)

// Some consumers, such as Hudi, keep the record with the highest source.lsn of each key.
func TestASnapshotRowHasALowerLSNThanAnUpdateThatCommitsLater(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, "CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'old')")
	b.disableAudit()
	b.set("format.types", "debezium")
	b.gate.on(gateOnce(gateHold, rowsOf("t")))
	b.start()
	b.gate.waitHeld(t)
	topic, app := b.name+".public.t", openSession(t, b.pg.DSN())
	execSQL(t, app, "BEGIN; UPDATE t SET v = 'new'")
	b.pg.Exec("INSERT INTO t VALUES (2, 'moves the position past the update')")
	b.kafka.WaitCommitted(t, topic, 1)
	b.gate.release()
	b.kafka.WaitCommitted(t, topic, 2)
	execSQL(t, app, "COMMIT")
	ops, last := "", uint64(0)
	for _, r := range b.kafka.WaitCommitted(t, topic, 3) {
		var value struct {
			Op     string
			After  struct{ ID int }
			Source struct{ LSN uint64 }
		}
		if err := json.Unmarshal(r.Value, &value); err != nil {
			t.Fatal(err)
		}
		if value.After.ID != 1 {
			continue
		}
		if value.Source.LSN < max(last, 2) {
			t.Errorf("source.lsn falls below %d: %s", last, r.Value)
		}
		ops, last = ops+value.Op, value.Source.LSN
	}
	if ops != "ru" {
		t.Errorf("operations of the row: %s, want ru", ops)
	}
}
