package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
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

	u.pg.Exec("SET LOCAL ROLE " + owner + `; CREATE TABLE secretp (id int PRIMARY KEY) PARTITION BY RANGE (id);
CREATE TABLE part PARTITION OF secretp DEFAULT`)
	for _, table := range []string{"secrets", "part"} {
		_, err := u.pg.TryQuery(names.Replace(`DO $$ BEGIN SET LOCAL ROLE ROLE_;
EXECUTE format('SELECT walrelay_admin.%I(%s, false)', proname, '` + table + `'::regclass::oid)
   FROM pg_proc WHERE pronamespace = 'walrelay_admin'::regnamespace AND pronargs = 2; END $$`))
		if err == nil || !strings.Contains(err.Error(), "did not select") {
			t.Errorf("the function accepts %s, which is excluded: %v", table, err)
		}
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

// startWithScript returns a user whose role owns no table, and a function that applies the script of check --fix.
func startWithScript(t *testing.T) (u *newUser, name string, records func(topic string) int, fix func()) {
	u, k := startNewUser(t), harness.Kafka(t)
	u.broker = k.Brokers()[0]
	u.pg.Exec("CREATE ROLE " + u.role + " LOGIN PASSWORD 'secret'")
	records = func(topic string) int { return len(k.Committed(t, k.Unique()+"."+topic)) }
	return u, k.Unique(), records, func() { u.pg.Exec(u.sh(3, "walrelay check -c c.yaml --fix=sql")) }
}

func TestTheScriptPublishesATableWithItsRowFilter(t *testing.T) {
	t.Parallel()
	u, name, records, fix := startWithScript(t)
	if harness.DefaultMajor(t) < 15 {
		u.configure(name, ", rows: {public.orders: 'id > 1'}", "", "")
		u.sh(3, "walrelay check -c c.yaml", "PostgreSQL 15")
		return
	}
	u.pg.Exec("INSERT INTO orders VALUES (2, 'b'), (3, 'c')")
	for i, filter := range []string{"id > 2", "id > 1 -- and 2"} {
		u.configure(name, ", tables: [public.orders], rows: {public.orders: '"+filter+"'}", "", "")
		fix()
		u.sh(0, "walrelay check -c c.yaml; walrelay run -c c.yaml --until-caught-up")
		if got, want := records("public.orders"), 1+i; got != want { // the wider filter adds one row
			t.Errorf("%s: got %d records, want %d", filter, got, want)
		}
	}
}

// Without the guard, the new table waits for the script, and meanwhile the old one leaves the publication.
//
//test:extended
func TestAReplacedOutboxThatWaitsForTheScriptRepeatsNoEventAndReportsTheGap(t *testing.T) {
	t.Parallel()
	const (
		run       = "walrelay run -c c.yaml --until-caught-up"
		replace   = "ALTER TABLE outbox RENAME TO old; CREATE TABLE outbox (LIKE old INCLUDING ALL)"
		partition = replace + " PARTITION BY RANGE (id); ALTER TABLE outbox ATTACH PARTITION old DEFAULT"
		event     = "INSERT INTO outbox VALUES (2, 'order', '1', '{}')"
	)
	for name, c := range map[string]struct {
		snapshot, migration, then, refusal string
		events                             int
	}{
		"partition": {"all", partition, event, "has an earlier outbox table as a partition", 2},
		"copy":      {"pending", replace + "; INSERT INTO outbox TABLE old", event, "was recreated", 1},
		"deleted":   {"pending", replace, event + "; DELETE FROM outbox", "", 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			u, name, records, fix := startWithScript(t)
			configure := func(snapshot string) {
				u.configure(name, ", tables: [public.orders]", "",
					"outbox: [{table: public.outbox, topic: '{prefix}.e', snapshot: "+snapshot+"}]\n"+withoutGuard)
			}
			configure(c.snapshot)
			fix()
			u.sh(0, run)
			u.pg.Exec(c.migration)
			u.pg.Exec(c.then)
			u.sh(0, run+" || true", "set aside")
			fix()
			if c.refusal == "" {
				u.pg.WaitValue("1", "SELECT pg_stat_get_tuples_deleted('outbox'::regclass)")
				u.sh(0, run+" || true", "rows were deleted from it")
				return
			}
			u.sh(4, run, c.refusal, "snapshot: none")
			configure("none")
			u.sh(0, run+" || true", logmsg.OutboxEventsMissed)
			const dismiss = "walrelay dismiss -c c.yaml events-missed --table public.outbox"
			const replay = "walrelay outbox replay -c c.yaml --table public.outbox --where CONDITION --in-place"
			u.sh(0, "walrelay status -c c.yaml || true", replay, dismiss)
			if got := records("e"); got != c.events {
				t.Fatalf("got %d events, want %d", got, c.events)
			} else if got == 1 {
				u.sh(0, strings.Replace(replay, "CONDITION", "'id = 2'", 1)+" --yes")
			}
			u.sh(0, dismiss+" --yes; "+run)
			if got := records("e"); got != 2 {
				t.Errorf("got %d events after the remedy, want 2", got)
			}
		})
	}
}

