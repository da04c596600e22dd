package e2e

import (
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// The publication has all tables, so each row reaches the router with the DDL of its own transaction.
func TestLaterSecretsStayInUntilTheFileDecides(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE users (id int PRIMARY KEY, iban text, note text);
		CREATE TABLE shops (id int PRIMARY KEY);
		INSERT INTO users VALUES (1, 'DE1'); CREATE PUBLICATION everything FOR ALL TABLES`)
	b.set("source.publication-mode", "existing")
	b.set("source.publication", "everything")
	if b.pg.Value("SELECT (current_setting('server_version_num')::int >= 180000)::text") == "true" {
		b.pg.Exec("ALTER PUBLICATION everything SET (publish_generated_columns = stored)")
	}
	b.set("topics.schema-changes", "{prefix}.schemas")
	warns := func(p *harness.Proc, text string) {
		t.Helper()
		harness.WaitFor(t, text, longTimeout, func() (bool, error) { return strings.Contains(b.warnings(p), text), nil })
	}
	exec := func(sql string) { b.pg.Exec(strings.ReplaceAll(sql, "?", secretText)) }
	b.set("source.secrets", "send")
	first := b.stream()
	warns(first, "users.iban looks like a secret, and is sent in clear")
	b.waitCatalogPoll(first, "polled")
	b.waitCaughtUp(first)
	b.stop(first)

	// No catalog poll sees the name totp_secret.
	begin := b.lsn("SELECT pg_logical_emit_message(true, 'begin', '')").String()
	exec(`ALTER TABLE users ADD totp_secret text, ADD has_password bool; UPDATE users SET totp_secret = '?';
		ALTER TABLE users RENAME totp_secret TO seed; INSERT INTO users VALUES (2, 'DE2', '', '?', true)`)
	b.set("source.secrets", "withhold")
	refused := b.start()
	b.expectExit(refused, 4)
	columns := yamlMap{"public.users": yamlMap{"include": []string{"*", "iban", "has_password"}}}
	b.set("source.columns", columns)
	second := b.stream()
	warns(second, "users.seed is withheld, because it is new or renamed")
	exec(`ALTER TABLE users ADD backup text; UPDATE users SET backup = seed;
		ALTER TABLE shops ADD spare text, ADD password text; INSERT INTO shops VALUES (1, '?', '?');
		CREATE TABLE hooks (id int PRIMARY KEY, "api key" text, body text,
		loud text GENERATED ALWAYS AS ("api key" || '!') STORED); INSERT INTO hooks VALUES (1, '?');
		INSERT INTO hooks VALUES (2, '?', repeat('x', 2000000)); DELETE FROM hooks WHERE id = 2`)
	warns(second, "hooks.api key looks like a secret, and is withheld")
	b.waitTable(second, "public.hooks", allRows)
	b.waitCaughtUp(second)
	replay := harness.Start(t, b.config, "replay", "--from-lsn", begin, "--topic-prefix", b.name+".again")
	b.expectExit(replay, 0)
	second.Kill()

	exec("ALTER TABLE users RENAME seed TO factor; INSERT INTO users VALUES (3, 'DE3', '', '?', true)")
	third := b.stream()
	rows := strings.Join(b.rowTexts(b.deliveredLog(third), "users"), "\n")
	if !strings.Contains(rows, `{"id":3,"iban":"DE3","note":"","has_password":true}`) {
		t.Errorf("the other columns are not sent as before:\n%s", rows)
	}
	b.expectVerified(third, "--table", "public.users")
	exec("CREATE TABLE sessions (token text PRIMARY KEY); INSERT INTO sessions VALUES ('?')")
	var remedy string
	harness.WaitFor(t, "the lines for the key", longTimeout, func() (bool, error) {
		remedy = b.waitAside(third, "public.sessions", "looks like a secret").Remedy
		return strings.Contains(remedy, " to hide"), nil
	})
	offered := remedy + "\n" + b.warnings(third)
	for _, pattern := range []string{`add (public.sessions: .*) to hide`, `add (public.hooks: .*api key.*) to hide`} {
		if err := yaml.Unmarshal([]byte(offeredLine(t, offered, pattern)), &columns); err != nil {
			t.Fatal(err)
		}
	}
	columns["public.users"] = yamlMap{
		"include": []string{"*", "iban", "has_password", "pin"}, "exclude": []string{"factor", "backup"},
	}
	columns["public.shops"] = yamlMap{"exclude": []string{"spare", "password"}}
	b.stop(third)
	b.set("source.columns", columns)
	exec("ALTER TABLE users ADD pin int; UPDATE users SET pin = 4711")
	last := b.stream()
	b.waitTable(last, "public.sessions", allRows)
	if rows := strings.Join(b.rowTexts(b.deliveredLog(last), "users"), "\n"); !strings.Contains(rows, `"pin":4711`) {
		t.Errorf("an included secret is not sent:\n%s", rows)
	}
	if left := b.warnings(last); strings.Contains(left, "like a secret, and") {
		t.Errorf("the file has decided, but the status warns: %s", left)
	}
	b.expectNoLeak(true, []*harness.Proc{refused, second, replay, third, last}, secretText)
}

// offeredLine returns the first group of a pattern in a remedy.
func offeredLine(t *testing.T, text, pattern string) string {
	t.Helper()
	m := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if m == nil {
		t.Fatalf("no line like %s in: %s", pattern, text)
	}
	return m[1]
}

func TestAnExactFileNamesWhatItWithholdsAndTakesItBeforeTheMigration(t *testing.T) {
	t.Parallel()
	u, k := startNewUser(t), harness.Kafka(t)
	u.pg.Exec(`DROP TABLE orders, outbox; CREATE TABLE pay (n int); CREATE SCHEMA other; CREATE TABLE other.t (n int);
CREATE TABLE users (id int PRIMARY KEY, name text, password text, twice int GENERATED ALWAYS AS (id * 2) STORED);
CREATE TABLE "no: #1" (ssn text PRIMARY KEY, "a*" text, "${HOME}" text, "null" text)`)
	quiet := func(script string, texts ...string) {
		t.Helper()
		if out := u.sh(0, script, texts...); strings.Contains(out, "is withheld,") {
			t.Errorf("%s names something that the file has", script)
		}
	}
	quiet("walrelay init --exact --yes -o c.yaml --tables 'public.*,!public.pay' --name "+k.Unique()+
		" --dsn '"+u.pg.DSN()+"' --brokers "+k.Brokers()[0], "ssn looks like a secret, and is only hashed")
	const migration = `ALTER TABLE users ADD region text, ADD diary text; CREATE TABLE drafts (id int PRIMARY KEY);
CREATE TABLE teams (id int PRIMARY KEY, color text, token text)`
	const trial = "walrelay check -c c.yaml --migration m.sql --migration-timeout 1m"
	u.write("m.sql", migration)
	out := u.sh(3, trial, "public.users: {include: [region, diary]} to send")
	u.write("c.yaml", strings.NewReplacer(
		"    - public.users\n", "    - public.users\n    - "+offeredLine(t, out, `add (\S+drafts") to leave`)+
			"\n    - "+offeredLine(t, out, `or (\S+teams) to send`)+"\n",
		"public.users: {include: [", offeredLine(t, out, `also add (public.teams: .*) under`)+
			"\n    public.users: {include: [region, ",
		"exclude: [password", "gone: [diary], exclude: [diary, password",
	).Replace(u.sh(0, "cat c.yaml"))+"admin: {listen: ''}\n")
	quiet(trial, `includes column "region"`)
	u.sh(0, "walrelay run -c c.yaml --until-caught-up")
	u.pg.Exec(migration + `; ALTER TABLE users ADD later text; INSERT INTO teams VALUES (1, 'crimson', 'PRIVATE');
INSERT INTO users (id, password, region, diary, later) VALUES (1, 'PRIVATE', 'north', 'PRIVATE', 'PRIVATE')`)
	u.sh(0, "walrelay run -c c.yaml --until-caught-up", "users.later is withheld")
	sent := u.sh(0, "walrelay tail -c c.yaml users -n 9; walrelay tail -c c.yaml teams -n 9", "north", "crimson")
	if strings.Contains(sent, "PRIVATE") {
		t.Error("a column that the file does not include was sent")
	}
}

