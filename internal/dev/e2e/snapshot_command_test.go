package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/dev/cdctest"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestATableIsReadAgainBesideTheStreamWhenAsked(t *testing.T) {
	t.Parallel()
	const rows = 10_000
	b := newSnapshotFixture(t, countersSQL(rows))
	b.set("snapshot.chunk-rows", 500)
	p := b.stream()
	w := b.countUp(rows, 10*time.Millisecond)
	first := b.reads(b.deliveredLog(p), "t")

	code, said := b.requestSnapshot(p, "--table", "public.t", "--where", "id <")
	if code != 1 && code != 2 || !strings.Contains(said, "syntax error") {
		t.Errorf("a condition that is none: exit code %d: %s", code, said)
	}
	if code, said := b.requestSnapshot(p, "--table", "public.t", "--where", "id <= 1000", "--replace"); code != 2 {
		t.Errorf("--replace with --where: exit code %d, want 2: %s", code, said)
	}
	if code, said := b.requestSnapshot(p, "--table", "public.nothing"); code == 0 {
		t.Errorf("a table that is not there: exit code 0: %s", said)
	}
	b.mustRequestSnapshot(p, "--table", "public.t", "--where", "id <= 1000")
	var log *cdctest.Log
	harness.WaitFor(t, "rows to be read again", snapshotTimeout, func() (bool, error) {
		log = b.log()
		return b.reads(log, "t") > first && b.status(p).Snapshot.Tables["public.t"].State == "done", nil
	})
	w.end()
	log = b.deliveredLog(p)
	var again []int
	for id, ops := range b.ops(log, "t") {
		if n := strings.Count(ops, "r"); n > 1 {
			again = append(again, id)
			if n > 2 {
				t.Errorf("id %d was read %d times", id, n)
			}
		}
	}
	if len(again) == 0 || slices.Max(again) > 1000 {
		t.Errorf("%d rows were read again, the last one %d; want some up to 1000", len(again), slices.Max(append(again, 0)))
	}
	b.expectTopicMatches(log, "n", snapTable("t", "id:int4:key n:int4"))

	// A request also works while the connector is stopped.
	b.stop(p)
	before := b.reads(log, "t")
	b.mustRequestSnapshot(p, "--table", "public.t")
	b.untilCaughtUp()
	log = b.log()
	left, _ := strconv.Atoi(b.pg.Value("SELECT count(*) FROM t"))
	if n := b.reads(log, "t"); n != before+left {
		t.Errorf("%d rows were read by the next run, want all %d", n-before, left)
	}
	b.expectTopicMatches(log, "n", snapTable("t", "id:int4:key n:int4"))
}

