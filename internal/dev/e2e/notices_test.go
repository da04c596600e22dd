package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walrelay/walrelay/internal/dev/cdctest"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// inTopic returns the records of the topic whose name ends in suffix. It must have one partition.
func inTopic(log *cdctest.Log, suffix string) []cdctest.Record {
	list := slices.DeleteFunc(slices.Clone(log.Records), func(r cdctest.Record) bool {
		return !strings.HasSuffix(r.Topic, suffix)
	})
	slices.SortFunc(list, func(a, b cdctest.Record) int { return int(a.Offset - b.Offset) })
	return list
}

func TestNoticesSurviveKillsInACutTransaction(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{
		"source":   yamlMap{"columns": yamlMap{"public.t": yamlMap{"exclude": []string{"secret"}, "include": []string{"*", "b"}}}},
		"snapshot": yamlMap{"mode": "initial"},
		"batch":    yamlMap{"max-records": 10},
		"topics": yamlMap{
			"partitions": 1, "schema-changes": "{prefix}.ddl", "transactions": "{prefix}.txn",
			"heartbeat": "{prefix}.beat", "heartbeat-interval": "1h",
		},
	})
	c.pg.Exec(`CREATE TABLE t (id int PRIMARY KEY, secret text, a varchar(5)); INSERT INTO t VALUES (0, 's', 'a');
		CREATE TABLE u (id int PRIMARY KEY)`)
	c.catchUp()
	c.pg.Exec("INSERT INTO u VALUES (1)")
	c.pg.Exec(`ALTER TABLE t ADD b date; INSERT INTO t SELECT generate_series(1, 400); DELETE FROM u;
		ALTER TABLE t DROP b, ALTER a TYPE text; UPDATE t SET a = 'a' WHERE id > 0`)
	for cuts := 0; cuts < 2; {
		c.startWithKillAt(4)
		c.waitKilled()
		if !c.waitCheckpoint(0).Position.Cut.IsZero() {
			cuts++
		}
	}
	c.pg.Exec("ALTER TABLE t ALTER a SET NOT NULL")
	c.pg.Exec("DELETE FROM t WHERE id = 0")
	c.catchUp()

	log := c.log()
	var got []string
	for _, r := range slices.Concat(inTopic(log, ".ddl"), inTopic(log, ".txn")) {
		var v struct {
			Columns []struct {
				Name, Type    string
				Nullable, Key bool
			}
			Added, Dropped, Altered []string
			Changes                 int
			Topics                  map[string]int
		}
		if err := json.Unmarshal(r.Value, &v); err != nil {
			t.Fatal(err)
		}
		line := fmt.Sprintf("%s %v +%v -%v ~%v", r.Key, v.Columns, v.Added, v.Dropped, v.Altered)
		if v.Topics != nil {
			line = strings.ReplaceAll(fmt.Sprint(v.Changes, v.Topics), strings.TrimSuffix(r.Topic, "txn"), "")
		}
		got = append(got, r.Headers["position"][17:]+" "+strings.Replace(line, "{id integer false true}", "id", 1))
	}
	if diff := cmp.Diff([]string{
		"snapshot public.t [id {a character varying(5) true false}] +[id a] -[] ~[]",
		"0000000000 public.u [id] +[id] -[] ~[]",
		"0000000000 public.t [id {a character varying(5) true false} {b date true false}] +[b] -[] ~[]",
		"0000000401 public.t [id {a text true false}] +[] -[b] ~[a]",
		"0000000000 public.t [id {a text false false}] +[] -[] ~[a]",
		"0000000001 1 map[public.u:1]",
		"0000000801 801 map[public.t:800 public.u:1]",
		"0000000001 1 map[public.t:1]",
	}, got); diff != "" {
		t.Errorf("notices (-want +got):\n%s", diff)
	}

	c.set(yamlMap{"topics": yamlMap{"heartbeat-interval": "100ms"}, "admin": yamlMap{"listen": "127.0.0.1:0"}}).start()
	harness.WaitFor(t, "heartbeats on an idle stream", harness.DefaultTimeout, func() (bool, error) {
		return c.metric("walrelay_records_total", ".beat") >= 3, nil
	})
}
