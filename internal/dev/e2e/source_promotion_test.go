package e2e

import (
	"fmt"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// promote waits until the standby has caught up, and promotes it.
func promote(primary, standby *harness.PG) {
	end := primary.Value(`SELECT pg_current_wal_lsn()`)
	standby.WaitValue("t", `SELECT pg_last_wal_replay_lsn() >= $1::pg_lsn`, end)
	standby.Exec(`SELECT pg_promote()`)
	standby.WaitValue("f", `SELECT pg_is_in_recovery()`)
}

func insertIDs(pg *harness.PG, first, last int) {
	pg.Exec(fmt.Sprintf(`INSERT INTO t SELECT generate_series(%d, %d)`, first, last))
}

func TestAStandbyThatIsPromotedWhileItIsTheSource(t *testing.T) {
	t.Parallel()
	primary := harness.Postgres(t, harness.Dedicated(), harness.Major(max(16, harness.DefaultMajor(t))))
	primary.Exec(`CREATE TABLE t (id int PRIMARY KEY); CREATE PUBLICATION cdc FOR TABLE t`)
	standby := primary.Standby(nil)
	b := newFixtureOn(t, standby, harness.Kafka(t))
	b.streamOnly("tables cannot be read on a standby alone")
	b.set("source.publication", "cdc")
	b.set("source.publication-mode", "existing")
	p := b.start()
	harness.WaitFor(t, "the slot on the standby", longTimeout, func() (bool, error) {
		primary.Exec(`SELECT pg_log_standby_snapshot()`) // which the creation of a slot waits for
		return standby.Value(`SELECT count(*) FROM pg_replication_slots WHERE active AND confirmed_flush_lsn IS NOT NULL`) == "1", nil
	})
	waitStreaming(p)
	insertIDs(primary, 1, 5)
	b.wantIDs("t", idRange(1, 5))
	promote(primary, standby)
	if err := primary.Server.Kill(); err != nil {
		t.Fatal(err)
	}
	insertIDs(standby, 6, 10)
	b.wantIDs("t", idRange(1, 10))
	b.stop(p)
	p = b.stream()
	insertIDs(standby, 11, 12)
	b.wantIDs("t", idRange(1, 12))
	b.stop(p)
}

// The second instance has read the catalog of the old primary when it takes the slot of the new one.
func TestATakeoverOnAnotherServer(t *testing.T) {
	t.Parallel()
	primary := harness.Postgres(t, harness.Dedicated(), harness.Major(17))
	primary.Exec(`CREATE TABLE t (id int PRIMARY KEY); SELECT pg_create_physical_replication_slot('standby')`)
	standby := primary.Standby(map[string]string{
		"primary_slot_name": "standby", "hot_standby_feedback": "on", "sync_replication_slots": "on",
	})
	proxy := harness.StartProxy(t, primary.Server.Addr())
	b := newFixtureOn(t, primary, harness.Kafka(t))
	b.set("source.dsn", primary.ProxyDSN(proxy.Addr()))
	first := b.stream()
	insertIDs(primary, 1, 5)
	b.wantIDs("t", idRange(1, 5))
	second := b.start()
	b.waitPhase(second, "standby")
	harness.WaitFor(t, "the slot to be synchronised", longTimeout, func() (bool, error) {
		primary.Exec(`SELECT pg_log_standby_snapshot()`)
		return standby.Value(`SELECT count(*) FROM pg_replication_slots WHERE slot_name = $1 AND synced AND NOT temporary`, b.slot()) == "1", nil
	})
	first.Pause() // or its checkpoint could follow the old primary past the promotion
	promote(primary, standby)
	proxy.SetTarget(standby.Server.Addr())
	insertIDs(standby, 6, 15)
	first.Kill()
	waitStreaming(second)
	b.wantIDs("t", idRange(1, 15))
	b.stop(second)
}
