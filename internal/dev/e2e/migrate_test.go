package e2e

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/debeziumserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// handover is a Debezium connector's database, Kafka and files.
type handover struct {
	*testing.T
	pg                 *harness.PG
	kafka              *harness.Cluster
	name, dir, offsets string
	connector          map[string]string
}

func newHandover(t *testing.T, kafka *harness.Cluster, settings map[string]string) *handover {
	h := &handover{T: t, pg: harness.Postgres(t), kafka: kafka, dir: t.TempDir()}
	h.name, h.offsets = strings.ToLower("m"+rand.Text()[:8]), h.path("offsets")
	h.pg.Exec("CREATE TABLE t (id int PRIMARY KEY, secret text DEFAULT 'hunter2')")
	h.connector = debeziumserver.Source(t, h.name, h.pg.DSN(), settings)
	h.connector["column.exclude.list"] = "public.t.secret"
	text, err := json.Marshal(map[string]any{"name": h.name, "config": h.connector})
	h.must(err)
	h.write("shop.json", string(text))
	h.write("worker.properties", "bootstrap.servers="+strings.Join(kafka.Brokers(), ",")+`
		key.converter=org.apache.kafka.connect.json.JsonConverter
		key.converter.schemas.enable=false
		value.converter=org.apache.kafka.connect.json.JsonConverter
		value.converter.schemas.enable=false`)
	return h
}

func (h *handover) must(err error) {
	h.Helper()
	if err != nil {
		h.Fatal(err)
	}
}

func (h *handover) path(file string) string { return filepath.Join(h.dir, file) }
func (h *handover) write(file, text string) { h.must(os.WriteFile(h.path(file), []byte(text), 0o600)) }

func (h *handover) read(file string) string {
	text, err := os.ReadFile(h.path(file))
	h.must(err)
	return string(text)
}

func (h *handover) waitSlot(active bool) {
	h.pg.WaitValue(fmt.Sprint(active),
		"SELECT (count(*) > 0)::text FROM pg_replication_slots WHERE active AND database = current_database()")
}

func (h *handover) args(more ...string) []string {
	return append([]string{"migrate", "debezium", "--connector", h.path("shop.json"), "--offsets", h.offsets,
		"--worker", h.path("worker.properties"), "--out", h.path("shop.yaml")}, more...)
}

func (h *handover) expect(p *harness.Proc, code int, text string) string {
	h.Helper()
	got := p.Wait(3 * time.Minute)
	out := p.Stdout() + p.Stderr()
	if got != code || !strings.Contains(out, text) {
		h.Fatalf("exit code %d, want %d and %q:\n%s", got, code, text, out)
	}
	return out
}

func (h *handover) migrate(code int, text string, args ...string) string {
	h.Helper()
	h.waitSlot(false)
	return h.expect(harness.Start(h, nil, h.args(args...)...), code, text)
}

func (h *handover) start(args ...string) *harness.Proc {
	return harness.Start(h, h.read("shop.yaml")+`admin: {listen: ""}`, args...)
}

// catchUp also waits for the run's backends, one of which may still be creating the anchor slot.
func (h *handover) catchUp() {
	h.expect(h.start("run", "--until-caught-up"), 0, "")
	h.pg.WaitValue("0", `SELECT count(*) FROM pg_stat_activity
		WHERE datname = current_database() AND application_name LIKE 'walrelay%'`)
}

// changes counts the records of table t by operation and id, such as "c7". A tombstone is "-7".
func (h *handover) changes() map[string]int {
	counts, partitions := map[string]int{}, map[int]int32{}
	for _, r := range h.kafka.Committed(h, h.name+".public.t") {
		key, value := struct{ ID int }{}, struct{ Op string }{"-"}
		h.must(json.Unmarshal(r.Key, &key))
		if r.Value != nil {
			h.must(json.Unmarshal(r.Value, &value))
		}
		if p, ok := partitions[key.ID]; ok && p != r.Partition || strings.Contains(string(r.Value), "hunter2") {
			h.Fatalf("wrong partition or hidden column: %s", r.Value)
		}
		partitions[key.ID] = r.Partition
		counts[fmt.Sprint(value.Op, key.ID)]++
	}
	return counts
}

func (h *handover) storeOffset(fields string) {
	h.write("offsets", fmt.Sprintf(`{"offsets":[{"partition":{"server":%q},"offset":{"ts_usec":%d,%s}}]}`,
		h.name, time.Now().UnixMicro(), fields))
}

func (h *handover) createSlot() (lsn string) {
	h.pg.Exec("CREATE PUBLICATION " + h.name + " FOR ALL TABLES")
	return h.pg.Value("SELECT (lsn - '0/0')::text FROM pg_create_logical_replication_slot($1, 'pgoutput')", h.name)
}

