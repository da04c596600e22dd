package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestToastLookupUsesNoLaterOrForeignValue(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{
		"source": yamlMap{"toast": "lookup", "columns": yamlMap{"public.t": yamlMap{"mask": yamlMap{"doc": yamlMap{"truncate": 2}}}}},
		"topics": yamlMap{"partitions": 1},
		"format": yamlMap{"envelope": false},
	})
	c.streamOnly(repairAddsRecords)
	c.pg.Exec(`CREATE FUNCTION big(text) RETURNS text RETURN repeat($1, 9000);
		CREATE TABLE t (id int PRIMARY KEY, n int, doc text, e text DEFAULT '') WITH (autovacuum_enabled = off);
		CREATE TABLE p (id int PRIMARY KEY, n int, doc text) PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF p DEFAULT;
		CREATE TABLE s (id int PRIMARY KEY, n int, doc text, other text); CREATE TABLE q (LIKE p INCLUDING ALL);
		ALTER TABLE t ALTER doc SET STORAGE EXTERNAL; ALTER TABLE p ALTER doc SET STORAGE EXTERNAL;
		ALTER TABLE s ALTER doc SET STORAGE EXTERNAL, ALTER other SET STORAGE EXTERNAL;
		INSERT INTO t SELECT i, 0, big(i::text) FROM generate_series(1, 7) i;
		INSERT INTO p VALUES (1, 0, big('p')); INSERT INTO s VALUES (1, 0, big('s'), big('o'))`)
	c.catchUp()
	var want []string
	for _, step := range [][]string{
		{"UPDATE t SET n = 1 WHERE id = 1", "1 11 read"},
		{"UPDATE t SET n = 1 WHERE id = 7", "7  missing"},
		{"UPDATE t SET doc = big('z') WHERE id = 7", "7 zz"},
		{"UPDATE t SET n = 1 WHERE id = 2", "2  missing"},
		{"UPDATE t SET doc = big('x') WHERE id = 2; UPDATE t SET id = 20 WHERE id = 2", "2 xx", "20 xx"},
		{"UPDATE t SET n = 1 WHERE id = 3; UPDATE t SET n = 2, doc = big('y') WHERE id = 3", "3  missing", "3 yy"},
		{"UPDATE t SET id = 40 WHERE id = 4", "40 44 read"},
		{"UPDATE t SET id = 50 WHERE id = 5; DELETE FROM t WHERE id = 50; UPDATE t SET id = 50 WHERE id = 6",
			"50  missing", "50  missing"},
		// Without DDL, the stream could prove that the second row is the last with the key 50.
		{"ALTER TABLE t SET (fillfactor = 90); INSERT INTO t VALUES (8, 0, 'w')", "8 w"},
		{"UPDATE p SET n = 1", "1 ppp read"},
		{`INSERT INTO q VALUES (2, 0, big('q')); ALTER TABLE q ALTER doc TYPE text USING repeat('r', 800000);
			UPDATE q SET n = 1`, "2 qqq", "2 rrr read"},
		{"UPDATE s SET n = 1", "1  missing"},
		{"ALTER TABLE s RENAME doc TO x; ALTER TABLE s RENAME other TO doc; ALTER TABLE s RENAME x TO other"},
	} {
		c.pg.Exec(step[0])
		want = append(want, step[1:]...)
	}
	c.start()
	log := c.deliveredLog()
	var got []string
	for _, r := range slices.Concat(inTopic(log, ".t"), inTopic(log, ".p"), inTopic(log, ".q"), inTopic(log, ".s")) {
		if r.Value == nil || r.Headers["position"][17:] == "snapshot" {
			continue
		}
		var row struct {
			ID  int
			Doc string
		}
		if err := json.Unmarshal(r.Value, &row); err != nil {
			t.Fatal(err)
		}
		line := fmt.Sprintf("%d %.3s", row.ID, row.Doc)
		for _, h := range []string{"read", "missing"} {
			if r.Headers["toast-"+h] != "" {
				line += " " + h
			}
		}
		got = append(got, line)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("records (-want +got):\n%s", diff)
	}
}
