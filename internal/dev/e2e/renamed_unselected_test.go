package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
)

func TestARenameThatStopsATableFailsTheStatusUntilItIsAnswered(t *testing.T) {
	t.Parallel()
	s := startTableShop(t)
	const rename, stopped = "ALTER TABLE orders RENAME TO sales;", "public.orders was renamed to public.sales"
	try := func(code int, migration string, texts ...string) {
		t.Helper()
		file := filepath.Join(t.TempDir(), "next.sql")
		if err := os.WriteFile(file, []byte(migration), 0o600); err != nil {
			t.Fatal(err)
		}
		s.command(code, "check --migration "+file+" --migration-dsn "+s.PG.DSN(), texts...)
	}
	both := s.file("tables: [public.orders, public.refunds]")
	s.SetUp(both)
	s.hangUp(both, logmsg.Reloaded)
	s.awaitRecords("refunds", 1)
	try(3, rename, stopped)
	try(3, rename+"CREATE VIEW orders AS TABLE sales", stopped)
	try(0, "DROP TABLE orders", "migration does not stop the capture of any other table")

	s.running.Kill()
	s.SQL(rename + "INSERT INTO sales VALUES (2); INSERT INTO refunds VALUES (2)")
	for n := range 2 { // the second start finds a member that has left
		s.running.Kill()
		s.start()
		s.shows(`"phase": "streaming"`, true)
		s.command(1, "status --addr "+s.admin, stopped)
		s.contains(s.get("/readyz"), `"ready":true`, `"problems":1`)
		s.command(4, "verify", stopped, `add "!public.sales" to source.tables`)
		s.awaitRecords("refunds", 2+n)
		s.SQL("INSERT INTO refunds SELECT max(id) + 1 FROM refunds")
	}

	s.SQL("ALTER TABLE sales RENAME TO orders") // this role cannot publish a table
	s.awaitRecords("orders", 2)
	s.shows(stopped, false)

	s.SQL(rename)
	s.shows(stopped, true)
	s.hangUp(strings.Replace(both, "public.orders", `"!public.sales"`, 1), logmsg.Reloaded)
	s.awaitPublished("sales", false)
	s.shows("public.sales", false)
}

//test:extended
func TestATableThatIsArchivedOutOfTheRolesReachStopsNoOther(t *testing.T) {
	t.Parallel()
	s := startTableShop(t)
	both := s.file("tables: [public.orders, public.refunds]")
	s.SetUp(both)
	s.hangUp(both, logmsg.Reloaded)
	s.awaitRecords("refunds", 1)
	s.running.Kill()
	s.config = both
	s.SQL("CREATE SCHEMA archive; ALTER TABLE orders SET SCHEMA archive; INSERT INTO refunds VALUES (2)")
	s.command(4, "run --until-caught-up", `add "!archive.orders" to source.tables`)
	s.awaitRecords("refunds", 2)

	s.config = strings.Replace(both, "public.orders", `"!archive.orders"`, 1)
	s.SQL("INSERT INTO refunds VALUES (3)")
	s.command(0, "run --until-caught-up")
	s.awaitRecords("refunds", 3)
}
