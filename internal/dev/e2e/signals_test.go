package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

func newSignalScenario(t *testing.T) *scenario {
	c := newScenario(t).set(yamlMap{"source": yamlMap{"tables": []string{"public.t*"}, "signal-table": "public.signal"}})
	c.streamOnly(rowsStayUnsent)
	c.pg.Exec(`CREATE TABLE signal (id serial PRIMARY KEY, type text, data jsonb);
		CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 5)`)
	return c
}

func (c *scenario) signalRead(table, filter string) {
	c.pg.Exec(`INSERT INTO signal (type, data) VALUES ('execute-snapshot', jsonb_build_object(
		'data-collections', ARRAY[$1::text], 'additional-conditions',
		jsonb_build_array(jsonb_build_object('data-collection', $1::text, 'filter', $2::text))))`, table, filter)
}

// keysOf returns the sorted keys of a table's records.
func (c *scenario) keysOf(table string) string {
	var keys []string
	for _, r := range c.kafka.Committed(c.t, c.name+".public."+table) {
		keys = append(keys, strings.Trim(string(r.Key), `{"id:}`))
	}
	slices.Sort(keys)
	return strings.Join(keys, " ")
}

func TestASignalIsActedOnOnceAcrossKills(t *testing.T) {
	t.Parallel()
	c := newSignalScenario(t)
	c.catchUp()
	c.signalRead("public.t", "id = 1")
	c.signalRead("public.t", "id = 2") // it waits for the first
	for _, kill := range []string{
		testhook.KillSpec(testhook.CheckpointAcked, 1), testhook.KillSpec(testhook.Committed, 1),
		testhook.KillSpec(testhook.Committed, 1), testhook.KillSpec(testhook.CheckpointAcked, 2),
	} {
		c.launch(testhook.KillEnv + "=" + kill)
		c.waitKilled()
		c.waitSlotReleased()
	}
	c.signalRead("public.t", "id = 3") // a run that ends when it has caught up must wait for this one too
	c.catchUp()
	if got := c.keysOf("t"); got != "1 2 3" {
		t.Errorf("rows %s, want each of 1 to 3 once", got)
	}
}

func TestSignalsControlReadsAndBadOnesStopNothing(t *testing.T) {
	t.Parallel()
	c := newSignalScenario(t).set(yamlMap{"admin": yamlMap{"listen": "127.0.0.1:0"}})
	c.start()
	c.pg.Exec(`INSERT INTO signal (type, data) VALUES ('execute-snapshot', '[]'), ('unknown', NULL),
		('snapshot-window-open', NULL)`)
	for _, filter := range []string{"id = 1) OR (true", "true); SELECT (1", "missing = 1", "id = $1"} {
		c.signalRead("public.t", filter)
	}
	c.signalRead("public.t", "1 / (id - id) = 0")
	c.proc.WaitLog(harness.DefaultTimeout, harness.Field("sqlstate", "22012"))
	if n := c.metric("walrelay_signals_total", `outcome="rejected"`); n != 6 {
		t.Errorf("%v signals were rejected, want 6", n)
	}
	c.waitIncident("signal-rejected")

	waitRead := func(what string, is func(checkpoint.TableProgress) bool) {
		harness.WaitFor(t, what, harness.DefaultTimeout, func() (bool, error) {
			cp := c.waitCheckpoint(0)
			p := cp.Tables[cp.Members["public.t"].OID]
			return p.Request != nil && is(p), nil
		})
	}
	other := c.session()
	c.exec(other, "BEGIN; LOCK t") // the signals are checked without the lock, and the read waits for it
	c.signalRead("public.t", "id = 1) OR (true")
	c.signalRead("public.t", "id = 2")
	c.pg.Exec("INSERT INTO signal (type) VALUES ('pause-snapshot')")
	waitRead("the pause", func(p checkpoint.TableProgress) bool { return p.Paused })
	c.pg.Exec("INSERT INTO signal (type) VALUES ('stop-snapshot')")
	c.signalRead("public.t", "id = 3")
	c.pg.Exec("INSERT INTO signal (type) VALUES ('pause-snapshot')")
	waitRead("the next pause", func(p checkpoint.TableProgress) bool { return p.Paused && p.Request.Where == "id = 3" })
	c.exec(other, "COMMIT")
	c.pg.Exec("INSERT INTO signal (type) VALUES ('resume-snapshot')")
	c.kafka.WaitCommitted(t, c.name+".public.t", 1)
	if got := c.keysOf("t"); got != "3" {
		t.Errorf("rows %s, want only 3", got)
	}

	// This table is not even published when its signal arrives.
	c.pg.Exec(`CREATE TABLE t2 (id int PRIMARY KEY); INSERT INTO t2 VALUES (7);
		INSERT INTO signal (type, data) VALUES ('execute-snapshot', '{"data-collections": ["public.t[2-9]"]}')`)
	c.kafka.WaitCommitted(t, c.name+".public.t2", 1)
}

