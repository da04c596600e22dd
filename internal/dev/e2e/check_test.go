package e2e

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/walrelay/walrelay/internal/command/check"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/dev/hosting"
)

// newUser is a database and a directory in which commands run as the documentation shows them.
type newUser struct {
	t                      *testing.T
	pg                     *harness.PG
	dir, role, dsn, broker string
}

func startNewUser(t *testing.T, options ...harness.PGOption) *newUser {
	u := &newUser{t: t, pg: harness.Postgres(t, options...), dir: t.TempDir()}
	u.role = "relay_" + u.pg.Name
	dsn, err := url.Parse(u.pg.DSN())
	u.must(err)
	dsn.User = url.UserPassword(u.role, "secret")
	u.dsn = dsn.String()
	u.pg.Exec(`CREATE TABLE orders (id int PRIMARY KEY, note text); INSERT INTO orders VALUES (1, 'a');
CREATE TABLE outbox (id int PRIMARY KEY, aggregate_type text, aggregate_id text, payload jsonb, published_at timestamptz);
INSERT INTO outbox VALUES (1, 'order', '1', '{}')`)
	return u
}

func (u *newUser) must(err error) {
	u.t.Helper()
	if err != nil {
		u.t.Fatal(err)
	}
}

func (u *newUser) fakeKafka(options ...kfake.Opt) *kfake.Cluster {
	c, err := kfake.NewCluster(append(options, kfake.NumBrokers(1))...)
	u.must(err)
	u.t.Cleanup(c.Close)
	u.broker = c.ListenAddrs()[0]
	return c
}

func (u *newUser) write(file, text string) {
	u.must(os.WriteFile(filepath.Join(u.dir, file), []byte(text), 0o600))
}

// configure writes c.yaml, with additions to its source and kafka sections and to its end.
func (u *newUser) configure(name, source, kafka, more string) {
	file := "name: " + name + "\nadmin: {listen: ''}\nsource: {dsn: '" + u.dsn + "'" + source + "}\n" +
		"kafka: {brokers: ['" + u.broker + "']" + kafka + "}\n" + more
	u.write("c.yaml", file)
}

// sh runs a script, and requires its exit code and some texts in its output. It returns the standard output.
func (u *newUser) sh(code int, script string, texts ...string) string {
	u.t.Helper()
	return u.shWith(harness.Binary(u.t), code, script, texts...)
}

// shWith is sh with another binary as walrelay, such as an earlier release.
func (u *newUser) shWith(binary string, code int, script string, texts ...string) string {
	u.t.Helper()
	cmd := exec.Command("sh", "-ec", `walrelay() { "$0" "$@"; }; `+script, binary)
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr = u.dir, &stderr
	out, err := cmd.Output()
	all := string(out) + stderr.String()
	u.t.Logf("$ %s\n%s", script, all)
	if cmd.ProcessState.ExitCode() != code {
		u.t.Fatalf("%v, want exit code %d", err, code)
	}
	for _, text := range texts {
		if !strings.Contains(all, text) {
			u.t.Errorf("the output lacks %q", text)
		}
	}
	return string(out)
}

// blocks returns the code blocks of a language that follow a heading.
func (u *newUser) blocks(page, heading, language string) (blocks []string) {
	text, err := os.ReadFile("../../../" + page)
	u.must(err)
	_, rest, _ := strings.Cut(string(text), heading)
	for _, m := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(rest, -1) {
		blocks = append(blocks, m[1])
	}
	return blocks
}

