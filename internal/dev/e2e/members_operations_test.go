package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// operation is a row of the table in testdata/operations.md. It has a schema of its own.
type operation struct {
	schema, name string
	transactions []string
	result       string // up to the first comma or semicolon
	staysStale   bool   // the topic is expected to differ from the table afterwards
}

// documentedOperations returns the operations, and the SQL that creates and fills the tables that they use.
func documentedOperations(t *testing.T) (operations []operation, setup string) {
	section, rows := ddlSection(t, "# What each operation causes")
	definitions := regexp.MustCompile("(?s)```sql\n(.*?)```").FindStringSubmatch(section)[1] + `
INSERT INTO t SELECT g, g, 'ok', g, '2020-01-01', 'ok' FROM generate_series(1, 3) g;
INSERT INTO k SELECT g, 'v' FROM generate_series(1, 3) g;
INSERT INTO p VALUES (1, 1), (11, 1);
INSERT INTO h VALUES ('low'), ('low'), ('low');
ANALYZE t;
ANALYZE k;
ANALYZE p;
ANALYZE h;`
	users := strings.NewReplacer("TYPE mood", "t", "TYPE level", "h")
	for i, line := range rows {
		row := regexp.MustCompile("^\\| (.*) \\| `(.*)` \\| (([^,;]*).*) \\|$").FindStringSubmatch(line)
		if row == nil {
			t.Fatalf("this row has no example to run: %s", line)
		}
		o := operation{schema: fmt.Sprintf("o%02d", i), name: row[1], transactions: strings.Split(row[2], "` `"), result: row[4]}
		o.staysStale = o.result == "rows kept"
		setup += fmt.Sprintf("CREATE SCHEMA %s; SET search_path = %[1]s;", o.schema)
		for line := range strings.Lines(definitions) {
			table := regexp.MustCompile(`(?:TABLE|INTO|ANALYZE) ([tkph])`).FindStringSubmatch(line)
			if table == nil || regexp.MustCompile(`\b`+table[1]+`\d?\b`).MatchString(users.Replace(row[2])) {
				setup += line
			}
		}
		operations = append(operations, o)
	}
	if len(operations) < 60 {
		t.Fatalf("found only %d operations", len(operations))
	}
	return operations, setup + "RESET search_path"
}

// Each documented operation has its result in a running connector, in one that is stopped meanwhile, and in the
// prediction of check --migration. Afterwards the topics equal the tables, so no read is missing. The
// predicted amounts also hold for a third connector, whose topics have lost records to retention.
func TestEverydayOperations(t *testing.T) {
	t.Parallel()
	operations, setup := documentedOperations(t)
	for _, mode := range []string{"managed", "existing"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			// Anything newer than another test's running transaction could be a rewrite.
			pg := harness.Postgres(t, harness.Dedicated())
			pg.Exec(setup)
			if mode == "existing" {
				pg.Exec("CREATE PUBLICATION every FOR ALL TABLES WITH (publish_via_partition_root = true)")
			}
			running, stopped := newOperationsFixture(t, pg, mode), newOperationsFixture(t, pg, mode)
			stopped.untilCaughtUp()
			running.untilCaughtUp()
			var aged *membersFixture
			var agedForecast forecasts
			if mode == "managed" {
				aged = newOperationsFixture(t, pg, mode)
				first := aged.untilCaughtUp()
				aged.expireFirstRecords(aged.name + ".")
				agedForecast = aged.forecast(first, migrationOf(operations))
			}
			p := running.stream()
			forecast := running.forecast(p, migrationOf(operations))
			if problems := forecast.problems + agedForecast.problems; problems != "" {
				t.Errorf("check: %s", problems)
			}
			expectResults(t, "check --migration", operations, forecast.results())

			conn := running.session()
			for _, o := range operations {
				running.exec(conn, "SET search_path = "+o.schema)
				for _, sql := range o.transactions {
					running.exec(conn, sql)
				}
			}
			restarted := stopped.start("--until-caught-up")
			running.waitCatalogPoll(p, "polled")
			running.waitDifferencesSent(p, operations)
			running.stop(p)
			expectResults(t, "running", operations, running.observe(operations, p, running.untilCaughtUp()))
			if code := restarted.Wait(snapshotTimeout); code != 0 {
				t.Fatalf("exit code %d, want 0", code)
			}
			stopped.untilCaughtUp()
			expectResults(t, "stopped", operations, stopped.observe(operations, restarted))
			stopped.expectForecast(forecast, restarted) // its topics began like those of the running connector
			if aged != nil {
				run := aged.untilCaughtUp()
				run.WaitLog(snapshotTimeout, exactMessage(logmsg.RepairUndecided))
				aged.expectForecast(agedForecast, run)
			}
		})
	}
}

