package e2e

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/kafka"
)

// familySQL creates the table # with the row 1, and its children #_1 and #_2 with the rows 10 and 20.
const familySQL = `CREATE TABLE # (id int PRIMARY KEY, #_v text); INSERT INTO # VALUES (1);
	CREATE TABLE #_1 (PRIMARY KEY (id)) INHERITS (#); INSERT INTO #_1 VALUES (10);
	CREATE TABLE #_2 (PRIMARY KEY (id)) INHERITS (#); INSERT INTO #_2 VALUES (20);`

const newChildSQL = "CREATE TABLE #_3 (PRIMARY KEY (id)) INHERITS (#); INSERT INTO #_3 VALUES (30); "

// Each statement is a transaction, and no poll comes between them.
//
//test:extended
func TestAParentIsMarkedExactlyIfItsTopicMayLackChanges(t *testing.T) {
	t.Parallel()
	const missed = "may lack changes"
	cases := map[string]struct{ sql, mark string }{
		"dropped":  {"DROP TABLE #_1", ""},
		"parted":   {"ALTER TABLE #_1 NO INHERIT #", ""},
		"late":     {"INSERT INTO #_1 VALUES (11); ALTER TABLE #_1 NO INHERIT #", missed},
		"unseen":   {newChildSQL + "DROP TABLE #_3", missed},
		"emptied":  {"DELETE FROM #_1; DROP TABLE #_1", ""},
		"renamed":  {"ALTER TABLE #_1 RENAME TO #_0", ""},
		"replaced": {"DROP TABLE #_1; " + strings.ReplaceAll(newChildSQL, "#_3", "#_1") + "SELECT", ""},
		"stranger": {"CREATE TABLE #_3 (id int PRIMARY KEY); INSERT INTO #_3 VALUES (30); DROP TABLE #_3", ""},
	}
	c := newScenario(t)
	c.set(yamlMap{
		"snapshot": yamlMap{"mode": "initial"}, "topics": yamlMap{"partitions": 1},
		"source": yamlMap{"children": "follow", "publication": "everything", "publication-mode": "existing"},
	})
	c.pg.Exec("CREATE PUBLICATION everything FOR ALL TABLES")
	for table := range cases {
		c.pg.Exec(strings.ReplaceAll(familySQL, "#", table))
	}
	c.catchUp()
	for table, tc := range cases {
		for sql := range strings.SplitSeq(strings.ReplaceAll(tc.sql, "#", table), "; ") {
			c.pg.Exec(sql)
		}
	}
	c.catchUp()
	cp := c.checkpoint()
	for table, tc := range cases {
		marks := cp.Members["public."+table].Marks
		if (len(marks) == 0) != (tc.mark == "") || !strings.Contains(fmt.Sprint(marks), tc.mark) {
			t.Errorf("%s has the marks %v, want %q", table, marks, tc.mark)
		}
	}
}