func TestTheGuideLeadsFromARoleWithoutRightsToRecords(t *testing.T) {
	t.Parallel()
	u, k := startNewUser(t), harness.Kafka(t)
	u.pg.Exec("CREATE ROLE " + u.role + ` LOGIN PASSWORD 'secret'; CREATE TABLE keyless (a int);
CREATE TABLE jobs (id int PRIMARY KEY, type text, payload jsonb); ALTER TABLE orders ENABLE ROW LEVEL SECURITY;
UPDATE outbox SET aggregate_type = '` + k.Unique() + "'")
	initFile := "walrelay init --dsn '" + u.dsn + "' --brokers " + k.Brokers()[0] + " --name " + k.Unique()
	events, tables := initFile+"-events --for events -o shop-events.yaml", initFile+" --for tables -o shop.yaml"
	u.sh(3, events)
	u.sh(3, tables, "--fix=sql", "REPLICA IDENTITY FULL", "BYPASSRLS", "shop.yaml is written")
	file := u.sh(0, "cat shop-events.yaml", `table: "public.outbox"`)
	if strings.Count(file, "\n") >= 40 || strings.Contains(file, "secret") || strings.Contains(file, "jobs") {
		t.Error("the file is too long, has the password, or mistakes a job queue for an outbox")
	}
	u.sh(2, events, "--force")
	u.sh(3, "walrelay check -c shop-events.yaml shop.yaml --fix=sql > fix.sql")
	u.pg.WaitValue("0", "SELECT count(*) FROM pg_publication")
	u.applyWithPsql("psql -v ON_ERROR_STOP=1 '" + u.pg.DSN() + "' -f fix.sql")
	u.sh(0, `sed -i.old 's/:864.$/:0/' shop.yaml shop-events.yaml`)
	u.sh(0, "walrelay check -c shop*.yaml; for f in shop*.yaml; do walrelay run -c $f --until-caught-up; done")
	k.WaitCommitted(t, k.Unique()+".public.orders", 1)
	k.WaitCommitted(t, "outbox.event."+k.Unique(), 1)
	u.sh(0, "walrelay verify -c shop.yaml", "public.orders: equal")
	u.pg.Exec("UPDATE keyless SET a = 1")
	u.sh(0, "walrelay check -c shop.yaml")
}

// applyWithPsql runs the guide's command for fix.sql. The test servers come without psql, so outside CI a machine
// that lacks it sends the file through a connection.
func (u *newUser) applyWithPsql(command string) {
	_, err := exec.LookPath("psql")
	if err == nil || os.Getenv("WALRELAY_REQUIRE_REAL") == "1" {
		u.sh(0, command, "ALTER ROLE")
		return
	}
	u.t.Logf("sending fix.sql without psql: %v", err)
	u.pg.Exec(u.sh(0, "cat fix.sql"))
}

// grantACLs runs a script with an imitation of kafka-acls.sh.
func (u *newUser) grantACLs(script string) {
	client, err := kgo.NewClient(kgo.SeedBrokers(u.broker), kgo.SASL(plain.Auth{User: "admin", Pass: "a"}.AsMechanism()))
	u.must(err)
	defer client.Close()
	u.must(hosting.RunKafkaScript(u.t.Context(), kadm.NewClient(client), script))
}

func TestTheDocumentedRightsAreEnough(t *testing.T) {
	t.Parallel()
	for i, name := range []string{"existing", "managed", "existing for all tables"} {
		mode, _, allTables := strings.Cut(name, " ")
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			u := startNewUser(t)
			u.fakeKafka(kfake.EnableSASL(), kfake.EnableACLs(), kfake.Superuser("PLAIN", "admin", "a"),
				kfake.User("PLAIN", "walrelay", "w"))
			local := strings.NewReplacer("walrelay_shop", "walrelay_shop", "walrelay", u.role, "shop", u.pg.Name).Replace
			u.pg.Exec(local("CREATE ROLE shop_owner; ALTER TABLE orders OWNER TO shop_owner; " +
				"ALTER TABLE outbox OWNER TO shop_owner;" + u.blocks("docs/reference/rights.md", "## PostgreSQL", "sql")[i]))
			u.configure("shop", ", publication-mode: "+mode, ", sasl: {mechanism: plain, username: walrelay, password: w}",
				"outbox: [{table: public.outbox}]")
			if mode == "existing" {
				u.grantACLs(u.blocks("docs/reference/rights.md", "## Kafka", "sh")[0])
			} else { // the first script is run without Write, so the second must add it
				u.sh(3, "walrelay check -c c.yaml", "transactional id walrelay-shop", "shop.* needs", "event.* needs")
				u.grantACLs(strings.ReplaceAll(u.sh(3, "walrelay check -c c.yaml --fix=kafka"), "--operation Write", ""))
				u.grantACLs(u.sh(3, "walrelay check -c c.yaml --fix=kafka"))
			}
			u.sh(0, "walrelay check -c c.yaml; walrelay run -c c.yaml --until-caught-up")
			u.pg.Exec("UPDATE orders SET note = 'b'; INSERT INTO outbox VALUES (2, 'user', '1', '{}')")
			compared := []string{"public.orders", "public.outbox"}
			if allTables {
				u.pg.Exec(local("CREATE TABLE later (id int PRIMARY KEY); ALTER TABLE later OWNER TO shop_owner; " +
					"INSERT INTO later VALUES (1)"))
				compared = append(compared, "public.later: equal: 1 rows")
			}
			u.sh(0, "walrelay run -c c.yaml --until-caught-up")
			u.sh(0, "walrelay verify -c c.yaml --table public.orders") // so a repair may read the topic too
			u.grantACLs("kafka-acls.sh --allow-principal User:walrelay --operation Read --topic '*'")
			u.sh(0, "walrelay verify -c c.yaml", compared...)
		})
	}
}

