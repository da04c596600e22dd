package e2e

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestCatalogPollsAreSkippedUntilADefinitionChanges(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (1);
		CREATE TABLE keyless (id int); CREATE TABLE root (id int PRIMARY KEY) PARTITION BY LIST (id)`,
		harness.Dedicated(), harness.Setting("log_statement", "all"))
	p := b.stream()
	harness.WaitFor(t, "three polls in a row that list no tables", snapshotTimeout, func() (bool, error) {
		b.pg.Exec(`INSERT INTO a SELECT max(id) + 1 FROM a; CREATE TEMP TABLE scratch (v text) ON COMMIT DROP`)
		log := b.pg.Server.Log()
		sinceFull := log[strings.LastIndex(log, "bad_leaf"):]
		return strings.Count(sinceFull, "WITH temporary_schema AS") > 3, nil
	})
	b.pg.Exec("ALTER PUBLICATION " + b.slot() + " DROP TABLE a; DELETE FROM a WHERE id = 1; " +
		"ALTER PUBLICATION " + b.slot() + " ADD TABLE a")
	b.waitReread(p, "public.a", 1)
	b.stop(p)
}
