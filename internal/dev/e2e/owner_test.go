package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// secondConnector is another connector on the same database and Kafka.
func (c *scenario) secondConnector() *scenario {
	c.t.Helper()
	two := newScenarioOn(c.t, c.pg, c.kafka)
	two.name = c.name + "_two"
	return two.set(yamlMap{"name": two.name})
}

// Two connectors that managed one publication would take each other's table out of it.
func TestAManagedPublicationHasOneConnector(t *testing.T) {
	t.Parallel()
	one := newScenario(t).set(yamlMap{"source": yamlMap{"publication": "cdc", "tables": []string{"public.a"}}})
	one.streamOnly(repairAddsRecords)
	two := one.secondConnector().set(yamlMap{"source": yamlMap{"publication": "cdc", "tables": []string{"public.b"}}})
	one.pg.Exec("CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY)")
	one.start()
	published := func() string {
		return one.pg.Value("SELECT string_agg(tablename, ',' ORDER BY tablename) FROM pg_publication_tables WHERE pubname = 'cdc'")
	}
	says := two.startRefused(fmt.Sprintf(`publication "cdc" is managed by connector %q`, one.name))
	if strings.Contains(says, "COMMENT ON") || strings.Contains(says, "DROP") || published() != "a" {
		t.Errorf("the refusal takes the publication away (published: %s): %s", published(), says)
	}
	existing := yamlMap{"source": yamlMap{"publication-mode": "existing"}}
	two.set(existing)
	if says := two.startRefused(fmt.Sprintf("publication cdc, which connector %q manages", one.name)); strings.Contains(says, "ADD TABLE") {
		t.Errorf("the refusal says to add a table that would be removed again: %s", says)
	}

	// The remedy in the error: both read it unchanged.
	one.stop()
	one.set(existing)
	one.start()
	one.pg.Exec(regexp.MustCompile(`ALTER PUBLICATION "cdc" ADD TABLE "public"\."b"`).FindString(two.startRefused("not published")))
	two.start()
	for id := range 20 {
		one.pg.Exec("INSERT INTO a VALUES ($1)", id)
		one.pg.Exec("INSERT INTO b VALUES ($1)", id)
	}
	one.waitDelivered()
	two.waitDelivered()
	for topic, c := range map[string]*scenario{one.name + ".public.a": one, two.name + ".public.b": two} {
		if n := len(c.kafka.Committed(t, topic)); n != 20 {
			t.Errorf("%s has %d records, want 20", topic, n)
		}
	}
	two.stop()
	one.stop()
}

func TestAForeignPublicationIsNotTakenOver(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.pg.Exec("CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY)")
	c.pg.Exec("CREATE PUBLICATION walrelay_" + c.name + " FOR TABLE a")
	says := c.startRefused("no record that connector")
	if got := c.pg.Value("SELECT string_agg(tablename, ',') FROM pg_publication_tables"); got != "a" {
		t.Errorf("published %s, want a", got)
	}
	hand, _, _ := strings.Cut(says[strings.Index(says, "COMMENT ON"):], "\n")
	c.pg.Exec(strings.TrimSpace(hand))
	c.start()
	c.pg.Exec("INSERT INTO b VALUES (1)")
	c.kafka.WaitCommitted(t, c.name+".public.b", 1)
	c.stop()
}

// Releases without owners left publications without a comment. The checkpoint identifies their owner.
func TestPublicationsOfAnEarlierReleaseGetTheirOwner(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.pg.Exec("CREATE TABLE a (id int PRIMARY KEY)")
	c.start()
	c.stop()
	pub := "walrelay_" + c.name
	c.pg.Exec("COMMENT ON PUBLICATION " + pub + " IS NULL; COMMENT ON PUBLICATION " + pub + "_insert IS 'keep out'")
	c.start()
	const owned = "SELECT count(*) FROM pg_publication WHERE obj_description(oid) LIKE '%managed by walrelay connector \"' || $1 || '\"%'"
	harness.WaitFor(t, "the owner to be recorded", harness.DefaultTimeout, func() (bool, error) { return c.pg.Value(owned, c.name) == "2", nil })
	c.expectNoWarnings()
	// Taking it over while it is in use stops the connector, which would otherwise lose its tables.
	c.pg.Exec("COMMENT ON PUBLICATION " + pub + ` IS 'managed by walrelay connector "thief", slot "none"'`)
	if code := c.proc.Wait(harness.DefaultTimeout); code != 4 {
		t.Errorf("exit code %d, want 4", code)
	}
}

// slots returns the database's slots with their positions.
func (c *scenario) slots() string {
	c.t.Helper()
	return c.pg.Value(`SELECT coalesce(string_agg(concat_ws(' ', slot_name, plugin, confirmed_flush_lsn), ', ' ORDER BY slot_name), '')
		FROM pg_replication_slots WHERE database = current_database()`)
}

