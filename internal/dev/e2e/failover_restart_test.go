//go:build failover

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// Two connectors share a server under the real Patroni. Only one of them follows the advice of check.
func TestFailoverDrillOfARestart(t *testing.T) {
	t.Parallel()
	t.Run("patroni", func(t *testing.T) {
		requirePatroni(t, "psql")
		u, k := startNewUser(t, harness.Dedicated()), harness.Kafka(t)
		u.broker = k.Brokers()[0]
		f := &failover{fixture: newFixtureOn(t, u.pg, k), page: drillBlocks(t, "patroni")}
		f.streamOnly(repairAddsRecords)
		etcd := f.freeAddress()
		f.daemon(u.pg, "etcd", "--listen-client-urls=http://"+etcd, "--advertise-client-urls=http://"+etcd,
			"--listen-peer-urls=http://"+f.freeAddress())
		file := f.patroniMember(u.pg, "db1", `""`, etcd)
		f.daemon(u.pg, "patroni", file)
		f.until(u.pg, "SELECT NOT pg_is_in_recovery()")
		u.pg.Exec("CREATE ROLE " + u.role + " LOGIN PASSWORD 'secret'")

		const (
			run   = "walrelay run -c c.yaml --until-caught-up"
			slots = "FROM pg_replication_slots WHERE NOT temporary AND slot_name ~ "
		)
		u.configure("advised", "", "", "")
		u.pg.Exec(u.sh(3, "walrelay check -c c.yaml --fix=sql"))
		u.write("advice.yaml", patroniAdvice(u.sh(0, "walrelay check -c c.yaml")))
		f.command("patronictl", "-c", file, "edit-config", "--force", "--apply", filepath.Join(u.dir, "advice.yaml"))
		harness.WaitFor(t, "Patroni to load the advice", harness.DefaultTimeout, func() (bool, error) {
			text, err := os.ReadFile(filepath.Join(dataDirOf(u.pg), "patroni.dynamic.json"))
			return strings.Contains(string(text), "advised"), err
		})
		p := harness.Start(t, u.sh(0, "cat c.yaml"), "run")
		f.until(u.pg, "SELECT count(confirmed_flush_lsn) = 2 "+slots+"'advised'")
		p.Kill()
		u.sh(0, run)
		u.configure("unknown", "", "", "")
		u.pg.Exec(u.sh(3, "walrelay check -c c.yaml --fix=sql"))
		u.sh(0, run)
		// Patroni spares failover slots. Those of PostgreSQL 16 and earlier are none, nor by default is Debezium's.
		for _, name := range []string{"advised", "unknown"} {
			f.command("psql", u.pg.DSN()+"&replication=database", "-Xc", "ALTER_REPLICATION_SLOT walrelay_"+name+" (FAILOVER false)")
		}

		u.pg.Exec("INSERT INTO orders VALUES (2, 'b')")
		f.command("patronictl", "-c", file, "restart", "shop", "--force")
		f.until(u.pg, "SELECT count(*) = 0 "+slots+"'unknown'")
		u.sh(4, run, "Patroni drops", "ignore_slots")
		u.configure("advised", "", "", "")
		u.pg.WaitValue("2", "SELECT count(*) "+slots+"'advised'")
		u.sh(0, run)
		if got := len(k.Committed(t, "advised.public.orders")); got != 2 {
			t.Errorf("got %d records, want 2", got)
		}
	})
}
