package e2e

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/sweep"
)

// newShards returns connectors with one prefix, whose names end in a, b and so on. Each has its own database.
func newShards(t *testing.T, n int, config func() yamlMap) (shards []*scenario, prefix string) {
	cluster := harness.Kafka(t)
	for i := range n {
		c := newScenarioOn(t, harness.Postgres(t), cluster)
		prefix, c.name = c.name, fmt.Sprintf("%s_%c", c.name, 'a'+i)
		c.set(yamlMap{
			"name": c.name, "snapshot": yamlMap{"mode": "initial"}, "topics": yamlMap{"prefix": prefix, "partitions": 2},
		})
		shards = append(shards, c.set(config()))
	}
	return shards, prefix
}

func tenantSchema(name string, from int) string {
	return fmt.Sprintf(`CREATE SCHEMA %s; CREATE TABLE %[1]s.orders (id int PRIMARY KEY, v text);
		INSERT INTO %[1]s.orders SELECT generate_series(%d, %[2]d + 2), 'x';`, name, from)
}

// wantLiveKeys folds a topic as compaction does, and counts the remaining keys by their source without prefix. No
// record may be a truncate.
func (c *scenario) wantLiveKeys(prefix, topic, want string) {
	c.t.Helper()
	live := map[string]string{}
	for _, r := range c.kafka.Committed(c.t, prefix+"."+topic) {
		if len(r.Key) <= len("{}") {
			c.t.Errorf("a truncate: %s", r.Value)
		}
		if delete(live, string(r.Key)); r.Value != nil {
			live[string(r.Key)] = strings.TrimPrefix(string(fold.Header(r, extras.SharingHeader)), prefix+"_")
		}
	}
	counts := map[string]int{}
	for _, source := range live {
		counts[strings.TrimSuffix(source, ".orders")]++
	}
	var got []string
	for _, source := range slices.Sorted(maps.Keys(counts)) {
		got = append(got, fmt.Sprint(source, "=", counts[source]))
	}
	if strings.Join(got, " ") != want {
		c.t.Fatalf("live keys: %s, want %s", got, want)
	}
}

func tenantRoute(topic string) []yamlMap { return []yamlMap{{"match": `t\d+\.(.*)`, "topic": topic}} }

func TestShardsAndTenantsShareATopic(t *testing.T) {
	t.Parallel()
	for name, format := range map[string]yamlMap{
		"plain":          {},
		"unwrapped avro": {"envelope": false, "key": "avro", "value": "avro"},
		"debezium": {"types": "debezium", "debezium": yamlMap{
			"schemas-enable": true, "context-headers": false, "truncates": "per-partition",
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if format["key"] != nil {
				format["schema-registry"] = yamlMap{"url": fakeRegistry(t).URL()}
			}
			shards, prefix := newShards(t, 2, func() yamlMap {
				return yamlMap{"format": format, "topics": yamlMap{
					"routes": tenantRoute("{prefix}.$1"), "shared": "source-in-key", "config": yamlMap{"cleanup.policy": "compact"},
				}}
			})
			a, b := shards[0], shards[1]
			for _, c := range shards {
				c.pg.Exec(tenantSchema("t1", 1) + tenantSchema("t2", 1))
				c.catchUp()
			}
			a.pg.Exec("TRUNCATE t1.orders; INSERT INTO t1.orders VALUES (2, 'y');" + tenantSchema("t3", 1))
			a.catchUp()
			a.wantLiveKeys(prefix, "orders", "a.t1=1 a.t2=3 a.t3=3 b.t1=3 b.t2=3")

			// Other keys for one shard, after rows of it were deleted.
			b.pg.Exec("DELETE FROM t2.orders WHERE id = 1")
			b.set(yamlMap{"topics": yamlMap{"source": "{name}/{schema}"}}).catchUp()
			b.wantLiveKeys(prefix, "orders", "a.t1=1 a.t2=3 a.t3=3 b.t1=3 b.t2=2")
			a.expectOutput("verify", 0)
		})
	}
}

func TestAConnectorDoesNotEnterTheTopicOfAnother(t *testing.T) {
	t.Parallel()
	shards, prefix := newShards(t, 2, func() yamlMap { return yamlMap{"format": yamlMap{"envelope": false}} })
	a, b := shards[0], shards[1]
	a.pg.Exec(tenantSchema("t1", 1))
	b.pg.Exec(tenantSchema("t1", 11))
	a.set(yamlMap{"topics": yamlMap{"routes": tenantRoute("{prefix}.$1")}}).catchUp()
	b.set(yamlMap{"topics": yamlMap{"routes": tenantRoute("{prefix}.b.$1")}}).catchUp()

	b.set(yamlMap{"topics": yamlMap{"routes": tenantRoute("{prefix}.$1")}})
	b.expectOutput("check", 3, "connector "+a.name+" also writes to topic "+prefix+".orders")
	b.startRefused("topics.shared is refuse")

	b.set(yamlMap{"topics": yamlMap{"shared": "unique-keys"}}).catchUp()
	a.pg.Exec("TRUNCATE t1.orders") // a still takes the topic for its own
	a.catchUp()
	a.wantLiveKeys(prefix, "orders", "b.t1=3")
}

// Without an envelope or a route, the records of two such connectors cannot be told apart.
func TestConnectorsWithOnePrefixLeaveEachOthersRowsAlone(t *testing.T) {
	t.Parallel()
	shards, prefix := newShards(t, 2, func() yamlMap { return yamlMap{"format": yamlMap{"envelope": false}} })
	for i, c := range shards {
		c.pg.Exec(tenantSchema("t1", 10*i))
		c.catchUp()
	}
	a := shards[0]
	a.expectOutput("check", 0, "connector "+shards[1].name+" also writes to topic")
	a.pg.Exec("TRUNCATE t1.orders")
	a.catchUp()
	a.proc.WaitLog(harness.DefaultTimeout, harness.Field("why", sweep.Anonymous))
	a.wantLiveKeys(prefix, "t1.orders", "=6")
}
