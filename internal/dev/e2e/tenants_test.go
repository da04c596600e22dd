package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
)

// inSchema replaces each @ in a script with a tenant's schema.
func inSchema(schema, script string) string { return strings.ReplaceAll(script, "@", schema) }

func TestATenantThatReplaysItsMigrationsStopsNoOther(t *testing.T) {
	t.Parallel()
	const (
		first   = "CREATE SCHEMA @; CREATE TABLE @.outbox (id serial PRIMARY KEY, aggregate_type text, payload text);"
		addMark = "ALTER TABLE @.outbox ADD published_at timestamptz;"
		addKey  = "ALTER TABLE @.outbox ADD aggregate_id text;"
		event   = "INSERT INTO @.outbox (aggregate_type, aggregate_id, payload) VALUES ('good', '@', 'x');"
	)
	eachEventSource(t, "stream polling", func(s *eventShop) {
		s.SQL(inSchema("t_1", first+addMark+addKey))
		s.config = strings.Replace(s.config, "outbox: [",
			"outbox: [{table: 't_*.outbox', after: mark, topic: '{prefix}.{aggregate_type}'}, ", 1)
		if s.source == "polling" {
			s.SQL("ALTER DEFAULT PRIVILEGES GRANT USAGE ON SCHEMAS TO " + s.Role +
				"; ALTER DEFAULT PRIVILEGES GRANT SELECT, UPDATE ON TABLES TO " + s.Role)
			s.SetUp(s.config)
		} else {
			s.withTables("[]")
		}
		s.start()
		s.SQL(inSchema("t_1", event))
		s.has("good", "t_1")

		s.SQL(inSchema("t_2", first))
		s.shows("the new outbox t_2.outbox is empty", true)
		if s.source == "stream" {
			s.command(0, "check", "the new outbox t_2.outbox is empty")
		}
		s.running.Kill()
		s.start()
		s.SQL(inSchema("t_1", event))
		s.has("good", "t_1 t_1")
		if s.source == "stream" { // the entry fits now, but a mapping of this form would key the events by their ids
			s.SQL(inSchema("t_2", addMark))
			s.shows(`lacks column \"aggregate_id\"`, true)
			s.SQL(inSchema("t_2", addKey+event))
		} else {
			s.SQL("BEGIN;" + inSchema("t_2", addKey+addMark+event) + "COMMIT")
		}
		s.has("good", "t_1 t_1 t_2")
		s.SQL("BEGIN;" + inSchema("t_3", first+addKey+event+addMark) + "COMMIT")
		s.PG.WaitValue("2", "SELECT count(published_at) FROM (SELECT published_at FROM t_2.outbox UNION ALL "+
			"SELECT published_at FROM t_3.outbox) marks")
		s.has("good", "t_1 t_1 t_2 t_3")
		s.shows("is empty and not ready", false)
	})
}

func TestTheEventOfAnUnfinishedOutboxIsSentAlthoughItsRowIsGone(t *testing.T) {
	t.Parallel()
	const first = "CREATE SCHEMA @; CREATE TABLE @.outbox (id int PRIMARY KEY, aggregate_type text, payload text);"
	eachEventSource(t, "stream", func(s *eventShop) {
		s.SQL(inSchema("t_1", first+"ALTER TABLE @.outbox ADD note text"))
		s.config = strings.Replace(s.config, "outbox: [",
			"outbox: [{table: 't_*.outbox', snapshot: none, topic: '{prefix}.{aggregate_type}'}, ", 1)
		s.SetUp(s.config)
		s.command(0, "check", "reads no existing rows")
		s.withTables("[]")
		s.start()
		s.SQL("INSERT INTO t_1.outbox VALUES (1, 'good', 'x')")
		s.has("good", "1")
		s.SQL(inSchema("t_2", first))
		s.shows("the new outbox t_2.outbox is empty", true)
		s.shows("reads no existing rows", false)
		s.SQL("BEGIN; INSERT INTO t_2.outbox VALUES (2, 'good', 'x'); TRUNCATE t_2.outbox; COMMIT")
		s.has("good", "1 2")
	})
}

