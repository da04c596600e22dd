package survey

import (
	"slices"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// With types: debezium, the primary key replaces an identity index that has all its columns.
func TestTheSurveyKnowsTheKeyThatTheRouterChooses(t *testing.T) {
	pg, ctx := harness.Postgres(t), t.Context()
	pg.Exec(`CREATE TABLE wider (a int PRIMARY KEY, b int NOT NULL, CONSTRAINT w UNIQUE (a, b));
		CREATE TABLE other (a int PRIMARY KEY, b int NOT NULL, CONSTRAINT o UNIQUE (b));
		ALTER TABLE wider REPLICA IDENTITY USING INDEX w; ALTER TABLE other REPLICA IDENTITY USING INDEX o;
		CREATE TABLE implied (a int, b int NOT NULL UNIQUE); CREATE TABLE keyless (a int)`)
	conn, err := replication.Connect(ctx, pg.DSN(), "test")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close(ctx) }()
	s := New(Options{Router: router.Options{Debezium: &router.DebeziumOptions{}}})
	for name, want := range map[string][]string{"wider": {"a"}, "other": {"b"}, "implied": {"b"}, "keyless": nil} {
		table := replication.Table{Schema: "public", Name: name}
		if err := conn.QueryRow(ctx, "SELECT $1::text::regclass::oid", table.String()).Scan(&table.OID); err != nil {
			t.Fatal(err)
		}
		keys, err := s.recordKeys(ctx, &Result{in: Input{Conn: conn}}, map[uint32]replication.Table{table.OID: table})
		if err != nil || !slices.Equal(keys[table.OID], want) {
			t.Errorf("%s has the key %v, %v; want %v", name, keys[table.OID], err, want)
		}
	}
}