func TestATrialWithoutACheckpointJudgesLikeARunningConnector(t *testing.T) {
	t.Parallel()
	u, k := startNewUser(t), harness.Kafka(t)
	u.dsn, u.broker = u.pg.DSN(), k.Brokers()[0]
	u.pg.Exec("DROP TABLE orders, outbox; CREATE TABLE people (id int PRIMARY KEY, name text, salary int)")
	u.configure(k.Unique(), ", secrets: withhold, columns: {public.people: {exclude: [salary]}}", "", "")
	for _, c := range []struct {
		migration, says string
		code            int
	}{
		{"CREATE TABLE offers (n int PRIMARY KEY, day date, salary int)", "looks like a copy", 3},
		{"CREATE TABLE sessions (token text PRIMARY KEY)", "{mask: {token: sha256}, gone: [token]}", 3},
		{"ALTER TABLE people RENAME salary TO wage", "stays hidden", 3},
		{"ALTER TABLE people RENAME name TO secret", "people.secret looks like a secret, and is withheld", 3},
		{"ALTER TABLE people ADD wage int", `public.people: {include: ["*", wage]} to send`, 3},
	} {
		u.write("m.sql", c.migration)
		u.sh(c.code, "walrelay check -c c.yaml --migration m.sql --migration-timeout 1m", c.says)
	}
}
