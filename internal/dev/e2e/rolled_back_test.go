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

// The release 37ab1bd sends a savepoint that the server spilled before it streamed it. This is the changelog's remedy.
func TestRolledBackRowsOfAnEarlierReleaseAreFoundAndRemoved(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"snapshot": yamlMap{"mode": "initial"}, "outbox": []yamlMap{{"table": "public.outbox"}}})
	c.omitDefaults()
	c.setDatabase("logical_decoding_work_mem", "1MB")
	c.pg.Exec(`CREATE TABLE t (id int PRIMARY KEY, v text); CREATE TABLE outbox (id int PRIMARY KEY, event_type text, payload jsonb)`)
	event := func(id int) string {
		return fmt.Sprintf(`INSERT INTO outbox VALUES (%d, '%s.%[1]d', '{}');`, id, c.name)
	}
	c.pg.Exec(`CREATE TABLE wide (id int PRIMARY KEY, v text); ALTER TABLE wide ALTER v SET STORAGE EXTERNAL`)
	c.set(yamlMap{"source": yamlMap{"tables": []string{"public.t"}}})
	c.proc = harness.StartProgram(t, harness.ReleaseBinary(t, "37ab1bd"), nil, "run", "-c", c.configFile())
	c.waitRead()
	c.pg.Exec(`INSERT INTO t VALUES (1, 'a'), (2, 'b');` + event(1))
	job := c.session()
	c.exec(job, `BEGIN; SAVEPOINT s; INSERT INTO t VALUES (3, 'no'); UPDATE t SET v = 'no' WHERE id = 1; DELETE FROM t WHERE id = 2;`+
		event(2)+event(3)+`INSERT INTO wide VALUES (1, repeat('x', 10000000))`)
	c.waitDelivered()
	c.exec(job, `ROLLBACK TO s; COMMIT`)
	if err := job.Close(t.Context()); err != nil { // which publishes its statistics
		t.Fatal(err)
	}
	c.waitDelivered()
	c.stop()
	c.pg.WaitValue("3", `SELECT n_tup_ins FROM pg_stat_user_tables WHERE relname = 'outbox'`)

	c.start()
	c.expectCommand(3, `missing 1, extra 1, differing 1`, "verify", "--table", "public.t")
	c.expectCommand(0, `repaired 3 of 3`, "verify", "--table", "public.t", "--repair")
	c.expectCommand(3, `2 events have no row.*rolled back.*--accept-duplicates`, "verify")

	t.Run("no evidence after a delete", func(t *testing.T) {
		other := newScenario(t).set(yamlMap{"outbox": []yamlMap{{"table": "public.outbox"}}})
		other.pg.Exec(`CREATE TABLE outbox (id int PRIMARY KEY, event_type text, payload jsonb)`)
		other.start()
		other.pg.Exec(strings.ReplaceAll(event(1)+event(2), c.name, other.name))
		rollBack := func(counted string) {
			app := other.session()
			other.exec(app, `BEGIN;`+event(3)+event(4)+`ROLLBACK; DELETE FROM outbox WHERE id = 1`)
			if err := app.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
			other.pg.WaitValue("t", `SELECT `+counted+` FROM pg_stat_user_tables WHERE relname = 'outbox'`)
		}
		rollBack("n_tup_del = 1")
		other.waitDelivered()
		other.expectCommand(0, `only checked for duplicates`, "verify")
		other.pg.Exec(`SELECT pg_stat_reset()`)
		rollBack("n_tup_ins >= 2 AND n_tup_del = 0")
		other.expectCommand(0, `only checked for duplicates`, "verify")
	})
	c.expectCommand(0, `accepted`, "verify", "--accept-duplicates")
	c.expectCommand(0, `no difference`, "verify")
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
