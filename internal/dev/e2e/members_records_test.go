package e2e

import (
	"testing"
)

// The stream and a read must spell a row alike, and PostgreSQL must describe a table between two keys as expected.
func TestANewTableSendsEachRowOnceAndKeepsItsKeyThroughAMigration(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE a (id int PRIMARY KEY); CREATE PUBLICATION own FOR ALL TABLES")
	b.set("source.publication-mode", "existing")
	b.set("source.publication", "own")
	p := b.stream()
	b.pg.Exec(`CREATE TABLE b (id int PRIMARY KEY, at timestamptz DEFAULT now(), f float8 DEFAULT random(),
		n numeric(6,2) DEFAULT 1, raw bytea DEFAULT 'x', span interval DEFAULT '1 day', note varchar(9));
		INSERT INTO b SELECT generate_series(1, 20)`)
	b.waitTable(p, "public.b", allRows)
	b.pg.Exec("ALTER TABLE b DROP CONSTRAINT b_pkey; INSERT INTO b VALUES (21); ALTER TABLE b ADD PRIMARY KEY (id)")
	b.waitCaughtUp(p)
	b.expectVerified(p, "--table", "public.b")
	for _, r := range b.wantIDs("b", idRange(1, 21)) {
		if len(r.Key) == 0 {
			t.Errorf("a record has no key: %s", r.Value)
		}
	}
}
