package e2e

import (
	"strings"
	"testing"
)

func TestAReadLeavesInsertsAheadOfItsCursorToTheStream(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE t (id int PRIMARY KEY, v text);
		INSERT INTO t SELECT g / 50 * 100000 + g, 'old' FROM generate_series(1, 99) g`)
	b.disableAudit()
	b.set("snapshot.chunk-rows", 10)
	b.gate.on(gateAfterChunks("t", 1, rowsOf("t")))
	p := b.start()
	b.gate.waitHeld(t)
	b.pg.Exec("INSERT INTO t SELECT g, 'new' FROM generate_series(50, 150) g")
	b.kafka.WaitCommitted(t, b.topic("t"), 101)
	pinned := func(sql string) bool { return strings.Contains(sql, `"walrelay key"`) }
	b.gate.releaseTo(gateOnce(gateHold, pinned))
	b.gate.waitHeld(t)
	b.pg.Exec("INSERT INTO t SELECT g, 'new' FROM generate_series(151, 3000) g")
	b.gate.release()
	b.waitTable(p, "public.t", allRows)
	b.expectTopicMatches(b.deliveredLog(p), "", snapTable("t", "id:int4:key v:text"))
	if n := len(b.gate.seen(rowsOf("t"))); n > 25 {
		t.Errorf("%d queries for the first 200 rows", n)
	}
}

func TestNoReadFetchesAColumnThatAParentExcludes(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE root (id int PRIMARY KEY, body text, v text) PARTITION BY RANGE (id);
		CREATE TABLE leaf PARTITION OF root DEFAULT; INSERT INTO root VALUES (1, 'large', 'kept');
		CREATE TABLE parent (LIKE root INCLUDING ALL); CREATE TABLE child (PRIMARY KEY (id)) INHERITS (parent);
		INSERT INTO child TABLE root; CREATE PUBLICATION theirs FOR TABLE root, parent`)
	b.set("source.publication", "theirs")
	b.set("source.publication-mode", "existing")
	rule := yamlMap{"exclude": []string{"body"}}
	b.set("source.columns", yamlMap{"public.root": rule, "public.parent": rule})
	p := b.stream()
	b.waitCaughtUp(p)
	b.expectVerified(p)
	for _, table := range []string{"leaf", "child"} {
		queries := b.gate.seen(rowsOf(table))
		if len(queries) < 2 || strings.Contains(strings.Join(queries, ""), "body") {
			t.Errorf("the snapshot and verify have run %q", queries)
		}
		record := string(b.kafka.WaitCommitted(t, b.topic(table), 1)[0].Value)
		if !strings.Contains(record, `{"id":1,"v":"kept"}`) {
			t.Errorf("record %s", record)
		}
	}
}
