package e2e

import (
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// Each past leaves a table that has sent the events 1 and 2, has no member that says so, and becomes an outbox.
func TestATableThatHasSentEventsIsNotReadAsANewOutbox(t *testing.T) {
	t.Parallel()
	const partitioned = `CREATE TABLE outbox_all (id serial PRIMARY KEY, event_id uuid, aggregate_id text,
		aggregate_seq bigint, event_type text, payload jsonb) PARTITION BY RANGE (id);`
	for name, past := range map[string]func(c *scenario){
		"a rotation is undone": func(c *scenario) {
			c.pg.Exec(outboxSchema)
			c.insertEvents(1, 2)
			c.catchUp()
			c.pg.Exec(createNext + swapInNext)
			c.catchUp()
			c.catchUp()
			c.pg.Exec("DROP TABLE outbox; ALTER TABLE retired RENAME TO outbox")
		},
		"a partition is detached": func(c *scenario) {
			c.useAllTables()
			c.pg.Exec(partitioned)
			c.catchUp()
			c.pg.Exec("CREATE TABLE part PARTITION OF outbox_all DEFAULT;" +
				inTable("outbox_all", c.insertEvent("a", 1)+c.insertEvent("a", 2)))
			c.catchUp()
			c.pg.Exec("ALTER TABLE outbox_all DETACH PARTITION part; ALTER TABLE part RENAME TO outbox")
		},
		"it had the name only between two catalog polls": func(c *scenario) {
			c.useAllTables()
			c.catchUp()
			c.pg.Exec(outboxSchema + ";" + c.insertEvent("a", 1) + c.insertEvent("a", 2) +
				"ALTER TABLE outbox RENAME TO parked")
			c.catchUp()
			c.pg.Exec("ALTER TABLE parked RENAME TO outbox")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newScenarioWithoutOutbox(t).set(yamlMap{"source": yamlMap{"tables": []string{"public.other"}}})
			c.setAfter(yamlMap{"table": "public.outbox*", "after": "keep", "snapshot": "all"})
			past(c)
			c.catchUp()
			c.insertEvents(3, 3)
			c.catchUp()
			c.expectEachEventOnce(3)
			c.expectMissingEventsWarning(true)
		})
	}
}

//test:extended
func TestARenamedOutboxWithoutASnapshotNeedsItsNewName(t *testing.T) {
	t.Parallel()
	for name, running := range map[string]bool{"running": true, "stopped": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newScenarioWithoutOutbox(t)
			if c.startWithTwoEvents(yamlMap{"after": "keep", "snapshot": "none"}); !running {
				c.stop()
			}
			c.pg.Exec("ALTER TABLE outbox RENAME TO events;" + inTable("events", c.insertEvent("a", 3)))
			if running {
				c.waitMember("public.events")
				c.stop()
			}
			c.startRefused("outbox table public.outbox was renamed to public.events")
			c.setAfter(yamlMap{"table": "public.events", "after": "keep", "snapshot": "none"}).catchUp()
			c.expectEachEventOnce(3)
		})
	}
}

//test:extended
func TestAnOutboxThatLeavesSnapshotNoneSendsNoEventTwice(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.pg.Exec(outboxSchema + ";" + c.insertEvent("a", 1))
	c.setAfter(yamlMap{"after": "keep", "snapshot": "none"}).catchUp()
	c.pg.Exec(c.insertEvent("b", 2))
	c.catchUp()
	c.setAfter(yamlMap{"after": "keep", "snapshot": "all"}).start()
	c.pg.Exec(c.insertEvent("c", 3))
	c.kafka.WaitCommitted(t, c.eventTopic(), 2)
	c.expectMissingEventsWarning(true)
	if _, out, log := c.command("verify", "--repair", "--table", "public.outbox"); len(c.kafka.WaitCommitted(t, c.eventTopic(), 3)) != 3 {
		t.Errorf("verify --repair has not sent only the first row:\n%s%s", out, log)
	}
	c.expectEachEventOnce(3)
}

// waitMember waits until the checkpoint has a proof for a name.
func (c *scenario) waitMember(table string) {
	c.t.Helper()
	harness.WaitFor(c.t, "a catalog poll that finds "+table, harness.DefaultTimeout, func() (bool, error) {
		return c.checkpoint().Members[table].Entries != nil, nil
	})
}

// PostgreSQL 15 sends the insert after the rename under the schema's former name.
//
//test:extended
func TestASchemaThatGetsAMatchingNameWhileTheConnectorRunsCausesAWarning(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Major(15))
	c.streamOnly(rowsStayUnsent)
	c.useAllTables()
	c.pg.Exec("DROP SCHEMA public; CREATE SCHEMA staging;" + inTable("staging.outbox", outboxSchema))
	c.setAfter(yamlMap{"after": "keep", "table": "pub*.outbox"}).start()
	c.pg.Exec(inTable("staging.outbox", c.insertEvent("a", 0)))
	c.waitDelivered()
	c.pg.Exec("ALTER SCHEMA staging RENAME TO public")
	c.waitMember("public.outbox")
	c.expectMissingEventsWarning(true)
}
