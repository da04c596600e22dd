package e2e

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/command/check"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// Each line that the message offers decides a table, which then arrives whole. That holds without snapshots too.
func TestACopyWaitsForADecision(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"managed initial", "managed never", "existing never"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			b := newMembersFixture(t, `CREATE TABLE users (id int PRIMARY KEY, name text, ssn text);
				CREATE TABLE twin (LIKE users INCLUDING ALL); CREATE TABLE pay (id int PRIMARY KEY, sum text)`)
			publication, snapshots, _ := strings.Cut(mode, " ")
			if b.set("snapshot.mode", snapshots); publication == "existing" {
				b.pg.Exec("CREATE PUBLICATION everything FOR ALL TABLES")
				b.set("source.publication-mode", "existing")
				b.set("source.publication", "everything")
			}
			tables, columns := []string{"*.*", "!public.pay"}, yamlMap{}
			b.set("source.tables", tables)
			first := b.stream()
			harness.WaitFor(t, "twin to be a member", longTimeout, func() (bool, error) {
				return slices.ContainsFunc(b.kafka.Committed(t, b.checkpointTopic()), func(r *kgo.Record) bool {
					return strings.Contains(string(r.Value), `"public.twin":{`)
				}), nil
			})
			b.stop(first)
			columns["public.users"] = yamlMap{"exclude": []string{"ssn"}}
			b.set("source.columns", columns)
			p := b.stream()
			wantLine(t, p.WaitLog(longTimeout, hasCode(problem.Setup), mentions("public.twin")),
				harness.Text("public.twin is sent unprotected"))
			for table, value := range map[string]string{"sent": "plain", "hidden": secretText, "omitted": secretText} {
				b.pg.Exec(strings.NewReplacer("@", table, "?", value).Replace(
					"CREATE TABLE @ (LIKE users INCLUDING ALL); INSERT INTO @ VALUES (1, 'Ann', '?')"))
			}
			b.pg.Exec("ALTER TABLE pay RENAME TO wages; INSERT INTO wages VALUES (1, 'plain'); INSERT INTO twin VALUES (1)")
			wantLine(t, p.WaitLog(longTimeout, hasCode(problem.Setup), mentions("public.wages")),
				harness.Text("public.wages is not captured, because it was excluded as public.pay"))
			offered := func(table, pattern string, into any) {
				line := regexp.MustCompile(pattern).FindStringSubmatch(b.waitAside(p, table, "public.users").Remedy)
				if line == nil || yaml.Unmarshal([]byte(line[1]), into) != nil {
					t.Fatalf("the remedy for %s has no line like %s", table, pattern)
				}
			}
			var send, omit string
			offered("public.sent", `as it is, add (\S+)`, &send)
			offered("public.omitted", `leave it out, add (\S+);`, &omit)
			offered("public.hidden", `the columns, add (.*) to source.columns`, &columns)
			if log := b.deliveredLog(p); len(b.records(log, "wages"))+len(b.records(log, "sent")) > 0 {
				t.Error("a table was sent before the decision")
			}
			b.stop(p)
			b.set("source.tables", append(tables, send, omit, "public.wages"))
			q := b.stream()
			harness.WaitFor(t, "the decided tables", snapshotTimeout, func() (bool, error) {
				log := b.log()
				return b.reads(log, "sent") > 0 && b.reads(log, "hidden") > 0 && b.reads(log, "wages") > 0, nil
			})
			b.waitNoAside(q)
			b.wantOps(b.deliveredLog(q), "twin", 1, 1, "c")
			b.expectNoLeak(true, []*harness.Proc{p, q}, secretText)
		})
	}
}

// Every mapping by table covers a tenant that comes later, and check --columns shows the result.
func TestPatternsCoverANewTenant(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE logins (id int, api_key text, old_password text, PRIMARY KEY (id) INCLUDE (api_key))")
	b.set("source.columns", yamlMap{
		"*.*": yamlMap{"exclude": []string{"*password*"}}, "tenant_*.users": yamlMap{"mask": yamlMap{"ssn": "sha256"}},
	})
	b.set("source.secrets", "send")
	b.set("source.keys", yamlMap{"tenant_*.users": []string{"name"}})
	b.set("source.skip-unchanged", yamlMap{"tenant_*.*": yamlMap{"ignore": []string{"*_at"}}})
	b.set("snapshot.rows", yamlMap{"tenant_*.*": "id > 1", "tenant_*.users": "id <> 2"})
	if b.pg.Value("SELECT (current_setting('server_version_num')::int >= 150000)::text") == "true" {
		b.set("source.rows", yamlMap{"tenant_*.*": "id < 6", "tenant_*.users": "id <> 4 -- not this one"})
	} else {
		b.set("snapshot.rows", yamlMap{"tenant_*.*": "id IN (2, 3, 5)", "tenant_*.users": "id <> 2"})
	}
	b.set("topics.overrides", yamlMap{
		"tenant_*.users": yamlMap{"topic": "{prefix}.public.{schema}"}, "tenant_*.*": yamlMap{"partitions": 2},
	})
	p := b.stream()
	b.pg.Exec(`CREATE SCHEMA tenant_1; CREATE TABLE tenant_1.users (id int PRIMARY KEY, name text, ssn text, password text, seen_at int);
		ALTER TABLE tenant_1.users REPLICA IDENTITY FULL;
		INSERT INTO tenant_1.users SELECT i, 'n' || i, '` + secretText + `', '` + secretText + `' FROM generate_series(1, 6) i`)
	b.waitTable(p, "tenant_1.users", allRows)
	b.pg.Exec("UPDATE tenant_1.users SET seen_at = 1")
	row := func(id string) string {
		return `r {"name":"n` + id + `"} null {"id":` + id + `,"name":"n` + id + `","ssn":"` + sha(secretText) + `","seen_at":null}`
	}
	if diff := cmp.Diff([]string{row("3"), row("5")}, b.rowTexts(b.deliveredLog(p), "tenant_1")); diff != "" {
		t.Error(diff)
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(b.kafka.Brokers()...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	topics, err := kadm.NewClient(client).ListTopics(t.Context(), b.topic("tenant_1"))
	if n := len(topics[b.topic("tenant_1")].Partitions); n != 2 {
		t.Errorf("the topic has %d partitions, want 2: %v", n, err)
	}
	var report struct{ Columns []check.TableColumns }
	b.commandJSON(&report, "check", "--columns", "-c", p.ConfigFile)
	text := strings.Join(strings.Fields(check.FormatColumns(report.Columns)), " ")
	for _, want := range []string{
		"api_key text clear, and looks like a secret old_password text excluded",
		"name text clear ssn text masked (sha256) password text excluded",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("check --columns lacks %q: %s", want, text)
		}
	}
	for _, table := range report.Columns {
		for _, c := range table.Columns {
			if c.Key != (c.Name == "id") {
				t.Errorf("check --columns: %+v; only id is in a primary key", c)
			}
		}
	}
	b.expectNoLeak(true, []*harness.Proc{p}, secretText)
	b.stop(p)
	b.set("source.columns", yamlMap{"tenant_*.users": yamlMap{"exclude": []string{"snn"}}})
	b.expectRefusal(b.start(), "snn", "no such column")
}
