package partitions

import (
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

const compactedTables = `DROP TABLE IF EXISTS p; CREATE TABLE p (id int, v text) PARTITION BY RANGE (id);
	CREATE TABLE filled PARTITION OF p FOR VALUES FROM (0) TO (10); CREATE INDEX i ON filled (id);
	CREATE TABLE mid PARTITION OF p FOR VALUES FROM (10) TO (20) PARTITION BY HASH (id);
	CREATE TABLE hashed PARTITION OF mid FOR VALUES WITH (MODULUS 2, REMAINDER 0);
	CREATE TABLE sibling PARTITION OF mid FOR VALUES WITH (MODULUS 2, REMAINDER 1);
	CREATE TABLE unused PARTITION OF p FOR VALUES FROM (30) TO (40); CREATE TABLE rest PARTITION OF p DEFAULT;
	INSERT INTO p SELECT generate_series(0, 29); GRANT SELECT ON p TO reader`

// repackSQL does what pg_repack does: it copies the rows, and swaps the files and TOAST tables in a later transaction.
const repackSQL = `CREATE TABLE copied AS TABLE filled / DO $$DECLARE pair oid[] := '{filled,copied}'::regclass[]; BEGIN
	UPDATE pg_class a SET relfilenode = b.relfilenode, reltoastrelid = b.reltoastrelid FROM pg_class b
	 WHERE a.oid = ANY (pair) AND b.oid = ANY (pair) AND a.oid <> b.oid;
	UPDATE pg_depend d SET refobjid = c.oid FROM pg_class c WHERE c.oid = ANY (pair) AND d.objid = c.reltoastrelid;
	END$$ / DROP TABLE copied`

// The role may read only the partitioned table.
func TestOnlyAPartitionThatMayHaveLostRowsIsCompared(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	pg := harness.Postgres(t, harness.Dedicated())
	pg.Exec("CREATE ROLE reader; CREATE PUBLICATION pub FOR ALL TABLES WITH (publish_via_partition_root)")
	conn, err := replication.Connect(t.Context(), pg.DSN(), "test")
	must(err)
	defer conn.Close(t.Context())
	_, err = conn.Exec(t.Context(), "SET ROLE reader")
	must(err)
	for steps, want := range map[string]bool{
		"VACUUM FULL p":           false,
		"restart / VACUUM FULL p": false,
		"CLUSTER filled USING i":  false,
		repackSQL:                 false,

		"TRUNCATE filled / VACUUM FULL p":                                          true,
		"TRUNCATE hashed / INSERT INTO p SELECT generate_series(10, 19)":           true,
		"INSERT INTO unused VALUES (30) / TRUNCATE unused / VACUUM FULL p":         true,
		"INSERT INTO unused VALUES (30) / restart / TRUNCATE unused / ANALYZE p":   true,
		"TRUNCATE filled / INSERT INTO filled VALUES (1) / " + repackSQL:           true,
		"TRUNCATE filled / INSERT INTO filled VALUES (1) / restart / " + repackSQL: true,
	} {
		pg.Exec(compactedTables)
		var root uint32
		var cp checkpoint.Checkpoint
		must(conn.QueryRow(t.Context(), "SELECT 'p'::regclass::oid, txid_current()").Scan(&root, &cp.LastPoll.Horizon))
		tables, db := []snapshot.Table{{OID: root}}, NewCatalog(conn, []string{"pub"}, time.Now())
		p := NewTracker(cp, snapshot.NewSchedule(nil, tables, nil), nil, zerolog.Nop())
		w := p.NewWatcher()
		changes, err := w.Poll(t.Context(), db, tables)
		must(err)
		p.store(root, changes[0].Tree)
		p.Checkpoint(&cp)
		for step := range strings.SplitSeq(steps, " / ") {
			if step == "restart" {
				p.Checkpoint(&cp)
				p = NewTracker(cp, p.schedule, nil, zerolog.Nop())
				w = p.NewWatcher()
				continue
			}
			pg.Exec(step)
			if words := strings.Fields(step); words[0] == "INSERT" {
				leaf, txn := &replication.Relation{}, &replication.Transaction{CommitLSN: 1}
				must(conn.QueryRow(t.Context(), "SELECT $1::text::regclass::oid, txid_current()", words[2]).
					Scan(&leaf.OID, &txn.XID))
				p.Streamed(&replication.Change{Relation: &replication.Relation{OID: root}, Leaf: leaf, Txn: txn})
			}
		}
		changes, err = w.Poll(t.Context(), db, tables)
		must(err)
		if got := p.suspects(changes[0]); len(got) > 0 != want {
			t.Errorf("%s: in doubt: %v, want %t", steps, got, want)
		}
	}
}