// Every suggested remedy is run with the file unchanged. The slot that the file names by mistake does not move.
//
//test:extended
func TestNoAdviceHarmsTheOwnerOfASlot(t *testing.T) {
	t.Parallel()
	shop := newScenario(t)
	shop.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	shop.start()
	shop.pg.Exec("INSERT INTO t VALUES (1)")
	shop.waitDelivered()
	shop.stop()
	shop.pg.Exec("SELECT pg_create_logical_replication_slot($1, 'test_decoding')", "theirs_"+shop.name)
	t.Cleanup(func() { shop.pg.Exec("SELECT pg_drop_replication_slot($1)", "theirs_"+shop.name) })
	before, publications := shop.slots(), shop.pg.Value("SELECT string_agg(pubname, ',' ORDER BY pubname) FROM pg_publication")

	elsewhere := harness.Postgres(t)
	elsewhere.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	slot := "walrelay_" + shop.name
	for what, overlay := range map[string]yamlMap{
		"a slot of another database":                       {"dsn": elsewhere.DSN(), "slot": slot},
		"a slot of another plugin":                         {"slot": "theirs_" + shop.name},
		"a slot of another connector":                      {"slot": slot},
		"another connector's anchor":                       {"slot": slot + "_anchor"},
		"slot and publication of another connector":        {"slot": slot, "publication": slot},
		"a slot of another connector, existing":            {"slot": slot, "publication": slot, "publication-mode": "existing"},
		"a slot of another database, with its publication": {"dsn": elsewhere.DSN(), "slot": slot, "publication": slot},
	} {
		if elsewhere.Server != shop.pg.Server && overlay["dsn"] != nil {
			t.Fatal("the two databases have a server each")
		}
		second := shop.secondConnector().set(yamlMap{"source": overlay})
		says := second.startRefused("source.slot")
		for _, harm := range []string{"DROP", "pg_drop", "slot drop", "reset", "checkpoint set"} {
			if strings.Contains(says, harm) {
				t.Errorf("%s: the refusal advises %q: %s", what, harm, says)
			}
		}
		for _, command := range [][]string{{"slot", "drop", "--yes"}, {"reset", "--yes"},
			{"recover", "--yes", "--accept-source"}, {"checkpoint", "set", "--yes", "--lsn", shop.walEnd().String()}} {
			if code, _, stderr := second.command(command...); code != 4 || !strings.Contains(stderr, "source.slot") {
				t.Errorf("%s: %v: exit code %d, %s", what, command, code, stderr)
			}
		}
	}
	if after := shop.slots(); after != before {
		t.Errorf("the slots were %s, and are %s", before, after)
	}
	if after := shop.pg.Value("SELECT string_agg(pubname, ',' ORDER BY pubname) FROM pg_publication"); after != publications {
		t.Errorf("the publications were %s, and are %s", publications, after)
	}
	shop.start()
	shop.pg.Exec("INSERT INTO t VALUES (2)")
	shop.wantKeys(1, 2)
	shop.stop()
}

// A connector with an existing publication and no anchor slot leaves no record in PostgreSQL.
func TestACopiedFileHarmsNoOtherConnector(t *testing.T) {
	t.Parallel()
	manager := newScenario(t)
	manager.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	manager.catchUp()
	existing := func() yamlMap {
		return yamlMap{"source": yamlMap{"publication": "walrelay_" + manager.name, "publication-mode": "existing"}}
	}
	slot := "custom_" + manager.name
	shop := manager.secondConnector().set(existing()).set(yamlMap{
		"source": yamlMap{"slot": slot}, "replay": yamlMap{"retain-wal": 0}, "topics": yamlMap{"partitions": 1},
	})
	shop.start()
	shop.pg.Exec("INSERT INTO t VALUES (1)")
	shop.waitDelivered()
	shop.stop()
	if !strings.Contains(shop.proc.Stderr(), "which may change or drop it") {
		t.Error("no warning that another connector manages the publication")
	}
	shop.pg.Exec("SELECT pg_create_logical_replication_slot($1, 'pgoutput')", "theirs_"+shop.name)
	shop.pg.Exec("INSERT INTO t VALUES (2)")

	elsewhere := yamlMap{"dsn": harness.Postgres(t).DSN(), "slot": "other_" + shop.name}
	for want, copied := range map[string]*scenario{
		"correct kafka.checkpoint-topic or name": shop.secondConnector().set(yamlMap{"kafka": yamlMap{"checkpoint-topic": "_walrelay." + shop.name}}),
		"is not a checkpoint topic":              shop.secondConnector().set(yamlMap{"kafka": yamlMap{"checkpoint-topic": shop.name + ".public.t"}}),
		"which still exists":                     shop.secondConnector().set(yamlMap{"name": shop.name, "source": elsewhere}),
		"or its anchor, belongs to connector":    shop.secondConnector().set(existing()).set(yamlMap{"source": yamlMap{"slot": slot}}),
		"correct source.slot":                    shop.secondConnector().set(yamlMap{"source": yamlMap{"slot": "theirs_" + shop.name}}),
	} {
		if says := copied.startRefused(want); regexp.MustCompile(`reset|slot drop|checkpoint set|--alter`).MatchString(says) {
			t.Errorf("harmful advice: %s", says)
		}
		if code, _, stderr := copied.command("reset", "--yes"); code != 4 || !strings.Contains(stderr, want) {
			t.Errorf("reset: exit code %d, want 4 and %q: %s", code, want, stderr)
		}
		if want == "correct source.slot" {
			continue // checkpoint set may take over the slot of another program
		}
		if code, _, stderr := copied.command("checkpoint", "set", "--yes", "--lsn", shop.walEnd().String()); code != 4 {
			t.Errorf("%s: checkpoint set: exit code %d, %s", want, code, stderr)
		}
	}

	manager.set(yamlMap{"snapshot": yamlMap{"mode": "initial"}, "outbox": []yamlMap{{"table": "public.ev"}}})
	code, _, stderr := manager.command("reset", "--yes")
	if code != 0 || !strings.Contains(stderr, shop.name+" streams from it") || !strings.Contains(stderr, "outbox[].snapshot") {
		t.Errorf("reset of the publication's manager: exit code %d, %s", code, stderr)
	}
	shop.pg.Exec("INSERT INTO t VALUES (3)")
	shop.start()
	shop.wantKeys(1, 2, 3)
	shop.stop()
}
