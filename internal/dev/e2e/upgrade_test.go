package e2e

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

var saveCheckpoints = flag.Bool("save-checkpoints", false, "rewrite checkpoint/testdata/releases")

const (
	release070  = "bf90e6de"
	release080  = "b36240be" // the first with sets of defaults
	release090  = "8640c192" // the first whose init writes two files
	release0100 = "89b50406" // the first with recover
	release0110 = "852601e0"
)

// releasesSince returns first and all later releases.
func releasesSince(first string) []string {
	all := harness.AllReleases()
	return all[:slices.Index(all, first)+1]
}

// tested returns those of these releases that harness.Releases selects.
func tested(releases ...string) []string {
	return slices.DeleteFunc(harness.Releases(), func(release string) bool { return !slices.Contains(releases, release) })
}

// eachRelease runs a test in parallel for each of these releases that is tested.
func eachRelease(t *testing.T, releases []string, test func(t *testing.T, release string)) {
	for _, release := range tested(releases...) {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			test(t, release)
		})
	}
}

// upgradeCases are states that an earlier release leaves and this build finishes.
var upgradeCases = []struct {
	name     string
	releases []string // nil for all
	run      func(u *upgrade)
}{
	{"cut", nil, upgradeInCutTransaction},
	{"snapshot", releasesSince("c560d6f"), upgradeInSnapshot},
	{"marks", releasesSince("028d2fd"), upgradeWithUnmarkedRows},
	{"replay", releasesSince("028d2fd"), upgradeInReplay},
	{"back-from-set-2", []string{release070}, upgradeAfterGoingBackFromSet2},
	{"quiet-topic", []string{"028d2fd"}, upgradeKeepsEmptyTopic},
	{"back-and-forth", []string{"028d2fd"}, upgradeAfterGoingBack},
	{"keys", []string{"028d2fd"}, upgradeReportsKeys},
}

func TestThisBuildFinishesWhatAnEarlierReleaseBegan(t *testing.T) {
	t.Parallel()
	for _, release := range harness.Releases() {
		for _, c := range upgradeCases {
			if c.releases != nil && !slices.Contains(c.releases, release) {
				continue
			}
			t.Run(release+"/"+c.name, func(t *testing.T) {
				t.Parallel()
				u := &upgrade{release: release, state: c.name, old: harness.ReleaseBinary(t, release)}
				u.snapshotFixture = newSnapshotFixture(t, `CREATE TABLE t (id int PRIMARY KEY)`)
				if slices.Contains(releasesSince(release080), release) {
					u.set("defaults", 2)
				}
				c.run(u)
			})
		}
	}
}

// upgrade is a connector that an earlier release runs first.
type upgrade struct {
	*snapshotFixture
	release, state, old string
}

// runOld runs the earlier release until it has caught up.
func (u *upgrade) runOld() {
	u.t.Helper()
	u.expectExit(harness.StartProgram(u.t, u.old, u.config, "run", "--until-caught-up"), 0)
}

// run0110 is runOld for release 0.11.0.
func (u *upgrade) run0110() {
	u.t.Helper()
	u.expectExit(harness.StartProgram(u.t, harness.ReleaseBinary(u.t, release0110), u.config, "run", "--until-caught-up"), 0)
}

// killOld runs a command of the earlier release until it reaches a step for the n-th time.
func (u *upgrade) killOld(step testhook.Step, n int, command string, args ...string) {
	u.t.Helper()
	config := filepath.Join(u.t.TempDir(), "walrelay.yaml")
	text, err := json.Marshal(u.config)
	if err == nil {
		err = os.WriteFile(config, text, 0o600)
	}
	if err != nil {
		u.t.Fatal(err)
	}
	args = append([]string{testhook.KillEnv + "=" + testhook.KillSpec(step, n), u.old, command, "-c", config}, args...)
	if code := harness.StartProgram(u.t, "env", nil, args...).Wait(longTimeout); code != -1 {
		u.t.Fatalf("exit code %d, want a kill at %q", code, step)
	}
}

// expectPart checks that the kill interrupted the delivery of total records.
func (u *upgrade) expectPart(topic string, total int) {
	u.t.Helper()
	if n := len(u.kafka.WaitCommitted(u.t, topic, 1)); n >= total {
		u.t.Fatalf("%s has %d records, so nothing was interrupted", topic, n)
	}
}

