package e2e

import (
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// The publication has every table, so these rows arrive before a catalog poll can set their tables aside.
func TestRowsThatTheFileMayBeMeantToHideWaitForADecision(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE orders (id int PRIMARY KEY); CREATE TABLE salaries (id int PRIMARY KEY, wage text);
		CREATE TABLE pay (LIKE salaries INCLUDING ALL) PARTITION BY RANGE (id);
		CREATE PUBLICATION everything FOR ALL TABLES WITH (publish_via_partition_root)`)
	b.set("source.publication-mode", "existing")
	b.set("source.publication", "everything")
	b.set("source.tables", []string{"public.*", "public.pay", "!public.salaries"})
	columns := yamlMap{
		"public.refunds": yamlMap{"exclude": []string{"payee"}}, "public.user": yamlMap{"exclude": []string{"phone"}},
		"public.cards": yamlMap{"exclude": []string{"holdr"}}, "*.leads": yamlMap{"exclude": []string{"fx"}},
	}
	b.set("source.columns", columns)
	p := b.stream()
	create := func(table, column string) {
		b.pg.Exec("CREATE TABLE " + table + " (id int PRIMARY KEY, " + column + " text); " +
			"INSERT INTO " + table + " VALUES (1, '" + secretText + "')")
	}
	create("refunds", "payee")
	b.waitTable(p, "public.refunds", allRows)
	create("cards", "holder")
	b.waitAside(p, "public.cards", "holdr")
	create("leads", "fax")
	b.waitAside(p, "public.leads", "no such column")
	create("users", "phone")
	b.pg.Exec("ALTER TABLE pay ATTACH PARTITION salaries DEFAULT; INSERT INTO salaries VALUES (1, '" + secretText + "'), " +
		"(2, '" + secretText + "'); INSERT INTO orders VALUES (1)")
	b.waitAside(p, "public.users", "no such table")
	b.waitAside(p, "public.pay", "excludes public.salaries")
	b.wantOps(b.deliveredLog(p), "orders", 1, 1, "c")

	b.pg.Exec("ALTER TABLE pay DETACH PARTITION salaries; DROP TABLE cards, leads")
	b.stop(p)
	columns["public.users"] = columns["public.user"]
	delete(columns, "public.user")
	b.set("source.columns", columns)
	next := b.stream()
	b.waitNoAside(next)
	b.waitTable(next, "public.users", allRows)
	b.expectNoLeak(true, []*harness.Proc{p, next}, secretText)
}
