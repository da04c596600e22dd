package verify

import (
	"os"
	"slices"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func TestOnlyWritersOfTheSameDatabaseAreWaitedFor(t *testing.T) {
	pg := harness.Postgres(t)
	connect := func(dsn, sql string) *replication.Conn {
		conn, err := replication.NewConnector(dsn, "test")(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close(t.Context()) })
		if _, err := conn.Exec(t.Context(), sql); err != nil {
			t.Fatal(err)
		}
		return conn
	}
	// write returns the xids of an open transaction and of its savepoint.
	write := func(dsn string) (xids []uint32) {
		conn := connect(dsn, "BEGIN READ WRITE; SAVEPOINT s; CREATE TEMP TABLE w ()")
		err := conn.QueryRow(t.Context(), `SELECT array_agg(transactionid::text::oid) FROM pg_locks
			WHERE pid = pg_backend_pid() AND locktype = 'transactionid'`).Scan(&xids)
		if err != nil || len(xids) != 2 {
			t.Fatal(xids, err)
		}
		return xids
	}
	pg.Exec("REVOKE SELECT ON pg_stat_activity FROM PUBLIC")
	own, foreign := write(pg.DSN()), write(pg.Server.Database("postgres"))
	for role, seesDatabases := range map[string]bool{"NONE": true, "pg_signal_backend": false} {
		_, running, err := database{connect(pg.DSN(), "SET ROLE "+role)}.Running(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for i := range own {
			if !slices.Contains(running, own[i]) || slices.Contains(running, foreign[i]) == seesDatabases {
				t.Errorf("role %s waits for %v; this database has %v, and another one %v", role, running, own, foreign)
			}
		}
	}
}