// A checkpoint of an earlier release has only the number of delivered changes. Here that number is one too high.
func TestTheRemedyForACountedCutSendsTheSkippedEvent(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{
		"batch": yamlMap{"max-records": 2}, "snapshot": yamlMap{"mode": "initial"},
		"outbox": []yamlMap{{"table": "public.outbox", "topic": "{prefix}.e", "after": "delete"}},
	})
	c.pg.Exec("CREATE TABLE outbox (id int PRIMARY KEY, payload jsonb)")
	c.catchUp()
	c.startWithKillAt(2)
	c.pg.Exec("INSERT INTO outbox SELECT n, '{}' FROM generate_series(1, 6) n")
	c.waitKilled()
	c.waitSlotReleased()
	cp, _, err := c.store().Peek(t.Context())
	if err != nil || cp.Position.Cut.IsZero() {
		t.Fatalf("the position is %+v: %v", cp.Position, err)
	}
	cp.Position.Cut.Changes++
	cp.Position.CutAt, cp.CutCounts = checkpoint.Place{}, nil
	c.overwriteCheckpoint(cp)
	c.start()
	c.waitDelivered()
	for i, args := range []string{"status", "verify --table public.outbox --repair", "status"} {
		code, out, log := c.command(strings.Fields(args)...)
		events := len(c.kafka.Committed(t, c.name+".e"))
		if strings.Contains(out, "--table public.outbox --repair") != (i == 0) || events != min(5+i, 6) {
			t.Fatalf("%s: %d events, exit code %d:\n%s%s", args, events, code, out, log)
		}
	}
}

// Each case has its own schema, which @ stands for. The statement is taken from the text that check prints.
func TestPrintedStatementsEndTheirFinding(t *testing.T) {
	t.Parallel()
	u, k := startNewUser(t), harness.Kafka(t)
	u.dsn, u.broker = u.pg.DSN(), k.Brokers()[0]
	const (
		table    = "CREATE TABLE @.t (id int PRIMARY KEY, n int NOT NULL)"
		root     = table + " PARTITION BY RANGE (id); "
		event    = "event_type text, payload jsonb, created_at timestamptz NOT NULL"
		box      = "CREATE TABLE @.t (id int PRIMARY KEY, " + event
		existing = ", publication: @, publication-mode: existing"
		marks    = "outbox: [{table: @.t, after: mark}]"
	)
	statement := regexp.MustCompile(`(?m)ALTER (TABLE|PUBLICATION) "s\d.*?($|; or |, or | and then )`)
	for i, c := range []struct{ sql, source, more, want string }{
		{sql: strings.Replace(table, "TABLE", "UNLOGGED TABLE", 1), want: "SET LOGGED"},
		{sql: root + "CREATE UNLOGGED TABLE @.p PARTITION OF @.t DEFAULT", want: "SET LOGGED"},
		{sql: root + "CREATE TABLE @.p PARTITION OF @.t DEFAULT; ALTER TABLE @.p REPLICA IDENTITY NOTHING", want: "IDENTITY"},
		{sql: table, source: ", keys: {@.t: [n]}", want: "IDENTITY FULL"},
		{sql: table + "; CREATE PUBLICATION @", source: existing, want: "ADD TABLE"},
		{sql: table + "; CREATE PUBLICATION @ FOR TABLE @.t WITH (publish = 'update')", source: existing, want: "publish ="},
		{
			sql:    box + ") PARTITION BY RANGE (id); CREATE TABLE @.p PARTITION OF @.t DEFAULT; CREATE PUBLICATION @ FOR TABLE @.t",
			source: existing, more: "outbox: [{table: @.t}]", want: "publish_via_partition_root",
		},
		{
			sql:  "CREATE TABLE @.t (event_id int, " + event + ", relayed bool) PARTITION BY LIST (relayed)",
			more: "outbox: [{table: @.t}]", want: "ADD PRIMARY KEY",
		},
		{sql: box + ")", more: marks, want: "ADD COLUMN"},
		{sql: box + ")", source: ", mode: polling", more: marks, want: "ADD COLUMN"},
		{
			sql: box + ", published_at timestamptz NOT NULL DEFAULT now())", source: ", mode: polling", more: marks,
			want: "DROP NOT NULL",
		},
	} {
		local := strings.NewReplacer("@", fmt.Sprint("s", i)).Replace
		u.pg.Exec(local("CREATE SCHEMA @; " + c.sql))
		if !strings.Contains(c.source, "polling") {
			c.source += ", tables: [@.t]"
		}
		u.configure(k.Unique(), local(c.source), "", local(c.more))
		m := statement.FindStringSubmatch(u.sh(0, "walrelay check -c c.yaml || test $? = 3"))
		if m == nil || !strings.Contains(m[0], c.want) {
			t.Errorf("case %d: got the statement %q, want one with %q", i, m, c.want)
			continue
		}
		u.pg.Exec(strings.TrimSuffix(m[0], m[2]))
		if left := statement.FindString(u.sh(0, "walrelay check -c c.yaml")); left != "" {
			t.Errorf("case %d: check still advises %s", i, left)
		}
	}
}

// overwriteCheckpoint replaces the checkpoint of a stopped connector.
func (c *scenario) overwriteCheckpoint(cp checkpoint.Checkpoint) {
	c.t.Helper()
	topic := c.checkpointTopic()
	failOn(c.t, c.kafka.Client(c.t).ProduceSync(c.t.Context(),
		&kgo.Record{Topic: topic, Key: []byte(checkpoint.KeyState), Value: checkpoint.EncodeState(nil, &cp)},
		&kgo.Record{
			Topic: topic, Key: []byte(checkpoint.KeyPosition),
			Value: checkpoint.EncodePosition(nil, &cp, checkpoint.StateInSameTxn, nil),
		}).FirstErr())
}
