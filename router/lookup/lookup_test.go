package lookup

import (
	"os"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func TestLeafColumnsCoverTheStartAndThePresent(t *testing.T) {
	pg := harness.Postgres(t)
	pg.Exec(`CREATE TABLE p (a int, b int, c int) PARTITION BY LIST (a); ALTER TABLE p REPLICA IDENTITY FULL;
		CREATE TABLE p1 PARTITION OF p DEFAULT; CREATE UNIQUE INDEX old ON p1 (a)`)
	conn, err := pgx.Connect(t.Context(), pg.DSN())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	var oid uint32
	if err := conn.QueryRow(t.Context(), "SELECT 'p'::regclass::oid").Scan(&oid); err != nil {
		t.Fatal(err)
	}
	l := New(t.Context(), conn)
	if err := l.ReadKeys(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		sql  string
		want []string
	}{
		{"DROP INDEX old; CREATE UNIQUE INDEX ON p1 (b)", []string{"a", "b"}},
		{"ALTER TABLE p REPLICA IDENTITY DEFAULT", []string{"a", "b"}},
		{"DROP TABLE p", []string{"a"}},
	} {
		pg.Exec(step.sql)
		got, err := l.LeafColumns(oid)
		if slices.Sort(got); err != nil || !slices.Equal(got, step.want) {
			t.Errorf("after %s: %q, %v; want %q", step.sql, got, err, step.want)
		}
	}
}
