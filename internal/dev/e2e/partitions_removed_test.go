package e2e

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// partitionedSQL creates the table # with a row in each of #_1 and #_2, and the empty partition #_3.
const partitionedSQL = `CREATE TABLE # (id int PRIMARY KEY, v text) PARTITION BY RANGE (id);
	CREATE TABLE #_1 PARTITION OF # FOR VALUES FROM (10) TO (20); CREATE TABLE #_2 PARTITION OF # FOR VALUES FROM (20) TO (30);
	CREATE TABLE #_3 PARTITION OF # FOR VALUES FROM (30) TO (40); INSERT INTO # VALUES (10, 'a'), (20, 'b');`

const newPartitionSQL = "CREATE TABLE #_4 PARTITION OF # FOR VALUES FROM (40) TO (50); INSERT INTO # VALUES (40, 'c'); "

// Each statement is a transaction, and no poll comes between them.
func TestATableIsRepairedExactlyIfItsPartitionsHaveLostRows(t *testing.T) {
	t.Parallel()
	cases := map[string]string{
		"lost_unseen":     newPartitionSQL + "DROP TABLE #_4",
		"lost_detached":   newPartitionSQL + "ALTER TABLE # DETACH PARTITION #_4",
		"lost_new_file":   newPartitionSQL + "TRUNCATE #_4",
		"lost_reattached": newPartitionSQL + "ALTER TABLE # DETACH PARTITION #_4; DELETE FROM #_4; ALTER TABLE # ATTACH PARTITION #_4 DEFAULT",
		"lost_altered":    "DO 'BEGIN TRUNCATE #_1;INSERT INTO # VALUES (11, 1);ALTER TABLE #_1 ALTER v SET NOT NULL;END'",
		"lost_compacted":  "TRUNCATE #_1; INSERT INTO # VALUES (11); VACUUM FULL #_1",
		"lost_after_all":  "TRUNCATE #; INSERT INTO # VALUES (11); DROP TABLE #_1",
		"same_before_all": "DROP TABLE #_1; TRUNCATE #",
		"same_deleted":    newPartitionSQL + "DELETE FROM #_4; DROP TABLE #_4",
		"same_empty":      "TRUNCATE #_3",
		"same_compacted":  "INSERT INTO # VALUES (30); VACUUM FULL #_3",
	}
	// PostgreSQL 14 has these findings only after a new walsender.
	c := newScenario(t, harness.Major(max(15, harness.DefaultMajor(t))))
	c.set(yamlMap{"snapshot": yamlMap{"mode": "initial"}, "topics": yamlMap{"partitions": 1}})
	c.set(yamlMap{"source": yamlMap{"dropped-partitions": yamlMap{"public.*": "delete"}}})
	c.disableAudit()
	for table := range cases {
		c.pg.Exec(strings.ReplaceAll(partitionedSQL, "#", table))
	}
	c.catchUp()
	for table, statements := range cases {
		for sql := range strings.SplitSeq(strings.ReplaceAll(statements, "#", table), "; ") {
			c.pg.Exec(sql)
		}
	}
	c.catchUp()
	cp := c.checkpoint()
	for table := range cases {
		repaired := slices.ContainsFunc(c.kafka.Committed(t, c.name+".public."+table), func(r *kgo.Record) bool {
			return string(fold.Header(r, "repair")) == tablestate.CausePartition
		})
		if marks := cp.Members["public."+table].Marks; len(marks) > 0 || repaired != strings.HasPrefix(table, "lost") {
			t.Errorf("%s is repaired: %t, and has the marks %v", table, repaired, marks)
		}
	}
	if len(cp.Bindings.Leaves) > 0 {
		t.Errorf("the checkpoint still has %v", cp.Bindings.Leaves)
	}
}

func TestRetentionOfPartitionsNeedsNoOperator(t *testing.T) {
	t.Parallel()
	w := harness.Restricted(t)
	both := func(sql string) {
		w.SQL(strings.ReplaceAll(sql, "#", "kept") + "\n" + strings.ReplaceAll(sql, "#", "deleted"))
	}
	both(partitionedSQL + "INSERT INTO # VALUES (30);")
	config := w.Config("  dropped-partitions: {'public.*': delete, public.kept: keep}\ntopics: {partitions: 1}")
	w.SetUp(config)
	succeed := func(args ...string) *harness.Proc {
		t.Helper()
		p := harness.Start(t, config, args...)
		if code := p.Wait(snapshotTimeout); code != 0 {
			t.Fatalf("%s: exit code %d: %s", args, code, p.Stdout())
		}
		if i := slices.IndexFunc(p.Lines(), harness.Field("level", "error")); i >= 0 {
			t.Error(p.Lines()[i].Raw)
		}
		return p
	}
	succeed("run", "--until-caught-up")
	both("INSERT INTO # VALUES (11); DROP TABLE #_1; TRUNCATE #_2;" + newPartitionSQL + "DROP TABLE #_4;")
	succeed("run", "--until-caught-up").WaitLog(snapshotTimeout, exactMessage(logmsg.PartitionRowsKept))
	if report := succeed("verify").Stdout(); !strings.Contains(report, "4 rows are in the topic but not in the table") {
		t.Error(report)
	}
	for table, want := range map[string]int{"kept": 0, "deleted": 4} {
		var values string
		for _, r := range w.Kafka.Committed(t, w.Name+".public."+table) {
			values += string(r.Value)
		}
		if strings.Count(values, `"op":"d"`) != want || strings.Contains(values, `"op":"t"`) {
			t.Errorf("%s: want %d deletes and no truncate: %s", table, want, values)
		}
	}
}
