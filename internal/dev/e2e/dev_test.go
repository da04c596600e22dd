package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

const (
	// withWalrelayInPath begins a script of newUser.sh whose child processes call walrelay.
	withWalrelayInPath = `ln -sf "$0" walrelay; PATH=$PWD:$PATH; `

	devOutbox = " (id bigserial PRIMARY KEY, aggregate_type text, aggregate_id text, event_type text, payload jsonb);"
)

// devStarts keeps two runs from choosing the fixed ports at the same instant.
var devStarts sync.Mutex

// newDeveloper returns a user without servers.
func newDeveloper(t *testing.T) *newUser {
	harness.SkipInShort(t)
	return &newUser{t: t, dir: t.TempDir()}
}

// productionFile returns a file whose servers and secrets do not exist.
func productionFile(source, more string) string {
	return `name: shop
source: {dsn: "postgres://walrelay:${file:missing}@nowhere..invalid/shop"` + source + `}
topics: {replication-factor: 3, config: {min.insync.replicas: "2"}, create: false}
kafka: {brokers: ["nowhere..invalid:9093"], sasl: {mechanism: plain, username: u, password: "${NOT_SET}"}}
` + more
}

func devEvent(table, key string) string {
	return "INSERT INTO " + table + " VALUES (DEFAULT, 'order', '" + key + "', 'paid', '{}');"
}

// devRun is a running walrelay dev.
type devRun struct {
	*harness.Proc
	t         *testing.T
	exports   string
	variables map[string]string
}

func startDev(t *testing.T, args ...string) *devRun {
	devStarts.Lock()
	defer devStarts.Unlock()
	d := &devRun{Proc: harness.Start(t, nil, append([]string{"dev"}, args...)...), t: t, variables: map[string]string{}}
	t.Cleanup(func() { d.Term(); d.Wait(longTimeout) }) // a kill would leave its directory
	d.await("WALRELAY_CONFIG=")
	for _, m := range regexp.MustCompile(`export (\w+)='?([^'\n]*)'?`).FindAllStringSubmatch(d.Stderr(), -1) {
		d.exports += m[0] + "\n"
		d.variables[m[1]] = m[2]
	}
	return d
}

func (d *devRun) await(text string) {
	d.t.Helper()
	harness.WaitFor(d.t, text, longTimeout, func() (bool, error) {
		return strings.Contains(d.Stdout()+d.Stderr(), text), nil
	})
}

func (d *devRun) sql(script string) string {
	d.t.Helper()
	cmd := exec.Command("psql", "-XAt", "-F", " | ", "-v", "ON_ERROR_STOP=1", d.variables["DATABASE_URL"])
	cmd.Stdin = strings.NewReader(script)
	out, err := cmd.CombinedOutput()
	if err != nil {
		d.t.Fatalf("psql: %v: %s", err, out)
	}
	return string(out)
}

func requireDevRemoved(t *testing.T, configFile string) {
	t.Helper()
	if _, err := os.Stat(filepath.Dir(configFile)); !os.IsNotExist(err) {
		t.Errorf("the directory of %q is left: %v", configFile, err)
	}
}

func TestDevRunsACommandWithProductionsFile(t *testing.T) {
	t.Parallel()
	u := newDeveloper(t)
	u.write("c.yaml", productionFile(`, columns: {public.users: {mask: {mail: {hmac-sha256: "${file:missing}"}}}}`,
		`format: {value: avro, schema-registry: {url: "https://nowhere..invalid", token: "${NOT_SET}"}}`))
	u.write("schema.sql", "CREATE TABLE users (id int PRIMARY KEY, mail text); INSERT INTO users VALUES (7, 'a@b')")
	// The status shows the end of a read before its commit, and verify refuses until then.
	u.write("test.sh", `echo "$WALRELAY_CONFIG"
for attempt in $(seq 200); do walrelay verify >&2 && break; test $? = 4; done
curl -sS "$SCHEMA_REGISTRY_URL/subjects" >&2; exit 2`)
	out := u.sh(2, withWalrelayInPath+"export PGSERVICE=missing PGSSLMODE=verify-full PGOPTIONS=--wrong; "+
		"walrelay dev -c c.yaml --setup 'psql -f schema.sql' -- sh -e test.sh",
		"public.users: equal: 1 row", "shop.public.users-value", "is not Kafka")
	if strings.Count(out, "\n") != 1 {
		t.Errorf("standard output has more than the command's: %s", out)
	}
	requireDevRemoved(t, out)
}

func TestDevFollowsTheSchema(t *testing.T) {
	t.Parallel()
	harness.SkipInShort(t)
	d := startDev(t, "--setup", `psql -c "CREATE TABLE outbox`+devOutbox+devEvent("outbox", "seeded")+`"`)
	d.await("record seeded")
	d.sql("CREATE TABLE order_outbox" + devOutbox + devEvent("order_outbox", "added") + devEvent("outbox", "beside"))
	d.await("record added")
	d.await("record beside")
	d.sql("DROP SCHEMA public CASCADE; CREATE SCHEMA public; CREATE TABLE outbox" + devOutbox + devEvent("outbox", "anew"))
	d.await("record anew")
	restarts := strings.Count(d.Stderr(), logmsg.DevRestart)
	d.sql("CREATE TABLE notes (body text PRIMARY KEY); INSERT INTO notes VALUES ('in-a-new-table')")
	d.await("in-a-new-table")
	harness.WaitFor(t, "a restart for the new table", longTimeout, func() (bool, error) {
		return strings.Count(d.Stderr(), logmsg.DevRestart) > restarts, nil
	})
	if n := strings.Count(d.Stdout(), "> record"); n != 4 {
		t.Errorf("%d records for 4 events:\n%s", n, d.Stdout())
	}
	d.Signal(syscall.SIGINT)
	if code := d.Wait(longTimeout); code != 0 {
		t.Errorf("exit code %d after Ctrl-C", code)
	}
	requireDevRemoved(t, d.variables["WALRELAY_CONFIG"])
}

