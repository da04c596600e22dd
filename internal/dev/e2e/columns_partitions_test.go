package e2e

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// A detached partition becomes an ordinary table, which its name selects.
func TestHiddenColumnsOfADetachedPartition(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE parts (id int PRIMARY KEY, email text, pw text) PARTITION BY RANGE (id);
		CREATE TABLE parts_1 PARTITION OF parts FOR VALUES FROM (1) TO (100);
		CREATE TABLE parts_2 PARTITION OF parts FOR VALUES FROM (100) TO (200)`)
	b.set("source.columns", yamlMap{"public.parts": yamlMap{"exclude": []string{"pw"}, "mask": yamlMap{"email": "sha256"}}})
	insert := func(table, id string) {
		b.pg.Exec("INSERT INTO " + table + " (id, email, pw) VALUES (" + id + ", '" + secretText + "', '" + secretText + "')")
	}
	insert("parts", "1")
	insert("parts", "101")
	procs := []*harness.Proc{b.stream()}
	b.pg.Exec("ALTER TABLE parts DETACH PARTITION parts_1")
	b.stop(procs[0])
	b.set("source.tables", []string{"*.*", "public.parts_1"})
	procs = append(procs, b.stream())
	b.waitTable(procs[1], "public.parts_1", allRows)
	insert("parts_1", "2")
	b.waitCaughtUp(procs[1])
	b.stop(procs[1])
	// A partition is detached unobserved, then altered so that it resembles no other table.
	b.pg.Exec("ALTER TABLE parts DETACH PARTITION parts_2; ALTER TABLE parts_2 ADD COLUMN n int; ALTER TABLE parts ADD COLUMN m int")
	b.set("source.tables", []string{"*.*", "public.parts_1", "public.parts_2"})
	for i := range 3 {
		p := b.stream()
		procs = append(procs, p)
		b.waitTable(p, "public.parts_2", allRows)
		insert("parts_1", []string{"3", "4", "5"}[i])
		insert("parts_2", []string{"103", "104", "105"}[i])
		b.waitCaughtUp(p)
		b.stop(p)
	}
	log := b.log()
	for table, want := range map[string]int{"parts_1": 5, "parts_2": 4} {
		records := b.records(log, table)
		if len(records) != want {
			t.Errorf("%d records of %s, want %d", len(records), table, want)
		}
		for _, r := range records {
			if r.After["email"] != sha(secretText) {
				t.Errorf("%s: %s", r.Where(), r.Value)
			}
		}
	}
	b.expectNoLeak(true, procs, secretText)
}

// While it runs, pg_repack writes a log of changed rows and a copy of the rows.
func TestWorkingCopiesOfTablesAreNotCaptured(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE users (id int PRIMARY KEY, pw text); CREATE SCHEMA repack;
		CREATE TYPE repack.pk_16560 AS (id int);
		CREATE TABLE repack.log_16560 (id bigserial PRIMARY KEY, pk repack.pk_16560, row users);
		CREATE TABLE repack.table_16560 AS SELECT * FROM users`)
	b.set("source.columns", yamlMap{"public.users": yamlMap{"exclude": []string{"pw"}}})
	p := b.stream()
	b.pg.Exec("INSERT INTO users VALUES (1, '" + secretText + "')")
	b.pg.Exec("INSERT INTO repack.log_16560 (pk, row) SELECT ROW(1)::repack.pk_16560, u FROM users u; INSERT INTO repack.table_16560 SELECT * FROM users")
	log := b.deliveredLog(p)
	b.wantOps(log, "users", 1, 1, "c")
	for _, r := range log.Records {
		if strings.Contains(r.Topic, "repack") {
			t.Errorf("%s: %s", r.Where(), r.Value)
		}
	}
	b.expectNoLeak(true, []*harness.Proc{p}, secretText)
}

func TestResetJudgesAWaitingTableAsItIsNow(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE pay (id int PRIMARY KEY, sum text); CREATE TABLE orders (no int PRIMARY KEY)")
	b.set("source.tables", []string{"*.*", "!public.pay"})
	p := b.stream()
	b.waitCaughtUp(p)
	b.pg.Exec("CREATE TABLE copy (LIKE pay INCLUDING ALL)")
	b.waitAside(p, "public.copy", "public.pay")
	b.waitCaughtUp(p)
	b.stop(p)
	b.pg.Exec("ALTER TABLE copy RENAME TO renamed")
	b.expectRefusal(harness.Start(t, b.config, "reset", "--yes"), "public.renamed")
	b.pg.Exec("DROP TABLE renamed")
	b.expectExit(harness.Start(t, b.config, "reset", "--yes"), 0)
}

// The stream shows these tables before a catalog poll does: the first protected one, and the first partitioned one.
func TestTheFirstProtectedTablesOfAnExistingPublication(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE PUBLICATION everything FOR ALL TABLES")
	b.set("source.publication-mode", "existing")
	b.set("source.publication", "everything")
	b.set("source.tables", []string{"*.*", "!public.pay"})
	p := b.stream()
	b.waitCaughtUp(p)
	b.pg.Exec(`CREATE TABLE pay (id int PRIMARY KEY, sum text); CREATE TABLE copy (LIKE pay INCLUDING ALL);
		INSERT INTO pay VALUES (1, '` + secretText + `'); INSERT INTO copy TABLE pay`)
	b.waitAside(p, "public.copy", "public.pay")
	b.waitCaughtUp(p)
	b.stop(p)
	for _, command := range [][]string{{"snapshot", "--table", "public.copy"}, {"reset", "--yes"}} {
		c := harness.StartProgram(t, harness.Binary(t), nil, append(command, "-c", p.ConfigFile)...)
		if code := c.Wait(longTimeout); code != 4 || !strings.Contains(c.Stderr(), "public.copy") {
			t.Fatalf("%v: exit code %d, want a refusal: %s", command, code, c.Stderr())
		}
	}
	b.set("source.tables", []string{"*.*", "!public.pay", "!public.copy"})
	b.set("source.columns", yamlMap{"*.users": yamlMap{"exclude": []string{"pw"}}})
	q := b.stream()
	b.waitCaughtUp(q)
	b.pg.Exec(`CREATE TABLE users (k int PRIMARY KEY, pw text) PARTITION BY RANGE (k);
		CREATE TABLE rest PARTITION OF users DEFAULT; INSERT INTO users VALUES (1, '` + secretText + `')`)
	b.waitTable(q, "public.rest", allRows)
	b.expectNoLeak(true, []*harness.Proc{p, q}, secretText)
	b.stop(q)
	if c := harness.StartProgram(t, harness.Binary(t), nil, "reset", "--yes", "-c", q.ConfigFile); c.Wait(longTimeout) != 0 {
		t.Errorf("reset after the decision: %s", c.Stderr())
	}
}
