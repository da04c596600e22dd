package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// payloads returns the sorted values of a topic's committed records.
func (c *scenario) payloads(topic string) string {
	c.t.Helper()
	var values []string
	for _, r := range c.kafka.Committed(c.t, topic) {
		values = append(values, string(r.Value))
	}
	slices.Sort(values)
	return strings.Join(values, " ")
}

const scheduledOutbox = `CREATE TABLE outbox (id serial PRIMARY KEY, event_type text, payload text, status int DEFAULT 0)`

var markedWithOne = yamlMap{"column": "status", "value": 1}

func TestAStatusWithOtherValuesNeedsPublished(t *testing.T) {
	t.Parallel()
	c := newMarkingScenario(t, scheduledOutbox+`; INSERT INTO outbox (payload, status)
		VALUES ('scheduled', 1), ('sent', 2), ('skipped', 3)`, nil)
	c.set(yamlMap{"snapshot": yamlMap{"mode": "initial"}})
	for _, after := range []string{"keep", "mark"} {
		c.setAfter(yamlMap{"topic": c.eventTopic(), "after": after})
		c.startRefused(`(values found: "1", "2", "3")`)
	}
	c.setAfter(yamlMap{
		"topic": c.eventTopic(), "after": "mark", "published": yamlMap{"column": "status", "value": 2, "also": []int{3}},
	})
	c.catchUp()
	if got := c.payloads(c.eventTopic()); got != "scheduled" {
		t.Errorf("events %q, want only the scheduled one", got)
	}
	if got := c.pg.Value("SELECT string_agg(status::text, ' ' ORDER BY id) FROM outbox"); got != "2 2 3" {
		t.Errorf("the marks are %s, want 2 2 3", got)
	}
	c.expectVerifyCode(0, "public.outbox")
}

func TestOnlyTheFirstStartWithAnOutboxRefusesAGuess(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"wal", "polling"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			c := newMarkingScenario(t, scheduledOutbox+"; ALTER TABLE outbox ADD stream_id text", nil)
			use := func(entry yamlMap) {
				entry["topic"], entry["after"] = c.eventTopic(), "mark"
				if c.setAfter(entry); mode == "polling" {
					c.setPolling(entry)
				}
			}
			use(yamlMap{"key": "{id}"})
			c.startRefused("published: {column: status, value: VALUE}")
			use(yamlMap{"published": markedWithOne})
			c.startRefused("columns: {partition_key: ")
			use(yamlMap{"key": "{id}", "published": markedWithOne})
			c.catchUp()
			use(yamlMap{})
			c.pg.Exec("INSERT INTO outbox (payload, status) VALUES ('failed', 2)")
			c.catchUp()
			if log := c.proc.Stderr(); !strings.Contains(log, "cannot tell which rows") {
				t.Errorf("no warning: %s", log)
			}
			if got := c.payloads(c.eventTopic()); got != "failed" {
				t.Errorf("events %q, want the new one", got)
			}
		})
	}
}

func TestAPatternFollowsItsTenants(t *testing.T) {
	t.Parallel()
	tenant := func(name string) string {
		return fmt.Sprintf(`CREATE SCHEMA %[1]s; CREATE TABLE %[1]s.outbox (id serial PRIMARY KEY, payload text, done bool);
			INSERT INTO %[1]s.outbox (payload, done) VALUES ('old', true), ('pending', false);`, name)
	}
	for _, mode := range []string{"wal", "polling"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			c := newScenario(t)
			c.pg.Exec(tenant("tenant_a"))
			entry := yamlMap{
				"table": "tenant_*.outbox", "topic": "{prefix}.events.{schema}", "after": "mark",
				"published": yamlMap{"column": "done"},
			}
			if c.set(yamlMap{"snapshot": yamlMap{"mode": "initial"}}).setAfter(entry); mode == "polling" {
				c.setPolling(entry)
			}
			c.launch()
			expect := func(name string) {
				t.Helper()
				topic := c.name + ".events." + name
				c.kafka.WaitCommitted(t, topic, 1)
				c.pg.Exec("INSERT INTO " + name + ".outbox (payload) VALUES ('new')")
				c.pg.WaitValue("3", "SELECT count(*) FROM "+name+".outbox WHERE done")
				if got := c.payloads(topic); got != "new pending" {
					t.Errorf("%s has the events %q", topic, got)
				}
			}
			expect("tenant_a")
			c.pg.Exec(tenant("tenant_b"))
			expect("tenant_b")
			c.pg.Exec("DROP SCHEMA tenant_a CASCADE;" + tenant("tenant_c"))
			expect("tenant_c")
			c.pg.Exec(tenant("tenant_d"))
			expect("tenant_d")
			c.pg.Exec("ALTER SCHEMA tenant_d RENAME TO retired;" + tenant("tenant_e"))
			expect("tenant_e")
			if mode == "wal" {
				wantLine(t, c.proc.WaitLog(harness.DefaultTimeout, hasCode(problem.Setup), mentions("retired.outbox")),
					harness.Text("tenant_d.outbox was renamed to retired.outbox"))
			}
			c.stop()
			if mode == "wal" {
				c.catchUp()
				c.expectVerifyCode(0, "tenant_b.outbox")
			}
			c.clean(0, []string{"--older-than", "0s"}, "tenant_b.outbox: 3 rows deleted", "tenant_c.outbox: 3 rows deleted")
		})
	}
}

