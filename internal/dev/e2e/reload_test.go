package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// tableShop is a connector for tables with the least rights. Another team creates its topics.
type tableShop struct{ *eventShop }

// startTableShop streams public.orders, of the tables orders, refunds and users.
func startTableShop(t *testing.T) tableShop {
	s := tableShop{&eventShop{World: harness.Restricted(t), t: t}}
	s.SQL(`CREATE TABLE orders (id int PRIMARY KEY, note text); CREATE TABLE refunds (id int PRIMARY KEY);
		CREATE TABLE users (id int PRIMARY KEY, birthday text);
		INSERT INTO orders VALUES (1, 'private'); INSERT INTO refunds VALUES (1); INSERT INTO users VALUES (1, 'private')`)
	s.config = s.file("tables: [public.orders]")
	s.SetUp(s.config)
	s.start()
	s.awaitRecords("orders", 1)
	return s
}

// file returns a file with these keys under source.
func (s tableShop) file(keys ...string) string {
	return s.Config("  " + strings.Join(keys, "\n  ") + "\ntopics: {create: false, partitions: 1}")
}

// hangUp replaces the file, and requires the result of SIGHUP.
func (s tableShop) hangUp(config, result string) {
	s.t.Helper()
	if err := os.WriteFile(s.running.ConfigFile, []byte(config), 0o600); err != nil {
		s.t.Fatal(err)
	}
	from := len(s.running.Lines())
	s.running.Signal(syscall.SIGHUP)
	isResult := func(l harness.Line) bool {
		return l.Message() == logmsg.Reloaded || l.Message() == logmsg.ReloadRejected
	}
	harness.WaitFor(s.t, "the result of SIGHUP", longTimeout, func() (bool, error) {
		for _, line := range s.running.Lines()[from:] {
			if isResult(line) && line.Message() != result {
				s.t.Fatal(line.Raw)
			} else if isResult(line) {
				return true, nil
			}
		}
		return false, nil
	})
	if result == logmsg.Reloaded {
		s.config = config
	}
}

func (s tableShop) awaitRecords(table string, n int) {
	s.t.Helper()
	s.Kafka.WaitCommitted(s.t, s.Name+".public."+table, n)
}

func (s tableShop) awaitPublished(table string, want bool) {
	s.t.Helper()
	s.PG.WaitValue(fmt.Sprint(want), "SELECT (count(*) > 0)::text FROM pg_publication_tables WHERE tablename = '"+table+"'")
}

func TestATableIsAddedWhetherTheScriptOrTheReloadComesFirst(t *testing.T) {
	t.Parallel()
	s := startTableShop(t)
	second := s.file("tables: [public.orders, public.refunds]")
	s.hangUp(second, logmsg.Reloaded)
	s.shows(`"set_aside"`, true)
	s.SetUp(second)
	s.awaitRecords("refunds", 1)

	const awaited = "public.users is published, but is not sent"
	keys := []string{"tables: [public.orders, public.refunds, public.users]"}
	if harness.DefaultMajor(t) >= 15 {
		keys = append(keys, "rows: {public.users: 'id > 0'}")
	}
	s.SetUp(s.file(keys...))
	s.shows(awaited, true)
	s.running.Kill()
	s.start()
	s.shows(awaited, true)
	s.SQL("INSERT INTO users VALUES (2, 'private'); INSERT INTO orders VALUES (2)")
	s.awaitRecords("orders", 2)
	if records := s.Kafka.Committed(t, s.Name+".public.users"); len(records) > 0 {
		t.Fatalf("a table that the running file does not select was sent: %s", records[0].Value)
	}
	s.hangUp(s.file(keys...), logmsg.Reloaded)
	s.awaitRecords("users", 2)
	s.shows(awaited, false)
}

