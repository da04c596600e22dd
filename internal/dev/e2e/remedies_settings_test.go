package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// Each statement is sent as psql -c would send it.
func TestPrintedServerSettingsEndTheirFindings(t *testing.T) {
	t.Parallel()
	u := startNewUser(t, harness.Dedicated(), harness.Setting("wal_level", "replica"),
		harness.Setting("max_replication_slots", "0"), harness.Setting("max_wal_senders", "1"),
		harness.Setting("max_slot_wal_keep_size", "-1"))
	k := harness.Kafka(t)
	u.dsn, u.broker = u.pg.DSN(), k.Brokers()[0]
	u.configure(k.Unique(), "", "", "")
	want := 4
	if harness.DefaultMajor(t) >= 18 {
		u.pg.Exec("ALTER SYSTEM SET idle_replication_slot_timeout = '1d'")
		u.pg.Exec("SELECT pg_reload_conf()")
		u.pg.WaitValue("1d", "SHOW idle_replication_slot_timeout")
		want++
	}
	if harness.DefaultMajor(t) >= 19 { // it needs no wal_level above replica
		want--
	}
	statement := regexp.MustCompile(`(?m)^ +(?:fix: )?(ALTER SYSTEM SET (\w+).*;)$`)
	applied := map[string]bool{}
	report := u.sh(3, "walrelay check -c c.yaml", "each standby server first", "commands.md#check-a-setup")
	for _, m := range statement.FindAllStringSubmatch(report, -1) {
		u.pg.Exec(m[1])
		applied[m[2]] = true
	}
	if len(applied) != want {
		t.Errorf("applied %v, want %d settings", applied, want)
	}
	u.must(u.pg.Server.Restart(t.Context(), nil))
	if left := statement.FindString(u.sh(0, "walrelay check -c c.yaml")); left != "" {
		t.Errorf("check still advises %s", left)
	}
}

// Each case has its own schema, which @ stands for. The YAML that check prints replaces the % in the file.
func TestPrintedYAMLEndsItsFinding(t *testing.T) {
	t.Parallel()
	u, k := startNewUser(t), harness.Kafka(t)
	u.dsn, u.broker = u.pg.DSN(), k.Brokers()[0]
	const (
		table = "CREATE TABLE @.t (id int PRIMARY KEY"
		box   = table + ", event_type text, payload jsonb"
		row   = "; INSERT INTO @.t VALUES (1, 'e', '{}'"
		own   = ", tables: [@.*]"
		entry = "outbox: [{table: @.t, %}]"
	)
	for i, c := range []struct{ sql, source, more, printed string }{
		{table + `, "Api: Token" text, "*password" text, api_token text)`, own + ", columns: {%}", "", `add (.*) to hide`},
		{table + `, "Api: Token" text, "*password" text, api_token text)`, own + ", columns: {%}", "", `, or (.*) to send`},
		{"CREATE TABLE @.t (token text PRIMARY KEY)", own + ", columns: {%}", "", `add (.*) to hide`},
		{"CREATE TABLE @.t (token text PRIMARY KEY)", own + ", columns: {%}", "", `, or (.*) to send`},
		{"CREATE TABLE @.t (n int)", own + ", %", "", `set source\.(keyless: \w+)`},
		{table + `); CREATE TABLE @."a, b" (n int)`, ", tables: [@.*, %]", "", `under source.tables \((.*?)\)`},
		{
			table + ", v text); INSERT INTO @.t SELECT 1, string_agg(md5(n::text), '') FROM generate_series(1, 40000) n",
			own, "topics: {config: {%}}", `set (max.message.bytes: \S+) under topics.config`,
		},
		{box + ", message_key text)", own, entry, `write (columns: {.*?})`},
		{box + ", message_key text)", own, entry, `or (key: ".*?") to keep`},
		{box + ")" + row + ")", own, entry, `set (snapshot: all)`},
		{box + ")" + row + ")", own, entry, `or (snapshot: none)`},
		{box + ", status text)" + row + ", 'VALUE')", own, entry, `write (published: {.*?})`},
	} {
		check := func(yaml, script string) string {
			local := strings.NewReplacer("@", fmt.Sprint("s", i), ", %", strings.TrimSuffix(", "+yaml, ", "), "%", yaml)
			u.configure(k.Unique(), local.Replace(c.source), "", local.Replace(c.more))
			return u.sh(0, script)
		}
		u.pg.Exec(strings.ReplaceAll("CREATE SCHEMA @; "+c.sql, "@", fmt.Sprint("s", i)))
		printed := regexp.MustCompile(c.printed)
		if m := printed.FindStringSubmatch(check("", "walrelay check -c c.yaml || test $? = 3")); m == nil {
			t.Errorf("case %d: check does not print %s", i, c.printed)
		} else if left := printed.FindString(check(m[1], "walrelay check -c c.yaml")); left != "" {
			t.Errorf("case %d: check still advises %s", i, left)
		}
	}
}

