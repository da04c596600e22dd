//go:build consumers

package consumers

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

const timeout = 10 * time.Minute

type yamlMap = map[string]any

// formats has one connector for each entry. Its topics are named PREFIX_FORMAT.public.TABLE.
var formats = map[string]yamlMap{
	"json":          {},
	"avro":          {"key": "avro", "value": "avro"},
	"protobuf":      {"key": "protobuf", "value": "protobuf"},
	"jsonschema":    {"key": "json-schema", "value": "json-schema"},
	"connect":       {"types": "debezium", "debezium": yamlMap{"schemas-enable": true, "truncates": "ordered"}},
	"debezium_json": {"types": "debezium", "debezium": yamlMap{"decimal-handling": "string"}},
	"debezium_avro": {"types": "debezium", "key": "avro", "value": "avro"},
}

// source is a database after the workload, and the topics of all formats.
type source struct {
	pg       *harness.PG
	kafka    *harness.Cluster
	registry string
	files    map[string]string // of the connectors, by format
}

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func newSource(t *testing.T, formats map[string]yamlMap, registry string) source {
	pg := harness.Postgres(t, harness.Setting("max_replication_slots", "30"))
	s := source{pg, harness.Kafka(t), registry, map[string]string{}}
	for format, settings := range formats {
		s.files[format] = s.configFile(t, format, maps.Clone(settings))
	}
	s.pg.Exec(read(t, "schema.sql"))
	s.deliver(t, testhook.KillSpec(testhook.FirstProduced, 2)) // in the snapshot
	s.deliver(t, "")
	for transaction := range strings.SplitSeq(read(t, "workload.sql"), "\n\n") {
		s.pg.Exec(transaction)
	}
	for _, step := range []testhook.Step{testhook.RecordsAcked, testhook.Committed, testhook.CheckpointAcked} {
		s.deliver(t, testhook.KillSpec(step, 4))
	}
	s.deliver(t, "")
	for format := range formats {
		topic := s.topic(format, "ledger")
		if len(s.kafka.Consume(t, topic, kgo.ReadUncommitted())) == len(s.kafka.Committed(t, topic)) {
			t.Fatalf("the kills left no aborted record in %s", topic)
		}
	}
	return s
}

func (s source) name(format string) string { return s.kafka.Unique() + "_" + format }

func (s source) topic(format, table string) string { return s.name(format) + ".public." + table }

// deliver runs all connectors until they kill themselves at killAt. If that is empty, they catch up.
func (s source) deliver(t *testing.T, killAt string) {
	running, want := map[string]*harness.Proc{}, 0
	if killAt != "" {
		want = -1
	}
	for format, file := range s.files {
		running[format] = harness.StartProgram(t, "env", nil, testhook.KillEnv+"="+killAt, harness.Binary(t),
			"run", "--until-caught-up", "-c", file)
	}
	for format, p := range running {
		if code := p.Wait(timeout); code != want {
			t.Fatalf("connector %s ended with exit code %d, want %d", format, code, want)
		}
	}
}

func (s source) configFile(t *testing.T, format string, settings yamlMap) string {
	topics := yamlMap{"partitions": 3}
	if settings["value"] != nil && settings["schema-registry"] == nil {
		settings["schema-registry"] = yamlMap{"url": s.registry}
	}
	if format == "connect" {
		topics["overrides"] = yamlMap{"public.prices": yamlMap{"partitions": 1}}
	}
	if format == "jsonschema" { // its truncate becomes deletes
		topics["config"] = yamlMap{"cleanup.policy": "compact"}
	}
	text, err := yaml.Marshal(yamlMap{
		"name": s.name(format), "format": settings, "topics": topics,
		"source": yamlMap{"dsn": s.pg.DSN()}, "kafka": yamlMap{"brokers": s.kafka.Brokers()},
		"batch": yamlMap{"max-records": 100}, "admin": yamlMap{"listen": ""},
	})
	failOn(t, err)
	file := filepath.Join(t.TempDir(), "walrelay.yaml")
	failOn(t, os.WriteFile(file, text, 0o600))
	return file
}

// difference returns a few rows that are only in a consumer's rows or only in the query want. The consumer's rows are
// JSON objects with bytes in base64. PostgreSQL parses them, so the spelling of a value does not matter.
func (s source) difference(t *testing.T, rows []string, want string) [][]string {
	different, err := s.pg.TryQuery(`WITH want AS (`+want+`), got AS (
			SELECT parsed.* FROM jsonb_array_elements($1::text::jsonb) r,
				jsonb_populate_record(NULL::orders,
					r || jsonb_build_object('data', decode(r->>'data', 'base64'))) parsed)
		(SELECT 'missing', left(r::text, 300) FROM (TABLE want EXCEPT ALL TABLE got) r ORDER BY id LIMIT 3) UNION ALL
		(SELECT 'extra', left(r::text, 300) FROM (TABLE got EXCEPT ALL TABLE want) r ORDER BY id LIMIT 3)`,
		"["+strings.Join(rows, ",")+"]")
	failOn(t, err)
	return different
}

func testdata(t *testing.T, name string) string {
	path, err := filepath.Abs(filepath.Join("testdata", name))
	failOn(t, err)
	return path
}

func read(t *testing.T, name string) string {
	text, err := os.ReadFile(testdata(t, name))
	failOn(t, err)
	return string(text)
}

func failOn(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
