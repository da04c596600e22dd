package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// numberedEvents inserts the events from..to of newBacklogScenario's aggregates. Their times contradict their numbers.
func numberedEvents(from, to int) string {
	return fmt.Sprintf(`INSERT INTO outbox (aggregate_id, aggregate_seq, payload, created_at)
SELECT 'a' || a, s, to_jsonb(s), now() - s * interval '1s' FROM generate_series(%d, %d) s, generate_series(1, 10) a
 ORDER BY s;`, from, to)
}

const numberedColumns = "aggregate_seq int NOT NULL, created_at timestamptz NOT NULL, published_at timestamptz"

// The stream already has newer events, some without rows. A transaction that concerns no outbox stays open throughout.
func TestALaterOutboxSendsItsPendingRowsFirst(t *testing.T) {
	t.Parallel()
	for after, adopted := range map[string]bool{"keep": true, "mark": false, "delete": false} {
		t.Run(after, func(t *testing.T) {
			t.Parallel()
			c := newBacklogScenario(t, numberedColumns, nil)
			entry := yamlMap{"table": "public.outbox", "topic": c.name + ".events", "after": after}
			c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t;" + numberedEvents(1, 12))
			c.set(yamlMap{"outbox": []yamlMap{}, "source": yamlMap{
				"publication": "p", "publication-mode": "existing", "tables": []string{"public.t"},
			}})
			if adopted {
				c.pg.Exec(`SELECT pg_create_logical_replication_slot($1, 'pgoutput')`, "walrelay_"+c.name)
				c.set(yamlMap{"snapshot": yamlMap{"exclude": []string{"public.t"}}})
			} else {
				c.catchUp()
			}
			c.pg.Exec("ALTER PUBLICATION p ADD TABLE outbox")
			c.pg.Exec(numberedEvents(13, 16) + "DELETE FROM outbox WHERE aggregate_seq = 14")
			unrelated := c.session()
			if c.pg.Value("SELECT current_setting('server_version_num')::int / 10000") != "14" { // 14 waits for it
				c.exec(unrelated, "BEGIN; SELECT pg_current_xact_id()")
			}
			c.set(yamlMap{"outbox": []yamlMap{entry}})
			c.launch(testhook.KillEnv + "=" + testhook.KillSpec(testhook.FirstProduced, 5))
			c.waitKilled()
			if n := len(c.kafka.Committed(t, c.name+".events")); n == 0 || n >= 120 {
				t.Fatalf("%d events before the kill, want a part of the pending rows", n)
			}
			c.pg.Exec("UPDATE outbox SET n = 1;" + numberedEvents(17, 20))
			c.catchUp()
			c.expectInOrder()
			if after != "keep" {
				c.pg.WaitValue("0", "SELECT count(*) FROM outbox WHERE published_at IS NULL")
			}
		})
	}
}

func TestOnlyATenantWithPendingRowsPausesTheStream(t *testing.T) {
	t.Parallel()
	c := newBacklogScenario(t, numberedColumns, yamlMap{"table": "*.outbox"})
	c.pg.Exec("CREATE SCHEMA a; ALTER TABLE outbox SET SCHEMA a")
	c.catchUp()
	c.waitSlotReleased()
	c.pg.Exec("CREATE SCHEMA b; CREATE TABLE b.outbox (LIKE a.outbox INCLUDING ALL)")
	c.pg.Exec("CREATE TABLE outbox (LIKE a.outbox INCLUDING ALL)")
	writer := c.session()
	c.exec(writer, "BEGIN;"+numberedEvents(2, 10))
	older := c.session()
	c.exec(older, "BEGIN; SELECT pg_current_xact_id()") // both reads wait for it
	c.startUnsettled(readWaitsForTxn)
	c.pg.Exec(strings.Replace(numberedEvents(1, 1), "outbox", "b.outbox", 1))
	c.kafka.WaitCommitted(t, c.name+".events", 10)
	if strings.Contains(c.proc.Stderr(), logmsg.BacklogFirst) {
		t.Error("the stream has paused for an empty outbox")
	}
	c.exec(writer, "COMMIT")
	c.pg.Exec(numberedEvents(11, 20))
	c.proc.WaitLog(longTimeout, harness.Message(logmsg.BacklogFirst))
	c.exec(older, "COMMIT")
	c.kafka.WaitCommitted(t, c.name+".events", 200)
	c.expectInOrder()
}

