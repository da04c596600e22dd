//go:build consumers

package consumers

import (
	"bytes"
	"crypto/rand"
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

	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/debeziumserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/dev/kafkaserver"
)

const icebergVersion, hadoopVersion = "1.12.0", "3.4.2"

// A repair hides mistakes in the stream, so only truncated and gap get one before the slots are lost.
var warehouseTables = []string{"orders", "truncated", "gap", "partitioned", "archived"}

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
	sql, clickhouse := blocks(t, "consumers.md", "sql"), blocks(t, "consumers.md", "clickhouse")[0]
	createTable, icebergQuery, label := sql[0], sql[1], sql[2]
	s := newWarehouseSource(t, createTable)
	s.archiveAndErase(t, label)
	artifacts := []string{
		"org.apache.kafka:connect-mirror:" + kafkaserver.Version,
		"org.apache.hadoop:hadoop-client-api:" + hadoopVersion, "org.apache.hadoop:hadoop-client-runtime:" + hadoopVersion,
	}
	for _, name := range []string{"kafka-connect", "parquet", "orc"} {
		artifacts = append(artifacts, "org.apache.iceberg:iceberg-"+name+":"+icebergVersion)
	}
	warehouse := t.TempDir()
	w := debeziumserver.Start(t, debeziumserver.Options{Brokers: s.kafka.Brokers(), Artifacts: artifacts})
	defer w.Kill() // before its files are removed
	s.startIceberg(t, w, warehouse)
	expectCopies := func(tables ...string) {
		for _, table := range tables {
			want := "TABLE " + table
			if table == "archived" {
				want += " UNION ALL TABLE test.history"
			}
			topic := s.topic("clickhouse", table)
			s.expect(t, folded{topic: s.inClickHouse(t, topic, clickhouse)}, topic, want)
			topic = s.topic("iceberg", table)
			rows := copyIn(t, "iceberg", len(s.kafka.Committed(t, topic)), icebergQuery, filepath.Join(warehouse, "shop", table))
			s.expect(t, folded{topic: rows}, topic, want)
		}
	}
	expectCopies(warehouseTables...)
	if d := s.difference(t, s.inClickHouse(t, s.topic("unversioned", "truncated"), clickhouse), "TABLE truncated"); len(d) == 0 {
		t.Error("the copy is right without versions, so the workload does not test them")
	}
	s.testMirror(t, w)
	s.loseSlots(t, label)
	expectCopies("partitioned", "archived")
}

// initFile returns the file of init, after replacing pairs of texts. Its batches are small, so that kills can hit them.
func (s source) initFile(t *testing.T, format string, edits ...string) string {
	file := filepath.Join(t.TempDir(), "walrelay.yaml")
	run(t, harness.Binary(t), "init", "--yes", "--for", "warehouse", "--name", s.name(format), "-o", file,
		"--dsn", s.pg.DSN(), "--brokers", strings.Join(s.kafka.Brokers(), ","))
	text, err := os.ReadFile(file)
	failOn(t, err)
	edits = append(edits, "127.0.0.1:8645", `""`, "\nbatch:", "\nbatch:\n  max-records: 100")
	for edit := range slices.Chunk(edits, 2) {
		if !bytes.Contains(text, []byte(edit[0])) {
			t.Fatalf("the file lacks %q:\n%s", edit[0], text)
		}
		text = bytes.Replace(text, []byte(edit[0]), []byte(edit[1]), 1)
	}
	failOn(t, os.WriteFile(file, text, 0o600))
	return file
}

func newWarehouseSource(t *testing.T, createTable string) source {
	s := source{pg: harness.Postgres(t), kafka: harness.Kafka(t)}
	exec := func(sql string, tables ...string) {
		for _, table := range tables {
			s.pg.Exec(strings.ReplaceAll(sql, "@", table))
		}
	}
	steps := strings.Split(read(t, "warehouse.sql"), "\n\n")
	last := len(steps) - 1
	s.pg.Exec(createTable + `CREATE TABLE partitioned (LIKE orders INCLUDING ALL) PARTITION BY RANGE (id);
		CREATE TABLE first_part PARTITION OF partitioned FOR VALUES FROM (MINVALUE) TO (301)`)
	exec("CREATE TABLE @ (LIKE orders INCLUDING ALL)", "truncated", "gap", "archived")
	exec(steps[0], warehouseTables...)
	s.files = map[string]string{
		"clickhouse":  s.initFile(t, "clickhouse"),
		"iceberg":     s.initFile(t, "iceberg", "decimal-handling: string", "schemas-enable: true"),
		"unversioned": s.initFile(t, "unversioned", "version: true", "version: false"),
	}
	s.deliver(t, testhook.KillSpec(testhook.FirstProduced, 2)) // in the snapshot
	s.deliver(t, "")
	s.pg.Exec("CREATE TABLE new_part PARTITION OF partitioned DEFAULT")
	for _, step := range steps[1 : last-1] {
		exec(step, warehouseTables...)
	}
	for _, step := range []testhook.Step{testhook.RecordsAcked, testhook.Committed, testhook.CheckpointAcked} {
		s.deliver(t, testhook.KillSpec(step, 4))
	}
	s.deliver(t, "")
	if s.count(t, s.topic("clickhouse", "orders"), "__debezium_unavailable_value") == 0 {
		t.Fatal("no record has a placeholder, so the workload does not test documents in a backlog")
	}
	// Without versions, a repair has an LSN below the slot's restart_lsn, which an open transaction holds back.
	long, err := pgconn.Connect(t.Context(), s.pg.DSN())
	failOn(t, err)
	failOn(t, long.Exec(t.Context(), "BEGIN; SELECT pg_logical_emit_message(true, 'long', '')").Close())
	exec(steps[last-1], "truncated")
	s.deliver(t, "")
	failOn(t, long.Close(t.Context()))
	for format := range s.files {
		s.pg.Exec("ALTER PUBLICATION walrelay_" + s.name(format) + " DROP TABLE gap")
	}
	exec(steps[last], "gap")
	s.deliver(t, "")
	return s
}

