package replication

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

// The steps build on each other. " / " separates transactions.
func TestJudgeMemberFindsChangesWithoutRowEvents(t *testing.T) {
	steps := []struct {
		sql  string
		want Difference
	}{
		{"ALTER TYPE e ADD VALUE 'b' BEFORE 'a' / ALTER TYPE unused RENAME VALUE 'a' TO 'b'", DifferenceNone},
		{"ALTER TYPE e ADD VALUE 'c' / ALTER TYPE e RENAME VALUE 'a' TO 'z'", DifferenceEnum},
		{"ALTER TYPE e RENAME VALUE 'z' TO 'a' / ALTER TYPE e RENAME VALUE 'a' TO 'z'", DifferenceEnum},
		{"ALTER TABLE t DROP nested, ADD other unused / ALTER TYPE e RENAME VALUE 'z' TO 'a'", DifferenceNone},
		{"ALTER TABLE t DROP v, ADD v text", DifferenceColumn},
		{"ALTER TABLE t RENAME v TO w", DifferenceNone},
		{"ALTER TABLE t RENAME w TO v", DifferenceNone},
		{"ALTER TABLE t DROP v", DifferenceNone},
		{"ALTER TABLE t ADD v text", DifferenceColumn},
		{"VACUUM FULL t1 / TRUNCATE t1; INSERT INTO t VALUES (1)", DifferenceNone},
		{"ALTER TABLE t1 SET UNLOGGED", DifferenceNone},
		{"ALTER TABLE t1 SET LOGGED", DifferenceUnlogged},
		{"ALTER TABLE t1 SET UNLOGGED; ALTER TABLE t1 SET LOGGED / VACUUM FULL t1", DifferenceUnlogged},
		{"CREATE UNLOGGED TABLE t2 PARTITION OF t FOR VALUES IN (2) / ALTER TABLE t2 SET LOGGED", DifferenceUnlogged},
		{"CREATE UNLOGGED TABLE t3 (LIKE t) / ALTER TABLE t3 SET LOGGED / ALTER TABLE t ATTACH PARTITION t3 DEFAULT",
			DifferenceNone},
		{"ALTER TABLE t ALTER v TYPE text USING v || 'x'", DifferenceRewritten},
		{"ALTER TABLE t SET SCHEMA public / ALTER TABLE t1 SET SCHEMA z / GRANT SELECT ON t TO PUBLIC", DifferenceNone},
		{"ALTER TABLE t SET SCHEMA z / ALTER TABLE z.t SET SCHEMA public", DifferencePublished},
	}
	onServers(t, func(t *testing.T, s server) {
		conn, steps, published := mustConnect(t, s.dsn), steps, "TABLES IN SCHEMA public"
		if ServerMajor(conn.PgConn()) < 15 {
			steps, published = steps[:len(steps)-1], "TABLE t"
		}
		mustExec(t, conn, "CREATE SCHEMA z", "CREATE TYPE e AS ENUM ('a')", "CREATE TYPE unused AS ENUM ('a')",
			"CREATE DOMAIN d AS e", "CREATE TYPE c AS (x d[])",
			"CREATE TABLE t (id int PRIMARY KEY, v text, nested c) PARTITION BY LIST (id)",
			"CREATE TABLE t1 PARTITION OF t FOR VALUES IN (1)",
			"CREATE PUBLICATION pub FOR "+published+" WITH (publish_via_partition_root = true)")
		var oid uint32
		mustScan(t, conn, "SELECT 't'::regclass::oid", &oid)
		read := func() checkpoint.Member {
			m, err := ReadMembers(t.Context(), conn, "none", []string{"pub"}, []uint32{oid})
			if err != nil {
				t.Fatal(err)
			}
			return m.List[oid]
		}
		old := read()
		for _, step := range steps {
			var before checkpoint.CatalogPoll // independent of the transactions of other tests
			mustScan(t, conn, "SELECT txid_current()", &before.Horizon)
			for sql := range strings.SplitSeq(step.sql, " / ") {
				if _, err := conn.PgConn().Exec(t.Context(), sql).ReadAll(); err != nil {
					t.Fatalf("%s: %v", sql, err)
				}
			}
			now := read()
			for _, outbox := range []bool{false, true} {
				want := step.want
				if outbox && want != DifferenceUnlogged && want != DifferencePublished {
					want = DifferenceNone
				}
				got, _, err := JudgeMember(t.Context(), conn, old.As(outbox, nil), now.As(outbox, nil), before)
				if err != nil || got != want {
					t.Errorf("%s (outbox %t): %q, %v; want %q", step.sql, outbox, got, err, want)
				}
			}
			if step.want == DifferenceNone {
				now.Columns, _ = MergeColumns(old.Columns, now.Columns)
			}
			old = now
		}
	})
}
