//go:build debezium

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/dev/debeziumserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/dev/kafkaserver"
)

// liveHandover has a real Debezium, and three writers whose transactions interleave.
type liveHandover struct {
	*handover
	options debeziumserver.Options
	worker  *debeziumserver.Worker
	rounds  atomic.Int64
	stop    func()
	repeats int // as printed
}

const handoverRows = 40 // per transaction

func newLiveHandover(t *testing.T, distributed bool) *liveHandover {
	kafka := harness.Kafka(t, harness.FakeOption(debeziumserver.FakeOption()))
	// Small batches end inside transactions.
	h := &liveHandover{handover: newHandover(t, kafka, map[string]string{"max.batch.size": "7", "max.queue.size": "16",
		"poll.interval.ms": "10"})}
	kafka.CreateTopic(t, h.name+".public.t", 3)
	h.pg.Exec("INSERT INTO t VALUES (0)")
	h.options = debeziumserver.Options{Brokers: kafka.Brokers(), OffsetsFile: h.offsets,
		Settings: map[string]string{"offset.flush.interval.ms": "4000"}}
	if distributed {
		h.offsets = kafka.Unique()
		h.options.OffsetsTopic = h.offsets
	}
	h.startWorker()
	h.waitSlot(true)
	h.worker.Wait("the snapshot", func() bool { return h.changes()["r0"] > 0 })
	h.startLoad()
	h.waitStored()
	return h
}

func (h *liveHandover) startWorker() {
	h.worker = debeziumserver.Start(h, h.options)
	h.worker.Add(h.name, h.connector)
}

// waitStored waits until Debezium has stored an offset after the current WAL position.
func (h *liveHandover) waitStored() {
	lsn := h.pg.Value("SELECT pg_current_wal_lsn()::text")
	h.worker.Wait("a stored offset", func() bool {
		return h.worker.Running(h.name) && h.pg.Value(`SELECT (confirmed_flush_lsn > $1::pg_lsn)::text
			FROM pg_replication_slots WHERE slot_name = $2`, lsn, h.name) == "true"
	})
}

func (h *liveHandover) startLoad() {
	var writers sync.WaitGroup
	var stopped atomic.Bool
	h.stop = func() { stopped.Store(true); writers.Wait() }
	h.Cleanup(h.stop)
	for range 3 {
		conn, err := pgconn.Connect(h.Context(), h.pg.DSN())
		h.must(err)
		writers.Go(func() {
			defer conn.Close(h.Context())
			for !stopped.Load() {
				id := h.rounds.Add(1) * handoverRows
				if err := conn.Exec(h.Context(), fmt.Sprintf(`INSERT INTO t VALUES (%d), (%[1]d + 1);
					SELECT pg_sleep(random() / 2); UPDATE t SET id = -id WHERE id = %[1]d;
					COPY t (id) FROM PROGRAM 'seq %d %d'; DELETE FROM t WHERE id = %[1]d + 1`,
					id, id+2, id+handoverRows-1)).Close(); err != nil {
					h.Error(err)
					return
				}
			}
		})
	}
}

func (h *liveHandover) noteRepeats(out string) int {
	h.Log(regexp.MustCompile(`took over.*\n.*`).FindString(out))
	m := regexp.MustCompile(`repeats: (\d+) `).FindStringSubmatch(out)
	if m == nil {
		h.Fatalf("no exact count:\n%s", out)
	}
	n, _ := strconv.Atoi(m[1])
	h.repeats += n
	return n
}

// finish lets walrelay deliver the rest, and compares the topic with what the writers did.
func (h *liveHandover) finish() {
	h.stop()
	h.catchUp()
	want := []string{"r0"}
	for round := range h.rounds.Load() {
		id := (round + 1) * handoverRows
		want = append(want, strings.Fields(fmt.Sprintf("d%d -%[1]d c-%[1]d d%d -%[2]d", id, id+1))...)
		for i := range int64(handoverRows) {
			want = append(want, fmt.Sprint("c", id+i))
		}
	}
	got, repeats := h.changes(), 0
	for _, change := range want {
		if got[change] == 0 {
			h.Fatalf("%s is missing", change)
		} else if change[0] != '-' {
			repeats += got[change] - 1
		}
	}
	h.Logf("%d records, %d repeats", len(want), repeats)
	if len(got) != len(want) || repeats != h.repeats {
		h.Errorf("got %d distinct records; the command announced %d repeats", len(got), h.repeats)
	}
	h.start("run")
	h.waitSlot(true)
	h.expect(h.start("verify"), 0, "no difference")
}

