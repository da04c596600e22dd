package e2e

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

const outboxBySeq = `CREATE TABLE outbox (event_id uuid, aggregate_id text, aggregate_seq bigint, event_type text,
		payload jsonb, PRIMARY KEY (event_id, aggregate_seq)) PARTITION BY RANGE (aggregate_seq);
	CREATE TABLE o1 PARTITION OF outbox FOR VALUES FROM (0) TO (10)`

// The first walsender after the kill still decodes the truncate, and so skips the partition. The partition is unused
// until the second one starts, so nothing is missing and nothing is reported.
func TestAKillDoesNotCancelTheNewWalsenderForAnAttachedPartition(t *testing.T) {
	t.Parallel()
	c := newOutboxScenario(t, "public.outbox", outboxBySeq, harness.Major(14))
	c.catchUp()
	c.pg.Exec("CREATE TABLE o2 (LIKE outbox INCLUDING ALL); TRUNCATE o2")
	c.pg.Exec("ALTER TABLE outbox ATTACH PARTITION o2 FOR VALUES FROM (10) TO (20);" + c.insertEvent("a", 1))
	c.launch(testhook.KillEnv + "=" + testhook.KillSpec(testhook.Committed, 1))
	c.waitKilled()
	c.waitSlotReleased()

	c.start()
	harness.WaitFor(t, "the checkpoint to have the partition", longTimeout, func() (bool, error) {
		for _, tree := range c.checkpoint().Trees {
			return len(tree) == 2, nil
		}
		return false, nil
	})
	c.pg.Exec(c.insertEvent("a", 11))
	if ids := c.deliveredIDs(); len(ids) != 2 {
		t.Errorf("events %v, want 2", ids)
	}
	if log := c.proc.Stderr(); strings.Contains(log, "was attached to an outbox") {
		t.Errorf("a false warning: %s", log)
	}
}

//test:extended
func TestADetachedPartitionIsNotSentAsItsRootOnceThatIsLogged(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Major(14)).set(yamlMap{"source": yamlMap{"tables": []string{"public.p"}}})
	c.streamOnly(repairAddsRecords)
	c.pg.Exec(`CREATE TABLE p (id int PRIMARY KEY, v text) PARTITION BY RANGE (id);
		CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (0) TO (10)`)
	c.catchUp()
	c.start()
	c.pg.Exec("INSERT INTO p VALUES (1, 'current')")
	c.pg.Exec("ALTER TABLE p DETACH PARTITION p1")
	c.proc.WaitLog(longTimeout, exactMessage(logmsg.PartitionRowsKept))
	c.pg.Exec("INSERT INTO p1 VALUES (2, 'archived')")
	var values []string
	for _, r := range c.topic(c.deliveredLog(), c.name+".public.p") {
		values = append(values, string(r.Value))
	}
	if len(values) != 1 || !strings.Contains(values[0], "current") {
		t.Errorf("records: %q", values)
	}
}

// No later session knows of the partition, whose event the old walsender has skipped.
//
//test:extended
func TestAPartitionThatLeavesAnOutboxBeforeTheNewWalsenderIsReported(t *testing.T) {
	t.Parallel()
	c := newOutboxScenario(t, "public.outbox", outboxBySeq, harness.Major(14))
	c.catchUp()
	c.start()
	c.exec(c.session(), "BEGIN; SELECT pg_current_xact_id()")
	c.pg.Exec("CREATE TABLE o2 (LIKE outbox INCLUDING ALL); TRUNCATE o2")
	c.pg.Exec("ALTER TABLE outbox ATTACH PARTITION o2 FOR VALUES FROM (10) TO (20);" + c.insertEvent("a", 11))
	c.proc.WaitLog(longTimeout, exactMessage(logmsg.SnapshotWaits))
	c.pg.Exec("DROP TABLE o2")
	c.proc.WaitLog(longTimeout, exactMessage(logmsg.OutboxPartitionNotSent))
}

// The slot goes back as in a restart of PostgreSQL, so a walsender decodes the partition's first row again. An event
// and a slow read hold the slot back at first.
//
//test:extended
func TestAnAttachedPartitionIsStreamedAfterTheSlotHasGoneBack(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Major(14)).set(yamlMap{
		"source":   yamlMap{"tables": []string{"public.p", "public.slow"}, "slot": "goes_back"},
		"snapshot": yamlMap{"mode": "never", "max-rate": 1, "chunk-rows": 1},
		"outbox":   []yamlMap{{"table": "public.outbox", "after": "delete", "topic": "{prefix}.e"}},
	})
	c.pg.Exec(`CREATE TABLE p (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE p1 (LIKE p);
		CREATE TABLE slow (id int PRIMARY KEY); INSERT INTO slow SELECT generate_series(1, 1000);
		CREATE TABLE outbox (id int PRIMARY KEY, aggregate_type text, aggregate_id text, payload jsonb)`)
	c.catchUp()
	c.pg.Exec("SELECT pg_copy_logical_replication_slot('goes_back', 'saved')")
	c.pg.Exec("INSERT INTO outbox VALUES (1, 'a', '1', '{}')")
	c.pg.Exec("INSERT INTO p1 VALUES (1)")
	c.pg.Exec("ALTER TABLE p ATTACH PARTITION p1 DEFAULT")
	c.catchUp()
	c.expectCommand(0, "requested", "snapshot", "--table", "public.slow")
	c.start()
	c.proc.WaitLog(longTimeout, exactMessage(logmsg.SnapshotRequested))
	c.waitDelivered()
	c.stop()
	c.pg.Exec("SELECT pg_drop_replication_slot('goes_back')")
	c.pg.Exec("SELECT pg_copy_logical_replication_slot('saved', 'goes_back')")
	c.pg.Exec("SELECT pg_drop_replication_slot('saved')")
	c.pg.Exec("INSERT INTO p VALUES (2)")
	c.start()
	log := c.deliveredLog()
	if rows, events := len(c.topic(log, c.name+".public.p")), len(c.topic(log, c.name+".e")); rows != 1 || events != 1 {
		t.Errorf("got %d rows and %d events, want one of each", rows, events) // snapshots are off
	}
}