func TestDevLeavesYourDatabaseAsItWas(t *testing.T) {
	t.Parallel()
	u := startNewUser(t)
	const objects = `SELECT (SELECT count(*) FROM pg_publication) + count(*) > 0 FROM pg_replication_slots
WHERE database = current_database()`
	dev := "walrelay dev --dsn '" + u.pg.DSN() + "' "
	none := u.pg.Value(objects)

	u.sh(1, dev+`--setup 'echo "$WALRELAY_CONFIG" >path; exit 9' -- touch ran`, "--setup failed with exit code 9")
	requireDevRemoved(t, u.sh(0, "test ! -e ran; cat path"))
	u.sh(0, "! walrelay dev --dsn '"+u.dsn+"' -- true", "put the password into --dsn")
	u.sh(1, dev+"--servers-only -- ./missing", "name a program")
	u.sh(0, dev+`--servers-only -- psql -Atc "SELECT 'publications: ' || count(*) FROM pg_publication"`, "publications: 0")
	u.sh(0, dev+`--servers-only -- psql -Atc "SELECT 'guard: ' || count(to_regnamespace('walrelay_admin'))"`, "guard: 0")
	u.write("c.yaml", productionFile("", "outbox: [{table: public.missing}]"))
	u.sh(1, dev+"-c c.yaml -- true", "public.missing", "create it with --setup")

	// The inner shell stands for a worker of the test runner.
	d := startDev(t, "--dsn", u.pg.DSN(), "--", "sh", "-c",
		`sh -c 'trap "echo worker stopped; exit" TERM; echo working; tail -f /dev/null & wait' &
trap 'wait; exit 5' TERM; wait`)
	d.await("working")
	u.sh(4, dev+"--setup 'touch ran' -- true", "another connector", "slot walrelaydev_")
	u.sh(0, "test ! -e ran")
	d.Term()
	if code := d.Wait(longTimeout); code != 5 || !strings.Contains(d.Stdout(), "worker stopped") {
		t.Errorf("exit code %d after:\n%s", code, d.Stdout())
	}
	if u.pg.Value(objects) != none {
		t.Error("a slot or a publication is left")
	}
}

// writePair writes production's two files.
func (u *newUser) writePair() {
	events := productionFile(", tables: []", "outbox: [{table: public.outbox, snapshot: none}]")
	u.write("shop-events.yaml", strings.Replace(events, "name: shop", "name: shop-events", 1))
	u.write("shop.yaml", productionFile(`, tables: ["public.*", "!public.outbox*"]`, ""))
}

func TestDevRunsBothConnectorsForTestsThatMigrate(t *testing.T) {
	t.Parallel()
	u := newDeveloper(t)
	u.writePair()
	u.write("schema.sql", "CREATE TABLE outbox"+devOutbox+devEvent("outbox", "first")+`
CREATE TABLE users (name text PRIMARY KEY); INSERT INTO users VALUES ('bob'), ('Carol'), ('alice');
SELECT string_agg(name, ',' ORDER BY name), U&'\00FC' ILIKE U&'\00DC' FROM users`)
	u.write("test.sh", `psql -XAt1 -f schema.sql
for attempt in $(seq 500); do
  walrelay verify >report 2>&1 && grep -q 'users: equal: 3' report && grep -q 'outbox: equal: 1' report && break
done
cat report; walrelay status`)
	u.sh(0, withWalrelayInPath+"walrelay dev -c shop-events.yaml shop.yaml -- sh -e test.sh",
		"alice,bob,Carol|t", "public.users: equal: 3 rows", "public.outbox: equal: 1 row")
}

// The set-up has an earlier migration with production's names, and a publication as in a dump.
func TestAMigrationHasProductionsNamesUnderDev(t *testing.T) {
	t.Parallel()
	u := newDeveloper(t)
	u.writePair()
	u.write("schema.sql", "CREATE TABLE outbox"+devOutbox+`CREATE TABLE users (id int PRIMARY KEY);
ALTER PUBLICATION walrelay_shop_events ADD TABLE outbox; GRANT SELECT ON users TO walrelay;
CREATE PUBLICATION walrelay_shop FOR TABLE users`)
	u.sh(0, "echo '\n"+withoutGuard+"' >> shop-events.yaml") // the guard would make the advice needless
	u.write("next.sql", "ALTER TABLE outbox RENAME TO outbox_old; CREATE TABLE outbox (LIKE outbox_old INCLUDING ALL);")
	u.write("job.sh", `check() { walrelay check --migration next.sql --migration-timeout 2m; }
check | grep -o 'ALTER PUBLICATION .*;' >advice; cat advice >>next.sql; cat advice >&2; check`)
	report := u.sh(0, withWalrelayInPath+"walrelay dev -c shop-events.yaml shop.yaml "+
		"--setup 'psql -v ON_ERROR_STOP=1 -f schema.sql' -- sh -e job.sh", "walrelay_shop_events")
	if strings.Contains(report, "does not publish") || strings.Contains(u.sh(0, "cat advice"), "walrelaydev") {
		t.Error("the advice has a temporary name, or does not end the warning")
	}
}
