package snapshot

import (
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

// The transaction holds the moment between a statement's snapshot and its call of has_table_privilege.
func TestATableThatIsDroppedConcurrentlyLacksNoRight(t *testing.T) {
	pg, ctx := harness.Postgres(t), t.Context()
	pg.Exec("CREATE TABLE gone (); CREATE TABLE denied ()")
	conn, err := replication.Connect(ctx, pg.DSN(), "test")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close(ctx) }()
	if _, err := conn.Exec(ctx, "SET ROLE pg_signal_backend; BEGIN ISOLATION LEVEL REPEATABLE READ"); err != nil {
		t.Fatal(err)
	}
	var gone, denied uint32
	err = conn.QueryRow(ctx, "SELECT 'public.gone'::regclass::oid, 'public.denied'::regclass::oid").Scan(&gone, &denied)
	if err != nil {
		t.Fatal(err)
	}
	pg.Exec("DROP TABLE gone")
	if refused, err := Access(ctx, conn, []uint32{gone, denied}); err != nil || len(refused) != 1 || refused[denied] == nil {
		t.Errorf("Access: %v, %v", refused, err)
	}
	access, err := replication.ReadAccess(ctx, conn, []uint32{gone, denied})
	if err != nil || !access[gone].Select || access[denied].Select {
		t.Errorf("ReadAccess: %v, %v", access, err)
	}
}