const isDelete, isArchived = `"__deleted":"true"`, `"__context_archived":"true"`

// count returns the number of records whose value has all these parts.
func (s source) count(t *testing.T, topic string, parts ...string) (n int) {
	for _, r := range s.kafka.Committed(t, topic) {
		if !slices.ContainsFunc(parts, func(part string) bool { return !bytes.Contains(r.Value, []byte(part)) }) {
			n++
		}
	}
	return n
}

// archiveAndErase runs a retention job, whose rows the sinks must keep. Then it erases a customer.
func (s source) archiveAndErase(t *testing.T, label string) {
	const address = "erase-me@example.org"
	s.pg.Exec("CREATE SCHEMA test; CREATE TABLE test.history AS SELECT * FROM archived WHERE id < 100")
	s.pg.Exec(label + "DELETE FROM archived WHERE id < 100; UPDATE archived SET note = 'by the job' WHERE id = 101")
	s.pg.Exec("UPDATE archived SET note = '" + address + "' WHERE id = 102; DELETE FROM archived WHERE id = 102")
	s.deliver(t, testhook.KillSpec(testhook.Committed, 1))
	s.deliver(t, "")
	for format := range s.files {
		if topic := s.topic(format, "archived"); s.count(t, topic, address) != 1 || s.count(t, topic, address, isDelete) > 0 {
			t.Errorf("in %s, only the update may have the address, because compaction keeps the delete", topic)
		}
	}
}

// loseSlots changes rows while no connector has a slot, and recovers. The label of that time is lost.
func (s source) loseSlots(t *testing.T, label string) {
	const slots = " FROM pg_replication_slots WHERE database = current_database()"
	s.pg.WaitValue("0", "SELECT count(*)"+slots+" AND active")
	s.pg.Exec("SELECT pg_drop_replication_slot(slot_name)" + slots)
	s.pg.Exec(label + "DELETE FROM archived WHERE id IN (103, 104)")
	s.pg.Exec(`UPDATE partitioned SET note = 'without a slot' WHERE id % 25 = 0; DELETE FROM partitioned WHERE id % 13 = 0;
		INSERT INTO partitioned SELECT * FROM sample(700, 725)`)
	for _, file := range s.files {
		run(t, harness.Binary(t), "recover", "-c", file, "--yes")
	}
	s.deliver(t, "")
	if n := s.count(t, s.topic("clickhouse", "archived"), isDelete, `"__snapshot":"true"`); n != 2 {
		t.Errorf("__snapshot marks %d deletes, want the 2 of the repair", n)
	}
}

// copyIn returns the rows of a sink's copy, once the sink has stored that many records.
func copyIn(t *testing.T, sink string, records int, sql, path string) []string {
	out := run(t, "-C", t.TempDir(), pythonPath(t), python(t), testdata(t, "warehouse.py"),
		sink, strconv.Itoa(records), sql, path)
	return strings.Split(strings.TrimSpace(out), "\n")
}

// inClickHouse reads a topic from its start, as a new consumer group.
func (s source) inClickHouse(t *testing.T, topic, sql string) []string {
	place := strings.NewReplacer("kafka:9092", strings.Join(s.kafka.Brokers(), ","), "shop.public.orders", topic,
		"clickhouse_orders", rand.Text())
	return copyIn(t, "clickhouse", s.count(t, topic)-s.count(t, topic, isDelete, isArchived), place.Replace(sql), "")
}

func (s source) startIceberg(t *testing.T, w *debeziumserver.Worker, warehouse string) {
	s.kafka.CreateTopic(t, "control-iceberg", 1)
	for _, table := range warehouseTables {
		all := blocks(t, "consumers.md", "properties")
		config := properties(all[slices.IndexFunc(all, func(b string) bool { return strings.Contains(b, "iceberg.") })])
		config["topics"], config["iceberg.tables"] = s.topic("iceberg", table), "shop."+table
		config["iceberg.catalog.warehouse"], config["iceberg.control.commit.interval-ms"] = "file://"+warehouse, "2000"
		w.Add(table, config)
	}
	for _, table := range warehouseTables {
		path := filepath.Join(warehouse, "shop", table)
		w.Wait("a commit to "+table, func() bool {
			_, err := os.Stat(filepath.Join(path, "metadata", "v2.metadata.json"))
			return w.Running(table) && err == nil
		})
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
	const raw = "org.apache.kafka.connect.converters.ByteArrayConverter"
	brokers := strings.Join(s.kafka.Brokers(), ",")
	for alias, want := range map[string]int{"default": all, "documented": committed} {
		config := map[string]string{
			"connector.class": "org.apache.kafka.connect.mirror.MirrorSourceConnector", "topics": strings.Join(topics, ","),
			"source.cluster.alias": alias, "source.cluster.bootstrap.servers": brokers,
			"target.cluster.alias": "target", "target.cluster.bootstrap.servers": brokers,
			"key.converter": raw, "value.converter": raw, "header.converter": raw,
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
