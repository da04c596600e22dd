package replication

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

// The steps build on each other. " / " separates transactions.
func TestAnOutboxWithoutTOASTThatWasUnloggedHasAGap(t *testing.T) {
	const unlogged = "ALTER TABLE t1 SET UNLOGGED / INSERT INTO t DEFAULT VALUES / ALTER TABLE t1 SET LOGGED"
	onServers(t, func(t *testing.T, s server) {
		conn := mustConnect(t, s.dsn)
		mustExec(t, conn, "CREATE TABLE t (id serial PRIMARY KEY, n int) PARTITION BY LIST (id)",
			"CREATE TABLE t1 PARTITION OF t DEFAULT", "INSERT INTO t DEFAULT VALUES",
			"CREATE PUBLICATION pub FOR TABLE t WITH (publish_via_partition_root = true)")
		var oid uint32
		mustScan(t, conn, "SELECT 't'::regclass::oid", &oid)
		read := func() checkpoint.Member {
			m, err := ReadMembers(t.Context(), conn, "none", []string{"pub"}, []uint32{oid})
			if err != nil {
				t.Fatal(err)
			}
			return m.List[oid].As(true, nil)
		}
		for _, step := range []struct {
			sql  string
			want Difference
		}{
			{"VACUUM FULL t1", DifferenceNone},
			{unlogged, DifferenceUnlogged},
			{unlogged + " / VACUUM FULL t1", DifferenceUnlogged},
			{"ALTER TABLE t ALTER n TYPE bigint", DifferenceNone},
			{"TRUNCATE t1", DifferenceNone},
		} {
			old, before := read(), checkpoint.CatalogPoll{}
			mustScan(t, conn, "SELECT txid_current()", &before.Horizon)
			mustExec(t, conn, strings.Split(step.sql, " / ")...)
			if got, _, err := JudgeMember(t.Context(), conn, old, read(), before); err != nil || got != step.want {
				t.Errorf("%s: %q, %v; want %q", step.sql, got, err, step.want)
			}
		}
	})
}