func TestTheStatusNamesATwinWithoutAnEntryAndOutboxesWhoseIDsCollide(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream", func(s *eventShop) {
		s.start()
		s.SQL(`CREATE SCHEMA acme; CREATE TABLE acme.outbox (LIKE outbox INCLUDING ALL);
			CREATE SCHEMA mail; CREATE TABLE mail.outbox (id int, recipient text)`)
		s.shows("acme.outbox looks like the outbox public.outbox", true)
		s.shows("mail.outbox", false)
		s.SQL("DROP TABLE mail.outbox")
		restartWith := func(old, text string) {
			s.running.Kill()
			s.config = strings.Replace(s.config, old, text, 1)
			s.SetUp(s.config)
			s.start()
			waitStreaming(s.running)
		}
		restartWith("public.outbox", "'*.outbox'")
		s.shows("outbox-ids-collide", true)
		s.shows("outbox-twin-without-entry", false)
		restartWith("{aggregate_type}", "{aggregate_type}.{schema}")
		s.shows("outbox-ids-collide", false)
	})
}

func TestTheFileOfInitCoversTheNextTenantAndTheKeysOfPartitions(t *testing.T) {
	t.Parallel()
	const tenant = `CREATE SCHEMA @;
CREATE TABLE @.users (id int PRIMARY KEY, name text);
ALTER TABLE @.users ADD password text; INSERT INTO @.users VALUES (1, 'name-@', 'hunter2');
CREATE TABLE @.visits (id int NOT NULL, day int NOT NULL) PARTITION BY RANGE (day);
CREATE TABLE @.visits_1 PARTITION OF @.visits (PRIMARY KEY (id)) DEFAULT; INSERT INTO @.visits VALUES (7, 1);
CREATE TABLE @.box_outbox (id serial, type text, payload json, published_at timestamptz,
  created_at timestamptz NOT NULL DEFAULT now()) PARTITION BY RANGE (created_at);
CREATE TABLE @.box_1 PARTITION OF @.box_outbox (PRIMARY KEY (id)) DEFAULT;
CREATE TABLE @.box_2 PARTITION OF @.box_outbox (PRIMARY KEY (id)) FOR VALUES FROM (MINVALUE) TO ('2020-01-14');
INSERT INTO @.box_outbox (payload, published_at) VALUES ('1', now());
INSERT INTO @.box_outbox (payload, created_at) SELECT '2', date '2020-01-01' + n FROM generate_series(1, 25) n;`
	u, name, records, fix := startWithScript(t)
	u.pg.Exec("DROP TABLE outbox;" + inSchema("t_1", tenant) + inSchema("t_2", tenant))
	u.sh(3, u.initCommand("--for tables --tables 't_*.*'"))
	u.sh(0, "cat c.yaml", `"!t_*.box_outbox"`)
	u.sh(3, u.initCommand("--tables 't_*.*' --name "+name), "its topic ends in .{schema}")
	u.sh(0, "cat c.yaml", `table: "t_*.box_outbox"`, `"t_*.users": {include: [`, `exclude: [password]}`, `"t_*.visits": ["id"]`)
	u.write("c.yaml", strings.Replace(u.sh(0, "cat c.yaml"), "\ntopics:\n", "\nsnapshot:\n  chunk-rows: 10\ntopics:\n", 1))
	fix()
	u.catchUpWithoutAdmin()
	u.pg.Exec(inSchema("t_3", tenant))
	fix()
	u.sh(0, "walrelay run -c c.yaml --until-caught-up")
	u.sh(0, "walrelay verify -c c.yaml --table t_3.box_outbox --table t_3.visits")
	for _, schema := range []string{"t_1", "t_3"} {
		if got := records("events." + schema); got != 25 {
			t.Errorf("%s has %d events, want the pending ones", schema, got)
		}
		u.sh(0, fmt.Sprintf("walrelay tail -c c.yaml %s.visits", schema), `{"id":7}`)
		if strings.Contains(u.sh(0, fmt.Sprintf("walrelay tail -c c.yaml %s.users", schema), "name-"+schema), "hunter2") {
			t.Errorf("the password of %s was sent", schema)
		}
	}
}

