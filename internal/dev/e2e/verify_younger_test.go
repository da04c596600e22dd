package e2e

import (
	"strings"
	"testing"
)

// Keyless rows are compared whole, although their records lack added columns and contain dropped ones.
//
//test:extended
func TestVerifyOfTablesWithoutAKeyWhoseColumnsChange(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE k (a int, gone int); ALTER TABLE k REPLICA IDENTITY FULL; INSERT INTO k VALUES (1, 7), (2, 8), (2, 8), (3, 9);
		CREATE TABLE bag (a int); INSERT INTO bag VALUES (1), (2)`)
	b.set("source.keyless", "inserts")
	p := b.stream()
	b.pg.Exec("ALTER TABLE k ADD b text; ALTER TABLE bag ADD b text, ADD c int")
	for table, want := range map[string]string{"public.k": "4 rows have columns", "public.bag": "2 rows have columns"} {
		if r := b.expectVerified(p, "--table", table); !strings.Contains(strings.Join(r.Tables[0].Notes, ""), want) {
			t.Errorf("%s: the notes are %q, want %q", table, r.Tables[0].Notes, want)
		}
	}
	b.pg.Exec("UPDATE k SET b = 'e' WHERE a = 1; DELETE FROM k WHERE a = 3; INSERT INTO k VALUES (4, 1, NULL)")
	b.pg.Exec("ALTER TABLE k DROP gone")
	b.pg.Exec("INSERT INTO k VALUES (5, 'x')")
	b.expectVerified(p)
}