// TestARequestWithReplaceRemovesStaleRows starts with a topic containing rows whose deletion was
// not captured.
func TestARequestWithReplaceRemovesStaleRows(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 1000)`)
	p := b.stream()
	p = b.restartWithoutSnapshots(p)
	b.pg.Exec("BEGIN") // or the connector could repair the publication in between
	b.pg.Exec(fmt.Sprintf("ALTER PUBLICATION %s SET (publish = 'insert')", b.slot()))
	b.pg.Exec("DELETE FROM t WHERE id <= 400")
	b.pg.Exec(fmt.Sprintf("ALTER PUBLICATION %s SET (publish = 'insert, update, delete, truncate')", b.slot()))
	b.pg.Exec("COMMIT")
	b.mustRequestSnapshot(p, "--table", "public.t", "--replace")
	harness.WaitFor(t, "the table to be read again", snapshotTimeout, func() (bool, error) { return b.reads(b.log(), "t") == 1600, nil })
	log := b.deliveredLog(p)
	b.expectTopicMatches(log, "", snapTable("t", "id:int4:key"))
	truncates := 0
	for _, r := range b.records(log, "t") {
		if r.Op == "t" {
			truncates++
			if !r.Source.Snapshot || !strings.HasSuffix(r.Headers["position"], "-snapshot") || string(r.Key) != "{}" {
				t.Errorf("%s: the truncate of a replacement: key %q, position %s: %s", r.Where(), r.Key, r.Headers["position"], r.Value)
			}
		}
	}
	if truncates != 6 {
		t.Errorf("%d truncates, want one in each of 6 partitions", truncates)
	}
}

// TestARequestSurvivesAKill kills the connector during the requested read.
func TestARequestSurvivesAKill(t *testing.T) {
	t.Parallel()
	const rows = 5000
	b := newSnapshotFixture(t, fmt.Sprintf(`CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, %d)`, rows))
	b.disableAudit()
	b.set("snapshot.chunk-rows", 100)
	p := b.stream()
	b.gate.on(gateAfterChunks("t", 25, rowsOf("t")))
	b.mustRequestSnapshot(p, "--table", "public.t")
	b.kafka.WaitCommitted(t, b.topic("t"), rows+1)
	p.Kill()
	b.gate.release()
	b.untilCaughtUp()
	log := b.log()
	b.wantOps(log, "t", 1, rows, "rr")
}

const snapOutbox = `(id bigserial PRIMARY KEY, event_id uuid NOT NULL DEFAULT gen_random_uuid(), aggregate_id text NOT NULL, event_type text NOT NULL,
	payload jsonb NOT NULL, created_at timestamptz NOT NULL DEFAULT now()%s)`

// outboxWithBacklog returns the SQL for an outbox table with extra columns and 100 rows.
func outboxWithBacklog(table, extra string) string {
	return "CREATE TABLE " + table + " " + fmt.Sprintf(snapOutbox, extra) + "; INSERT INTO " + table +
		` (aggregate_id, event_type, payload) SELECT 'a' || g % 10, 'x', jsonb_build_object('n', g) FROM generate_series(1, 100) g;`
}

// newOutboxFixture creates an outbox with 100 events of 10 aggregates. extra defines further columns.
func newOutboxFixture(t *testing.T, extra string) *snapshotFixture {
	t.Helper()
	b := newSnapshotFixture(t, outboxWithBacklog("outbox", extra))
	b.set("outbox", []map[string]any{{"table": "public.outbox", "topic": b.name + ".events"}})
	b.set("snapshot.chunk-rows", 7)
	return b
}

func (b *snapshotFixture) setOutbox(key string, value any) {
	b.config["outbox"].([]map[string]any)[0][key] = value
}

// events returns the sorted numbers in the payloads. It checks that they increase per key, because the backlog is
// sent in id order.
func (b *snapshotFixture) events(log *cdctest.Log) []int {
	b.t.Helper()
	return b.eventsIn(log, b.name+".events")
}

func (b *snapshotFixture) eventsIn(log *cdctest.Log, topic string) (all []int) {
	b.t.Helper()
	last := map[string]int{}
	for _, r := range b.topicRecords(log, topic) {
		text := regexp.MustCompile(`"n": (\d+)`).FindSubmatch(r.Value)
		if text == nil {
			b.t.Fatalf("%s is no event of the test: %s", r.Where(), r.Value)
		}
		n, _ := strconv.Atoi(string(text[1]))
		if n <= last[string(r.Key)] {
			b.t.Errorf("%s: event %d of %s comes behind %d", r.Where(), n, r.Key, last[string(r.Key)])
		}
		last[string(r.Key)] = n
		all = append(all, n)
	}
	slices.Sort(all)
	return all
}

func TestAnOutboxBacklogIsSentAsConfigured(t *testing.T) {
	t.Parallel()
	const marked, published = ", published_at timestamptz", "published_at = now()"
	tables := []struct {
		name, extra, mode string
		mark              string // of the first 40 rows
		want              []int
	}{
		{"pending", marked, "pending", published, idRange(41, 101)},
		{"pending_by_itself", marked, "", published, idRange(41, 101)},
		{"pending_with_status", ", status text DEFAULT 'new'", "pending", "status = 'processed'", idRange(41, 101)},
		{"all_rows", "", "all", "", idRange(1, 101)},
		{"all_with_marks", marked, "all", published, idRange(1, 101)},
		{"no_rows", "", "none", "", []int{101}},
	}
	var schema string
	var entries []map[string]any
	for _, tt := range tables {
		schema += outboxWithBacklog(tt.name, tt.extra)
		if tt.mark != "" {
			schema += "UPDATE " + tt.name + " SET " + tt.mark + " WHERE id <= 40;"
		}
		entry := map[string]any{"table": "public." + tt.name, "topic": "{prefix}." + tt.name}
		if tt.mode != "" {
			entry["snapshot"] = tt.mode
		}
		entries = append(entries, entry)
	}
	b := newSnapshotFixture(t, schema)
	b.set("outbox", entries)
	b.set("snapshot.chunk-rows", 7)
	expectEvents := func(when string, log *cdctest.Log) {
		for _, tt := range tables {
			if got := b.eventsIn(log, b.name+"."+tt.name); !slices.Equal(got, tt.want) {
				t.Errorf("%s, %s: events %s, want %s", tt.name, when, summarizeIDs(got), summarizeIDs(tt.want))
			}
		}
	}
	p := b.stream()
	for _, tt := range tables {
		if tt.mode != "none" {
			b.waitTable(p, "public."+tt.name, allRows)
		}
		b.pg.Exec("INSERT INTO " + tt.name + ` (aggregate_id, event_type, payload) VALUES ('a1', 'x', '{"n": 101}')`)
	}
	expectEvents("after the read", b.deliveredLog(p))
	b.stop(p)
	b.untilCaughtUp()
	expectEvents("after a restart", b.log())
}

func TestAnOutboxWithRowsAndNoMarkerIsRefused(t *testing.T) {
	t.Parallel()
	b := newOutboxFixture(t, "")
	b.expectRefusal(b.start(), "public.outbox", "snapshot")
}

// TestEventsInsertedWhileTheBacklogIsReadGoOutOnce inserts while the backlog's chunk is
// held: the rows are in the stream, and some of them in the chunk too.
func TestEventsInsertedWhileTheBacklogIsReadGoOutOnce(t *testing.T) {
	t.Parallel()
	for _, held := range []gateAction{gateHold, gateHoldReply} {
		t.Run(fmt.Sprint("gate ", held), func(t *testing.T) {
			t.Parallel()
			b := newOutboxFixture(t, ", published_at timestamptz")
			b.disableAudit()
			b.set("snapshot.chunk-rows", 1000)
			b.gate.on(gateOnce(held, rowsOf("outbox")))
			p := b.start()
			b.gate.waitHeld(t)
			b.pg.Exec(`INSERT INTO outbox (aggregate_id, event_type, payload) SELECT 'b' || g % 10, 'x', jsonb_build_object('n', g) FROM generate_series(101, 150) g`)
			// The stream waits for the backlog, so that each aggregate's events keep their order.
			if got := b.events(b.log()); len(got) > 0 {
				t.Errorf("events %s went out before the backlog", summarizeIDs(got))
			}
			b.gate.release()
			b.waitTable(p, "public.outbox", allRows)
			if got := b.events(b.deliveredLog(p)); !slices.Equal(got, idRange(1, 150)) {
				t.Errorf("events %s, want 1 to 150 once each", summarizeIDs(got))
			}
		})
	}
}
