package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/command/check"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// ddlSection returns a section of testdata/operations.md, and the rows of its table.
func ddlSection(t *testing.T, heading string) (section string, rows []string) {
	page, err := os.ReadFile("testdata/operations.md")
	if err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(string(page), "\n| ---"); n != 2 {
		t.Fatalf("the page has %d tables, and 2 have a test", n)
	}
	_, section, _ = strings.Cut(string(page), heading)
	section, _, _ = strings.Cut(section, "\n#")
	return section, regexp.MustCompile(`(?m)^\|.*`).FindAllString(section, -1)[2:]
}

// forecastSchema matches the schemas whose tables a forecast is tested for.
var forecastSchema = regexp.MustCompile(`\b(o\d+)\.`)

// forecasts is what check --migration has said.
type forecasts struct {
	texts    map[string]string // by schema
	problems string
	before   map[string]string // the result of opsBySchema at that time
}

func (b *membersFixture) forecast(p *harness.Proc, migration string) forecasts {
	file := filepath.Join(b.t.TempDir(), "migration.sql")
	if err := os.WriteFile(file, []byte(migration), 0o600); err != nil {
		b.t.Fatal(err)
	}
	var report struct{ Findings check.Report }
	b.commandJSON(&report, "check", "-c", p.ConfigFile, "--migration", file, "--migration-timeout", "2m")
	said := forecasts{texts: map[string]string{}, before: b.opsBySchema()}
	for _, f := range report.Findings {
		if f.Status == check.Problem || strings.HasPrefix(f.Message, "cannot ") {
			said.problems += f.Message + "\n"
		}
		if schema := forecastSchema.FindStringSubmatch(f.Message); schema != nil && f.Area == "migration" {
			said.texts[schema[1]] += f.Message + "\n"
		}
	}
	return said
}

// results returns the forecasts in the words of operations.md, by schema.
func (f forecasts) results() map[string]string {
	results := map[string]string{}
	for schema, text := range f.texts {
		for phrase, result := range map[string]string{
			"will be read again": "read again", "so nothing is sent": "compared", "the repair sends": "difference sent",
			"whose rows will be read": "partition read", "will stay in its topic": "warning",
			"is set to keep": "rows kept",
		} {
			if strings.Contains(text, phrase) {
				results[schema] += "+" + result
			}
		}
	}
	return results
}

// opsBySchema returns the op of each record in the topics of each schema.
func (b *membersFixture) opsBySchema() map[string]string {
	ops, op := map[string]string{}, regexp.MustCompile(`"op":"(.)"`)
	for _, r := range b.log().Records {
		schema, found := forecastSchema.FindStringSubmatch(r.Topic), op.FindSubmatch(r.Value)
		if schema != nil && found != nil {
			ops[schema[1]] += string(found[1])
		}
	}
	return ops
}

// expireFirstRecords removes the first record of each topic with a prefix, as retention does.
func (b *membersFixture) expireFirstRecords(prefix string) {
	var cut kadm.Offsets
	for _, r := range b.log().Records {
		if strings.HasPrefix(r.Topic, prefix) && r.Offset == 0 {
			cut.AddOffset(r.Topic, r.Partition, 1, -1)
		}
	}
	deleted, err := kadm.NewClient(b.kafka.Client(b.t)).DeleteRecords(b.t.Context(), cut)
	if err != nil || deleted.Error() != nil || len(deleted) == 0 {
		b.t.Fatal(err, deleted)
	}
}

// expectForecast compares a forecast with what a run has sent and logged since. A figure must be exact, unless the
// forecast calls it a limit.
func (b *membersFixture) expectForecast(f forecasts, run *harness.Proc) {
	b.t.Helper()
	for schema, ops := range b.opsBySchema() {
		text := f.texts[schema]
		says := func(pattern string) bool { return regexp.MustCompile(pattern).MatchString(text) }
		sent := func(op string) int { return strings.Count(ops, op) - strings.Count(f.before[schema], op) }
		expect := func(what string, got int, pattern string, isLimit bool) {
			want := 0
			if figure := regexp.MustCompile(pattern).FindStringSubmatch(text); figure != nil {
				want, _ = strconv.Atoi(figure[1]) // it has only digits
			}
			if withinLimit := isLimit && got < want; got != want && !withinLimit {
				b.t.Errorf("%s: %d %s were sent after this forecast: %s", schema, got, what, text)
			}
		}
		rows := sent("r")
		if says("a second time") && sent("d") > 0 {
			rows -= rows / 2
		}
		expect("rows", rows, `sends (?:about|at most) (\d+) rows`, says("at worst|at most"))
		expect("changes", sent("c")+sent("u"), `up to (\d+) changes`, true)
		if !says("for keys to delete") {
			expect("deletes", sent("d"), `(\d+) deletes`, says("at most"))
		}
		logged := func(messages ...string) bool {
			return slices.ContainsFunc(run.Lines(), func(l harness.Line) bool {
				return strings.HasPrefix(l.Field("table"), schema+".") && slices.Contains(messages, l.Field("message"))
			})
		}
		compared := logged(logmsg.TableInDoubt, logmsg.PartitionInDoubt, logmsg.TableUnchanged, logmsg.DifferenceSent,
			logmsg.TableReadWhole, logmsg.RepairUndecided)
		if compared != says("will be compared") {
			b.t.Errorf("%s: compared is %t after this forecast: %s", schema, compared, text)
		}
		if logged(logmsg.RepairUndecided) && !says("a warning may remain") {
			b.t.Errorf("%s: the operator is asked after this forecast: %s", schema, text)
		}
	}
}

