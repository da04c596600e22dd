package e2e

import (
	"encoding/json"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/recovery"
)

func (c *scenario) mustSet(args ...string) (r recovery.SetResult) {
	c.t.Helper()
	code, out, stderr := c.command(append([]string{"checkpoint", "set", "--yes"}, args...)...)
	if code != 0 {
		c.t.Fatalf("checkpoint set %v: exit code %d: %s", args, code, stderr)
	}
	if err := json.Unmarshal([]byte(out), &r); err != nil {
		c.t.Fatalf("checkpoint set printed %q: %v", out, err)
	}
	return r
}

//test:real-kafka
func TestCheckpointSetMovesTheConnectorBothWays(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	c.waitAnchor()
	c.pg.Exec("INSERT INTO t VALUES (1)")
	c.waitDelivered()
	back := c.walEnd()
	c.pg.Exec("INSERT INTO t VALUES (2)")
	c.waitDelivered()
	if code, _, stderr := c.command("checkpoint", "set", "--yes", "--lsn", back.String()); code != 4 || !strings.Contains(stderr, "an instance of this connector is running") {
		t.Errorf("beside a live instance: exit code %d, %s", code, stderr)
	}
	c.stop()

	// Forwards: the changes in between are skipped and counted.
	c.pg.Exec("INSERT INTO t SELECT generate_series(10, 12)")
	c.pg.Exec("INSERT INTO t VALUES (13)")
	skip := c.walEnd()
	c.pg.Exec("INSERT INTO t VALUES (14)")
	if r := c.mustSet("--lsn", skip.String()); r.Direction != "forwards" || r.Transactions != 2 || r.Changes != 4 {
		t.Errorf("forwards: %+v; want 2 transactions with 4 changes", r)
	}
	c.start()
	c.waitDelivered()
	topic := c.name + ".public.t"
	if got, want := replayKeys(c.kafka.WaitCommitted(t, topic, 3)), []string{`{"id":1}`, `{"id":2}`, `{"id":14}`}; !slices.Equal(got, want) {
		t.Errorf("forwards: %v, want %v", got, want)
	}
	c.stop()

	// Backwards: all later changes are redelivered at their original positions.
	const isFailover = "SELECT coalesce(to_jsonb(s)->>'failover', 'no such thing') FROM pg_replication_slots s WHERE slot_name = $1"
	failover := c.pg.Value(isFailover, "walrelay_"+c.name)
	if r := c.mustSet("--lsn", back.String()); r.Direction != "backwards" {
		t.Errorf("backwards: %+v", r)
	}
	if got := c.pg.Value(isFailover, "walrelay_"+c.name); got != failover {
		t.Errorf("the slot is failover-enabled: %s, was %s", got, failover)
	}
	c.start()
	c.waitDelivered()
	want := []string{`{"id":1}`, `{"id":2}`, `{"id":2}`, `{"id":10}`, `{"id":11}`, `{"id":12}`, `{"id":13}`, `{"id":14}`, `{"id":14}`}
	if got := replayKeys(c.kafka.WaitCommitted(t, topic, len(want))); !slices.Equal(got, want) {
		t.Errorf("backwards: %v, want %v", got, want)
	}
	c.stop()

	if code, _, _ := c.command("checkpoint", "set", "--yes", "--lsn", "0/1"); code != 4 {
		t.Errorf("below the anchor: exit code %d, want 4", code)
	}
	if code, _, _ := c.command("checkpoint", "set", "--yes", "--lsn", "FFFF/0"); code != 1 {
		t.Errorf("beyond the end of the WAL: exit code %d, want 1", code)
	}
	if code, out, _ := c.command("checkpoint", "show"); code != 0 || !strings.Contains(out, c.checkpoint().Position.LSN.String()) {
		t.Errorf("checkpoint show: exit code %d, %s", code, out)
	}
}

