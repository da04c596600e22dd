package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// loggedStatement matches a statement in the server's log, with its further lines.
var loggedStatement = regexp.MustCompile(`LOG:  (?:statement|execute [^:]*): (.*(?:\n\t.*)*)`)

// countStatements leaves out the statements that read a tenant's own rows.
func countStatements(log string) (n int) {
	for _, match := range loggedStatement.FindAllStringSubmatch(log, -1) {
		if !strings.Contains(match[1], `"outbox"`) {
			n++
		}
	}
	return n
}

func TestTheCatalogStatementsDoNotGrowWithTheTenants(t *testing.T) {
	t.Parallel()
	const tenant = `CREATE SCHEMA @; CREATE DOMAIN @.label AS text; CREATE TABLE @.users (id serial PRIMARY KEY, name text);
CREATE TABLE @.outbox (id serial PRIMARY KEY, aggregate_type @.label, payload text, published_at timestamptz);`
	const few, many = 3, 30
	for name, mode := range map[string]string{"stream": "tables: ['t_*.users']", "polling": "mode: polling"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := &eventShop{World: harness.Restricted(t, harness.Dedicated(), harness.Setting("log_statement", "all")), t: t}
			s.SQL("CREATE TABLE plans (id int PRIMARY KEY)")
			s.config = s.Config("  " + mode + "\ntopics: {partitions: 1}\n" +
				"outbox: [{table: 't_*.outbox', after: mark, published: {column: published_at}, topic: '{prefix}.events'}]")
			migration := filepath.Join(t.TempDir(), "next.sql")
			if err := os.WriteFile(migration, []byte("ALTER TABLE plans ADD note text;"), 0o600); err != nil {
				t.Fatal(err)
			}
			measure := func(from, to int) map[string]int {
				for i := from; i <= to; i++ {
					s.SQL(inSchema(fmt.Sprint("t_", i), tenant))
				}
				s.SetUp(s.config)
				s.command(0, "run --until-caught-up")
				counts := map[string]int{}
				for name, line := range map[string]string{
					"restart": "run --until-caught-up",
					"check":   "check --migration " + migration + " --migration-dsn " + s.PG.DSN(),
				} {
					before := len(s.PG.Server.Log())
					s.command(0, line)
					counts[name] = countStatements(s.PG.Server.Log()[before:])
				}
				return counts
			}
			small, large := measure(1, few), measure(few+1, many)
			if small["check"] == 0 || large["check"] != small["check"] {
				t.Errorf("check has %d statements with %d tenants, and %d with %d", small["check"], few, large["check"], many)
			}
			// How often a running connector polls depends on the time, but one query for each tenant would show.
			if large["restart"] >= small["restart"]+many-few {
				t.Errorf("a restart has %d statements with %d tenants, and %d with %d", small["restart"], few,
					large["restart"], many)
			}
		})
	}
}
