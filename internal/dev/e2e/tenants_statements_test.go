package e2e

import (
	"encoding/json"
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

var anyNumbers = regexp.MustCompile(`\d[\d,]*`)

// countStatements counts by text, without numbers. It leaves out the statements that read a tenant's own rows.
func countStatements(log string) map[string]int {
	counts := map[string]int{}
	for _, match := range loggedStatement.FindAllStringSubmatch(log, -1) {
		precedesAnother := strings.Contains(match[1], "plan_cache_mode") // which is counted itself
		if !strings.Contains(match[1], `"outbox"`) && !precedesAnother {
			counts[anyNumbers.ReplaceAllString(match[1], "0")]++
		}
	}
	return counts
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
			count := func(line string) map[string]int {
				before := len(s.PG.Server.Log())
				s.command(0, line)
				return countStatements(s.PG.Server.Log()[before:])
			}
			measure := func(from, to int) (restart, check, clean map[string]int) {
				var script string
				for i := from; i <= to; i++ {
					script += inSchema(fmt.Sprint("t_", i), tenant)
				}
				s.SQL(script)
				s.SetUp(s.config)
				s.command(0, "run --until-caught-up")
				return count("run --until-caught-up"),
					count("check --migration " + migration + " --migration-dsn " + s.PG.DSN()), count("outbox clean")
			}
			smallRestart, smallCheck, smallClean := measure(1, few)
			largeRestart, largeCheck, largeClean := measure(few+1, many)
			if len(largeCheck) == 0 || len(largeRestart) == 0 || len(largeClean) == 0 {
				t.Fatal("the server has logged no statement")
			}
			for statement, n := range largeCheck {
				// It asks for the server's rate of WAL once more until the anchor slot is old enough to show one.
				knowsRate := strings.Contains(statement, "pg_stat_wal") && n == smallCheck[statement]-1
				if n != smallCheck[statement] && !knowsRate {
					t.Errorf("check runs this %d times, and then %d times: %s", smallCheck[statement], n, statement)
				}
			}
			for statement, n := range largeClean {
				precedesDelete := strings.Contains(statement, "pg_get_partition_constraintdef")
				if n != smallClean[statement] && !precedesDelete {
					t.Errorf("outbox clean runs this %d times, and then %d times: %s", smallClean[statement], n, statement)
				}
			}
			// How often a running connector polls depends on the time, but one query for each tenant would show.
			for statement, n := range largeRestart {
				if n >= smallRestart[statement]+many-few {
					t.Errorf("a restart runs this %d times, and then %d times: %s", smallRestart[statement], n, statement)
				}
			}
		})
	}
}

// Before a first start, check searches the topic for the events of each outbox, until it has read some.
func TestTheCatalogStatementsDoNotGrowBeforeTheFirstGrant(t *testing.T) {
	t.Parallel()
	const tenant = `CREATE SCHEMA @; CREATE TABLE @.outbox (id serial PRIMARY KEY, payload text, published_at timestamptz);
INSERT INTO @.outbox (payload) VALUES ('{}');`
	w := harness.Restricted(t, harness.Dedicated(), harness.Setting("log_statement", "all"))
	config := w.Config("topics: {partitions: 1}\noutbox: [{table: 't_*.outbox', topic: '" + w.Name + ".events'}]")
	w.Kafka.CreateTopic(t, w.Name+".events", 1)
	var scripts struct {
		Kafka string `json:"kafka_script"`
	}
	fix := func(from, to int) (log string) {
		for i := from; i <= to; i++ {
			w.SQL(inSchema(fmt.Sprint("t_", i), tenant))
		}
		before := len(w.PG.Server.Log())
		p := harness.Start(t, config, "check", "--fix", "-o", "json")
		p.Wait(longTimeout)
		if err := json.Unmarshal([]byte(p.Stdout()), &scripts); err != nil {
			t.Fatal(err, p.Stderr())
		}
		return w.PG.Server.Log()[before:]
	}
	fix(1, 1)
	w.KafkaScript(scripts.Kafka) // so that the topic is visible
	small, log := countStatements(fix(2, 3)), fix(4, 12)
	if !strings.Contains(log, "permission denied for schema t_12") {
		t.Fatal("the search has not reached the last tenant")
	}
	for statement, n := range countStatements(log) {
		if n != small[statement] {
			t.Errorf("check --fix runs this %d times, and then %d times: %s", small[statement], n, statement)
		}
	}
}

// What a reader does under a table's lock runs for each table. Nothing else may.
func TestOnlyTheReadOfEachTableGrowsInVerify(t *testing.T) {
	t.Parallel()
	const tenant = `CREATE SCHEMA @; CREATE TABLE @.users (id int PRIMARY KEY); INSERT INTO @.users VALUES (1);
CREATE TABLE @.parts (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE @.part PARTITION OF @.parts DEFAULT;
CREATE TABLE @.outbox (id serial PRIMARY KEY, payload text, created_at timestamptz, published_at timestamptz);`
	const few, many = 3, 15
	s := &eventShop{World: harness.Restricted(t, harness.Dedicated(), harness.Setting("log_statement", "all")), t: t}
	s.config = s.Config("  tables: ['t_*.users', 't_*.parts']\ntopics: {partitions: 1}\n" +
		"outbox: [{table: 't_*.outbox', after: mark, published: {column: published_at}, topic: '{prefix}.events'}]")
	ofTheRead := regexp.MustCompile(`"users"|"parts"|^COMMIT$`)
	measure := func(from, to int) (counts map[string]int) {
		for i := from; i <= to; i++ {
			s.SQL(inSchema(fmt.Sprint("t_", i), tenant))
		}
		s.SetUp(s.config)
		s.command(0, "run --until-caught-up")
		before := len(s.PG.Server.Log())
		s.command(0, "verify --jobs 1")
		return countStatements(s.PG.Server.Log()[before:])
	}
	small, large := measure(1, few), measure(few+1, many)
	if len(large) == 0 {
		t.Fatal("the server has logged no statement")
	}
	// How often verify looks at the slot depends on the time, but one query for each tenant would show.
	for statement, n := range large {
		if n >= small[statement]+many-few && !ofTheRead.MatchString(statement) {
			t.Errorf("verify runs this %d times, and then %d times: %s", small[statement], n, statement)
		}
	}
}