func TestADroppedChildIsTreatedLikeADroppedPartition(t *testing.T) {
	t.Parallel()
	w := harness.Restricted(t)
	deletes := map[string]int{"kept": 0, "deleted": 2, "unnamed": 0, "keyless": 0}
	each := func(sql string) {
		for table := range deletes {
			w.SQL(strings.ReplaceAll(sql, "#", table))
		}
	}
	each(familySQL)
	w.SQL("ALTER TABLE keyless DROP CONSTRAINT keyless_pkey;")
	config := w.Config("  children: follow\n" +
		"  dropped-partitions: {public.deleted: delete, public.keyless: delete, public.kept: keep}\ntopics: {partitions: 1}")
	w.SetUp(config)
	expect := func(code int, command, text string) {
		t.Helper()
		p := harness.Start(t, config, strings.Fields(command)...)
		if got := p.Wait(snapshotTimeout); got != code || !strings.Contains(p.Stdout()+p.Stderr(), text) {
			t.Fatalf("%s: exit code %d, want %d and %q: %s", command, got, code, text, p.Stdout())
		}
	}
	expectMarked := func(want ...string) {
		t.Helper()
		cp, _, err := kafka.NewStore(w.Kafka.Client(t), kafka.StoreOptions{Topic: "_walrelay." + w.Name}).Load(t.Context())
		maps.DeleteFunc(cp.Members, func(_ string, m checkpoint.Member) bool { return len(m.Marks) == 0 })
		if got := slices.Sorted(maps.Keys(cp.Members)); err != nil || !slices.Equal(got, want) {
			t.Fatalf("%v have warnings, want %v: %v", got, want, err)
		}
	}
	const run = "run --until-caught-up"
	expect(0, run, "")
	each("INSERT INTO #_1 VALUES (11), (12); INSERT INTO #_2 VALUES (12); DROP TABLE #_1;") // 12 has moved
	expect(0, run, "child-rows-differ --table public.keyless")
	expect(0, "verify --table public.kept --table public.deleted --table public.unnamed", "")
	expectMarked("public.keyless")

	expect(0, "dismiss child-rows-differ --table public.keyless --yes", "")
	expect(0, run, "")
	expect(0, "verify", "")
	expectMarked()
	for table, want := range deletes {
		var values string
		for _, r := range w.Kafka.Committed(t, w.Name+".public."+table) {
			values += string(r.Value)
		}
		if strings.Count(values, `"op":"d"`) != want || strings.Contains(values, `"op":"t"`) {
			t.Errorf("%s: want %d deletes and no truncate: %s", table, want, values)
		}
	}
}

//test:extended
func TestATopicFollowsTheNamesOfAFamily(t *testing.T) {
	t.Parallel()
	named := func(table, sql string) string { return strings.ReplaceAll(sql, "#", table) }
	b := newMembersFixture(t, named("dropped", familySQL)+named("swapped", familySQL)+named("rotated", familySQL))
	b.set("source.children", "follow")
	b.set("source.dropped-partitions", yamlMap{"public.*": "delete"})
	b.untilCaughtUp()
	const successor = "CREATE TABLE # (id int PRIMARY KEY); " + newChildSQL
	b.pg.Exec(named("dropped", "DROP TABLE # CASCADE; "+successor))
	b.pg.Exec(named("swapped", "ALTER TABLE # RENAME TO former; "+successor))
	b.pg.Exec(named("rotated", "ALTER TABLE #_1 RENAME TO #_0; "+strings.ReplaceAll(newChildSQL, "#_3", "#_1")))
	b.untilCaughtUp()
	b.waitLiveIDs("public.dropped", 30)
	b.waitLiveIDs("public.swapped", 30)
	b.waitLiveIDs("public.former", 1, 10, 20)
	b.waitLiveIDs("public.rotated", 1, 10, 20, 30)
	b.pg.Exec("DROP TABLE rotated_1")
	b.untilCaughtUp()
	b.waitLiveIDs("public.rotated", 1, 10, 20)
	for _, r := range b.log().Records {
		if r.Topic == b.name+".public.rotated" && r.Value == nil && string(r.Key) != `{"id":30}` {
			t.Errorf("%s was deleted for a while", r.Key)
		}
	}
}

//test:extended
func TestARenamedChildKeepsItsRowsUntilItIsReadAgain(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, strings.ReplaceAll(familySQL, "#", "t"))
	b.set("source.children", "follow")
	p := b.untilCaughtUp()
	b.set("snapshot.mode", "never")
	for _, sql := range []string{
		"ALTER TABLE t_1 RENAME TO t_0; CREATE TABLE t_1 (PRIMARY KEY (id)) INHERITS (t)",
		"INSERT INTO t_1 VALUES (30)",
		"TRUNCATE t_1",
	} {
		b.pg.Exec(sql)
		b.untilCaughtUp()
	}
	b.waitLiveIDs("public.t", 1, 10, 20, 30)
	for _, table := range []string{"public.t_0", "public.t_1"} {
		b.mustRequestSnapshot(p, "--table", table, "--replace")
		b.untilCaughtUp()
		b.untilCaughtUp() // a poll after the read
	}
	b.waitLiveIDs("public.t", 1, 10, 20)
}
