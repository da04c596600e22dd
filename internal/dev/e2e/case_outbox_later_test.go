package e2e

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/recovery"
	"github.com/walrelay/walrelay/internal/tables/stale"
)

// newScenarioWithoutOutbox reads existing rows, and has no outbox entry yet.
func newScenarioWithoutOutbox(t *testing.T) *scenario {
	t.Helper()
	c := newScenario(t).set(yamlMap{"snapshot": yamlMap{"mode": "initial"}})
	c.pg.Exec("CREATE TABLE other (id int PRIMARY KEY)")
	return c
}

// inTable turns statements about the table outbox into statements about another.
func inTable(table, sql string) string { return strings.ReplaceAll(sql, " outbox ", " "+table+" ") }

func (c *scenario) useAllTables() {
	c.pg.Exec("CREATE PUBLICATION everything FOR ALL TABLES WITH (publish_via_partition_root = true)")
	c.set(yamlMap{"source": yamlMap{"publication-mode": "existing", "publication": "everything"}})
}

// useOwnRole has the connector log in with a role that may read only the table other, and returns the role.
func (c *scenario) useOwnRole() string {
	role := "role_" + c.name
	c.pg.Exec("CREATE ROLE " + role + " LOGIN REPLICATION PASSWORD 'x'; GRANT SELECT ON other TO " + role)
	dsn, err := url.Parse(c.pg.DSN())
	if err != nil {
		c.t.Fatal(err)
	}
	dsn.User = url.UserPassword(role, "x")
	c.set(yamlMap{"source": yamlMap{"dsn": dsn.String()}})
	return role
}

// holdSlot remembers the slot's position. The result takes the slot back there, as a restart of PostgreSQL may.
func (c *scenario) holdSlot() (rewind func()) {
	slot := "walrelay_" + c.name
	c.pg.Exec("SELECT pg_copy_logical_replication_slot('" + slot + "', '" + slot + "_old')")
	return func() {
		c.waitSlotReleased()
		c.pg.Exec("SELECT pg_drop_replication_slot('" + slot + "')")
		c.pg.Exec("SELECT pg_copy_logical_replication_slot('" + slot + "_old', '" + slot + "')")
		c.pg.Exec("SELECT pg_drop_replication_slot('" + slot + "_old')")
	}
}

// holdReads keeps each new read waiting, until the result is called.
func (c *scenario) holdReads() (release func()) {
	conn := c.session()
	c.exec(conn, "BEGIN; SELECT pg_current_xact_id()")
	return func() { c.exec(conn, "COMMIT") }
}

func (c *scenario) expectEachEventOnce(last int) {
	c.t.Helper()
	var want []int
	for seq := 1; seq <= last; seq++ {
		want = append(want, seq)
	}
	if got := slices.Sorted(slices.Values(c.sequence())); !slices.Equal(got, want) {
		c.t.Errorf("events %v, want %v", got, want)
	}
}

