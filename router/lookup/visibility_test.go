package lookup

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestOnlyATransactionThatMayStillRunCostsAQuery(t *testing.T) {
	pg := harness.Postgres(t)
	connect := func() *pgx.Conn {
		conn, err := pgx.Connect(t.Context(), pg.DSN())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close(t.Context()) })
		return conn
	}
	other, conn := connect(), connect()
	if _, err := other.Exec(t.Context(), "BEGIN"); err != nil {
		t.Fatal(err)
	}
	var running checkpoint.XID
	if err := other.QueryRow(t.Context(), "SELECT pg_current_xact_id()::text::int8").Scan(&running); err != nil {
		t.Fatal(err)
	}
	const old = 3 // the first id of a cluster
	l := New(t.Context(), conn)
	if visible, err := l.WaitForDDL(1, old); !visible || err != nil {
		t.Fatalf("got %v, %v", visible, err)
	}
	if err := conn.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if visible, err := l.WaitForDDL(1, old); !visible || err != nil {
		t.Errorf("an old transaction was looked up again: %v, %v", visible, err)
	}
	if _, err := l.WaitForDDL(1, running); err == nil {
		t.Error("a running transaction was not looked up")
	}
}