func TestDebeziumIsTakenOverAsDocumented(t *testing.T) {
	t.Parallel()
	h := newLiveHandover(t, true)
	h.expect(harness.Start(t, nil, h.args()...), 4, "is in use")
	blocks := slices.DeleteFunc(docBlocks(t, "docs/debezium.md"), func(b docBlock) bool { return b.note != t.Name() })
	local := strings.NewReplacer("http://connect:8083", h.worker.URL(), "connectors/shop", "connectors/"+h.name)
	follow := func(step int) string {
		cmd := exec.CommandContext(t.Context(), "bash", "-ec",
			`walrelay() { "$0" "$@"; };`+local.Replace(blocks[step].text), harness.Binary(t))
		cmd.Dir = h.dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", blocks[step].at, err, out)
		}
		return string(out)
	}
	follow(0)
	written := h.read("shop.yaml")
	h.write("shop.yaml", written+`admin: {listen: ""}`)
	h.noteRepeats(follow(1))
	follow(2)
	h.waitStored()
	h.noteRepeats(follow(1))
	h.write("shop.yaml", written)
	h.finish()
}

func TestDebeziumIsTakenOverAfterAKill(t *testing.T) {
	t.Parallel()
	for _, store := range []string{"file", "topic"} {
		t.Run(store, func(t *testing.T) {
			h := newLiveHandover(t, store == "topic")
			sent := len(h.changes())
			h.worker.Wait("records after the offset", func() bool { return len(h.changes()) > sent })
			h.worker.Kill()
			if h.noteRepeats(h.migrate(0, "took over")) == 0 {
				t.Error("the kill left nothing to repeat")
			}
			h.catchUp()
			h.migrate(0, "wrote the offset", "--back")
			h.startWorker()
			h.waitStored()
			h.worker.Stop()
			h.migrate(0, "already up to date", "--back")
			h.noteRepeats(h.migrate(0, "took over"))
			h.finish()
		})
	}
}

func TestDebeziumHasTheOptionsThatMigrateKnows(t *testing.T) {
	t.Parallel()
	libs, err := debeziumserver.Install(t.Context(), "org.apache.kafka:connect-runtime:"+kafkaserver.Version,
		"io.debezium:debezium-connector-postgres:"+debeziumserver.Version)
	if err != nil {
		t.Fatal(err)
	}
	got, err := exec.Command("java", "-cp", filepath.Join(libs, "*"), "../../command/migrate/testdata/Options.java").Output()
	if want, _ := os.ReadFile("../../command/migrate/defaults.properties"); err != nil || string(got) != string(want) {
		t.Errorf("error %v; internal/command/migrate/defaults.properties should be:\n%s", err, got)
	}
}

// The offset of a connector that has only read its snapshot is that of the last row.
func TestDebeziumIsTakenOverAfterItsSnapshot(t *testing.T) {
	t.Parallel()
	h := newHandover(t, harness.Kafka(t, harness.FakeOption(debeziumserver.FakeOption())), nil)
	h.pg.Exec("INSERT INTO t VALUES (1), (2)")
	h.kafka.CreateTopic(t, h.name+".public.t", 1)
	w := debeziumserver.Start(t, debeziumserver.Options{Brokers: h.kafka.Brokers(), OffsetsFile: h.offsets})
	w.Add(h.name, h.connector)
	w.Wait("the records", func() bool { return w.Running(h.name) && len(h.changes()) == 2 })
	w.Stop()
	h.pg.Exec("INSERT INTO t VALUES (3)")
	h.migrate(0, "repeats: 0 ")
	h.catchUp()
	if got := fmt.Sprint(h.changes()); got != "map[c3:1 r1:1 r2:1]" {
		t.Errorf("records: %s", got)
	}
}
