package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/tables/audit"
)

const threeRows = `CREATE TABLE t (id int PRIMARY KEY, v text, token text);
	INSERT INTO t SELECT g, 'v', 'x' FROM generate_series(1, 3) g;`

func newOldRecords(t *testing.T, sql string) *scenario {
	c := newScenario(t).set(yamlMap{"snapshot": yamlMap{"mode": "initial"}, "topics": yamlMap{"partitions": 1}})
	c.pg.Exec(sql)
	return c
}

func (c *scenario) ruleForT(rule yamlMap) {
	c.config["source"].(yamlMap)["columns"] = yamlMap{"public.t": rule}
}

// expectRecordsWith checks how many records of a topic have a text.
func (c *scenario) expectRecordsWith(topic, text string, want int) {
	c.t.Helper()
	var all strings.Builder
	for _, r := range c.kafka.Committed(c.t, c.name+"."+topic) {
		all.Write(r.Value)
	}
	if got := strings.Count(all.String(), text); got != want {
		c.t.Fatalf("%d records of %s have %s, want %d: %s", got, topic, text, want, &all)
	}
}

// catchUpWithoutWork requires that no table is compared, repaired or marked.
func (c *scenario) catchUpWithoutWork() {
	c.t.Helper()
	c.catchUp()
	for _, line := range c.proc.Lines() {
		switch line.Field("message") {
		case logmsg.TableInDoubt, logmsg.TableReread, logmsg.TableReconfigured, logmsg.OldRecords:
			c.t.Fatal(line.Raw)
		}
	}
}

func (c *scenario) migrateAsForecast(sql string, texts ...string) {
	c.t.Helper()
	file := filepath.Join(c.t.TempDir(), "migration.sql")
	if err := os.WriteFile(file, []byte(sql), 0o600); err != nil {
		c.t.Fatal(err)
	}
	c.expectOutput("check --migration-timeout 2m --migration "+file, 0, texts...)
	c.pg.Exec(sql)
}

func TestOldRecordsAreRepaired(t *testing.T) {
	t.Parallel()
	c := newOldRecords(t, threeRows+`CREATE TABLE p (id int PRIMARY KEY) PARTITION BY RANGE (id);
		CREATE TABLE p1 PARTITION OF p DEFAULT; INSERT INTO p VALUES (1);`+keylessLinks)
	// Without ANALYZE, the forecast counts rows by the statistics, which a session may report 10 s late.
	c.pg.Exec("ANALYZE t")
	c.set(yamlMap{"topics": yamlMap{"schema-changes": "{prefix}.ddl"}})
	c.catchUp()
	c.pg.Exec("ALTER TABLE t ADD n int, DROP v")
	c.ruleForT(yamlMap{"exclude": []string{"token"}, "include": []string{"*", "n", "unit", "currency", "coin"}})
	c.catchUpWithoutWork()

	c.migrateAsForecast(`ALTER TABLE t ADD unit text DEFAULT 'EUR'; ALTER TABLE p ADD n int DEFAULT 7;
		ALTER TABLE links ADD n int DEFAULT 7`, "table public.t will be read again", "sends about 3 rows", "(unit)")
	c.startWithKillAt(1)
	c.waitKilled()
	c.start()
	c.expectOutput("verify --timeout 3m", 0)
	c.expectRecordsWith("public.t", `"unit":"EUR"`, 3)
	c.expectRecordsWith("public.p", `"n":7`, 1)
	c.expectRecordsWith("public.links", `"n":7`, 1)
	c.expectRecordsWith("ddl", `"added_values":[{"name":"unit","value":"EUR"}]`, 1)
	for _, names := range []string{"unit TO currency", "currency TO unit"} {
		c.pg.Exec("ALTER TABLE t RENAME " + names)
		c.expectOutput("verify --timeout 3m --table t", 0)
	}
	c.expectRecordsWith("public.t", `"unit":"EUR"`, 6)
	c.stop()
	c.pg.Exec("ALTER TABLE t RENAME unit TO coin; UPDATE t SET n = 1 WHERE id = 1; ALTER TABLE t RENAME coin TO unit")
	c.catchUp()
	c.expectRecordsWith("public.t", `"unit":"EUR"`, 7)

	c.ruleForT(yamlMap{"include": []string{"*", "token"}})
	c.catchUp()
	c.expectRecordsWith("public.t", `"token":"x"`, 3)
	c.ruleForT(yamlMap{"include": []string{"id"}})
	c.catchUp()
	c.expectRecordsWith("public.t", `"after":{"id":1}`, 1)
}

