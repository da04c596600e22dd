package e2e

import (
	"net/url"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestAManagedPublicationIsRepaired(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE a (id int PRIMARY KEY, v text); INSERT INTO a VALUES (1, 'x'), (2, 'x');
		CREATE TABLE calm (id int PRIMARY KEY); INSERT INTO calm VALUES (1)`)
	if b.pg.Value("SELECT current_setting('server_version_num')::int / 10000") == "14" {
		t.Skip("row filters, column lists and schemas need PostgreSQL 15")
	}
	alter := "ALTER PUBLICATION " + b.slot()
	repaired := func() {
		b.pg.WaitValue("0", `SELECT count(*) + (SELECT count(*) FROM pg_publication_namespace)
			FROM pg_publication_rel WHERE prqual IS NOT NULL OR prattrs IS NOT NULL`)
	}
	p := b.stream()
	b.pg.Exec(alter + " SET TABLE calm, a WHERE (id < 2);" + alter + " ADD TABLES IN SCHEMA public")
	b.pg.Exec("INSERT INTO a VALUES (3, 'y')")
	repaired()
	b.expectVerified(p)
	b.stop(p)

	b.pg.Exec(alter + " SET TABLE calm, a (id);" + alter + "_insert ADD TABLE a (id); INSERT INTO a VALUES (4, 'z')")
	p = b.stream()
	repaired()
	b.waitReread(p, "public.a", 1)
	b.wantOps(b.log(), "calm", 1, 1, "r")
}

func TestADroppedInsertPublicationIsReplaced(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE calm (id serial PRIMARY KEY); INSERT INTO calm DEFAULT VALUES;
		CREATE TABLE ev (id bigserial PRIMARY KEY, event_type text, payload jsonb, published_at timestamptz)`)
	b.set("outbox", []map[string]any{{"table": "public.ev", "topic": b.topic("ev"), "after": "mark"}})
	const write = "INSERT INTO ev (event_type, payload) VALUES ('e', '{}'); INSERT INTO calm DEFAULT VALUES"
	drop := func() {
		b.pg.Exec(write)
		b.pg.Exec("DROP PUBLICATION " + b.slot() + "_insert;" + write)
		b.pg.Exec(write)
	}
	complete := func(p *harness.Proc) {
		b.pg.WaitValue("0", "SELECT count(*) FROM ev WHERE published_at IS NULL")
		b.expectVerified(p)
		if said := b.loggedValues(p, membersEvents, "public.ev", "from"); len(said) > 0 {
			t.Errorf("sent events were reported as missing: %q", said)
		}
	}
	p := b.stream()
	drop()
	complete(p)
	b.stop(p)
	drop()
	complete(b.stream())
	b.wantOps(b.log(), "calm", 2, 7, "c")
}

func TestAPublicationOfAnotherRoleStopsNothing(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.streamOnly(repairAddsRecords)
	role, publication := "role_"+c.name, "walrelay_"+c.name
	c.pg.Exec("CREATE ROLE " + role + " LOGIN REPLICATION PASSWORD 'secret';" +
		"GRANT CREATE ON DATABASE " + c.pg.Value("SELECT quote_ident(current_database())") + " TO " + role)
	create := func(table string) {
		c.pg.Exec("CREATE TABLE " + table + " (id int PRIMARY KEY); ALTER TABLE " + table + " OWNER TO " + role)
	}
	dsn, err := url.Parse(c.pg.DSN())
	if err != nil {
		t.Fatal(err)
	}
	dsn.User = url.UserPassword(role, "secret")
	create("t")
	c.set(yamlMap{"source": yamlMap{"dsn": dsn.String()}}).catchUp()

	create("later")
	c.pg.Exec("ALTER PUBLICATION " + publication + " OWNER TO CURRENT_USER; INSERT INTO t VALUES (1);" +
		"ALTER PUBLICATION " + publication + "_insert OWNER TO CURRENT_USER;" +
		"ALTER PUBLICATION " + publication + "_insert ADD TABLE t")
	c.start()
	c.wantKeys(1)
	if !strings.Contains(c.proc.Stderr(), "which another role owns") {
		t.Error("the new table is not set aside")
	}
	c.pg.Exec("ALTER PUBLICATION " + publication + " OWNER TO " + role + ";" +
		"ALTER PUBLICATION " + publication + "_insert OWNER TO " + role)
	c.pg.WaitValue("later,t", "SELECT string_agg(tablename, ',' ORDER BY tablename) FROM pg_publication_tables")
	c.stop()
}

func TestAMistakeInTheFileIsNamedByItsKey(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.catchUp()
	c.set(yamlMap{"source": yamlMap{"publication": "fresh"}})
	if says := c.startRefused("set source.publication back"); strings.Contains(says, "reset") {
		t.Errorf("the refusal advises a reset: %s", says)
	}
	dsn, err := url.Parse(c.pg.DSN())
	if err != nil {
		t.Fatal(err)
	}
	dsn.Path = "/missing"
	c.set(yamlMap{"source": yamlMap{"primary-dsn": dsn.String()}})
	if code, _, stderr := c.command("run"); code != 1 || !strings.Contains(stderr, "in source.primary-dsn") {
		t.Errorf("exit code %d, want 1: %s", code, stderr)
	}
}

// Without marks, the events after the drop cannot be identified. Those before it are still in the stream.
func TestEventsBeforeADroppedInsertPublicationAreSent(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	topic := c.name + ".ev"
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE ev (id serial PRIMARY KEY, event_type text, payload jsonb)")
	c.set(yamlMap{"outbox": []yamlMap{{"table": "public.ev", "topic": topic}}}).catchUp()
	const event = "INSERT INTO ev (event_type, payload) VALUES ('e', '{}');"
	c.pg.Exec(event)
	c.pg.Exec("DROP PUBLICATION walrelay_" + c.name + "_insert")
	c.pg.Exec(event + "INSERT INTO t VALUES (1)")
	c.start().WaitLog(snapshotTimeout, harness.Field("message", membersEvents))
	c.pg.Exec(event)
	c.wantKeys(1)
	if n := len(c.kafka.WaitCommitted(t, topic, 2)); n != 2 {
		t.Errorf("%d events, want the first and the last", n)
	}
	c.stop()
}