func TestATableThatAnEditSelectsSendsNoSecretThatInitWouldHide(t *testing.T) {
	t.Parallel()
	u, name, records, fix := startWithScript(t)
	u.pg.Exec(`CREATE SCHEMA late; CREATE TABLE late.auth_token (key text PRIMARY KEY);
CREATE TABLE late.api_keys (id int PRIMARY KEY, value text); CREATE TABLE late.settings (LIKE late.api_keys INCLUDING ALL);
CREATE TABLE late.devices (id int PRIMARY KEY, login text REFERENCES late.auth_token);
INSERT INTO late.auth_token VALUES ('hunter2'); INSERT INTO late.api_keys VALUES (1, 'hunter2');
INSERT INTO late.devices VALUES (1, 'hunter2'); INSERT INTO late.settings VALUES (1, 'blue')`)
	u.sh(3, u.initCommand("--for tables --name "+name))
	fix()
	u.catchUpWithoutAdmin()
	u.write("c.yaml", strings.Replace(u.sh(0, "cat c.yaml"), `["public.*"`, `["public.*", "late.*"`, 1))
	fix()
	u.sh(3, "walrelay check -c c.yaml", "key column late.auth_token.key looks like a secret", "late.devices.login")
	u.write("c.yaml", strings.Replace(u.sh(0, "cat c.yaml"), "  tables:",
		"  columns: {late.auth_token: {mask: {key: sha256}}}\n  tables:", 1))
	fix()
	for range 2 { // the second run finds the tables captured
		u.sh(0, "walrelay run -c c.yaml --until-caught-up")
		u.pg.Exec("UPDATE late.api_keys SET value = value; UPDATE late.devices SET login = login")
	}
	u.sh(0, "walrelay tail -c c.yaml late.settings", "blue")
	for table, want := range map[string]int{"late.auth_token": 1, "late.api_keys": 2, "late.devices": 2} {
		if got := records(table); got != want || strings.Contains(u.sh(0, "walrelay tail -c c.yaml "+table), "hunter2") {
			t.Errorf("%s has %d records, want %d without the secret", table, got, want)
		}
	}
}

func TestEqualKeysInTwoPartitionsOfAnOutboxAreTwoEvents(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "backlog", func(s *eventShop) {
		s.SQL(`CREATE TABLE box (id int NOT NULL, shop int NOT NULL, aggregate_type text, payload text, published_at timestamptz)
			  PARTITION BY LIST (shop);
			CREATE TABLE box_1 PARTITION OF box (PRIMARY KEY (id)) FOR VALUES IN (1);
			CREATE TABLE box_2 PARTITION OF box (PRIMARY KEY (id)) FOR VALUES IN (2);
			INSERT INTO box SELECT id, shop, 'good', 'x' FROM generate_series(1, 3) id, generate_series(1, 2) shop`)
		s.config = strings.Replace(s.config, "outbox: [",
			"snapshot: {chunk-rows: 3}\noutbox: [{table: public.box, after: mark, topic: '{prefix}.{aggregate_type}'}, ", 1)
		s.SetUp(s.config)
		s.command(0, "run --until-caught-up")
		s.has("good", "1 1 2 2 3 3")
		s.PG.WaitValue("6", "SELECT count(published_at) FROM box")
	})
}

func TestAnUnfinishedOutboxDoesNotRestartAPoller(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "polling", func(s *eventShop) {
		s.config = strings.Replace(s.config, "outbox: [", "outbox: [{table: 't_*.outbox', after: mark}, ", 1)
		s.SQL("CREATE SCHEMA t_1; CREATE TABLE t_1.outbox (id int PRIMARY KEY); GRANT USAGE ON SCHEMA t_1 TO " + s.Role)
		s.start()
		s.shows("the new outbox t_1.outbox is empty", true)
		for id := 1; id <= 3; id++ {
			s.emit(id, "good")
			s.PG.WaitValue(fmt.Sprint(id), "SELECT count(published_at) FROM outbox")
		}
		if n := strings.Count(s.running.Stderr(), `"message":"`+logmsg.PollingStarted+`"`); n != 1 {
			t.Errorf("got %d sessions, want 1", n)
		}
		s.SQL("DROP TABLE t_1.outbox")
		s.shows("is empty and not ready", false)
	})
}
