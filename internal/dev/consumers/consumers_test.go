//go:build consumers

package consumers

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/walrelay/walrelay/internal/dev/debeziumserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/dev/kafkaserver"
)

const sinkVersion, flinkVersion, flinkKafkaVersion, sparkVersion = "3.5.0.Final", "2.2.0", "5.0.0-2.2", "4.1.1"

var tables = []string{"orders", "items", "prices", "ledger"}

// folded has a consumer's rows as JSON, by topic.
type folded map[string][]string

func TestConsumersRebuildTheTables(t *testing.T) {
	registry := srfake.New()
	t.Cleanup(registry.Close)
	s := newSource(t, formats, registry.URL())
	t.Run("kafka-clients", s.testKafkaClients)
	t.Run("confluent-kafka", s.testPython)
	t.Run("jdbc", s.testJDBCSink)
	t.Run("flink", s.testFlink)
	t.Run("spark", s.testSpark)
}

func (s source) testKafkaClients(t *testing.T) {
	libs, err := kafkaserver.Install(t.Context())
	failOn(t, err)
	s.expectTables(t, s.runJava(t, libs, "Client.java", "read_committed"), "json")

	dirty := s.runJava(t, libs, "Client.java", "read_uncommitted")[s.topic("json", "ledger")]
	if d := s.difference(t, dirty, "TABLE ledger"); len(d) == 0 || d[0][0] != "extra" {
		t.Errorf("the comparison must notice the duplicates of a read_uncommitted consumer, but found %q", d)
	}
}

// python returns the interpreter of this folder, which .python-version may choose. Programs start in other folders.
func python(t *testing.T) string {
	return run(t, "-C", testdata(t, ".."), "python3", "-c", "import sys; print(sys.executable, end='')")
}

// pythonPath installs the Python libraries once, and returns the variable that selects them.
func pythonPath(t *testing.T) string {
	cache, err := os.UserCacheDir()
	failOn(t, err)
	id := sha256.Sum256([]byte(run(t, python(t), "-V") + read(t, "requirements.txt")))
	libs := filepath.Join(cache, "walrelay", fmt.Sprintf("python-%.8x", id))
	if _, err := os.Stat(libs); err != nil {
		run(t, python(t), "-m", "pip", "install", "--upgrade", "--no-compile", "--target", libs+".partial",
			"-r", testdata(t, "requirements.txt"))
		failOn(t, os.Rename(libs+".partial", libs))
	}
	return "PYTHONPATH=" + libs
}

func (s source) testPython(t *testing.T) {
	fold := func(format string) folded {
		return s.runConsumer(t, pythonPath(t), python(t), testdata(t, "client.py"), format)
	}
	for _, format := range []string{"json", "avro", "protobuf", "jsonschema"} {
		s.expectTables(t, fold(format), format)
	}
	rows := fold("debezium_avro")
	for _, table := range tables {
		s.expect(t, rows, s.topic("debezium_avro", table), replaceNaN("TABLE "+table, "amount", "NULL"))
	}
}

func (s source) testSpark(t *testing.T) {
	libs, err := debeziumserver.Install(t.Context(), "org.apache.spark:spark-sql_2.13:"+sparkVersion,
		"org.apache.spark:spark-sql-kafka-0-10_2.13:"+sparkVersion)
	failOn(t, err)
	s.expectTables(t, s.runJava(t, libs, "Spark.java"), "json")
}

// Flink needs REPLICA IDENTITY FULL, so it does not read items. It gets deletes for the truncate.
func (s source) testFlink(t *testing.T) {
	var artifacts []string
	for _, name := range []string{"clients", "table-api-java-bridge", "table-planner-loader", "table-runtime",
		"connector-base", "json", "sql-avro-confluent-registry"} {
		artifacts = append(artifacts, "org.apache.flink:flink-"+name+":"+flinkVersion)
	}
	libs, err := debeziumserver.Install(t.Context(),
		append(artifacts, "org.apache.flink:flink-sql-connector-kafka:"+flinkKafkaVersion)...)
	failOn(t, err)
	rows := s.runJava(t, libs, "Flink.java")
	for table, want := range map[string]string{
		"orders": "TABLE orders", "ledger": "TABLE ledger", "prices": "TABLE prices",
	} {
		s.expect(t, rows, s.topic("debezium_json", table), want)
		s.expect(t, rows, s.topic("debezium_avro", table), replaceNaN(want, "amount", "NULL"))
	}
}

