package e2e

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestSkippedUpdatesLoseNoSnapshotRow(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, "CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t SELECT generate_series(1, 100)")
	b.set("source.skip", []string{"update", "delete"})
	b.set("snapshot.chunk-rows", 10)
	p := b.holdChunk("t")
	b.pg.Exec(`UPDATE t SET v = 1 WHERE id IN (2, 90); DELETE FROM t WHERE id = 3; UPDATE t SET id = 0 WHERE id = 100`)
	b.gate.releaseStream()
	b.waitTable(p, "public.t", allRows)
	b.wantOps(b.deliveredLog(p), "t", 0, 99, "r")
	if notes := b.expectVerified(p).Tables[0].Notes; !strings.Contains(strings.Join(notes, ""), "2 rows differ") {
		t.Errorf("verify notes %q", notes)
	}
}

func TestUnchangedUpdatesHaveNoRecordAndLoseNoSnapshotRow(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE t (id int PRIMARY KEY, v int, seen int); ALTER TABLE t REPLICA IDENTITY FULL;
		INSERT INTO t SELECT generate_series(1, 100)`)
	b.set("source.skip-unchanged", map[string]any{"public.t": map[string]any{"ignore": []string{"seen"}}})
	b.set("snapshot.chunk-rows", 10)
	p := b.holdChunk("t")
	b.pg.Exec(`UPDATE t SET seen = 1; UPDATE t SET v = v`)
	b.gate.releaseStream()
	b.waitTable(p, "public.t", allRows)
	b.wantOps(b.deliveredLog(p), "t", 1, 100, "r")
	b.pg.Exec(`UPDATE t SET seen = 2; UPDATE t SET v = 1 WHERE id = 7`)
	if notes := b.expectVerified(p).Tables[0].Notes; !strings.Contains(strings.Join(notes, ""), `"seen"`) {
		t.Errorf("verify notes %q", notes)
	}
}

func TestSkipSparesEventsAndRereads(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE t (id int PRIMARY KEY);
		CREATE TABLE ev (id int PRIMARY KEY, event_type text, payload jsonb)`)
	b.set("source.skip", []string{"insert", "truncate"})
	b.set("topics.partitions", 1)
	b.set("outbox", []map[string]any{{"table": "public.ev", "topic": "{prefix}.ev"}})
	p := b.stream()
	b.pg.Exec(`TRUNCATE t; INSERT INTO t VALUES (1), (2); DELETE FROM t WHERE id = 1; INSERT INTO ev VALUES (1, 'e', '{}')`)
	b.expectVerified(p)
	b.pg.Exec("ALTER TABLE t ALTER id TYPE bigint")
	p.WaitLog(snapshotTimeout, exactMessage(logmsg.RepairUndecided)) // without inserts, no comparison can tell
	b.waitCaughtUp(p)
	b.mustRequestSnapshot(p, "--approve", "--table", "t")
	p.WaitLog(snapshotTimeout, exactMessage(logmsg.RereadApproved))
	b.waitCaughtUp(p)
	b.expectVerified(p)
	ops := ""
	for _, r := range b.records(b.log(), "t") {
		ops += r.Op
	}
	if ops != "dr" {
		t.Errorf("records %q, want dr", ops)
	}
}

