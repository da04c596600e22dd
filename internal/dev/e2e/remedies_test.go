package e2e

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// The connector has the role that check --fix sets up, and another role owns the tables and runs the migrations.
func TestTheRemediesForMigrationsWork(t *testing.T) {
	t.Parallel()
	u, k := startNewUser(t), harness.Kafka(t)
	u.broker = k.Brokers()[0]
	owner := "owner_" + u.pg.Name
	names := strings.NewReplacer("OWNER_", owner, "ROLE_", u.role)
	u.pg.Exec(names.Replace(`CREATE ROLE ROLE_ LOGIN PASSWORD 'secret'; CREATE ROLE OWNER_ LOGIN PASSWORD 'secret';
GRANT CREATE ON SCHEMA public TO OWNER_; ALTER TABLE orders OWNER TO OWNER_; ALTER TABLE outbox OWNER TO OWNER_`))
	const (
		run    = "walrelay run -c c.yaml --until-caught-up; "
		tables = `, tables: [public.*, '!public.secret?']`
		outbox = "topics: {partitions: 1}\noutbox:\n- {table: public.outbox, topic: '{prefix}.e'}\n"
		event  = "INSERT INTO outbox VALUES (N, 'order', '1', '{}')"
	)
	u.configure(k.Unique(), tables, "", outbox)
	try := "walrelay check -c c.yaml --migration m.sql --migration-dsn " + strings.Replace(u.dsn, u.role, owner, 1)
	for _, step := range []struct {
		migration string
		tried     string // the problem that check --migration finds, if any
		finding   string // of check, afterwards
		fix       string // the flags of check whose script is applied
		entry     string // is added under outbox
		then      string // runs after the connector has caught up
		topic     string
		records   int
	}{
		{finding: "--new-tables=WAY", fix: "--fix=sql", topic: "public.orders", records: 1},
		{
			migration: "CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (1)", tried: "belongs to role " + owner,
			fix: "--fix=sql", topic: "public.a", records: 1,
		},
		{
			migration: "ALTER TABLE a ENABLE ROW LEVEL SECURITY", tried: "row-level security", finding: "BYPASSRLS",
			fix: "--fix=sql", then: "INSERT INTO a VALUES (2)", topic: "public.a", records: 2,
		},
		{
			migration: "CREATE TABLE all_a (LIKE a INCLUDING ALL) PARTITION BY RANGE (id); " +
				"ALTER TABLE all_a ATTACH PARTITION a DEFAULT", tried: "public.all_a cannot be captured",
			finding: "sent under its own name", then: "INSERT INTO all_a VALUES (3)", topic: "public.a", records: 3,
		},
		{fix: "--fix=sql --new-tables=function", topic: "public.all_a", records: 3},
		{
			migration: `CREATE TABLE "b'$$" (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY);
INSERT INTO b VALUES (1); CREATE TABLE secrets (pin int PRIMARY KEY, code text)`,
			finding: "published through function", then: "UPDATE b SET id = id", topic: "public.b", records: 2,
		},
		{
			migration: "CREATE TABLE keyless (n int); INSERT INTO keyless VALUES (1)", tried: "no primary key",
			then: "UPDATE keyless SET n = 2; DROP TABLE keyless; DELETE FROM b", topic: "public.b", records: 4,
		},
		{
			migration: "CREATE TABLE box (LIKE outbox INCLUDING ALL) PARTITION BY RANGE (id); " +
				"ALTER TABLE box ATTACH PARTITION outbox DEFAULT", tried: "copy the outbox entry",
			then: strings.Replace(event, "(N", "(2", 1), topic: "e", records: 2,
		},
		{
			entry: "- {table: public.box, topic: '{prefix}.e', snapshot: none}\n", fix: "--fix=sql",
			then: strings.Replace(event, "(N", "(3", 1), topic: "e", records: 3,
		},
	} {
		if step.migration != "" {
			u.write("m.sql", step.migration)
			u.sh(min(len(step.tried), 1)*3, try, step.tried)
			u.pg.Exec("SET LOCAL ROLE " + owner + "; " + step.migration)
		}
		if step.entry != "" {
			u.configure(k.Unique(), tables, "", outbox+step.entry)
		}
		u.sh(0, "walrelay check -c c.yaml || test $? = 3", step.finding)
		if step.fix != "" {
			u.pg.Exec(u.sh(3, "walrelay check -c c.yaml "+step.fix))
			if step.entry == "" { // otherwise the old entry is still to be removed
				u.sh(0, "walrelay check -c c.yaml")
			}
		}
		if u.sh(0, run); step.then != "" {
			u.pg.Exec(step.then)
			u.sh(0, run)
		}
		if got := len(k.Committed(t, k.Unique()+"."+step.topic)); got != step.records {
			t.Fatalf("%+v: got %d records", step, got)
		}
	}
	u.configure(k.Unique(), tables, "", strings.Replace(outbox, "public.outbox,", "public.box, snapshot: none,", 1))
	u.pg.Exec(strings.Replace(event, "(N", "(4", 1))
	u.sh(0, run+"walrelay check -c c.yaml")
	if got := len(k.Committed(t, k.Unique()+".e")); got != 4 {
		t.Errorf("got %d events without the old entry, want 4", got)
	}

	_, err := u.pg.TryQuery(names.Replace(`DO $$ BEGIN SET LOCAL ROLE ROLE_;
EXECUTE format('SELECT walrelay_admin.%I(%s, false)', proname, 'secrets'::regclass::oid)
   FROM pg_proc WHERE pronamespace = 'walrelay_admin'::regnamespace; END $$`))
	if err == nil || !strings.Contains(err.Error(), "did not select") {
		t.Errorf("the function accepts an excluded table: %v", err)
	}
	u.pg.WaitValue("0", names.Replace(`SELECT count(*) FROM pg_class WHERE relname = 'secrets'
   AND has_table_privilege('ROLE_', oid, 'SELECT') OR relname = 'b' AND has_table_privilege('ROLE_', oid, 'UPDATE')`))

	u.pg.Exec("ALTER ROLE " + owner + " CREATEROLE")
	u.sh(3, "walrelay check -c c.yaml --fix=sql --new-tables=owner", "cannot be used")
	u.pg.Exec("ALTER ROLE " + owner + " NOCREATEROLE; DROP SCHEMA walrelay_admin CASCADE")
	u.sh(3, "walrelay init --yes --new-tables=owner -o i.yaml --outbox none --name "+k.Unique()+" --dsn '"+u.dsn+
		"' --brokers "+u.broker, "change and drop")
	u.pg.Exec(u.sh(0, "grep '^GRANT \""+owner+"' i.yaml.sql"))
	u.sh(0, "walrelay check -c c.yaml", "published automatically")
}

