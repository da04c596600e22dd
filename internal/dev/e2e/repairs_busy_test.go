package e2e

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/tables/audit"
)

const twoYears = `CREATE TABLE t (id int PRIMARY KEY, n int) PARTITION BY RANGE (id);
	CREATE TABLE t1 PARTITION OF t FOR VALUES FROM (1) TO (3); CREATE TABLE t2 PARTITION OF t DEFAULT;
	INSERT INTO t SELECT g, 0 FROM generate_series(1, 5) g`

func TestABusyTableThatKeepsRowsIsMigratedWithoutAnOperator(t *testing.T) {
	t.Parallel()
	c := newOldRecords(t, twoYears).set(yamlMap{"snapshot": yamlMap{"reread-limit": 10}})
	c.catchUp()
	c.pg.Exec(strings.Repeat("UPDATE t SET n = n + 1;", 10) + "DROP TABLE t1")
	c.catchUp()
	for _, step := range [][2]string{
		{"ADD unit text DEFAULT 'kg'", `"unit":"kg"`}, {"ALTER n TYPE bigint USING -n", `"n":-10`},
	} {
		c.pg.Exec("ALTER TABLE t " + step[0])
		c.catchUp()
		c.expectRecordsWith("public.t", step[1], 3)
		if marks := c.checkpoint().Members["public.t"].Marks; len(marks) > 0 {
			t.Fatalf("%s leaves %v", step[0], marks)
		}
	}
	c.expectOutput("reset --yes", 0) // nothing remembers the partition then
	c.catchUp()
	c.expectRecordsWith("public.t", `"op":"d"`, 0)
}

//test:extended
func TestATopicWithTheFormerRowsOfAReloadedPartitionIsNotEqual(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, twoYears)
	b.set("source.dropped-partitions", yamlMap{"*.*": "keep"})
	b.set("audit", yamlMap{"enabled": true, "budget": "100%", "interval": "0"})
	p := b.stream()
	b.pg.Exec("TRUNCATE t1; INSERT INTO t VALUES (1, 1)")
	b.waitAudit(p, "public.t", "the former row", func(s audit.TableStatus) bool {
		return strings.Contains(s.Incomplete, "reloaded partition")
	})
	b.mustRequestSnapshot(p, "--replace", "--table", "t")
	b.waitAudit(p, "public.t", "the repair", func(s audit.TableStatus) bool {
		return strings.HasPrefix(s.Summary, "compared and equal")
	})
}
