package e2e

import (
	"net/http"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/sr/srfake"
)

// registryFormats has each format, and each layout of records, at least once.
var registryFormats = map[string]yamlMap{
	"avro":        {"key": "avro", "value": "avro"},
	"protobuf":    {"key": "protobuf", "value": "protobuf", "types": "debezium"},
	"json-schema": {"key": "string", "value": "json-schema", "envelope": false, "add-fields": []string{"op"}},
}

func fakeRegistry(t *testing.T, options ...srfake.Option) *srfake.Registry {
	fake := srfake.New(options...)
	t.Cleanup(fake.Close)
	return fake
}

func (c *scenario) setRegistry(settings yamlMap) *scenario {
	return c.set(yamlMap{"format": yamlMap{"schema-registry": settings}})
}

// expectOutput runs a command with the scenario's configuration.
func (c *scenario) expectOutput(command string, code int, wants ...string) {
	c.t.Helper()
	cmd := exec.CommandContext(c.t.Context(), binaryOf(c.t, c.release), strings.Fields(command+" -c "+c.configFile())...)
	out, err := cmd.CombinedOutput()
	c.t.Logf("%s: %v\n%.4000s", command, err, out)
	for _, want := range append(wants, "") {
		if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), want) {
			c.t.Fatalf("%s: want exit code %d and %q", command, code, want)
		}
	}
}

func TestCommandsWorkWithRegistryFormats(t *testing.T) {
	t.Parallel()
	for name, format := range registryFormats {
		t.Run(name, func(t *testing.T) { testRegistryFormat(t, format, yamlMap{"url": fakeRegistry(t).URL()}) })
	}
}

func testRegistryFormat(t *testing.T, format, registry yamlMap) *scenario {
	c := newScenario(t).setRegistry(registry).set(yamlMap{
		"format": format, "snapshot": yamlMap{"mode": "initial"},
		"topics": yamlMap{
			"partitions": 1, "schema-changes": "{prefix}.ddl", "transactions": "{prefix}.txn",
			"heartbeat": "{prefix}.beat",
		},
		"outbox": []yamlMap{{"table": "public.ev", "topic": "{prefix}.ev", "format": "cloudevents"}},
	})
	c.pg.Exec(`CREATE TABLE t ("the id" int PRIMARY KEY, v text, n numeric(9,2), f real, at timestamptz, a int2[],
			big bytea, doc json);
		ALTER TABLE t ALTER a SET STORAGE EXTERNAL, ALTER big SET STORAGE EXTERNAL, ALTER doc SET STORAGE EXTERNAL;
		CREATE TABLE ev (id int PRIMARY KEY, event_type text, payload jsonb);
		INSERT INTO t VALUES (1, 'one', 'NaN', 'NaN', 'infinity', '{{1},{2}}', '', ' [ 1 ] '),
			(2, 'two', 1.5, 1e7, now(), array_fill(1, '{3000}'), repeat('x', 5000)::bytea, to_json(repeat('x', 5000)))`)
	c.catchUpWithAnchor()
	from := c.walEnd()
	c.pg.Exec(`ALTER TABLE t ADD later int DEFAULT 5; UPDATE t SET v = v || '!' WHERE v = 'one';
		UPDATE t SET "the id" = 3 WHERE v = 'two'; INSERT INTO ev VALUES (7, 'paid', '{"a": 1}')`)
	c.start()
	if records := c.kafka.WaitCommitted(t, c.name+".public.t", 5); string(records[0].Key) != string(records[2].Key) {
		t.Errorf("the key changed from %q to %q with a restart and a new column", records[0].Key, records[2].Key)
	}
	c.kafka.WaitCommitted(t, c.name+".ddl", 2)
	c.kafka.WaitCommitted(t, c.name+".txn", 1)
	c.expectOutput("verify", 4, "1 rows have values that their schema cannot express")
	c.expectOutput("tail "+c.name+".ddl "+c.name+".txn -o json", 0, `"added":["later"]`, `"changes":3`)
	c.expectOutput("tail t ev", 0, `"one!"`, `[[1],[2]]`, `"type":"paid"`)
	c.expectOutput("replay --from-lsn "+from.String()+" --to-lsn "+c.walEnd().String()+" --topic-prefix again"+c.name, 0)
	c.kafka.WaitCommitted(t, "again"+c.name+".public.t", 3)
	c.expectOutput("tail again"+c.name+".public.t", 0, `"one!"`)
	c.stop()

	c.set(yamlMap{"source": yamlMap{"skip": []string{"update"}}}).start()
	c.pg.Exec(`UPDATE t SET f = 2`)
	c.set(yamlMap{"source": yamlMap{"skip": []string{}}}).expectOutput("verify", 3, `{"f":2}`)
	c.stop()
	return c
}