func TestEventsBeyondTheTopicLimitAreDeadLetters(t *testing.T) {
	t.Parallel()
	c := newMarkingScenario(t, outboxSchema, nil)
	c.allowDeadEvents()
	c.setAfter(yamlMap{"topic": "{prefix}.{aggregate_id}"}).set(yamlMap{"topics": yamlMap{"max-outbox-topics": 2}})
	c.catchUp()
	c.pg.Exec(c.insertEvent("a", 1) + c.insertEvent("b", 1))
	c.catchUp()
	c.pg.Exec(c.insertEvent("c", 1) + c.insertEvent("a", 2))
	c.catchUp() // the count comes from the checkpoint
	if got := c.payloads(c.name + ".a"); got != `{"n": 1} {"n": 2}` {
		t.Errorf("a topic within the limit has %s", got)
	}
	if got := c.payloads(c.name + ".dead-letter"); strings.Count(got, "topic "+c.name+".c does not exist, and events") != 1 {
		t.Errorf("dead letters: %s", got)
	}
}

// The slot is rewound to before the rows, as if the connector had been killed before it confirmed them.
func TestAPlainTableThatBecomesAnOutboxSendsEachEventOnce(t *testing.T) {
	t.Parallel()
	for after, returned := range map[string][]int{"mark": {1, 2, 3, 4, 5}, "keep": {1, 2, 3, 5}} {
		t.Run(after, func(t *testing.T) {
			t.Parallel()
			c := newScenario(t)
			c.allowDeadEvents()
			c.pg.Exec(outboxSchema)
			run := func(outbox bool, seq int) {
				t.Helper()
				if delete(c.config, "outbox"); outbox {
					c.setAfter(yamlMap{"after": after})
				}
				c.insertEvents(seq, seq)
				c.catchUp()
			}
			c.set(yamlMap{"snapshot": yamlMap{"mode": "initial"}})
			run(false, 1)
			slot := c.pg.Value("SELECT slot_name FROM pg_replication_slots WHERE database = current_database() AND slot_name NOT LIKE '%anchor'")
			c.pg.Exec("SELECT pg_copy_logical_replication_slot('" + slot + "', '" + slot + "_old')")
			run(false, 2)
			c.pg.WaitValue("f", "SELECT active FROM pg_replication_slots WHERE slot_name = '"+slot+"'")
			c.pg.Exec("SELECT pg_drop_replication_slot('" + slot + "')")
			c.pg.Exec("SELECT pg_copy_logical_replication_slot('" + slot + "_old', '" + slot + "')")
			c.pg.Exec("SELECT pg_drop_replication_slot('" + slot + "_old')")
			run(true, 3)
			if got := slices.Sorted(slices.Values(c.sequence())); !slices.Equal(got, []int{1, 2, 3}) {
				t.Fatalf("events %v, want 1, 2 and 3", got)
			}
			c.set(yamlMap{"source": yamlMap{"tables": []string{"public.outbox"}}})
			run(false, 4)
			run(true, 5)
			if got := slices.Sorted(slices.Values(c.sequence())); !slices.Equal(got, returned) {
				t.Errorf("after a time without its entry: events %v, want %v", got, returned)
			}
			if warned := strings.Contains(c.proc.Stderr(), "may be missing"); warned != (after == "keep") {
				t.Errorf("warning about missing events: %t: %s", warned, c.proc.Stderr())
			}
		})
	}
}

func TestACompactedEventTopicCausesAWarningIfEventsDoNotWait(t *testing.T) {
	t.Parallel()
	c := newMarkingScenario(t, outboxSchema, nil)
	c.set(yamlMap{"admin": yamlMap{"listen": "127.0.0.1:0"}, "dead-letter": yamlMap{"events": "on-error"}})
	c.kafka.CreateTopic(t, c.eventTopic(), 1)
	c.alterTopic(c.eventTopic(), "cleanup.policy", "compact")
	if _, out, stderr := c.command("check"); !strings.Contains(out, "topic "+c.eventTopic()+" is compacted") {
		t.Errorf("check does not warn: %s%s", out, stderr)
	}
	c.start()
	c.insertEvents(1, 1)
	c.kafka.WaitCommitted(t, c.eventTopic(), 1)
	if _, status := c.proc.Admin().Get("/status"); !strings.Contains(status, "are compacted ("+c.eventTopic()) {
		t.Errorf("the status does not warn: %s", status)
	}
}