// Each past leaves the rows 1 and 2 in a table without an entry, and the connector stopped. The server then sends the
// delivered inserts again, which must not count as events.
//
//test:extended
func TestATableGetsItsOutboxEntryLater(t *testing.T) {
	t.Parallel()
	beforeAnyPoll := func(c *scenario, ddl string) {
		c.start()
		c.waitDelivered()
		releasePolls := c.holdPolls()
		defer releasePolls()
		release := c.holdReads()
		c.pg.Exec(ddl + ";" + c.insertEvent("a", 1))
		c.insertEvents(2, 2)
		c.waitDelivered()
		c.stop()
		release()
		m := c.checkpoint().Members["public.outbox"]
		if fmt.Sprint(m.OID) == c.pg.Value("SELECT 'outbox'::regclass::oid") && m.Entries != nil {
			c.t.Fatalf("a catalog poll has seen the table: %+v", m)
		}
	}
	pasts := map[string]func(c *scenario) (rewind func()){
		"no catalog poll has seen it": func(c *scenario) func() {
			c.useAllTables()
			c.catchUp()
			rewind := c.holdSlot()
			beforeAnyPoll(c, outboxSchema)
			return rewind
		},
		"it has just replaced another table": func(c *scenario) func() {
			c.useAllTables()
			c.pg.Exec(outboxSchema)
			c.catchUp()
			rewind := c.holdSlot()
			beforeAnyPoll(c, "DROP TABLE outbox;"+outboxSchema)
			return rewind
		},
		"it was captured and then excluded": func(c *scenario) func() {
			c.useAllTables()
			c.pg.Exec(outboxSchema)
			c.catchUp()
			rewind := c.holdSlot()
			c.insertEvents(1, 1)
			c.catchUp()
			c.set(yamlMap{"source": yamlMap{"tables": []string{"public.other"}}}).catchUp()
			c.insertEvents(2, 2)
			c.catchUp()
			return rewind
		},
		"it was published and never selected": func(c *scenario) func() {
			c.useAllTables()
			c.pg.Exec(outboxSchema)
			c.set(yamlMap{"source": yamlMap{"tables": []string{"public.other"}}}).catchUp()
			rewind := c.holdSlot()
			c.insertEvents(1, 2)
			c.catchUp()
			return rewind
		},
	}
	for name, past := range pasts {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newScenarioWithoutOutbox(t)
			past(c)()

			// The first session ends before its read, so the second needs the checkpoint to tell rows from events.
			c.setAfter(yamlMap{"after": "keep"})
			release := c.holdReads()
			c.startUnsettled(readWaitsForTxn)
			c.insertEvents(3, 3)
			c.waitDelivered()
			c.proc.Kill()
			release()
			c.catchUp()
			c.catchUp()
			c.expectEachEventOnce(3)
		})
	}
}

//test:extended
func TestATableIsRenamedToTheNameOfAnOutbox(t *testing.T) {
	t.Parallel()
	for name, table := range map[string]struct{ selected, unread bool }{
		"after its read": {selected: true}, "before its read": {selected: true, unread: true}, "never selected": {},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newScenarioWithoutOutbox(t)
			c.useAllTables()
			c.setAfter(yamlMap{"table": "public.outbox*", "after": "mark"})
			if !table.selected {
				c.set(yamlMap{"source": yamlMap{"tables": []string{"public.other"}}})
			}
			c.start()
			release := func() {}
			if table.unread {
				release = c.holdReads()
			}
			c.pg.Exec(inTable("next", outboxSchema+";"+c.insertEvent("a", 1)))
			c.waitDelivered()
			if table.selected && !table.unread {
				c.waitRead()
			}

			c.pg.Exec("ALTER TABLE next RENAME TO outbox;" + c.insertEvent("a", 2))
			c.waitDelivered()
			release()
			c.kafka.WaitCommitted(t, c.eventTopic(), 2)
			c.waitRead()
			c.stop()
			c.catchUp()
			c.expectEachEventOnce(2)
		})
	}
}

// With after: keep, nothing shows which rows were sent while the table was an outbox before.
//
//test:extended
func TestAFormerOutboxThatWasExcludedRepeatsNoEvent(t *testing.T) {
	t.Parallel()
	c := newScenarioWithoutOutbox(t).setAfter(yamlMap{"after": "keep"})
	c.allowDeadEvents()
	c.pg.Exec(outboxSchema)
	c.insertEvents(1, 1)
	c.catchUp()
	delete(c.config, "outbox")
	c.set(yamlMap{"source": yamlMap{"tables": []string{"public.outbox"}}}).catchUp()
	c.set(yamlMap{"source": yamlMap{"tables": []string{"public.other"}}}).catchUp()

	c.setAfter(yamlMap{"after": "keep"}).catchUp()
	c.expectEachEventOnce(1)
	c.expectMissingEventsWarning(true)
}

func (c *scenario) expectMissingEventsWarning(want bool) {
	c.t.Helper()
	marks := c.checkpoint().Members["public.outbox"].Marks
	if got := slices.ContainsFunc(marks, stale.Events.Is); got != want {
		c.t.Errorf("warning about missing events: %t, want %t; the marks are %v", got, want, marks)
	}
}