func TestCheckEstimatesTheReadsThatRemain(t *testing.T) {
	t.Parallel()
	u, k := startNewUser(t), harness.Kafka(t)
	u.dsn, u.broker = u.pg.DSN(), k.Brokers()[0]
	u.pg.Exec(`CREATE TABLE parts (id int PRIMARY KEY, note text) PARTITION BY HASH (id);
CREATE TABLE part0 PARTITION OF parts FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE part1 PARTITION OF parts FOR VALUES WITH (MODULUS 2, REMAINDER 1);
INSERT INTO parts SELECT n, md5(n::text) FROM generate_series(1, 2000) n; ANALYZE parts, part0, part1`)
	u.configure(k.Unique(), ", tables: [public.part*]", "", "snapshot: {max-rate: 1000}")
	u.sh(0, "walrelay check -c c.yaml", "reads about 2000 rows in 144 KiB", "takes 2.0 s at up to 1000 rows/s", "B of WAL")
	u.configure(k.Unique(), ", tables: [public.part*]", "", "")
	if out := u.sh(0, "walrelay run --until-caught-up -c c.yaml; walrelay check -c c.yaml"); strings.Contains(out, "reads about") {
		t.Error("finished tables are estimated")
	}
}

func TestCheckReportsEverythingAtOnceAndRestartsFirst(t *testing.T) {
	t.Parallel()
	u := startNewUser(t, harness.Setting("wal_level", "minimal"), harness.Setting("max_wal_senders", "0"))
	u.fakeKafka(kfake.SeedTopics(1, "_walrelay.shop"))
	u.dsn = u.pg.DSN()
	u.pg.Exec("INSERT INTO orders VALUES (2, repeat('x', 2000000))")
	u.configure("shop", ", tables: [public.orders, public.ordres]", ", transaction-timeout: 1h", "")
	var report struct{ Findings check.Report }
	u.must(json.Unmarshal([]byte(u.sh(3, "walrelay check -c c.yaml -o json", "did you mean public.orders",
		"a row of 2000000 bytes", "exceeds transaction.max.timeout.ms", "--add-config cleanup.policy=compact")), &report))
	if f := report.Findings; !f[0].Restart || !f[1].Restart || !strings.Contains(f[0].Fix, "wal_level") {
		t.Error("the restarts are not first")
	}
	u.configure("shop", "", "", "topics: {create: false}")
	u.sh(3, "walrelay check -c c.yaml --fix", "SET max_wal_senders", "--topic shop.public.orders --partitions 6")
	u.configure("shop", ", mode: polling", "", "outbox: [{table: public.outbox, after: mark}]\n"+
		"dead-letter: {events: on-error}") // otherwise polling stores its mappings in the checkpoint topic
	u.sh(0, "walrelay check -c c.yaml", "capture of public.outbox")
}