// saveSample stores the last position and state of a checkpoint topic as samples, if the flag asks for it.
func saveSample(t *testing.T, kafka *harness.Cluster, topic, release, state string) {
	t.Helper()
	if !*saveCheckpoints {
		return
	}
	for _, r := range kafka.Committed(t, topic) {
		if key := string(r.Key); key == checkpoint.KeyPosition || key == checkpoint.KeyState {
			file := filepath.Join("../../../checkpoint/testdata/releases", release+"-"+state+"-"+key+".json")
			failOn(t, os.WriteFile(file, append(r.Value, '\n'), 0o644))
		}
	}
}

func (u *upgrade) save() {
	u.t.Helper()
	saveSample(u.t, u.kafka, u.checkpointTopic(), u.release, u.state)
}

func upgradeInCutTransaction(u *upgrade) {
	u.set("snapshot.mode", "never")
	u.set("batch.max-records", 100)
	u.runOld()
	u.pg.Exec(`INSERT INTO t SELECT generate_series(1, 2000)`)
	u.killOld(testhook.Committed, 5, "run")
	u.expectPart(u.topic("t"), 2000)
	u.save()
	u.untilCaughtUp()
	u.wantIDs("t", idRange(1, 2000))
}

func upgradeInSnapshot(u *upgrade) {
	u.set("snapshot.chunk-rows", 100)
	u.set("batch.max-records", 100)
	u.pg.Exec(`INSERT INTO t SELECT generate_series(1, 3000)`)
	u.killOld(testhook.FirstProduced, 6, "run") // commits without rows do not count, and a slow start has many
	u.expectPart(u.topic("t"), 3000)
	u.save()
	u.untilCaughtUp()
	u.wantIDs("t", idRange(1, 3000))
}

func upgradeWithUnmarkedRows(u *upgrade) {
	const unmarked = `SELECT count(*) FROM outbox WHERE published_at IS NULL`
	topic := u.name + ".events"
	u.pg.Exec(`CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate_type text, aggregate_id text, payload jsonb,
		published_at timestamptz)`)
	u.set("outbox", []any{map[string]any{"table": "public.outbox", "after": "mark", "topic": topic}})
	u.runOld()
	u.pg.Exec(`INSERT INTO outbox (aggregate_type, aggregate_id, payload)
		SELECT 'order', i % 7, jsonb_build_object('n', i) FROM generate_series(1, 300) i`)
	u.killOld(testhook.Marking, 1, "run")
	u.kafka.WaitCommitted(u.t, topic, 300)
	if n := u.pg.Value(unmarked); n != "300" {
		u.t.Fatalf("%s delivered rows are unmarked, want 300", n)
	}
	u.save()
	u.untilCaughtUp()
	if n := u.pg.Value(unmarked); n != "0" {
		u.t.Errorf("%s rows stay unmarked", n)
	}
	if n := len(u.kafka.Committed(u.t, topic)); n != 300 {
		u.t.Errorf("%d events, want 300", n)
	}
}

// upgradeAfterGoingBackFromSet2 upgrades a connector that went from 0.11.0 back to 0.7.0, with an outbox whose columns
// were never renamed.
func upgradeAfterGoingBackFromSet2(u *upgrade) {
	topic := u.name + ".events"
	u.pg.Exec(`CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate_type text, aggregate_id text, payload jsonb)`)
	u.set("outbox", []any{map[string]any{"table": "public.outbox", "topic": topic, "snapshot": "all"}})
	runLater := func() {
		u.set("defaults", 2)
		u.run0110()
	}
	runNew := func() {
		u.set("defaults", 2)
		u.untilCaughtUp()
	}
	goBack := func() {
		delete(u.config, "defaults")
		u.set("source.toast", "lookup")
		u.runOld()
	}
	var want []string
	for i, run := range []func(){runLater, runLater, goBack, runNew} {
		id := i + 1
		u.pg.Exec(fmt.Sprintf(`INSERT INTO t VALUES (%[1]d);
			INSERT INTO outbox VALUES (%[1]d, 'order', 'a', '%[1]d')`, id))
		want = append(want, fmt.Sprint(id))
		run()
		rows := idRange(1, id)
		if id == 4 { // 0.7.0 has dropped the topic's history, so this is a move to set 2, which sends the table again
			rows = slices.Sorted(slices.Values(slices.Repeat(rows, 2)))
		}
		u.wantIDs("t", rows)
		var got []string
		for _, r := range u.kafka.WaitCommitted(u.t, topic, id) {
			got = append(got, string(r.Value))
		}
		if !slices.Equal(got, want) {
			u.t.Fatalf("after run %d, the events are %v, want %v", id, got, want)
		}
	}
}

