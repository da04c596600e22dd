package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestTheAnchorSlotsCostIsReported(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Dedicated())
	c.set(yamlMap{"admin": yamlMap{"listen": "127.0.0.1:0"}})
	c.startWithAnchor()
	app := c.session()
	c.exec(app, `DO $$ BEGIN FOR i IN 1..12 LOOP
  EXECUTE (SELECT format('CREATE TEMP TABLE work (%s); DROP TABLE work', string_agg('c' || n || ' int', ','))
             FROM generate_series(1, 1000) n);
END LOOP; END $$`)
	const warning, reach = "keeps vacuum from removing", "for more, raise replay.retain-"
	vacuumUntil := func(what string, done func(status string) bool) {
		t.Helper()
		harness.WaitFor(t, what, longTimeout, func() (bool, error) {
			c.exec(app, "UPDATE t SET id = id")
			c.exec(app, "CHECKPOINT") // lets the slots release catalog rows
			c.exec(app, "VACUUM pg_attribute")
			c.waitDelivered()
			_, status := c.proc.Admin().Get("/status")
			return done(status), nil
		})
	}
	vacuumUntil("the warning and the reach", func(status string) bool {
		return strings.Contains(status, warning) && strings.Contains(status, "limited_by")
	})
	for name, least := range map[string]float64{"retained_wal_bytes": 1 << 20, "dead_catalog_rows": 10_000, "age_seconds": 1} {
		if got := c.metric("walrelay_anchor_" + name); got < least {
			t.Errorf("%s is %v, want at least %v", name, got, least)
		}
	}
	if _, out, stderr := c.command("check"); !strings.Contains(out, warning) || !strings.Contains(out, reach) {
		t.Errorf("check lacks the warning or the reach:\n%s%s", out, stderr)
	}

	c.stop()
	c.set(yamlMap{"replay": yamlMap{"retain-time": "1s"}}).start()
	vacuumUntil("the remedy to work", func(status string) bool {
		return strings.Contains(status, "oldest_lsn") && !strings.Contains(status, warning) &&
			c.metric("walrelay_anchor_dead_catalog_rows") < 10_000
	})
}

func TestPollsDoNotFetchTablesThatAreNotSelected(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.disableAudit()
	c.pg.Exec(`CREATE TABLE t (id int PRIMARY KEY, secret text); CREATE TABLE root (id int) PARTITION BY LIST (id);
DO $$ BEGIN FOR i IN 1..100 LOOP
  EXECUTE format('CREATE TABLE bystander%1$s (id int);
    CREATE TABLE bystander_part%1$s PARTITION OF root FOR VALUES IN (%1$s)', i);
END LOOP; END $$`)
	gate := newPGGate(t, c.pg.Server.Addr())
	c.set(yamlMap{"source": yamlMap{
		"dsn": c.pg.ProxyDSN(gate.addr()), "tables": []string{"public.t*"}, "replica-identity": yamlMap{"public.t": "full"},
		"columns": yamlMap{"public.t*": yamlMap{"exclude": []string{"secret"}}},
	}})
	fetched := gate.countAnswers("bystander")
	c.start()
	polls := func() int {
		return len(gate.seen(func(sql string) bool { return strings.Contains(sql, "bad_leaf") }))
	}
	// Each call causes full polls, and returns when one of them has finished.
	poll := func() {
		before := polls()
		harness.WaitFor(t, "two full polls", longTimeout, func() (bool, error) {
			c.pg.Exec(fmt.Sprintf("ALTER TABLE root ALTER id SET STATISTICS %d", polls()))
			return polls() >= before+2, nil
		})
	}
	poll()
	first := fetched()
	poll()
	if again := fetched() - first; first < 200 || again > 0 {
		t.Errorf("the names of other tables were fetched %d times at the start, and then %d times", first, again)
	}
}
