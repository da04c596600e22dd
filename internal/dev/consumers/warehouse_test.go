//go:build consumers

package consumers

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/base/killpoint"
	"github.com/walrelay/walrelay/internal/dev/debeziumserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/dev/kafkaserver"
)

const icebergVersion, hadoopVersion = "1.12.0", "3.4.2"

// A repair sends every row again, so only a table without one shows mistakes in the stream.
var warehouseTables = []string{"orders", "truncated", "gap"}

// blocks returns the code blocks of one language in a page of the manual.
func blocks(t *testing.T, page, language string) (found []string) {
	text, err := os.ReadFile(filepath.Join("../../../docs", page))
	failOn(t, err)
	for _, m := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
		found = append(found, m[1])
	}
	return found
}

func properties(text string) map[string]string {
	config := map[string]string{}
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		config[key] = value
	}
	return config
}

func TestWarehousesEqualTheirTables(t *testing.T) {
	sql := blocks(t, "consumers.md", "sql")
	s := newWarehouseSource(t, sql[0])
	t.Run("clickhouse", func(t *testing.T) { s.testClickHouse(t, blocks(t, "consumers.md", "clickhouse")[0]) })
	artifacts := []string{
		"org.apache.kafka:connect-mirror:" + kafkaserver.Version,
		"org.apache.hadoop:hadoop-client-api:" + hadoopVersion, "org.apache.hadoop:hadoop-client-runtime:" + hadoopVersion,
	}
	for _, name := range []string{"kafka-connect", "parquet", "orc"} {
		artifacts = append(artifacts, "org.apache.iceberg:iceberg-"+name+":"+icebergVersion)
	}
	options := debeziumserver.Options{Brokers: s.kafka.Brokers(), Artifacts: artifacts}
	t.Run("iceberg", func(t *testing.T) { s.testIceberg(t, debeziumserver.Start(t, options), sql[1]) })
	t.Run("mirror", func(t *testing.T) { s.testMirror(t, debeziumserver.Start(t, options)) })
}

func newWarehouseSource(t *testing.T, createTable string) source {
	s := source{pg: harness.Postgres(t), kafka: harness.Kafka(t), formats: map[string]yamlMap{}}
	for i, name := range []string{"clickhouse", "iceberg"} {
		var file struct{ Format yamlMap }
		failOn(t, yaml.Unmarshal([]byte(blocks(t, "consumers.md", "yaml")[i]), &file))
		s.formats[name] = file.Format
	}
	s.formats["unversioned"] = maps.Clone(s.formats["clickhouse"])
	s.formats["unversioned"]["version"] = false
	exec := func(sql string, tables ...string) {
		for _, table := range tables {
			s.pg.Exec(strings.ReplaceAll(sql, "@", table))
		}
	}
	steps := strings.Split(read(t, "warehouse.sql"), "\n\n")
	last := len(steps) - 1
	exec(strings.ReplaceAll(createTable, "orders", "@")+steps[0], warehouseTables...)
	s.deliver(t, killpoint.Spec(killpoint.FirstProduced, 2)) // in the snapshot
	s.deliver(t, "")
	for _, step := range steps[1 : last-1] {
		exec(step, warehouseTables...)
	}
	for _, step := range []killpoint.Step{killpoint.RecordsAcked, killpoint.Committed, killpoint.CheckpointAcked} {
		s.deliver(t, killpoint.Spec(step, 4))
	}
	s.deliver(t, "")
	// Without versions, a repair has an LSN below the slot's restart_lsn, which an open transaction holds back.
	long, err := pgconn.Connect(t.Context(), s.pg.DSN())
	failOn(t, err)
	failOn(t, long.Exec(t.Context(), "BEGIN; SELECT pg_logical_emit_message(true, 'long', '')").Close())
	exec(steps[last-1], "truncated")
	s.deliver(t, "")
	failOn(t, long.Close(t.Context()))
	for format := range s.formats {
		s.pg.Exec("ALTER PUBLICATION walrelay_" + s.name(format) + " DROP TABLE gap")
	}
	exec(steps[last], "gap")
	s.deliver(t, "")
	return s
}

// copyOf returns the rows of a sink's copy of a topic.
func (s source) copyOf(t *testing.T, topic, sink, sql, path string) []string {
	records := strconv.Itoa(len(s.kafka.Committed(t, topic)))
	out := run(t, "-C", t.TempDir(), pythonPath(t), "python3", testdata(t, "warehouse.py"), sink, records, sql, path)
	return strings.Split(strings.TrimSpace(out), "\n")
}

