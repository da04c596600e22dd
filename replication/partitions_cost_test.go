package replication

import (
	"fmt"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// planNode is a step in the output of EXPLAIN ANALYZE. Its counts are averages for one loop.
type planNode struct {
	Loops    float64 `json:"Actual Loops"`
	Rows     float64 `json:"Actual Rows"`
	Filtered float64 `json:"Rows Removed by Filter"`
	Unjoined float64 `json:"Rows Removed by Join Filter"`
	Plans    []planNode
}

// work is the number of rows that the steps have looked at.
func (n planNode) work() float64 {
	sum := n.Loops * (n.Rows + n.Filtered + n.Unjoined)
	for _, step := range n.Plans {
		sum += step.work()
	}
	return sum
}

func TestTheWorkOfCatalogQueriesIsLinearInThePartitions(t *testing.T) {
	t.Parallel()
	pg := harness.Postgres(t)
	pg.Exec(`CREATE TABLE t (id int PRIMARY KEY, v int NOT NULL, UNIQUE (v, id)) PARTITION BY LIST (id);
		CREATE PUBLICATION p FOR TABLE t WITH (publish_via_partition_root)`)
	conn, err := Connect(t.Context(), pg.DSN(), "walrelay_test")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close(t.Context()) }()
	var roots []uint32
	if err := conn.QueryRow(t.Context(), "SELECT ARRAY['t'::regclass::oid]").Scan(&roots); err != nil {
		t.Fatal(err)
	}
	major, publications := ServerMajor(conn.PgConn()), []string{"p"}
	queries := map[string]struct {
		sql  string
		args []any
	}{
		"identities": {leafIdentitiesSQL, []any{roots}},
		"members":    {membersSQL(major), []any{roots, publications}},
		"tables":     {tablesSQL(major), []any{[]uint32{}}},
		"trees":      {partitionTreesSQL(major), []any{roots, publications, "", false}},
	}
	measure := func(from, to int) map[string]float64 {
		pg.Exec(fmt.Sprintf(`DO $$ BEGIN FOR i IN %d..%d LOOP
			EXECUTE format('CREATE TABLE t_%%s PARTITION OF t FOR VALUES IN (%%s)', i, i); END LOOP; END $$; ANALYZE`, from, to))
		work := map[string]float64{}
		for name, q := range queries {
			var explained []struct{ Plan planNode }
			if err := conn.QueryRow(t.Context(), "EXPLAIN (ANALYZE, FORMAT JSON) "+q.sql, q.args...).Scan(&explained); err != nil {
				t.Fatal(name, err)
			}
			work[name] = explained[0].Plan.work()
		}
		return work
	}
	small, large := measure(1, 100), measure(101, 400)
	for name := range queries {
		if small[name] == 0 || large[name] > 5*small[name] {
			t.Errorf("%s: %.0f rows for 100 partitions, and %.0f for 400", name, small[name], large[name])
		}
	}
}