//test:extended
func TestAggregatesThatShareAKeyKeepTheirOrderInTheBacklog(t *testing.T) {
	t.Parallel()
	c := newBacklogScenario(t, numberedColumns+", partition_key text", nil)
	c.pg.Exec(`INSERT INTO outbox (partition_key, aggregate_id, aggregate_seq, payload, created_at)
SELECT k, k || '.' || s / 5, s % 5, to_jsonb(s), now() + s * interval '1s'
  FROM generate_series(1, 20) s, generate_series(1, 10) k`)
	c.catchUp()
	c.expectInOrder()
}

//test:extended
func TestALostSlotDoesNotRepeatTheHistoryOfAnOutbox(t *testing.T) {
	t.Parallel()
	c := newBacklogScenario(t, numberedColumns, yamlMap{"snapshot": "pending"})
	c.pg.Exec(numberedEvents(1, 19))
	c.catchUp()
	c.pg.Exec(numberedEvents(20, 20))
	c.pg.CleanupSlots()
	code, _, refusal := c.command("reset", "--yes")
	if code != 4 {
		t.Fatalf("reset: exit code %d, want a refusal: %s", code, refusal)
	}
	if !strings.Contains(refusal, "walrelay recover") {
		t.Errorf("the refusal does not advise recover: %s", refusal)
	}
	c.expectCommand(0, "", "recover", "--yes")
	c.catchUp()
	c.expectInOrder()
	c.pg.CleanupSlots()
	c.expectCommand(0, "removed", "reset", "--yes", "--resend-events")
}

func TestRowsThatANewOutboxWillNotSendAreNamedBeforehand(t *testing.T) {
	t.Parallel()
	c := newBacklogScenario(t, numberedColumns, yamlMap{"snapshot": "pending"})
	checkSays := func(text string) {
		t.Helper()
		if _, out, _ := c.command("check"); !strings.Contains(out, text) {
			t.Errorf("check does not say %q: %s", text, out)
		}
	}
	c.pg.Exec(numberedEvents(1, 1))
	c.set(yamlMap{"snapshot": yamlMap{"mode": "never"}})
	checkSays("never overrides its entry")
	c.catchUp()
	if !strings.Contains(c.proc.Stderr(), logmsg.BacklogIgnored) {
		t.Errorf("no warning about the pending rows: %s", c.proc.Stderr())
	}
	c.waitIncident("outbox-rows-ignored")
	c.pg.Exec("ALTER TABLE outbox RENAME TO old; CREATE TABLE outbox (LIKE old INCLUDING ALL); DROP TABLE old;" +
		numberedEvents(2, 2))
	c.set(yamlMap{"snapshot": yamlMap{"mode": "initial"}})
	checkSays("first set snapshot: all")
}

//test:extended
func TestRowsThatModeNeverHasLeftUnsentAreMissingUntilTheWarningIsDismissed(t *testing.T) {
	t.Parallel()
	c := newBacklogScenario(t, numberedColumns, yamlMap{"snapshot": "pending"})
	c.set(yamlMap{"snapshot": yamlMap{"mode": "never"}})
	c.pg.Exec(numberedEvents(1, 1))
	c.start()
	c.waitIncident("outbox-rows-ignored")
	c.expectCommand(3, "missing", "verify")

	c.expectCommand(0, "", "dismiss", "outbox-rows-ignored", "--table", "public.outbox", "--yes")
	c.expectCommand(0, "10 rows have no event", "verify", "--repair", "--table", "public.outbox")

	// A later row has no such excuse. Its new id has no event.
	c.pg.Exec("INSERT INTO outbox (aggregate_id, aggregate_seq, payload, created_at) VALUES ('new', 1, '1', now())")
	c.kafka.WaitCommitted(t, c.name+".events", 1)
	c.pg.Exec("UPDATE outbox SET event_id = gen_random_uuid() WHERE aggregate_id = 'new'")
	c.expectCommand(0, "repaired 1 of 1 rows", "verify", "--repair", "--table", "public.outbox")
	if n := len(c.kafka.Committed(t, c.name+".events")); n != 2 {
		t.Errorf("%d events, want only the later row and its repair", n)
	}
}