func TestTheLinesThatInitSuggestsSendThePendingEvents(t *testing.T) {
	t.Parallel()
	u, name, records, fix := startWithScript(t)
	u.pg.Exec(`DROP TABLE orders, outbox;
CREATE TABLE outbox (id int PRIMARY KEY, payload jsonb, erledigt timestamptz, partition int);
INSERT INTO outbox VALUES (1, '{}', now(), 0), (2, '{}', NULL, 0); ALTER TABLE outbox ENABLE ROW LEVEL SECURITY;
GRANT SELECT ON outbox TO ` + u.role)
	u.sh(3, "walrelay init --yes -o c.yaml --name "+name+" --dsn '"+u.dsn+"' --brokers "+u.broker, "row-level security",
		"repeat init with --name "+name+" and another -o")
	file := u.sh(0, "cat c.yaml")
	mark := regexp.MustCompile(`are sent, write (.*)`).FindStringSubmatch(file)
	partition := regexp.MustCompile(`add (partition: \w+)`).FindStringSubmatch(file)
	if mark == nil || partition == nil {
		t.Fatal("the file lacks the line for the mark or the partition")
	}
	u.write("c.yaml", strings.Replace(file, "after: keep", mark[1]+"\n    "+partition[1]+"\n    after: keep", 1)+"admin: {listen: ''}\n")
	fix()
	again := u.sh(0, "walrelay init --yes -o again.yaml --name "+name+" --dsn '"+u.dsn+"' --brokers "+u.broker)
	if strings.Contains(again, "could not be read") {
		t.Error("the second init has not read the rows")
	}
	u.sh(0, "walrelay run -c c.yaml --until-caught-up")
	if got := records("events"); got != 1 {
		t.Errorf("got %d events, want the pending one", got)
	}
}

// The migration runs as the tables' owner, who may not switch to the connector's role.
func TestATrialNamesWhatTheCaptureDoesToAMigration(t *testing.T) {
	t.Parallel()
	u, k := startNewUser(t), harness.Kafka(t)
	owner, source := u.dsn, ""
	if harness.DefaultMajor(t) >= 15 {
		source = ", rows: {public.notes: 'id > 0'}"
	}
	u.dsn, u.broker = u.pg.DSN(), k.Brokers()[0]
	u.pg.Exec(strings.ReplaceAll(`CREATE ROLE @ LOGIN PASSWORD 'secret'; GRANT CREATE ON SCHEMA public TO @;
CREATE TABLE notes (id int PRIMARY KEY);
ALTER TABLE orders OWNER TO @; ALTER TABLE outbox OWNER TO @; ALTER TABLE notes OWNER TO @`, "@", u.role))
	configure := func(entry string) {
		u.configure(k.Unique(), source, "", "outbox: [{table: public.outbox, topic: '{prefix}.e'"+entry+"}]")
	}
	try := func(code int, sql, want string) {
		t.Helper()
		u.write("m.sql", sql)
		u.sh(code, "walrelay check -c c.yaml --migration m.sql --migration-timeout 1m --migration-dsn '"+owner+"'", want)
	}
	const (
		run     = "walrelay run -c c.yaml --until-caught-up"
		rekey   = "ALTER TABLE orders DROP CONSTRAINT orders_pkey; UPDATE orders SET id = 2; ALTER TABLE orders ADD PRIMARY KEY (id)"
		replace = "ALTER TABLE outbox RENAME TO old; CREATE TABLE outbox (LIKE old INCLUDING ALL); DROP TABLE old"
	)
	configure("")
	u.sh(0, run)
	try(3, rekey, "set REPLICA IDENTITY FULL on it before")
	try(0, "ALTER TABLE orders REPLICA IDENTITY FULL; "+rekey, "does not stop")
	if source != "" {
		try(3, "ALTER TABLE notes ALTER id TYPE bigint", "first change the row filter")
	}
	try(3, replace, "set snapshot: all if no row is copied")
	configure(", snapshot: all")
	try(0, replace, "outbox table public.outbox is replaced")
	u.pg.Exec(replace + "; INSERT INTO outbox VALUES (2, 'order', '1', '{}')")
	u.sh(0, run)
	if got := len(k.Committed(t, k.Unique()+".e")); got != 2 {
		t.Errorf("got %d events, want 2", got)
	}
}
