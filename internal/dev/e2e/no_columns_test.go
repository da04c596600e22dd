package e2e

import "testing"

// If the table counted as dropped, its change would be sent, and its first read would repeat the row.
func TestANewTableWithoutColumnsSendsEachRowOnce(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE a (id int PRIMARY KEY); CREATE PUBLICATION everything FOR ALL TABLES")
	b.set("source.publication", "everything")
	b.set("source.publication-mode", "existing")
	p := b.stream()
	b.pg.Exec("CREATE TABLE b (v int); ALTER TABLE b REPLICA IDENTITY FULL; INSERT INTO b VALUES (1); ALTER TABLE b DROP v")
	b.waitTable(p, "public.b", allRows)
	b.snapshotFixture.expectVerified(p)
}
