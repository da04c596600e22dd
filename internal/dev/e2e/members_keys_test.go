package e2e

import (
	"fmt"
	"testing"
)

// Under a deferrable constraint two rows can have one key for a moment, and the delete of one removes the other.
func TestRowsThatShareADeferrableKeyAreNotLost(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE shifted (id int PRIMARY KEY DEFERRABLE, b int);
		CREATE TABLE harmless (LIKE shifted INCLUDING ALL);
		CREATE TABLE keyed (id int PRIMARY KEY, b int UNIQUE DEFERRABLE INITIALLY DEFERRED);
		CREATE TABLE rekeyed (id int PRIMARY KEY DEFERRABLE, b int NOT NULL UNIQUE)`)
	tables := []string{"shifted", "harmless", "keyed", "rekeyed"}
	for _, table := range tables {
		b.pg.Exec("ALTER TABLE " + table + " REPLICA IDENTITY FULL; INSERT INTO " + table + " VALUES (1, 1), (2, 2), (3, 3)")
	}
	b.set("source.keys", yamlMap{"public.keyed": []string{"b"}, "public.rekeyed": []string{"b"}})
	p := b.stream()
	b.pg.Exec(`UPDATE harmless SET id = id + 10; UPDATE harmless SET b = 0; UPDATE rekeyed SET id = id + 1;
		UPDATE shifted SET id = id + 1`)
	b.waitReread(p, "public.shifted", 1)
	b.waitReread(p, "public.harmless", 0)
	b.waitReread(p, "public.rekeyed", 0)
	b.stop(p)
	// Row 1 passes through the key of row 2, which is not in the stream at all.
	b.pg.Exec(`UPDATE keyed SET b = 2 WHERE id = 1; UPDATE keyed SET b = 9 WHERE id = 1`)
	p = b.stream()
	b.waitReread(p, "public.keyed", 1)
	b.stop(p)
}

func TestAGeneratedKeyThatIsNotSentSetsItsTableAside(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE g (a int, id int GENERATED ALWAYS AS (a * 2) STORED PRIMARY KEY, v int);
		CREATE TABLE half (a int, id int GENERATED ALWAYS AS (a * 2) STORED, v int, PRIMARY KEY (v, id)) PARTITION BY LIST (v);
		CREATE TABLE half_1 PARTITION OF half DEFAULT;
		CREATE TABLE plain (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) STORED);
		INSERT INTO g (a, v) VALUES (1, 0), (2, 0); INSERT INTO half (a, v) VALUES (1, 0), (2, 0)`)
	p := b.stream()
	for _, table := range []string{"public.g", "public.half"} {
		if b.pg.Value("SELECT (current_setting('server_version_num')::int < 180000)::text") == "true" {
			b.pg.Exec(b.waitAside(p, table, `generated key column "id"`).Remedy)
		}
		b.waitTable(p, table, allRows)
		b.pg.Exec("UPDATE " + table + " SET v = 1 WHERE a = 1; DELETE FROM " + table + " WHERE a = 2")
	}
	b.expectVerified(p)
	b.stop(p)
}

// Without an index on its configured key, a table is read whole. Its records have keys, so it needs no truncate.
func TestATableThatIsReadWholeIsSweptIfItsRecordsHaveKeys(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE w (id int); ALTER TABLE w REPLICA IDENTITY FULL; INSERT INTO w VALUES (1), (2)`)
	b.set("source.keys", yamlMap{"public.w": []string{"id"}})
	b.untilCaughtUp()
	b.pg.Exec("ALTER PUBLICATION " + b.slot() + " DROP TABLE w; DELETE FROM w WHERE id = 1")
	b.untilCaughtUp()
	ops := map[string]int{}
	for _, r := range b.records(b.log(), "w") {
		ops[r.Op+string(r.Key)]++
	}
	if got, want := fmt.Sprint(ops), `map[d{"id":1}:1 r{"id":1}:1 r{"id":2}:2]`; got != want {
		t.Errorf("records %s, want %s", got, want)
	}
}