func TestATableThatIsAttachedToAPublishedParentDoesNotGoSilent(t *testing.T) {
	t.Parallel()
	u, k := startNewUser(t), harness.Kafka(t)
	u.dsn, u.broker = u.pg.DSN(), k.Brokers()[0]
	u.pg.Exec(`CREATE PUBLICATION p FOR ALL TABLES WITH (publish_via_partition_root = true); CREATE SCHEMA other;
CREATE TABLE other.orders (LIKE orders INCLUDING ALL) PARTITION BY RANGE (id);
CREATE TABLE other.box (LIKE outbox INCLUDING ALL) PARTITION BY RANGE (id)`)
	const (
		run    = "walrelay run -c c.yaml --until-caught-up"
		source = ", publication: p, publication-mode: existing, tables: [public.*"
		outbox = "outbox:\n- {table: public.outbox, topic: '{prefix}.e'}\n"
	)
	u.configure(k.Unique(), source+"]", "", outbox)
	u.sh(0, run)
	u.pg.Exec(`ALTER TABLE other.orders ATTACH PARTITION orders DEFAULT; ALTER TABLE other.box ATTACH PARTITION outbox DEFAULT;
INSERT INTO orders VALUES (2, 'b'); INSERT INTO outbox VALUES (2, 'order', '1', '{}')`)
	u.sh(4, run, "copy the outbox entry of public.outbox for other.box")
	outboxes := outbox + "- {table: other.box, topic: '{prefix}.e', snapshot: none}\n"
	u.configure(k.Unique(), source+"]", "", outboxes)
	u.sh(3, "walrelay check -c c.yaml", "other.orders, which is not selected")
	u.configure(k.Unique(), source+", other.orders]", "", outboxes)
	u.sh(0, run+"; walrelay verify -c c.yaml --table other.box --repair")
	for _, topic := range []string{".e", ".other.orders"} {
		if got := len(k.Committed(t, k.Unique()+topic)); got < 2 || topic == ".e" && got != 2 {
			t.Errorf("%s has %d records, want 2", topic, got)
		}
	}
}
