package verify

import (
	"maps"
	"os"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// A query that locks a partition and then its root can make a migration fail with a deadlock.
func TestDefaultsAreReadWithoutLocks(t *testing.T) {
	pg := harness.Postgres(t)
	pg.Exec(`CREATE TABLE t (id int, v text DEFAULT 'it''s') PARTITION BY LIST (id);
		CREATE TABLE t1 PARTITION OF t DEFAULT; ALTER TABLE t ADD n int DEFAULT 7; ALTER TABLE t ALTER n DROP DEFAULT`)
	connect := func(sql string) *replication.Conn {
		conn, err := replication.NewConnector(pg.DSN(), "test")(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close(t.Context()) })
		if _, err := conn.Exec(t.Context(), sql); err != nil {
			t.Fatal(err)
		}
		return conn
	}
	migration := connect("BEGIN READ WRITE; LOCK public.t")
	var oid uint32
	if err := migration.QueryRow(t.Context(), "SELECT 'public.t'::regclass::oid").Scan(&oid); err != nil {
		t.Fatal(err)
	}
	got, err := database{connect("SET lock_timeout = '100ms'")}.Defaults(t.Context(), oid, true)
	if want := map[string]string{"v": "it's", "n": "7"}; err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}
