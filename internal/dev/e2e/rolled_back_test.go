package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func (c *scenario) expectCommand(code int, pattern string, args ...string) {
	c.t.Helper()
	got, stdout, stderr := c.command(args...)
	if got != code || !regexp.MustCompile(pattern).MatchString(stdout+stderr) {
		c.t.Fatalf("%v: exit code %d, want %d and %q:\n%s%s", args, got, code, pattern, stdout, stderr)
	}
}

// The table's statistics show a rolled-back insert and no delete, as if the event of the deleted row were that insert.
func TestAnEventWithoutARowIsNoDifference(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"outbox": []yamlMap{{"table": "public.outbox"}}})
	c.pg.Exec(`CREATE TABLE outbox (id int PRIMARY KEY, event_type text, payload jsonb)`)
	event := func(id int) string {
		return fmt.Sprintf(`INSERT INTO outbox VALUES (%d, '%s', '{}');`, id, c.name)
	}
	c.start()
	app := c.session()
	c.exec(app, event(1)+event(2))
	c.exec(app, `BEGIN;`+event(3)+`ROLLBACK`)
	if err := app.Close(t.Context()); err != nil { // which publishes its statistics
		t.Fatal(err)
	}
	c.exec(c.session(), `SET track_counts = off; DELETE FROM outbox WHERE id = 1`)
	c.pg.WaitValue("t", `SELECT n_tup_ins = 3 AND n_tup_del = 0 FROM pg_stat_user_tables WHERE relname = 'outbox'`)
	c.kafka.WaitCommitted(t, "outbox.event."+c.name, 2)
	c.expectCommand(0, `only checked for duplicates`, "verify")
}

// An operator's count, like that of a checkpoint before format 1.4, may not fit the transaction.
func TestACutBeyondItsTransactionIsRefusedUntilThePositionIsSet(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"snapshot": yamlMap{"mode": "initial"}, "batch": yamlMap{"max-records": 10}})
	c.pg.Exec(`CREATE TABLE t (id int PRIMARY KEY)`)
	c.catchUp()
	c.waitSlotReleased()
	c.startWithKillAt(2)
	c.pg.Exec(`INSERT INTO t SELECT generate_series(1, 30)`)
	c.waitKilled()
	c.waitSlotReleased()
	c.mustSet("--lsn", c.checkpoint().Position.Cut.CommitLSN.String()+"+31")
	if code := c.launch().Wait(harness.DefaultTimeout); code != 4 || !strings.Contains(c.proc.Stderr(), "sends only 30") {
		t.Fatalf("exit code %d:\n%s", code, c.proc.Stderr())
	}
	c.waitSlotReleased()
	c.runRemedy(c.proc.Stderr(), 0)
	c.start()
	c.expectCommand(0, `repaired 20 of 20`, "verify", "--repair")
}

// The count is too high, as in a checkpoint of 37ab1bd that includes rolled-back rows.
//
//test:extended
func TestTheTablesOfACutWithoutAPlaceAreRepaired(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{
		"snapshot": yamlMap{"mode": "initial"}, "batch": yamlMap{"max-records": 10}, "admin": yamlMap{"listen": "127.0.0.1:0"},
		"outbox": []yamlMap{{"table": "public.outbox"}},
	})
	c.pg.Exec(`CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE outbox (id int PRIMARY KEY, event_type text, payload jsonb)`)
	c.catchUp()
	c.waitSlotReleased()
	c.startWithKillAt(2)
	c.pg.Exec(`INSERT INTO t SELECT generate_series(1, 20); INSERT INTO outbox SELECT i, '` + c.name + `', '{}' FROM generate_series(1, 5) i`)
	c.waitKilled()
	c.waitSlotReleased()
	c.mustSet("--lsn", c.checkpoint().Position.Cut.CommitLSN.String()+"+22")
	c.start()
	c.kafka.WaitCommitted(t, c.name+".public.t", 10+10) // the first part, and the rows that were skipped
	warned := func(want bool) {
		harness.WaitFor(t, "the outbox's warning to come or go", harness.DefaultTimeout, func() (bool, error) {
			_, status := c.proc.Admin().Get("/status")
			return strings.Contains(status, "--table public.outbox --repair") == want, nil
		})
	}
	warned(true)
	c.expectCommand(0, `repaired 2 of 2`, "verify", "--table", "public.outbox", "--repair")
	warned(false)
}

// A purge fills the first walsender's cache, so it sends the events that the job wrote before their table was published.
func TestEventsFromBeforeTheirPublicationArriveOnce(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"snapshot": yamlMap{"mode": "initial"}, "source": yamlMap{"tables": []string{"public.t"}}})
	c.pg.Exec(`CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE outbox (id int PRIMARY KEY, event_type text, payload jsonb);
INSERT INTO outbox VALUES (0, 'old', '{}')`)
	c.catchUp()
	c.waitSlotReleased()
	job, older := c.session(), c.session()
	c.exec(job, `BEGIN; INSERT INTO outbox SELECT i, '`+c.name+`', '{}' FROM generate_series(1, 5) i`)
	c.exec(older, `BEGIN; SELECT pg_current_xact_id()`) // the read waits for it
	c.set(yamlMap{"outbox": []yamlMap{{"table": "public.outbox", "snapshot": "all"}}}).startUnsettled(readWaitsForTxn)
	c.pg.Exec(`DELETE FROM outbox WHERE id = 0`)
	c.waitDelivered()
	c.waitConfirmed(c.lsn(`SELECT pg_current_wal_flush_lsn()`))
	c.exec(job, `COMMIT`)
	c.waitDelivered()
	c.stop()
	c.exec(older, `COMMIT`)
	c.catchUp()
	if events := c.kafka.Committed(t, "outbox.event."+c.name); len(events) != 5 {
		t.Errorf("%d records for 5 events", len(events))
	}
}

// The table moves to the insert-only publication, but the slot has had its events all along.
func TestAnAdoptedSlotKeepsTheEventsOfDeletedRows(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"snapshot": yamlMap{"mode": "initial"}, "outbox": []yamlMap{{"table": "public.outbox"}}})
	c.pg.Exec(`CREATE TABLE outbox (id int PRIMARY KEY, event_type text, payload jsonb, published_at timestamptz);
CREATE PUBLICATION walrelay_` + c.name + ` FOR TABLE outbox WITH (publish_via_partition_root)`)
	c.pg.Exec(`SELECT pg_create_logical_replication_slot($1, 'pgoutput')`, "walrelay_"+c.name)
	c.pg.Exec(`INSERT INTO outbox SELECT i, '` + c.name + `', '{}' FROM generate_series(1, 5) i; DELETE FROM outbox`)
	c.start()
	c.kafka.WaitCommitted(t, "outbox.event."+c.name, 5)
}