func (s source) testClickHouse(t *testing.T, sql string) {
	copyOf := func(topic string) []string {
		place := strings.NewReplacer("kafka:9092", strings.Join(s.kafka.Brokers(), ","), "shop.public.orders", topic,
			"clickhouse_orders", topic)
		return s.copyOf(t, topic, "clickhouse", place.Replace(sql), "")
	}
	for _, table := range warehouseTables {
		topic := s.topic("clickhouse", table)
		s.expect(t, folded{topic: copyOf(topic)}, topic, "TABLE "+table)
	}
	if d := s.difference(t, copyOf(s.topic("unversioned", "truncated")), "TABLE truncated"); len(d) == 0 {
		t.Error("the copy is right without versions, so the workload does not test them")
	}
}

func (s source) testIceberg(t *testing.T, w *debeziumserver.Worker, sql string) {
	warehouse := t.TempDir()
	defer w.Kill() // before its files are removed
	s.kafka.CreateTopic(t, "control-iceberg", 1)
	for _, table := range warehouseTables {
		all := blocks(t, "consumers.md", "properties")
		config := properties(all[slices.IndexFunc(all, func(b string) bool { return strings.Contains(b, "iceberg.") })])
		config["topics"], config["iceberg.tables"] = s.topic("iceberg", table), "shop."+table
		config["iceberg.catalog.warehouse"], config["iceberg.control.commit.interval-ms"] = "file://"+warehouse, "2000"
		w.Add(table, config)
	}
	for _, table := range warehouseTables {
		topic, path := s.topic("iceberg", table), filepath.Join(warehouse, "shop", table)
		w.Wait("a commit to "+table, func() bool {
			_, err := os.Stat(filepath.Join(path, "metadata", "v2.metadata.json"))
			return w.Running(table) && err == nil
		})
		s.expect(t, folded{topic: s.copyOf(t, topic, "iceberg", sql, path)}, topic, "TABLE "+table)
	}
}

// By default MirrorMaker copies aborted records, and every consumer of the mirror takes them for committed ones.
func (s source) testMirror(t *testing.T, w *debeziumserver.Worker) {
	var topics []string
	var committed, all int
	for _, table := range warehouseTables {
		topic := s.topic("clickhouse", table)
		topics = append(topics, topic)
		committed += len(s.kafka.Committed(t, topic))
		all += len(s.kafka.Consume(t, topic, kgo.ReadUncommitted()))
	}
	if all == committed {
		t.Fatal("the kills left no aborted record")
	}
	const bytes = "org.apache.kafka.connect.converters.ByteArrayConverter"
	brokers := strings.Join(s.kafka.Brokers(), ",")
	for alias, want := range map[string]int{"default": all, "documented": committed} {
		config := map[string]string{
			"connector.class": "org.apache.kafka.connect.mirror.MirrorSourceConnector", "topics": strings.Join(topics, ","),
			"source.cluster.alias": alias, "source.cluster.bootstrap.servers": brokers,
			"target.cluster.alias": "target", "target.cluster.bootstrap.servers": brokers,
			"key.converter": bytes, "value.converter": bytes, "header.converter": bytes,
			"replication.factor": "1", "offset-syncs.topic.replication.factor": "1", "sync.topic.acls.enabled": "false",
		}
		if alias == "documented" {
			for _, block := range blocks(t, "consumers.md", "properties") {
				if strings.HasPrefix(block, "source.consumer.") {
					maps.Copy(config, properties(block))
				}
			}
		}
		w.Add(alias, config)
		var got int
		w.Wait("the mirror "+alias, func() bool { // until it has the last record of each partition
			done := w.Running(alias)
			got = 0
			for _, topic := range topics {
				copied := s.kafka.Committed(t, alias+"."+topic)
				got += len(copied)
				done = done && maps.Equal(lastVersions(copied), lastVersions(s.kafka.Committed(t, topic)))
			}
			return done
		})
		if t.Logf("%s: %d records, of which %d are committed", alias, got, committed); got != want {
			t.Errorf("the mirror %s has %d records, want %d", alias, got, want)
		}
	}
}

func lastVersions(records []*kgo.Record) map[int32]string {
	last := map[int32]string{}
	for _, r := range records {
		for _, h := range r.Headers {
			if h.Key == "version" {
				last[r.Partition] = string(h.Value)
			}
		}
	}
	return last
}