func TestRowFiltersApplyEverywhereAndAChangeRereads(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE t (id int PRIMARY KEY, s varchar(9)); ALTER TABLE t REPLICA IDENTITY FULL;
		INSERT INTO t VALUES (1, 'a'), (2, 'x'), (3, 'x'), (4, 'b');
		CREATE TABLE p (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF p DEFAULT;
		INSERT INTO p VALUES (1), (2)`, harness.Major(max(15, harness.DefaultMajor(t))))
	b.set("source.rows", map[string]string{"public.t": "t.s::text IN ('a', 'b') -- note", "public.p": "id % 2 = 0"})
	p := b.stream()
	b.pg.Exec("UPDATE t SET s = 'x' WHERE id IN (1, 3); UPDATE t SET s = 'a' WHERE id = 2")
	b.expectVerified(p)
	b.stop(p)

	b.pg.Exec("INSERT INTO t VALUES (5, 'b'), (6, 'a')")
	b.set("source.rows", map[string]string{"public.t": "s = 'a'", "public.p": "(ID%2)=0"})
	p = b.stream()
	b.waitReread(p, "public.t", 1)
	b.waitReread(p, "public.p", 0)
	log := b.log()
	for id, want := range []string{1: "rd", 2: "c", 3: "", 4: "rd", 5: "", 6: "r"} {
		b.wantOps(log, "t", id, id, want)
	}
	b.wantOps(log, "p", 1, 1, "")

	b.pg.Exec(`ALTER TABLE t RENAME TO old; CREATE TABLE t (LIKE old INCLUDING ALL); ALTER TABLE t REPLICA IDENTITY FULL;
		ALTER TABLE p DETACH PARTITION p1`)
	b.waitReread(p, "public.t", 2)
	b.stop(p)
	p = b.stream()
	b.wantAside(p, "public.old", "filtered as public.t")
	if log := b.log(); len(b.records(log, "p1")) > 0 || b.ops(log, "old")[3] != "" {
		t.Error("filtered rows were sent under a new name")
	}
}

func (b *membersFixture) wantAside(p *harness.Proc, table, reason string) {
	b.t.Helper()
	p.WaitLog(longTimeout, exactMessage(logmsg.TableSetAside), harness.Field("table", table))
	if got := b.loggedValues(p, logmsg.TableSetAside, table, "reason"); len(got) == 0 || !strings.Contains(got[0], reason) {
		b.t.Fatalf("%s is set aside for %q, want %q", table, got, reason)
	}
}

func TestUnsafeRowFiltersSetTheirTablesAside(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "SELECT", harness.Major(max(15, harness.DefaultMajor(t))))
	b.untilCaughtUp()
	const keyed, outside = "(id int PRIMARY KEY, v int)", "outside its replica identity"
	cases := []struct{ table, ddl, filter, reason string }{
		{"plain", keyed, "v > 1", outside},
		{"v", keyed, "v IS NULL", outside},
		{"included", "(id int, v int, PRIMARY KEY (id) INCLUDE (v))", "v > 1", outside},
		{"p", keyed + ` PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF p DEFAULT;
			ALTER TABLE p REPLICA IDENTITY FULL; ALTER TABLE p1 REPLICA IDENTITY FULL`, "v > 1", outside},
		{"mutable", keyed, "id > random()", "mutable functions"},
		{"typo", keyed, "w > 1", "does not exist"},
		{"two", keyed, "true); DROP TABLE plain; SELECT (true", "multiple commands"},
	}
	rows := map[string]string{}
	for _, c := range cases {
		b.pg.Exec("CREATE TABLE " + c.table + c.ddl + "; INSERT INTO " + c.table + " VALUES (1, 1), (2, 2)")
		rows["public."+c.table] = c.filter
	}
	b.set("source.rows", rows)
	p := b.stream()
	for _, c := range cases {
		b.wantAside(p, "public."+c.table, c.reason)
		b.pg.Exec("UPDATE " + c.table + " SET v = v")
	}
	b.pg.Exec(b.loggedValues(p, logmsg.TableSetAside, "public.plain", "remedy")[0])
	b.waitTable(p, "public.plain", allRows)
	if ops := b.ops(b.deliveredLog(p), "plain"); len(ops) != 1 || ops[2] != "r" {
		t.Errorf("records %v, want only a read of 2", ops)
	}
}

// The filter would not apply to the table that the view reads.
func TestARowFilterForAViewIsRefused(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Major(max(15, harness.DefaultMajor(t))))
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY); CREATE SCHEMA api; CREATE VIEW api.orders AS TABLE t")
	c.set(yamlMap{"source": yamlMap{"rows": yamlMap{"api.orders": "id > 1"}}})
	c.startRefused("source.rows names api.orders, which is a view")

	c.config["source"].(yamlMap)["rows"] = yamlMap{"api.*": "id > 1"}
	c.expectCommand(0, "no table matches .*api", "check")
}