func upgradeInReplay(u *upgrade) {
	u.set("batch.max-records", 100)
	p := harness.StartProgram(u.t, u.old, u.config)
	u.pg.WaitValue("1", `SELECT count(*) FROM pg_replication_slots WHERE slot_name = $1 AND confirmed_flush_lsn IS NOT NULL`,
		u.slot()+"_anchor")
	u.waitTable(p, "public.t", allRows)
	from := u.pg.Value(`SELECT pg_current_wal_insert_lsn()`)
	for i := range 10 {
		u.pg.Exec(fmt.Sprintf(`INSERT INTO t SELECT generate_series(%d, %d)`, i*100+1, i*100+100))
	}
	u.waitCaughtUp(p)
	u.stop(p)
	prefix := "again_" + u.name
	args := []string{"--from-lsn", from, "--topic-prefix", prefix}
	u.killOld(testhook.Committed, 4, "replay", args...)
	u.expectPart(prefix+".public.t", 1000)
	topics, err := kadm.NewClient(u.kafka.Client(u.t)).ListTopics(u.t.Context())
	if err != nil {
		u.t.Fatal(err)
	}
	for _, topic := range topics.Names() {
		if id, ok := strings.CutPrefix(topic, u.checkpointTopic()+".replay."); ok {
			args = append(args, "--resume", id)
		}
	}
	u.expectExit(harness.Start(u.t, u.config, append([]string{"replay"}, args...)...), 0)
	contents := func(records []*kgo.Record) (all []string) {
		for _, r := range records {
			all = append(all, fmt.Sprintf("%d %s %s", r.Partition, r.Key, r.Value))
		}
		return slices.Sorted(slices.Values(all))
	}
	live, replayed := u.wantIDs("t", idRange(1, 1000)), u.kafka.WaitCommitted(u.t, prefix+".public.t", 1000)
	if !slices.Equal(contents(live), contents(replayed)) {
		u.t.Errorf("the %d replayed records are not the 1000 live ones", len(replayed))
	}
}

func upgradeKeepsEmptyTopic(u *upgrade) {
	u.pg.Exec(`CREATE TABLE "Order Items" (id int PRIMARY KEY)`)
	u.runOld()
	u.pg.Exec(`INSERT INTO "Order Items" VALUES (1)`)
	u.untilCaughtUp()
	u.wantIDs("Order_Items", idRange(1, 1))
}

// upgradeAfterGoingBack upgrades a connector that went from 0.11.0 back to 0.3.0, so that a table has two topics.
func upgradeAfterGoingBack(u *upgrade) {
	u.pg.Exec(`CREATE TABLE "größe" (id int PRIMARY KEY); INSERT INTO "größe" VALUES (1)`)
	u.run0110()
	u.pg.Exec(`INSERT INTO "größe" VALUES (2)`)
	u.runOld()
	u.wantIDs("gr__e", idRange(2, 2))
	u.untilCaughtUp()
	if ops := u.ops(u.log(), "grosse-d353a267"); ops[1] == "" || ops[2] != "r" {
		u.t.Errorf("the table's topic has %v, want both rows", ops)
	}
}

func upgradeReportsKeys(u *upgrade) {
	u.set("format.types", "debezium")
	u.pg.Exec(`CREATE TABLE reactions (id text PRIMARY KEY); INSERT INTO reactions VALUES (U&'\+01F600')`)
	u.runOld()
	u.pg.Exec(`DELETE FROM reactions`)
	wantLogged(u.t, u.untilCaughtUp(), harness.Message("keys"), harness.Field("table", "public.reactions"))
}