func TestAnExcludedTableKeepsItsEntriesAndCanReturn(t *testing.T) {
	t.Parallel()
	s := startTableShop(t)
	const hidden = "columns: {public.users: {exclude: [birthday]}}"
	with, without := s.file("tables: [public.*]", hidden), s.file("tables: [public.*, '!public.users']", hidden)
	s.SetUp(with)
	s.hangUp(with, logmsg.Reloaded)
	s.awaitRecords("users", 1)
	s.hangUp(without, logmsg.Reloaded)
	s.awaitPublished("users", false)
	s.SQL("ALTER TABLE users RENAME birthday TO born; INSERT INTO users VALUES (2, 'private')")
	s.SQL("INSERT INTO orders VALUES (2)")
	s.awaitRecords("orders", 2)
	if status := s.get("/status"); strings.Contains(status, "no longer selects") {
		t.Errorf("the exclusion has left a warning: %s", status)
	}

	s.SetUp(with)
	s.shows("public.users is published, but is not sent", true)
	s.running.Kill()
	s.start()
	s.shows("public.users is published, but is not sent", true)
	s.hangUp(with, logmsg.Reloaded)
	s.awaitRecords("users", 2)
	for _, r := range s.Kafka.Committed(t, s.Name+".public.users") {
		if strings.Contains(string(r.Value), "private") {
			t.Errorf("the hidden column was sent under its new name: %s", r.Value)
		}
	}
}

func TestATableThatAwaitsItsFileNeverBreaksWrites(t *testing.T) {
	t.Parallel()
	s := startTableShop(t)
	s.SetUp(s.file("tables: [public.orders, public.refunds, public.users]"))
	s.shows("public.users is published", true)
	s.SQL("ALTER TABLE users DROP CONSTRAINT users_pkey")
	s.awaitPublished("users", false)

	var status problem.Report
	if err := json.Unmarshal([]byte(s.get("/status")), &status); err != nil {
		t.Fatal(err)
	}
	for _, note := range status.Notes {
		if _, drop, found := strings.Cut(note.Text, "or run: "); found && note.Table() == "public.refunds" {
			s.SQL(drop)
		}
	}
	s.shows("is published, but", false)
}

func TestAnInstanceIsNotReadyUntilAReloadHasHiddenTheColumns(t *testing.T) {
	t.Parallel()
	s := startTableShop(t)
	const exposed = "source.columns is not in effect"
	hiding := s.file("tables: [public.orders]", "columns: {'public.*': {exclude: ['no*']}}")
	s.hangUp(s.file("tables: [public.orders]", "columns: {public.orders: {exclude: [ntoe]}}"), logmsg.ReloadRejected)
	s.contains(s.get("/status"), `"last_reload"`, `"rejected"`, "ntoe", exposed)
	s.contains(s.get("/readyz"), `"ready":false`, exposed)
	s.hangUp(strings.Replace(hiding, "create: false", "create: false, routes: [{match: 'public.orders', topic: missing}]", 1),
		logmsg.ReloadRejected)
	s.contains(s.get("/status"), exposed, "topic missing")
	s.hangUp(hiding+"tpyo: 1\n", logmsg.ReloadRejected)
	s.contains(s.get("/status"), exposed, "tpyo")
	s.hangUp(hiding+"dead-letter: {on-error: stop}\n", logmsg.Reloaded)
	s.contains(s.get("/status"), exposed, `"accepted"`)
	s.contains(s.get("/readyz"), exposed)

	// A table that is set aside does not hold the column back.
	s.hangUp(strings.Replace(hiding, "[public.orders]", "[public.orders, public.refunds]", 1), logmsg.Reloaded)
	s.shows(exposed, false)
	s.running.WaitLog(longTimeout, exactMessage(logmsg.TableReconfigured), harness.Field("table", "public.orders"))
}

func TestDevGivesTablesWithoutAKeyTheIdentityOfProduction(t *testing.T) {
	t.Parallel()
	u := newDeveloper(t)
	u.write("shop.yaml", productionFile(`, tables: ["public.*", public.links]`, withoutGuard))
	u.write("schema.sql", `CREATE TABLE links (a int NOT NULL, b int NOT NULL); CREATE UNIQUE INDEX pair ON links (a, b);
CREATE TABLE notes (body text)`)
	u.write("job.sh", `check() { echo "$1" >next.sql; walrelay check --migration next.sql --migration-timeout 2m; }
check 'CREATE INDEX ON notes (body)'
check 'DROP INDEX pair' || echo "dropping the index exits with $?"`)
	u.sh(0, withWalrelayInPath+"walrelay dev -c shop.yaml --setup 'psql -v ON_ERROR_STOP=1 -f schema.sql' -- sh -e job.sh 2>&1",
		`"links" REPLICA IDENTITY USING INDEX`, `"notes" REPLICA IDENTITY FULL`, "dropping the index exits with 3")
}
