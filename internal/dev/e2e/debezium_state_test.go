package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func newDebeziumScenario(t *testing.T, options yamlMap) *scenario {
	return newScenario(t).set(yamlMap{
		"snapshot": yamlMap{"mode": "initial"}, "topics": yamlMap{"partitions": 1},
		"format": yamlMap{"types": "debezium", "debezium": options},
	})
}

func (c *scenario) expectVerifyCode(want int, table string) {
	c.t.Helper()
	if code, out, stderr := c.command("verify", "--table", table); code != want {
		c.t.Errorf("verify %s: exit code %d, want %d: %s%s", table, code, want, out, stderr)
	}
}

// catchUpWithAnchor is catchUp for a test that replays. A short run can end before it creates the anchor slot.
func (c *scenario) catchUpWithAnchor() {
	c.t.Helper()
	c.catchUp()
	c.start()
	c.stop()
}

// Each table's row is read, then updated, and the table is altered before the update is decoded.
func TestDebeziumKeysSurviveDDL(t *testing.T) {
	t.Parallel()
	c := newDebeziumScenario(t, yamlMap{"schemas-enable": true, "truncates": "ordered"})
	c.disableLookups()
	c.set(yamlMap{"source": yamlMap{"keys": yamlMap{"public.nullable": []string{"b", "a"}}}})
	const primary, full = "ADD PRIMARY KEY (b, a)", ", REPLICA IDENTITY FULL"
	tables := []struct{ name, key, ddl string }{
		{"defaults", primary, "ALTER TABLE defaults ALTER a DROP DEFAULT"},
		{"rekeyed", primary, "ALTER TABLE rekeyed DROP CONSTRAINT rekeyed_pkey, ADD PRIMARY KEY (a)"},
		{"renamed", primary + full, "ALTER TABLE renamed RENAME a TO z"},
		{"dropped", primary + full, "DROP TABLE dropped"},
		{"unindexed", "ADD CONSTRAINT u UNIQUE (b, a)" + full, "ALTER TABLE unindexed DROP CONSTRAINT u"},
		{"nullable", "ALTER b SET NOT NULL" + full, "ALTER TABLE nullable ALTER b DROP NOT NULL"},
	}
	for _, table := range tables {
		c.pg.Exec(strings.ReplaceAll("CREATE TABLE $t (a serial, b int NOT NULL, v int); ALTER TABLE $t "+table.key+
			"; INSERT INTO $t VALUES (1, 2)", "$t", table.name))
	}
	c.catchUpWithAnchor()
	begin := c.walEnd().String()
	for _, table := range tables {
		c.pg.Exec("UPDATE " + table.name + " SET v = 1")
		c.pg.Exec(table.ddl)
	}
	c.start()
	c.kafka.WaitCommitted(t, c.name+".public.unindexed", 4) // read, update, truncate, read: it has no key any more
	c.pg.Exec("INSERT INTO unindexed VALUES (1, 2); INSERT INTO nullable VALUES (1, NULL)")
	c.waitConfirmed(c.walEnd())
	replayed := c.mustReplay("--from-lsn", begin, "--to-lsn", c.confirmed().String()).Prefix
	for _, table := range tables {
		live := c.kafka.WaitCommitted(t, c.name+".public."+table.name, 2)
		again := c.kafka.WaitCommitted(t, replayed+".public."+table.name, 1)
		read, inReplay := string(live[0].Key), string(live[0].Key)
		if table.name == "unindexed" {
			inReplay = "" // the WAL does not show until when the index existed
		}
		if !strings.Contains(read, `"default":0`) || !strings.HasSuffix(read, `{"b":2,"a":1}}`) ||
			string(live[1].Key) != read || string(again[0].Key) != inReplay {
			t.Errorf("keys of %s:\nread     %s\nstreamed %s\nreplayed %s", table.name, read, live[1].Key, again[0].Key)
		}
	}
	if key := c.kafka.WaitCommitted(t, c.name+".public.unindexed", 5)[4].Key; key != nil {
		t.Errorf("a dropped index still gives the key %s", key)
	}
	key := string(c.kafka.WaitCommitted(t, c.name+".public.nullable", 3)[2].Key)
	if strings.Contains(key, `false,"field":"b"`) {
		t.Errorf("the schema does not allow the key %s", key)
	}
	c.expectVerifyCode(0, "public.defaults")
}

func TestDebeziumGetsDeletesForATruncateThatIsNotSent(t *testing.T) {
	t.Parallel()
	c := newDebeziumScenario(t, yamlMap{"schemas-enable": true}).set(yamlMap{"admin": yamlMap{"listen": "127.0.0.1:0"}})
	c.pg.Exec(`CREATE TABLE a (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) STORED);
		CREATE TABLE keyless (id int); ALTER TABLE keyless REPLICA IDENTITY FULL;
		INSERT INTO a VALUES (1), (2); INSERT INTO keyless VALUES (1)`)
	c.catchUp()
	c.pg.Exec("TRUNCATE a, keyless; INSERT INTO a VALUES (2)")
	c.catchUp()
	records := c.kafka.Committed(t, c.name+".public.a")
	if len(records) != 5 || string(records[3].Key) != string(records[0].Key) || records[4].Value != nil {
		t.Fatalf("the keys are %q, want two rows, an insert, and the delete and tombstone of 1", replayKeys(records))
	}
	schema, _, _ := strings.Cut(string(records[0].Value), `"payload"`)
	if got := string(records[3].Value); !strings.HasPrefix(got, schema+`"payload":{"before":{"id":1`) {
		t.Errorf("the delete is %s", got)
	}

	// Only a truncate removes rows without a key. Until then there is a warning, also after a restart.
	c.set(yamlMap{"format": yamlMap{"debezium": yamlMap{"truncates": "ordered"}}}).start()
	expectWarnings := func(want int) {
		t.Helper()
		harness.WaitFor(t, fmt.Sprint(want, " stale topics"), harness.DefaultTimeout, func() (bool, error) {
			var status struct{ Warnings []string }
			_, body := c.proc.Admin().Get("/status")
			err := json.Unmarshal([]byte(body), &status)
			all := strings.Join(status.Warnings, "\n")
			return strings.Count(all, "may have stale rows") == want && strings.Count(all, "keyless may") == want, err
		})
	}
	expectWarnings(1)
	c.expectVerifyCode(0, "public.a")
	if code, _, stderr := c.command("snapshot", "--table", "public.keyless", "--replace"); code != 0 {
		t.Fatal(stderr)
	}
	expectWarnings(0)
}
