package snapshot

import (
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

func TestKeyConditionUsesTheIndex(t *testing.T) {
	for name, key := range map[string]struct{ columns, values []string }{
		"citext": {[]string{"k"}, []string{"b"}}, "composite": {[]string{"k"}, []string{"(1,a)"}},
		"checked": {[]string{"k"}, []string{"(1,a)"}}, "kind": {[]string{"n", "k"}, []string{"2", "m"}},
	} {
		pg := harness.Postgres(t)
		pg.Exec(keyTypes[name])
		conn, err := replication.Connect(t.Context(), pg.DSN(), "test")
		if err != nil {
			t.Fatal(err)
		}
		wantRowByParameters(t, conn, key.columns, key.values)
		condition, err := KeyCondition(t.Context(), conn, mustOID(t, conn), key.columns)
		if err := conn.Close(t.Context()); err != nil {
			t.Error(err)
		}
		if err != nil {
			t.Fatal(err)
		}
		plan := strings.Join(slices.Concat(pg.Query(
			"SET enable_seqscan = off; EXPLAIN ANALYZE SELECT * FROM t WHERE "+condition(key.values))...), "\n")
		if !strings.Contains(plan, "Index Cond") || strings.Contains(plan, "Filter") || strings.Contains(plan, "rows=0") {
			t.Errorf("%s:\n%s", name, plan)
		}
	}
}

func wantRowByParameters(t *testing.T, conn *replication.Conn, columns, key []string) {
	t.Helper()
	condition, err := KeyParameters(t.Context(), conn, mustOID(t, conn), columns)
	if err != nil {
		t.Fatal(err)
	}
	var values [][]byte
	for _, text := range key {
		values = append(values, []byte(text))
	}
	result := conn.PgConn().ExecParams(t.Context(), "SELECT 1 FROM t WHERE "+condition, values, nil, nil, nil).Read()
	if result.Err != nil || len(result.Rows) != 1 {
		t.Errorf("%s: %d rows, %v", condition, len(result.Rows), result.Err)
	}
}

func mustOID(t *testing.T, conn *replication.Conn) (oid uint32) {
	t.Helper()
	if err := conn.QueryRow(t.Context(), "SELECT 't'::regclass::oid").Scan(&oid); err != nil {
		t.Fatal(err)
	}
	return oid
}