func TestOldRecordsAreReportedUntilTheirRemedyIsApplied(t *testing.T) {
	t.Parallel()
	c := newOldRecords(t, threeRows)
	warns := func(want string) {
		t.Helper()
		c.catchUp()
		var got strings.Builder
		for _, mark := range c.checkpoint().Members["public.t"].Marks {
			got.WriteString(mark.Reason)
		}
		if got.String() != want {
			t.Fatalf("the marks are %q, want %q", &got, want)
		}
	}
	warns("")
	c.set(yamlMap{"format": yamlMap{"envelope": false}})
	c.ruleForT(yamlMap{"mask": yamlMap{"v": "sha256"}})
	warns("old:columnsold:format")
	c.expectOutput("snapshot --table t --replace", 0)
	warns("")
	c.ruleForT(yamlMap{"mask": yamlMap{"v": "null", "id": "sha256"}})
	warns("old:columnsold:keys")
	c.set(yamlMap{"topics": yamlMap{"overrides": yamlMap{"public.t": yamlMap{"topic": c.name + ".masked"}}}})
	warns("")
	c.expectRecordsWith("masked", `"v"`, 3)
}

func TestAConnectorOfRelease070GetsTheDefaultsWithoutNeedlessWork(t *testing.T) {
	t.Parallel()
	eachRelease(t, []string{release070}, getTheDefaults)
}

func getTheDefaults(t *testing.T, release string) {
	c := newOldRecords(t, threeRows+"ALTER TABLE t ADD n int DEFAULT 7; CREATE TABLE u (id int PRIMARY KEY);"+
		"INSERT INTO u VALUES (1)")
	c.ruleForT(yamlMap{"mask": yamlMap{"v": "sha256"}})
	catchUpWith(release)(c)
	c.pg.Exec("ALTER TABLE u ADD n int DEFAULT 7")
	c.set(yamlMap{"admin": yamlMap{"listen": "127.0.0.1:0"}, "audit": yamlMap{"repair": false}})
	c.expectOutput("check -v", 0, "cleanup.policy")
	c.catchUpWithoutWork()

	c.start()
	audits := func(text string) {
		t.Helper()
		harness.WaitFor(t, text, snapshotTimeout, func() (bool, error) {
			_, status := c.proc.Admin().Get("/status")
			return strings.Contains(status, text), nil
		})
	}
	audits("public.u: differs: differing 1")
	c.expectOutput("verify --repair --table u", 0)
	audits("2 of 2 tables compared and equal")
	c.expectRecordsWith("public.t", `"op"`, 3)
}

//test:extended
func TestANewRowIsCheckedOnAnAgedTopic(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, threeRows+keylessLinks+`;
		CREATE TABLE busy (id int PRIMARY KEY); INSERT INTO busy VALUES (1)`)
	b.set("audit", map[string]any{"repair": false, "budget": "100%", "interval": "1s"})
	b.set("snapshot.reread-limit", 10)
	b.set("topics.config", map[string]any{"cleanup.policy": "delete", "retention.ms": "86400000"})
	p := b.stream()
	b.pg.Exec(strings.Repeat("UPDATE busy SET id = id;", 10))
	b.waitEqual(p, "public.busy")
	b.expire(b.topic("t"))
	b.expire(b.topic("links"))
	b.waitEqual(p, "public.t", "public.links")
	_, status := p.Admin().Get("/status")
	if _, code, said := b.verify(p); code != 4 || strings.Contains(status, "public.links:") {
		t.Fatalf("healthy topics: exit code %d, status %s: %s", code, status, said)
	}
	b.stop(p)

	b.pg.Exec("INSERT INTO t VALUES (4); INSERT INTO links VALUES (1)")
	lost := b.pg.Value("SELECT pg_current_wal_lsn()")
	b.expectExit(harness.Start(t, b.config, "checkpoint", "set", "--yes", "--lsn", lost), 0)
	p = b.stream()
	for _, table := range []string{"public.t", "public.links"} {
		b.waitAudit(p, table, "the lost row", func(s audit.TableStatus) bool { return s.Differences["missing"] == 1 })
	}
	b.expectDifferences(p, "public.t", `missing {"id":4}`)
}

func TestAnAddedValueFitsTheSchemasOfARegistry(t *testing.T) {
	t.Parallel()
	for _, value := range []string{"avro", "protobuf"} {
		c := newOldRecords(t, threeRows+
			"ALTER TABLE t ADD unit text DEFAULT 'EUR', ADD pin text DEFAULT 'private';"+keylessLinks)
		c.setRegistry(yamlMap{"url": fakeRegistry(t).URL()}).ruleForT(yamlMap{"mask": yamlMap{"pin": "sha256"}})
		c.set(yamlMap{"format": yamlMap{"value": value}})
		c.set(yamlMap{"topics": yamlMap{"schema-changes": "{prefix}.ddl"}})
		c.catchUp()
		c.expectRecordsWith("ddl", "EUR", 1)
		c.expectRecordsWith("ddl", "private", 0)
	}
}