func TestASignalWaitsWhileItsNewTableIsLocked(t *testing.T) {
	t.Parallel()
	c := newSignalScenario(t)
	c.pg.Exec("ALTER DATABASE " + c.pg.Name + " SET deadlock_timeout = '10ms'") // a poll waits for about that long
	p, vacuum := c.start(), c.session()
	release := c.holdPolls()
	c.pg.Exec("CREATE TABLE t_busy (id int PRIMARY KEY); INSERT INTO t_busy VALUES (7)")
	c.exec(vacuum, "BEGIN; LOCK t_busy IN SHARE UPDATE EXCLUSIVE MODE")
	c.signalRead("public.t_busy", "true")
	wantLine(t, p.WaitLog(longTimeout, harness.Field("type", "execute-snapshot")), exactMessage("signal accepted"))
	release()
	for i := range 5 { // each takes another catalog poll
		table := fmt.Sprint("public.t", i)
		c.pg.Exec("CREATE TABLE " + table + " (id int PRIMARY KEY)")
		p.WaitLog(longTimeout, harness.Message(logmsg.TableAdded), harness.Field("table", table))
	}
	c.exec(vacuum, "COMMIT")
	c.kafka.WaitCommitted(t, c.name+".public.t_busy", 1)
}

func TestSnapshotRowsLimitsOnlyTheFirstSnapshot(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"snapshot": yamlMap{"mode": "initial", "rows": yamlMap{"public.t": "idd > 3"}}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t SELECT generate_series(1, 5)")
	c.startRefused(`snapshot.rows is not a valid condition: column "idd"`)
	c.set(yamlMap{"snapshot": yamlMap{"rows": yamlMap{"public.t": "id > 3 -- recent"}}}).catchUp()
	c.pg.Exec("UPDATE t SET v = 1 WHERE id = 1")
	c.start()
	c.waitDelivered()
	if got := c.keysOf("t"); got != "1 4 5" {
		t.Errorf("rows %s, want those of the condition and the updated one", got)
	}
	c.expectOutput("verify", 0, "2 rows are outside of snapshot.rows")
	c.stop()
	c.set(yamlMap{"snapshot": yamlMap{"rows": yamlMap{"public.t": "id > 2"}}}).start()
	c.expectVerifyCode(3, "public.t") // row 3 is within it
	c.stop()

	// A sweep after a limited read would delete row 1.
	c.pg.Exec("ALTER TABLE t ALTER v TYPE text USING 'new'")
	c.catchUp()
	if got := c.keysOf("t"); got != "1 1 2 3 4 4 5 5" {
		t.Errorf("rows %s after a re-read, want all once more and no delete", got)
	}
}

func TestReplicaIdentitiesAreSetAndTheHeartbeatQueryRuns(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"topics": yamlMap{"heartbeat-interval": "100ms"}, "source": yamlMap{
		"tables": []string{"public.*", "public.keyless"}, "heartbeat-query": "UPDATE beat SET n = n + 1; SELECT 1",
		"replica-identity": yamlMap{"public.*": "full", "public.p": "index p_n", "public.stays": "default"},
	}})
	c.pg.Exec(`CREATE TABLE keyless (n int); CREATE TABLE stays (n int); ALTER TABLE stays REPLICA IDENTITY FULL;
		CREATE TABLE p (n int NOT NULL) PARTITION BY LIST (n); CREATE UNIQUE INDEX p_n ON p (n);
		CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1); CREATE SCHEMA other; CREATE TABLE other.t (n int)`)
	want := "keyless:f p:i p1:i stays:f t:d"
	if harness.DefaultMajor(t) >= 15 { // FULL would make its updates fail
		c.pg.Exec("CREATE TABLE u (id int PRIMARY KEY, v int); CREATE PUBLICATION theirs FOR TABLE u (id)")
		want += " u:d"
	}
	const identities = `SELECT string_agg(relname || ':' || relreplident::text, ' ' ORDER BY relname) FROM pg_class
		WHERE relkind IN ('r', 'p') AND oid >= 16384`
	c.expectOutput("check", 0, `"keyless" REPLICA IDENTITY FULL`, "no usable primary key")
	c.start()
	if got := c.pg.Value(identities); got != want {
		t.Errorf("identities %s, want %s", got, want)
	}
	c.proc.WaitLog(harness.DefaultTimeout, harness.Field("message", logmsg.HeartbeatQueryFailed))
	c.pg.Exec("CREATE TABLE beat AS SELECT 0 AS n; ALTER TABLE beat ADD id int DEFAULT 1 PRIMARY KEY")
	c.pg.WaitValue(fmt.Sprint("beat:f ", want), identities)
	c.pg.WaitValue("t", "SELECT n > 1 FROM beat")
}
