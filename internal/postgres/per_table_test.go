package postgres_test

import (
	"errors"
	"os"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func connect(t *testing.T, setup string) *pgx.Conn {
	t.Helper()
	conn, err := replication.Connect(t.Context(), harness.Postgres(t).DSN(), "walrelay_test")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(t.Context()) })
	if _, err := conn.Exec(t.Context(), setup); err != nil {
		t.Fatal(err)
	}
	return conn
}

func TestRowsAreKeptOnlyUntilTheEnd(t *testing.T) {
	conn := connect(t, "CREATE TABLE facts AS SELECT g::oid AS relid, g * 10 AS v FROM generate_series(1, 3) g")
	expect := func(table uint32, plus, want int) {
		t.Helper()
		var got int
		err := postgres.QueryTable(t.Context(), conn, "SELECT v + $2 FROM facts WHERE relid = $1", table, plus).Scan(&got)
		if err != nil || got != want {
			t.Errorf("table %d plus %d: got %d, %v; want %d", table, plus, got, err, want)
		}
	}
	scope := postgres.ReadTogether(conn, []uint32{1, 2})
	expect(1, 0, 10)
	if _, err := conn.Exec(t.Context(), "UPDATE facts SET v = -v"); err != nil {
		t.Fatal(err)
	}
	expect(2, 0, 20)  // read with the first
	expect(2, 1, -19) // another argument
	expect(3, 0, -30) // not among them
	scope.End()
	expect(2, 0, -20)
}

func TestAnErrorConcernsOnlyItsTable(t *testing.T) {
	for _, setup := range []string{"SELECT", "BEGIN"} {
		conn := connect(t, setup)
		t.Cleanup(postgres.ReadTogether(conn, []uint32{1, 2, 3, 4}).End)
		var got int
		ask := func(table uint32) error {
			return postgres.QueryTable(t.Context(), conn, "SELECT 6 / (3 - $1::int8) WHERE $1 <> 4", table).Scan(&got)
		}
		if err := errors.Join(ask(1), ask(2)); err != nil || got != 6 {
			t.Errorf("after %s: got %d, %v; want 6", setup, got, err)
		}
		if err := ask(4); !errors.Is(err, pgx.ErrNoRows) {
			t.Errorf("after %s: a table without rows has the error %v", setup, err)
		}
		var scans string
		if err := conn.QueryRow(t.Context(), "SHOW enable_seqscan").Scan(&scans); err != nil || scans != "on" {
			t.Errorf("after %s: enable_seqscan is %q, %v", setup, scans, err)
		}
		if err := ask(3); !replication.HasCode(err, "22012") {
			t.Errorf("after %s: got %v, want a division by zero", setup, err)
		}
	}
}