func TestCheckAndRunRecognizeServicesThatCannotWork(t *testing.T) {
	t.Parallel()
	u := startNewUser(t)
	u.dsn = u.pg.DSN()
	refused := func(text string) {
		u.configure("shop", "", "", "")
		u.sh(3, "walrelay check -c c.yaml", text)
		u.sh(4, "walrelay run -c c.yaml --until-caught-up", text)
	}
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.EndTxn.Int16(), -1)
	u.fakeKafka(kfake.MaxVersions(versions))
	refused("does not support transactions")

	c := u.fakeKafka()
	c.ControlKey(kmsg.CreateTopics.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := r.ResponseKind().(*kmsg.CreateTopicsResponse)
		resp.Topics = []kmsg.CreateTopicsResponseTopic{{Topic: "_walrelay.shop", ErrorCode: kerr.PolicyViolation.Code}}
		return resp, nil, true
	})
	refused("with cleanup.policy=compact")

	u.broker = "shop.servicebus.windows.net:9093" // refused before any lookup
	u.configure("shop", "", "", "")
	u.sh(4, "walrelay run -c c.yaml", "kafka.compression: gzip")
}

//test:real-kafka
func TestCheckingAMigrationDisturbsNeitherTheDatabaseNorTheConnector(t *testing.T) {
	t.Parallel()
	u, k := startNewUser(t), harness.Kafka(t)
	u.dsn, u.broker = u.pg.DSN(), k.Brokers()[0]
	u.configure(k.Unique(), "", "", "on-fenced: exit\noutbox: [{table: public.outbox, after: mark, topic: '{prefix}.e'}]")
	running := harness.Start(t, u.sh(0, "cat c.yaml"))
	k.WaitCommitted(t, k.Unique()+".public.orders", 1)
	u.pg.WaitValue("1", "SELECT count(published_at) FROM outbox")
	try := func(code int, timeout, sql string, texts ...string) {
		t.Helper()
		u.write("m.sql", "BEGIN; CREATE TABLE trace (id int PRIMARY KEY); COMMIT;\n"+sql)
		u.sh(code, "walrelay check -c c.yaml --migration m.sql --migration-timeout "+timeout, texts...)
		u.pg.Exec("CREATE UNLOGGED TABLE trace (); DROP TABLE trace") // waits for the trial, and fails if it committed
	}
	try(0, "1m", "CREATE INDEX CONCURRENTLY ON orders (id); ALTER TABLE orders DROP note; END",
		"column note of public.orders", "public.trace is new", "is authorized")
	try(3, "1m", "ALTER TABLE orders DROP CONSTRAINT orders_pkey; ALTER TABLE outbox RENAME payload TO body",
		"public.orders cannot be captured", "payload")
	try(3, "1m", "ROLLBACK; ALTER TABLE orders DROP note", "line 2: ROLLBACK", "column note of public.orders")
	try(3, "1m", "DO $$ BEGIN COMMIT; END $$", "line 2")
	try(3, "1m", `SET standard_conforming_strings = off; COMMENT ON TABLE trace IS '\''; COMMIT; --'`, "line 2")
	try(3, "300ms", "SET statement_timeout = 0; DO $$ BEGIN PERFORM pg_sleep(600); END $$", "--migration-timeout")

	u.pg.Exec("INSERT INTO orders VALUES (2, 'b')")
	k.WaitCommitted(t, k.Unique()+".public.orders", 2)
	running.Term()
	if code := running.Wait(time.Minute); code != 0 {
		t.Errorf("the connector exited with %d", code)
	}
}

func TestCheckingAMigrationWithARowFilterThatIsNotAppliedYet(t *testing.T) {
	t.Parallel()
	u := startNewUser(t, harness.Major(max(15, harness.DefaultMajor(t))))
	u.pg.Exec("CREATE TABLE filtered (id int PRIMARY KEY, v text)")
	u.write("filter.yaml", fmt.Sprintf(`{name: filter, kafka: {brokers: [%q]},
  source: {dsn: %q, tables: [public.filtered], rows: {public.filtered: "id > 1"}}}`,
		u.fakeKafka().ListenAddrs()[0], u.pg.DSN()))
	u.write("migration.sql", "ALTER TABLE filtered DROP v")
	u.sh(0, "walrelay check -c filter.yaml --migration migration.sql --migration-timeout 1m",
		"column v of public.filtered is dropped")
	u.pg.Exec("SELECT v FROM filtered")
}
