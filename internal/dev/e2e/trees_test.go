package e2e

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// With a publication that names the leaves, the settings of the roots reach partitions that come and go, whether or
// not a catalog poll sees them.
func TestSettingsOfARootReachItsPartitions(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE SCHEMA parts;
		CREATE TABLE orders (id int PRIMARY KEY, state text, card text) PARTITION BY LIST (id);
		CREATE TABLE salaries (id int PRIMARY KEY, amount text) PARTITION BY LIST (id);
		CREATE TABLE events (id int PRIMARY KEY); CREATE TABLE parts.chunk (PRIMARY KEY (id)) INHERITS (events);
		CREATE PUBLICATION everything FOR ALL TABLES`)
	b.set("source.publication", "everything")
	b.set("source.publication-mode", "existing")
	b.set("source.tables", []string{"public.*", "!public.salaries"})
	b.set("source.columns", yamlMap{"public.orders": yamlMap{"include": []string{"id", "state"}}})
	partitions := func(schema, n string) {
		b.pg.Exec(strings.NewReplacer("SCHEMA", schema, "#", n, "SECRET", secretText).Replace(`
			CREATE TABLE SCHEMA.orders_# PARTITION OF orders FOR VALUES IN (#); INSERT INTO orders VALUES (#, 'new', 'SECRET');
			CREATE TABLE salaries_# PARTITION OF salaries FOR VALUES IN (#); INSERT INTO salaries VALUES (#, 'SECRET')`))
	}
	partitions("parts", "1")
	first := b.stream()
	partitions("parts", "2")
	b.waitTable(first, "parts.orders_2", allRows)
	if report := b.snapshotFixture.expectVerified(first, "--table", "public.orders"); len(report.Tables) != 2 {
		t.Errorf("verify compared %d tables, want both partitions", len(report.Tables))
	}
	b.mustRequestSnapshot(first, "--table", "public.orders", "--table", "parts.orders_2")
	harness.WaitFor(t, "the requested read", snapshotTimeout, func() (bool, error) {
		return len(b.topicRecords(b.log(), b.name+".parts.orders_1")) == 2, nil
	})
	b.stop(first)

	partitions("public", "3")
	b.pg.Exec("UPDATE orders SET state = 'paid'; UPDATE salaries SET amount = amount")
	b.pg.Exec(`DROP TABLE parts.orders_2, orders_3, salaries_3; ALTER TABLE salaries DETACH PARTITION salaries_2;
		ALTER TABLE salaries_2 RENAME amount TO other`)
	second := b.stream()
	paid := 0
	for _, r := range b.deliveredLog(second).Records {
		if strings.Contains(string(r.Value), `"state":"paid"`) {
			paid++
		}
	}
	if paid != 3 {
		t.Errorf("%d of 3 updates arrived", paid)
	}
	for _, want := range []string{"former partitions of public.salaries are excluded with it: public.salaries_2", "parts.chunk"} {
		if got := b.warnings(second); !strings.Contains(got, want) {
			t.Errorf("the warnings lack %q:\n%s", want, got)
		}
	}
	b.expectNoLeak(true, []*harness.Proc{first, second}, secretText)
}

// PostgreSQL turns an update that makes a row match into an insert, without the unchanged large value.
func TestARowThatEntersAFilterGetsItsLargeValue(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE posts (id int PRIMARY KEY, live bool NOT NULL, body text, v int);
		CREATE UNIQUE INDEX posts_identity ON posts (id, live); ALTER TABLE posts REPLICA IDENTITY USING INDEX posts_identity;
		INSERT INTO posts SELECT id, false, string_agg(md5(g::text), '') FROM generate_series(1, 3) id,
			generate_series(1, 300) g GROUP BY id`, harness.Major(max(15, harness.DefaultMajor(t))))
	b.disableLookups()
	b.set("source.rows", map[string]string{"public.posts": "live"})
	b.set("snapshot.mode", "never")
	b.untilCaughtUp()
	b.pg.Exec("BEGIN; SAVEPOINT s; UPDATE posts SET live = true; COMMIT")
	b.pg.Exec("UPDATE posts SET v = 1 WHERE id = 2; UPDATE posts SET live = false WHERE id = 3")
	b.killedAt(testhook.Committed, 1) // the inserts are delivered, and their keys are only in the checkpoint
	p := b.stream()
	b.waitTable(p, "public.posts", allRows)
	log := b.deliveredLog(p)
	for id, want := range map[int]string{1: "cr", 2: "cur", 3: "cd"} {
		b.wantOps(log, "posts", id, id, want)
	}
	b.expectVerified(p)
}