func newOperationsFixture(t *testing.T, pg *harness.PG, mode string) *membersFixture {
	b := &membersFixture{newSnapshotFixtureOn(t, pg, harness.Kafka(t), "SELECT")}
	b.set("source.dsn", pg.DSN())
	b.set("source.tables", []string{"*.t", "*.u", "*.k", "*.p", "*.h", "public.*"})
	b.set("topics.partitions", 1)
	if b.set("source.publication-mode", mode); mode == "existing" {
		b.set("source.publication", "every")
	}
	return b
}

// waitDifferencesSent must precede a stop. A difference is logged after its rows are committed, and after a stop between
// the two, the next run finds the table unchanged. So it does if the end of the marks is not in the checkpoint yet.
func (b *membersFixture) waitDifferencesSent(p *harness.Proc, operations []operation) {
	for _, o := range operations {
		if o.result == "difference sent" {
			p.WaitLog(snapshotTimeout, exactMessage(logmsg.DifferenceSent), func(line harness.Line) bool {
				return strings.HasPrefix(line.Field("table"), o.schema+".")
			})
		}
	}
	store := kafka.NewStore(b.kafka.Client(b.t), kafka.StoreOptions{Topic: b.checkpointTopic()})
	harness.WaitFor(b.t, "the end of the comparisons in the checkpoint", snapshotTimeout, func() (bool, error) {
		cp, _, err := store.Peek(b.t.Context())
		return !slices.ContainsFunc(slices.Collect(maps.Values(cp.Members)), tablestate.InDoubt), err
	})
}

func expectResults(t *testing.T, who string, operations []operation, got map[string]string) {
	t.Helper()
	for _, o := range operations {
		if result := strings.TrimPrefix(got[o.schema], "+"); result != o.result && (result != "" || o.result != "nothing") {
			t.Errorf("%s, %s (%s): %q, want %q", who, o.name, o.schema, result, o.result)
		}
	}
}

func migrationOf(operations []operation) string {
	var migration strings.Builder
	for _, o := range operations {
		fmt.Fprintf(&migration, "SET search_path = %s;\n%s;\n", o.schema, strings.Join(o.transactions, ";\n"))
	}
	return migration.String()
}

// observe verifies the topics, and returns the results that the runs of a connector have logged, by schema.
func (b *membersFixture) observe(operations []operation, runs ...*harness.Proc) map[string]string {
	var report struct {
		Tables []struct {
			Table, Refused                              string
			Missing, Extra, Kept, Differing, Unreadable int
		}
	}
	b.commandJSON(&report, "verify", "-c", runs[0].ConfigFile)
	stale := map[string]bool{}
	for _, table := range report.Tables {
		schema, _, _ := strings.Cut(table.Table, ".")
		if stale[schema] = stale[schema] || table.Missing+table.Extra+table.Kept+table.Differing+table.Unreadable > 0; table.Refused != "" {
			b.t.Errorf("verify %s: %s", table.Table, table.Refused)
		}
	}
	for _, o := range operations {
		if stale[o.schema] != o.staysStale {
			b.t.Errorf("%s (%s): the topic differs from the table: %t", o.name, o.schema, stale[o.schema])
		}
	}
	results := map[string]string{}
	var lines []harness.Line
	for _, p := range runs {
		lines = append(lines, p.Lines()...)
	}
	for _, line := range lines {
		if result, ok := map[string]string{
			logmsg.TableReread: "read again", logmsg.TableUnchanged: "compared",
			logmsg.TableReadWhole: "read again", logmsg.DifferenceSent: "difference sent",
			logmsg.PartitionAttached: "partition read", logmsg.PartitionRowsLost: "warning",
			logmsg.PartitionRowsKept: "rows kept",
		}[line.Field("message")]; ok {
			schema, _, _ := strings.Cut(line.Field("table"), ".")
			if result == "compared" || result == "difference sent" { // TableReread has only announced this repair
				results[schema] = strings.TrimSuffix(results[schema], "+read again")
			}
			if !strings.Contains(results[schema], result) { // a stop may undo what was logged
				results[schema] += "+" + result
			}
		}
	}
	return results
}

// commandJSON runs a command with -o json, and decodes its output whatever the exit code.
func (b *membersFixture) commandJSON(report any, args ...string) {
	b.t.Helper()
	p := harness.Start(b.t, nil, append(args, "-o", "json")...)
	p.Wait(snapshotTimeout)
	if err := json.Unmarshal([]byte(p.Stdout()), report); err != nil {
		b.t.Fatalf("%s: %v: %s", args[0], err, p.Stderr())
	}
}