// An existing publication sends the inserts of an outbox that the role may not read yet.
//
//test:extended
func TestAnOutboxThatAwaitsItsGrantRepeatsNoEvent(t *testing.T) {
	t.Parallel()
	for name, replaces := range map[string]bool{"a new one": false, "in place of another": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newScenarioWithoutOutbox(t)
			c.allowDeadEvents()
			c.useAllTables()
			grant := "GRANT SELECT ON outbox TO " + c.useOwnRole()
			c.setAfter(yamlMap{"table": "public.outbox*", "after": "keep", "snapshot": "all"})
			if replaces {
				c.pg.Exec(outboxSchema + ";" + grant)
			}
			c.start()
			c.pg.Exec("DROP TABLE IF EXISTS outbox;" + outboxSchema)
			c.insertEvents(1, 2)
			c.waitDelivered()
			c.stop()

			c.pg.Exec(grant)
			c.insertEvents(3, 3)
			c.catchUp()
			c.expectEachEventOnce(3)
			c.expectMissingEventsWarning(true)
		})
	}
}

//test:extended
func TestAnOutboxWithAFormerNameIsNotReadAgainOnAnotherServer(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Dedicated()).set(yamlMap{"snapshot": yamlMap{"mode": "initial"}})
	c.pg.Exec(inTable("next", outboxSchema))
	c.catchUp()
	c.pg.Exec("ALTER TABLE next RENAME TO outbox;" + c.insertEvent("a", 1))
	c.setAfter(yamlMap{"after": "keep"}).catchUp()

	name, row := "walrelay_"+c.name, c.pg.Value("SELECT to_jsonb(o)::text FROM outbox o")
	c.pg = harness.Postgres(t, harness.Dedicated())
	c.set(yamlMap{"source": yamlMap{"dsn": c.pg.DSN()}})
	c.pg.Exec(outboxSchema + ";" + c.insertEvent("a", 1) + "DELETE FROM outbox; CREATE PUBLICATION " + name + ";" +
		"CREATE PUBLICATION " + name + "_insert FOR TABLE outbox WITH (publish = 'insert')")
	c.pg.Exec("INSERT INTO outbox OVERRIDING SYSTEM VALUE SELECT * FROM jsonb_populate_record(NULL::outbox, $1)", row)
	c.pg.Exec("SELECT pg_create_logical_replication_slot($1, 'pgoutput')", name)
	c.acceptSource(recovery.KeepSlot)
	c.insertEvents(2, 2)
	c.catchUp()
	c.expectEachEventOnce(2)
}

//test:quick
func TestTheFirstEventOfAnOutboxWithoutASnapshotIsMarkedAfterAKill(t *testing.T) {
	t.Parallel()
	c := newScenarioWithoutOutbox(t)
	c.useAllTables()
	c.setAfter(yamlMap{"table": "public.outbox*", "after": "mark", "snapshot": "none"})
	c.launch(testhook.KillEnv + "=" + testhook.KillSpec(testhook.Marking, 1))
	c.waitStreaming()
	c.waitDelivered()
	c.holdPolls() // so only the stream can reveal the table
	c.pg.Exec(outboxSchema + ";" + c.insertEvent("a", 1))
	c.waitKilled()
	c.catchUp()
	c.expectEachEventOnce(1)
	if marked := c.markedSeqs(); marked != "1" {
		t.Errorf("the marked rows are %q, want 1", marked)
	}
}

// Before PostgreSQL 16, the stream keeps the former name of a schema.
//
//test:extended
func TestAnOutboxWhoseSchemaGetsAMatchingNameLosesNoEventInSilence(t *testing.T) {
	t.Parallel()
	for _, major := range []int{15, 16} {
		t.Run(fmt.Sprint(major), func(t *testing.T) {
			t.Parallel()
			c := newScenario(t, harness.Major(major))
			c.streamOnly(rowsStayUnsent)
			c.useAllTables()
			c.pg.Exec("CREATE SCHEMA app; CREATE TABLE app.other (id int PRIMARY KEY)")
			c.setAfter(yamlMap{"after": "keep", "table": "pub*.outbox"}).catchUp()
			c.pg.Exec("DROP SCHEMA public; CREATE SCHEMA staging;" +
				inTable("staging.outbox", outboxSchema+";"+c.insertEvent("a", 0)))
			c.pg.Exec("ALTER SCHEMA staging RENAME TO public")
			c.insertEvents(1, 1)
			c.catchUp()
			if c.expectMissingEventsWarning(major < 16); major >= 16 {
				c.expectEachEventOnce(1)
			}
		})
	}
}