func TestARegistryOutageLosesNothing(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"wal", "polling"} {
		t.Run(mode, func(t *testing.T) {
			fake := fakeRegistry(t, srfake.WithAuth("Basic dTpw"))
			c := newScenario(t).setRegistry(yamlMap{
				"url": fake.URL(), "username": "u", "password": "p", "on-incompatible": "dead-letter",
			}).set(yamlMap{
				"format": yamlMap{"value": "avro"},
				"outbox": []yamlMap{{"table": "public.ev", "topic": "{prefix}.{event_type}", "after": "mark"}},
			})
			c.config["source"] = yamlMap{"dsn": c.pg.DSN(), "mode": mode}
			var failures atomic.Int32
			fake.Intercept(func(w http.ResponseWriter, _ *http.Request) bool {
				n := failures.Add(-1)
				if n >= 0 {
					w.WriteHeader([]int{http.StatusServiceUnavailable, http.StatusNotFound}[n])
				}
				return n >= 0
			})
			c.pg.Exec(`CREATE TABLE ev (id serial PRIMARY KEY, event_type text, payload text,
				published_at timestamptz)`)
			for _, when := range []string{"start", "later"} {
				failures.Store(2)
				c.pg.Exec(`INSERT INTO ev (event_type, payload) VALUES ($1, 'hi')`, when)
				if when == "start" {
					c.launch()
				}
				c.pg.WaitValue("0", "SELECT count(*) FROM ev WHERE published_at IS NULL")
				records := c.kafka.WaitCommitted(t, c.name+"."+when, 1)
				if failures.Load() >= 0 || string(records[0].Value[5:]) != "\x04hi" ||
					mode == "wal" && len(records) != 1 {
					t.Errorf("%s: %d records, the first is %q", when, len(records), records[0].Value)
				}
			}
		})
	}
}

func TestAnIncompatibleSchemaStopsMakesDeadLettersOrSetsAside(t *testing.T) {
	t.Parallel()
	fake := fakeRegistry(t)
	c := testIncompatibleSchema(t, fake.URL(), func() { // the fake checks no compatibility
		fake.Intercept(func(w http.ResponseWriter, r *http.Request) bool {
			if strings.HasPrefix(r.URL.Path, "/compatibility") {
				http.Error(w, `{"is_compatible":false}`, http.StatusOK)
			} else if r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, "/versions") {
				http.Error(w, `{"error_code":409,"message":"incompatible"}`, http.StatusConflict)
			}
			return len(w.Header()) > 0
		})
	})
	c.setRegistry(yamlMap{"on-incompatible": "set-aside"}).set(yamlMap{"source": yamlMap{"hold": "300ms"}})
	c.pg.Exec("INSERT INTO t VALUES (3, 3)")
	c.expectOutput("run --until-caught-up", 4, "the stream waits for a table: public.t", "changes of public.t were dropped")
}

func testIncompatibleSchema(t *testing.T, url string, beforeChange func()) *scenario {
	c := newScenario(t).setRegistry(yamlMap{"url": url, "compatibility": "backward"})
	c.streamOnly(repairAddsRecords)
	c.set(yamlMap{"format": yamlMap{"value": "avro"}}).pg.Exec("CREATE TABLE t (id int PRIMARY KEY, v text)")
	c.catchUp()
	c.pg.Exec("INSERT INTO t VALUES (1, 'a')")
	c.catchUp()
	beforeChange()
	c.pg.Exec("ALTER TABLE t DROP v, ADD v int; INSERT INTO t VALUES (2, 2)")
	c.expectOutput("check", 3, "table public.t: the schema registry rejects", "the schema registry answers")
	c.expectOutput("run --until-caught-up", 1, "on-incompatible")
	c.setRegistry(yamlMap{"on-incompatible": "dead-letter"}).catchUp()
	letter := c.kafka.WaitCommitted(t, c.name+".dead-letter", 1)[0]
	if string(letter.Key) != `{"id":2}` || !strings.Contains(string(letter.Value), `"reason":"incompatible"`) {
		t.Errorf("dead letter %s %s", letter.Key, letter.Value)
	}
	return c
}