func TestTheForecastKnowsEarlierMigrationsAndTheRulesForPartitions(t *testing.T) {
	t.Parallel()
	pg := harness.Postgres(t, harness.Major(max(15, harness.DefaultMajor(t))))
	pg.Exec(`CREATE SCHEMA o1; CREATE SCHEMA o2; CREATE SCHEMA o3;
		CREATE TABLE o1.t (id int PRIMARY KEY, v text); INSERT INTO o1.t VALUES (1, 'old');` +
		strings.ReplaceAll(partitionedSQL, "#", "o2.p") + strings.ReplaceAll(partitionedSQL, "#", "o3.p") +
		"ANALYZE o1.t, o2.p, o3.p")
	b := newOperationsFixture(t, pg, "managed")
	b.set("source.tables", []string{"*.*"})
	b.set("source.dropped-partitions", yamlMap{"o2.p": "delete", "o3.p": "keep"})
	first := b.untilCaughtUp()
	pg.Exec("ALTER TABLE o1.t DROP v")
	const migration = "ALTER TABLE o1.t ADD v text; DROP TABLE o2.p_1; ALTER TABLE o3.p DETACH PARTITION o3.p_1"
	forecast := b.forecast(first, migration)
	pg.Exec(migration)
	b.expectForecast(forecast, b.untilCaughtUp())
	if ops := b.opsBySchema(); ops["o1"] != "rr" || ops["o2"] != "rrd" || ops["o3"] != "rr" {
		t.Errorf("the topics have %v", ops)
	}
}

// The topics of o1 and o2 are young, and that of o3 is aged. o2 has no key, and o4 is in the _insert publication.
func TestTheForecastForAChangedPublicationIsTrue(t *testing.T) {
	t.Parallel()
	const fatal = "the main publication is dropped or renamed"
	changes := map[string]string{
		"`SET TABLE` with the present tables":          "ALTER PUBLICATION # SET TABLE o1.t, o2.t, o3.t",
		"`SET (…)` with the present options":           "ALTER PUBLICATION # SET (publish_via_partition_root = true)",
		"a row filter, a column list or other options": "ALTER PUBLICATION # SET TABLE o1.t WHERE (id > 1), o2.t, o3.t (id)",
		"`ADD TABLES IN SCHEMA`":                       "ALTER PUBLICATION # ADD TABLES IN SCHEMA o1, o3",
		"`OWNER TO` another role":                      "ALTER PUBLICATION # OWNER TO pg_database_owner",

		"`ADD TABLE`, for a table that the file does not select": "ALTER PUBLICATION # ADD TABLE o5.t",
		"the `_insert` publication is dropped or renamed":        "DROP PUBLICATION #_insert",

		fatal: "DROP PUBLICATION #",
	}
	pg := harness.Postgres(t, harness.Major(max(15, harness.DefaultMajor(t))))
	for schema, key := range map[string]string{"o1": "PRIMARY KEY", "o2": "", "o3": "PRIMARY KEY", "o4": "", "o5": "PRIMARY KEY"} {
		pg.Exec(strings.ReplaceAll("CREATE SCHEMA #; CREATE TABLE #.t (id int "+key+", v text);"+
			"INSERT INTO #.t SELECT generate_series(1, 3); ANALYZE #.t", "#", schema))
	}
	pg.Exec("ALTER TABLE o2.t REPLICA IDENTITY FULL")
	b := newOperationsFixture(t, pg, "managed")
	b.set("source.keyless", "inserts")
	b.set("source.tables", []string{"*.*", "!o5.t"})
	first := b.untilCaughtUp()
	b.expireFirstRecords(b.name + ".o3.")
	_, rows := ddlSection(t, "## Changes to a managed publication")
	for _, row := range rows {
		name := strings.TrimSpace(strings.Split(row, "|")[1])
		sql := strings.ReplaceAll(changes[name], "#", b.slot())
		if sql == "" {
			t.Fatalf("this row has no test: %s", row)
		}
		t.Log(sql)
		forecast := b.forecast(first, sql)
		if (forecast.problems != "") != (name == fatal) {
			t.Errorf("the problems are %q", forecast.problems)
		}
		pg.Exec(sql)
		if name != fatal {
			b.expectForecast(forecast, b.untilCaughtUp())
		} else if code := b.start().Wait(snapshotTimeout); code != 4 {
			t.Errorf("exit code %d, want 4", code)
		}
		if strings.Contains(name, "present") && b.opsBySchema()["o2"] != forecast.before["o2"] {
			t.Error("the table without a key was sent again")
		}
	}
}