func TestMigrateContinuesInsideATransactionAfterAKill(t *testing.T) {
	t.Parallel()
	h := newHandover(t, harness.Kafka(t), map[string]string{"snapshot.select.statement.overrides": "public.t"})
	h.createSlot()
	h.pg.Exec("INSERT INTO t SELECT generate_series(1, 4)")
	h.storeOffset(h.pg.Value(`SELECT format('"lsn":%s,"lsn_proc":%1$s,"txId":%s,"messageType":"INSERT"', lsn - '0/0', xid)
		FROM pg_logical_slot_peek_binary_changes($1, NULL, NULL, 'proto_version', '1', 'publication_names', $2)
		WHERE get_byte(data, 0) = ascii('I') OFFSET 1 LIMIT 1`, h.name, h.name))
	const accept = "--accept=snapshot.select.statement.overrides"
	h.pg.Exec("CREATE TABLE copies (id int PRIMARY KEY, old t[])")
	h.migrate(3, "--accept include.unknown.datatypes,snapshot.select.statement.overrides")
	h.pg.Exec("DROP TABLE copies")
	kill := []string{testhook.KillEnv + "=" + testhook.KillSpec(testhook.CheckpointAcked, 1), harness.Binary(t)}
	killed := harness.StartProgram(t, "env", nil, append(kill, h.args(accept)...)...)
	code := killed.Wait(3 * time.Minute)
	if _, err := os.Stat(h.path("shop.yaml")); err == nil || killed.Stderr() != "" {
		t.Fatalf("exit code %d, want a kill before the file is written", code)
	}
	h.migrate(0, "repeats: 0 ", accept)
	h.migrate(0, "already up to date", "--back")
	h.catchUp()
	h.migrate(0, "already taken over", accept)
	if got := fmt.Sprint(h.changes()); got != "map[c3:1 c4:1]" {
		t.Errorf("records: %s", got)
	}
	h.migrate(0, "wrote the offset", "--back")
	h.pg.WaitValue("1", "SELECT count(*) FROM pg_replication_slots WHERE database = current_database()")
	h.write("shop.yaml", strings.Replace(h.read("shop.yaml"), "- secret", "- other", 1))
	h.migrate(4, "does not hide public.t.secret", accept)
	h.expect(h.start("reset", "--yes"), 0, "")
	if h.pg.Value("SELECT count(*) FROM pg_replication_slots WHERE slot_name = $1", h.name) != "1" {
		t.Error("reset dropped the slot after it was handed back")
	}
}

func TestATakeoverKeepsTheColumnsReadsNothingAndRepairsLater(t *testing.T) {
	t.Parallel()
	h := newHandover(t, harness.Kafka(t), nil)
	h.pg.Exec("ALTER TABLE t ADD api_token text DEFAULT 'sent'; INSERT INTO t VALUES (1)")
	h.storeOffset(fmt.Sprintf(`"lsn":%s,"lsn_commit":%[1]s`, h.createSlot()))
	h.migrate(0, "public.t.api_token", "--accept=value.converter.replace.null.with.default")
	h.pg.Exec("INSERT INTO t VALUES (2)")
	h.catchUp()
	records := h.kafka.Committed(t, h.name+".public.t")
	if len(records) != 1 || !strings.Contains(string(records[0].Value), `"api_token":"sent"`) {
		t.Fatalf("want only the insert, with its token; got %v", h.changes())
	}
	h.pg.Exec("ALTER TABLE t ALTER api_token TYPE text USING upper(api_token)")
	h.catchUp()
	if got := fmt.Sprint(h.changes()); got != "map[c2:1 r1:1 r2:1]" {
		t.Errorf("records after a rewrite: %s", got)
	}
}

//test:extended
func TestMigrateDoesNotHandBackAfterChangesWereDropped(t *testing.T) {
	t.Parallel()
	h := newHandover(t, harness.Kafka(t), nil)
	h.storeOffset(fmt.Sprintf(`"lsn":%s,"lsn_commit":%[1]s`, h.createSlot()))
	h.migrate(0, "took over")
	h.catchUp()
	// Both tables map to one topic.
	h.pg.Exec(`CREATE TABLE "a b" (id int PRIMARY KEY); CREATE TABLE a_b (id int PRIMARY KEY); INSERT INTO a_b VALUES (1)`)
	const dropped = "changes of public.a_b were dropped"
	h.expect(h.start("run", "--until-caught-up"), 4, dropped)
	h.migrate(4, dropped, "--back")
}

func TestMigrateChecksTheStartWhileTheSlotIsInUse(t *testing.T) {
	t.Parallel()
	h := newHandover(t, harness.Kafka(t), nil)
	h.storeOffset(fmt.Sprintf(`"lsn":%s,"lsn_commit":%[1]s`, h.createSlot()))
	h.pg.Exec(`CREATE TABLE "a b" (id int PRIMARY KEY); CREATE TABLE a_b (id int PRIMARY KEY)`)
	h.migrate(4, "would be set aside")
	debezium, err := pgconn.Connect(t.Context(), h.pg.DSN()+"&replication=database")
	h.must(err)
	defer func() { _ = debezium.Conn().Close() }()
	debezium.Exec(t.Context(), fmt.Sprintf(
		"START_REPLICATION SLOT %s LOGICAL 0/0 (proto_version '1', publication_names '%[1]s')", h.name))
	h.waitSlot(true)
	h.offsets = ""
	h.expect(harness.Start(h, nil, h.args()...), 3, "both map to topic")
	h.pg.Exec("DROP TABLE a_b")
	h.expect(harness.Start(h, nil, h.args()...), 0, "wrote "+h.path("shop.yaml"))
}

func TestMigrateRefusesAnOffsetThatMayLeaveAGap(t *testing.T) {
	t.Parallel()
	h := newHandover(t, harness.Kafka(t), nil)
	h.pg.Exec("INSERT INTO t VALUES (1)")
	lsn := h.createSlot()
	h.storeOffset(`"lsn":8,"lsn_commit":8`)
	h.migrate(4, "ahead of Debezium's offset")
	h.storeOffset(`"snapshot":"INITIAL","snapshot_completed":false,"lsn":` + lsn)
	h.migrate(4, "snapshot is unfinished")
	h.migrate(0, "also read", "--accept=snapshot")
	h.catchUp()
	if got := fmt.Sprint(h.changes()); got != "map[r1:1]" {
		t.Errorf("records: %s", got)
	}
}