// The sink creates and alters its tables from the records' schemas.
func (s source) testJDBCSink(t *testing.T) {
	w := debeziumserver.Start(t, debeziumserver.Options{
		Brokers:   s.kafka.Brokers(),
		Artifacts: []string{"io.debezium:debezium-connector-jdbc:" + sinkVersion},
		Version:   sinkVersion,
		Settings:  map[string]string{"key.converter.schemas.enable": "true", "value.converter.schemas.enable": "true"},
	})
	target, admin := harness.Postgres(t), kadm.NewClient(s.kafka.Client(t))
	defer w.Kill() // before its database is dropped
	for _, table := range tables {
		topic := s.topic("connect", table)
		w.Add(topic, sinkConfig(t, target.DSN(), topic, table))
		records := s.kafka.Committed(t, topic)
		w.Wait("the sink to commit the offsets of "+topic, func() bool {
			offsets, err := admin.FetchOffsets(t.Context(), "connect-"+topic)
			done := w.Running(topic) && err == nil
			for _, r := range records {
				done = done && offsets[topic][r.Partition].At > r.Offset
			}
			return done
		})
		rows := target.Query("SELECT to_jsonb(r) || jsonb_build_object('data', encode(data, 'base64')) FROM " +
			table + " r")
		// JsonConverter writes a float's NaN as "NaN", and reads that as 0.
		want := replaceNaN(replaceNaN("TABLE "+table, "amount", "NULL"), "ratio", "0")
		s.expect(t, folded{topic: slices.Concat(rows...)}, topic, want)
	}
}

func sinkConfig(t *testing.T, dsn, topic, table string) map[string]string {
	db, err := pgconn.ParseConfig(dsn)
	failOn(t, err)
	config := map[string]string{
		"connector.class":     "io.debezium.connector.jdbc.JdbcSinkConnector",
		"connection.url":      fmt.Sprintf("jdbc:postgresql://%s:%d/%s", db.Host, db.Port, db.Database),
		"connection.username": db.User, "connection.password": cmp.Or(db.Password, "unused"),
		"topics": topic, "collection.name.format": table, "schema.evolution": "basic",
		"consumer.override.isolation.level": "read_committed",
		// With the default converter, the sink fails on __debezium.newkey if the key's columns differ in type.
		"header.converter": "org.apache.kafka.connect.storage.StringConverter",
	}
	if table != "ledger" {
		config["insert.mode"], config["primary.key.mode"] = "upsert", "record_key"
		config["delete.enabled"], config["truncate.enabled"] = "true", "true"
	}
	return config
}

// replaceNaN returns query with another value in place of a column's NaN.
func replaceNaN(query, column, value string) string {
	return fmt.Sprintf(`SELECT fixed.* FROM (%s) r, jsonb_populate_record(ROW(r.*)::orders,
		CASE r.%[2]s WHEN 'NaN' THEN jsonb_build_object('%[2]s', %[3]s) END) fixed`, query, column, value)
}

func (s source) expectTables(t *testing.T, rows folded, format string) {
	for _, table := range tables {
		s.expect(t, rows, s.topic(format, table), "TABLE "+table)
	}
}

func (s source) expect(t *testing.T, rows folded, topic, want string) {
	t.Logf("%s: %d rows", topic, len(rows[topic]))
	for _, row := range s.difference(t, rows[topic], want) {
		t.Errorf("%s: %s row %s", topic, row[0], row[1])
	}
}

func (s source) runJava(t *testing.T, libs, file string, args ...string) folded {
	return s.runConsumer(t, append([]string{"java", "-Xmx2g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
		"-Duser.timezone=UTC", "-Dfile.encoding=UTF-8", "-Dstdout.encoding=UTF-8", "-Djava.io.tmpdir=" + t.TempDir(),
		"--add-opens=java.base/sun.nio.ch=ALL-UNNAMED", "--add-opens=java.base/java.util=ALL-UNNAMED",
		"--add-opens=java.base/sun.util.calendar=ALL-UNNAMED",
		"-cp", filepath.Join(libs, "*"), testdata(t, file)}, args...)...)
}

// runConsumer runs a program that reads the topics to their end, and prints "TOPIC JSON" for each row that is left.
func (s source) runConsumer(t *testing.T, command ...string) folded {
	env := []string{"BROKERS=" + strings.Join(s.kafka.Brokers(), ","), "REGISTRY=" + s.registry, "PREFIX=" + s.name("")}
	rows := folded{}
	for line := range strings.Lines(run(t, append(env, command...)...)) {
		topic, row, _ := strings.Cut(line, " ")
		rows[topic] = append(rows[topic], row)
	}
	return rows
}

// run returns the output of a command, which may start with environment variables.
func run(t *testing.T, command ...string) string {
	p := harness.StartProgram(t, "env", nil, command...)
	if code := p.Wait(timeout); code != 0 {
		t.Fatalf("%s: exit code %d", command, code)
	}
	return p.Stdout()
}