//test:extended
func TestCheckpointSetCountsWhatItSkipsAlsoWithoutTheSlot(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	c.waitAnchor()
	c.pg.Exec("INSERT INTO t VALUES (1)")
	c.waitDelivered()
	c.stop()
	c.pg.Exec("SELECT pg_drop_replication_slot('walrelay_" + c.name + "')")
	c.pg.Exec("INSERT INTO t VALUES (2), (3)")
	skip := c.walEnd()
	c.pg.Exec("INSERT INTO t VALUES (4)")
	if r := c.mustSet("--lsn", skip.String()); r.Transactions != 1 || r.Changes != 2 {
		t.Errorf("%+v; want 1 transaction with 2 changes", r)
	}
	c.start()
	c.waitDelivered()
	want := []string{`{"id":1}`, `{"id":4}`}
	if got := replayKeys(c.kafka.WaitCommitted(t, c.name+".public.t", len(want))); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestSlotDropDropsTheAnchorToo(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	c.waitAnchor()
	if code, out, _ := c.command("slot", "show"); code != 0 || !strings.Contains(out, "walrelay_"+c.name+"_anchor") {
		t.Errorf("slot show: exit code %d, %s", code, out)
	}
	if code, _, _ := c.command("slot", "drop", "--yes"); code != 4 {
		t.Errorf("beside a live instance: exit code %d, want 4", code)
	}
	c.stop()
	// A role that may not drop the publications must not drop the slots either.
	owner, role := c.pg.DSN(), "role_"+c.name
	c.pg.Exec("CREATE ROLE " + role + " LOGIN REPLICATION PASSWORD 'x'")
	t.Cleanup(func() { c.pg.Exec("DROP ROLE " + role) })
	dsn, err := url.Parse(owner)
	if err != nil {
		t.Fatal(err)
	}
	dsn.User = url.UserPassword(role, "x")
	c.set(yamlMap{"source": yamlMap{"dsn": dsn.String()}})
	if code, _, stderr := c.command("slot", "drop", "--yes"); code != 1 || !strings.Contains(stderr, "nothing was dropped") {
		t.Errorf("slot drop by a role that owns nothing: exit code %d, %s", code, stderr)
	}
	if n := c.pg.Value("SELECT count(*) FROM pg_replication_slots WHERE database = current_database()"); n != "2" {
		t.Errorf("%s slots are left, want 2", n)
	}
	c.set(yamlMap{"source": yamlMap{"dsn": owner}})
	if code, _, stderr := c.command("slot", "drop", "--yes"); code != 0 {
		t.Errorf("slot drop: exit code %d, %s", code, stderr)
	}
	if n := c.pg.Value("SELECT count(*) FROM pg_replication_slots WHERE database = current_database()"); n != "0" {
		t.Errorf("%s slots are left", n)
	}
	if n := c.pg.Value("SELECT count(*) FROM pg_publication"); n != "0" {
		t.Errorf("%s publications are left", n)
	}
}

// After the documented steps for giving up the position, the connector starts as if for the first time.
//
//test:real-kafka
func TestStartingOverAsDocumented(t *testing.T) {
	t.Parallel()
	manual, err := os.ReadFile("../../../docs/how-to/monitor.md")
	if err != nil {
		t.Fatal(err)
	}
	_, way, _ := strings.Cut(string(manual), "**Start anew**")
	way, _, _ = strings.Cut(way, "\n\n")
	drop := regexp.MustCompile("`walrelay ([a-z ]+) -c shop.yaml`").FindStringSubmatch(way)
	if drop == nil {
		t.Fatalf("the manual does not say how to start anew: %s", way)
	}
	c := newScenario(t)
	c.set(yamlMap{"snapshot": yamlMap{"mode": "initial"}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	c.waitAnchor()
	c.waitRead()
	c.pg.Exec("INSERT INTO t VALUES (1)")
	c.waitDelivered()
	c.stop()
	if code, _, stderr := c.command(append(strings.Fields(drop[1]), "--yes")...); code != 0 {
		t.Fatalf("%s: exit code %d, %s", drop[1], code, stderr)
	}
	c.pg.Exec("INSERT INTO t VALUES (2)")
	c.start()
	c.pg.Exec("INSERT INTO t VALUES (3)")
	c.waitRead()
	c.deliveredLog() // waits until all partitions show their records
	keys := map[string]bool{}
	for _, r := range c.kafka.WaitCommitted(t, c.name+".public.t", 4) {
		keys[string(r.Key)] = true
	}
	if len(keys) != 3 {
		t.Errorf("delivered %v, want the rows 1, 2 and 3", keys)
	}
	c.stop()
}

//test:real-kafka
//test:quick
func TestAKilledReplayResumes(t *testing.T) {
	t.Parallel()
	c := newScenarioWithoutNeighbors(t)
	c.set(yamlMap{"batch": yamlMap{"max-records": 100}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY, v text)")
	c.start()
	c.waitAnchor()
	begin := c.walEnd()
	c.pg.Exec("INSERT INTO t SELECT g, 'x' FROM generate_series(1, 1000) g") // cut into pieces
	for i := range 5 {
		c.pg.Exec("INSERT INTO t SELECT g, 'x' FROM generate_series($1::int, $1::int + 49) g", 2000+100*i)
	}
	c.waitDelivered()
	live := c.kafka.WaitCommitted(t, c.name+".public.t", 1250)
	before := c.lsn("SELECT confirmed_flush_lsn FROM pg_replication_slots WHERE slot_name = $1", "walrelay_"+c.name)
	for _, n := range []int{4, 11} {
		id := c.killedReplay(n, "--from-lsn", begin.String(), "--table", "public.t")
		r := c.mustReplay("--from-lsn", begin.String(), "--table", "public.t", "--resume", id)
		if r.ID != id || r.Records == 0 || r.Records >= 1250 {
			t.Errorf("resumed %s: %d records", r.ID, r.Records)
		}
		sameButReplay(t, live, c.kafka.WaitCommitted(t, "replay."+id+".public.t", 1250), id)
	}
	harness.WaitFor(t, "the temporary slots to go", harness.DefaultTimeout, func() (bool, error) {
		return c.pg.Value("SELECT count(*) FROM pg_replication_slots WHERE temporary AND database = current_database()") == "0", nil
	})
	if after := c.lsn("SELECT confirmed_flush_lsn FROM pg_replication_slots WHERE slot_name = $1", "walrelay_"+c.name); after < before {
		t.Errorf("the live slot went back from %s to %s", before, after)
	}
	c.waitDelivered() // the live instance goes on
	c.expectNoWarnings()
}
