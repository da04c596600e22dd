package e2e

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/recovery"
)

// startRefused expects the start to be refused and returns the error output.
func (c *scenario) startRefused(says string) string {
	c.t.Helper()
	code, _, stderr := c.command("run")
	if code != 4 || !strings.Contains(stderr, says) {
		c.t.Fatalf("the start: exit code %d, want 4 and %q: %s", code, says, stderr)
	}
	return stderr
}

// wantKeys waits for the keys of t's records, in the order of their positions.
func (c *scenario) wantKeys(ids ...int) {
	c.t.Helper()
	var want []string
	for _, id := range ids {
		want = append(want, fmt.Sprintf(`{"id":%d}`, id))
	}
	c.waitDelivered()
	if got := replayKeys(c.kafka.WaitCommitted(c.t, c.name+".public.t", len(want))); !slices.Equal(got, want) {
		c.t.Errorf("delivered %v, want %v", got, want)
	}
}

// runRemedy runs the nth "checkpoint set" command that an error suggests, counting from 0.
func (c *scenario) runRemedy(refusal string, n int) {
	c.t.Helper()
	lsns := regexp.MustCompile(`--lsn ([0-9A-F]+/[0-9A-F]+)`).FindAllStringSubmatch(refusal, -1)
	if len(lsns) <= n {
		c.t.Fatalf("no --lsn in: %s", refusal)
	}
	c.mustSet("--lsn", lsns[n][1])
}

// mustRecover follows a refusal that advises recover.
func (c *scenario) mustRecover(refusal string) {
	c.t.Helper()
	code, out, stderr := c.command("recover", "--yes")
	if code != 0 || !strings.Contains(refusal, "walrelay recover -c") {
		c.t.Fatalf("recover: exit code %d, %s%s\nafter the refusal: %s", code, out, stderr, refusal)
	}
}

// acceptSource runs recover --accept-source, and expects it to take a certain way.
func (c *scenario) acceptSource(way recovery.Way) (r recovery.Report) {
	c.t.Helper()
	code, out, stderr := c.command("recover", "--accept-source", "--yes", "-o", "json")
	if code != 0 {
		c.t.Fatalf("recover --accept-source: exit code %d: %s%s", code, out, stderr)
	}
	if err := json.Unmarshal([]byte(out), &r); err != nil {
		c.t.Fatalf("recover printed %q: %v", out, err)
	}
	if r.Way != way || r.Applied != (way != recovery.Nothing) {
		c.t.Fatalf("recover --accept-source: %s; want the action %s", out, way)
	}
	return r
}

// The slot was advanced externally. The checkpoint can be set to the slot, or the slot to the checkpoint.
//
//test:extended
func TestCheckpointSetRepairsAnExternallyAdvancedSlot(t *testing.T) {
	t.Parallel()
	for i, tt := range []struct {
		name string
		want []int
	}{{"the gap is accepted", []int{1, 3}}, {"the slot is made again from the anchor", []int{1, 2, 3}}} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			c := newScenario(t)
			c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
			c.start()
			c.pg.Exec("INSERT INTO t VALUES (1)")
			c.waitDelivered()
			c.stop()
			c.pg.Exec("INSERT INTO t VALUES (2)")
			c.pg.Exec("SELECT pg_replication_slot_advance($1, pg_current_wal_lsn())", "walrelay_"+c.name)
			positions := regexp.MustCompile(`up to (\S+), .* past the checkpoint at (\S+):`)
			c.mustSet("--lsn", positions.FindStringSubmatch(c.startRefused("past the checkpoint"))[1+i])
			c.pg.Exec("INSERT INTO t VALUES (3)")
			c.start()
			c.wantKeys(tt.want...)
			c.stop()
		})
	}
}

func TestCheckpointSetRecreatesADroppedSlot(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.set(yamlMap{"batch": yamlMap{"max-records": 10}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	c.stop()
	// Kill it in the middle of a transaction. The delivered part must not be repeated.
	c.startWithKillAt(3)
	c.pg.Exec("INSERT INTO t SELECT generate_series(1, 50)")
	c.waitKilled()
	harness.WaitFor(t, "the slot to be dropped", harness.DefaultTimeout, func() (bool, error) {
		_, err := c.pg.TryQuery("SELECT pg_drop_replication_slot($1)", "walrelay_"+c.name)
		return err == nil, nil
	})
	if cut := c.checkpoint().Position.Cut; cut.IsZero() {
		t.Fatal("the checkpoint is not in the middle of a transaction")
	}
	failover := harness.DefaultMajor(t) >= 17
	c.mustRecover(c.startRefused("does not exist"))
	if failover {
		c.pg.WaitValue("t", "SELECT failover FROM pg_replication_slots WHERE slot_name = $1", "walrelay_"+c.name)
	}
	c.start()
	var ids []int
	for id := range 50 {
		ids = append(ids, id+1)
	}
	c.wantKeys(ids...)
	c.stop()

	// Without an anchor slot, the slot cannot be recreated.
	c.pg.CleanupSlots()
	at := c.checkpoint().Position.LSN.String()
	if code, _, stderr := c.command("checkpoint", "set", "--yes", "--lsn", at); code != 4 || !strings.Contains(stderr, "there is no anchor slot to recreate it from") {
		t.Errorf("without slot and anchor: exit code %d, %s; want 4", code, stderr)
	}
}

// Nothing ends between the delivered part of a transaction and its commit. An LSN there is the connector's current
// position, so nothing is redelivered.
func TestCheckpointSetKeepsThePlaceInATransaction(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.set(yamlMap{"batch": yamlMap{"max-records": 10}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	c.stop()
	c.startWithKillAt(3)
	c.pg.Exec("INSERT INTO t SELECT generate_series(1, 50)")
	c.waitKilled()
	slot := "walrelay_" + c.name

	at := c.checkpoint().Position
	if at.Cut.IsZero() {
		t.Fatal("the checkpoint is not in the middle of a transaction")
	}
	stays := func(lsn checkpoint.LSN) {
		t.Helper()
		c.waitSlotReleased()
		code, out, stderr := c.command("checkpoint", "set", "--yes", "--lsn", lsn.String())
		if code != 0 || !strings.Contains(out, `"direction": "none"`) || !strings.Contains(stderr, "its first 20 changes are delivered and are not repeated") {
			t.Errorf("checkpoint set --lsn %s: exit code %d, %s%s", lsn, code, out, stderr)
		}
		if now := c.checkpoint().Position; now.String() != at.String() {
			t.Errorf("checkpoint set --lsn %s moved the checkpoint from %s to %s", lsn, at, now)
		}
	}
	within := at.Cut.CommitLSN - 8 // inside the last row's WAL record
	stays(at.LSN)
	stays(within)
	stays(at.Cut.CommitLSN)
	stays(at.Cut.CommitLSN + 8)
	c.waitSlotReleased()
	c.pg.Exec("SELECT pg_drop_replication_slot($1)", slot)
	stays(at.Cut.CommitLSN)
	// Accept a gap that contains no commit.
	c.pg.Exec("SELECT pg_replication_slot_advance($1, $2)", slot, within.String())
	c.startRefused("past the checkpoint")
	c.mustSet("--lsn", c.pg.Value("SELECT confirmed_flush_lsn FROM pg_replication_slots WHERE slot_name = $1", slot))
	c.start()
	var ids []int
	for id := range 50 {
		ids = append(ids, id+1)
	}
	c.wantKeys(ids...)
	c.stop()
}

// An LSN after a transaction's end skips the rest of it.
func TestCheckpointSetSkipsTheRestOfATransaction(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.set(yamlMap{"batch": yamlMap{"max-records": 10}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.startWithKillAt(3)
	c.pg.Exec("INSERT INTO t SELECT generate_series(1, 50)")
	c.waitKilled()
	c.waitSlotReleased()
	end := c.lsn("SELECT pg_current_wal_flush_lsn()")
	cut := c.checkpoint().Position.Cut
	if r := c.mustSet("--lsn", end.String()); r.Direction != "forwards" || r.Transactions != 1 || r.Changes != 50-int64(cut.Changes) {
		t.Errorf("%+v; want one transaction with the changes behind the first %d", r, cut.Changes)
	}
	c.start()
	var ids []int
	for id := range int(cut.Changes) {
		ids = append(ids, id+1)
	}
	c.wantKeys(ids...)
	c.stop()
}

// A slot that is not past the target LSN need not be replaced, so no anchor slot is needed.
//
//test:extended
func TestCheckpointSetGoesBackWithoutAnAnchorWhereTheSlotStillReaches(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.set(yamlMap{"replay": yamlMap{"retain-wal": 0}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	c.pg.Exec("INSERT INTO t VALUES (1)")
	c.waitDelivered()
	c.stop()
	var back checkpoint.LSN
	// Killed after the commit to Kafka and before the confirm: the slot stays behind.
	c.pg.Exec("INSERT INTO t VALUES (2)")
	for len(c.topic(c.log(), c.name+".public.t")) < 2 { // the first commit may have only a position
		back = c.checkpoint().Position.LSN
		c.launch("WALRELAY_TEST_KILL_AT=6:1")
		c.waitKilled()
		c.waitSlotReleased()
	}
	if at := c.checkpoint().Position.LSN; at <= back || c.confirmed() > back {
		t.Fatalf("the checkpoint is at %s, was at %s; the slot is at %s", at, back, c.confirmed())
	}
	// Accepting the current source changes nothing, so a script can be run twice.
	at := c.checkpoint().Position
	if r := c.acceptSource(recovery.Nothing); c.checkpoint().Position.String() != at.String() {
		t.Errorf("--accept-source of the same source: %+v, the checkpoint is at %s, was at %s", r, c.checkpoint().Position, at)
	}
	c.waitSlotReleased()
	if r := c.mustSet("--lsn", back.String()); r.Direction != "backwards" {
		t.Errorf("%+v; want backwards", r)
	}
	c.start()
	c.wantKeys(1, 2, 2)
	c.stop()
}

func TestOnlyRecoverAcceptsTheClusterOfARestoredDump(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Dedicated())
	const table = "CREATE TABLE t (id int PRIMARY KEY)"
	c.pg.Exec(table)
	c.start()
	c.pg.Exec("INSERT INTO t VALUES (1)")
	c.waitDelivered()
	c.stop()
	old := c.checkpoint().Source

	c.pg = harness.Postgres(t, harness.Dedicated())
	c.set(yamlMap{"source": yamlMap{"dsn": c.pg.DSN()}})
	c.pg.Exec(table)
	c.pg.Exec("INSERT INTO t VALUES (1)")
	c.startRefused("the checkpoint belongs to another cluster")
	for _, command := range [][]string{{"replay", "--from-lsn", "0/1"}, {"checkpoint", "set", "--yes", "--lsn", "0/1"}} {
		if code, _, stderr := c.command(command...); code != 4 || !strings.Contains(stderr, "the checkpoint belongs to another cluster") {
			t.Errorf("%v: exit code %d, %s; want 4", command, code, stderr)
		}
	}
	c.expectOutput("recover --accept-source --dry-run", 0, "A new slot is created")
	c.pg.Exec("CREATE PUBLICATION walrelay_" + c.name + " FOR TABLE t")
	c.pg.Exec("SELECT pg_create_logical_replication_slot($1, 'pgoutput')", c.slot())
	c.expectOutput("recover --accept-source --dry-run", 0, "The publications are completed", "A new slot is created")
	c.pg.Exec("SELECT pg_drop_replication_slot($1)", c.slot())
	c.pg.Exec("CREATE PUBLICATION " + c.slot() + "_insert WITH (publish = 'insert')")
	begins := c.pg.Value("SELECT lsn::text FROM pg_create_logical_replication_slot($1, 'pgoutput')", "walrelay_"+c.name)
	c.pg.Exec("INSERT INTO t VALUES (2)")
	c.expectOutput("checkpoint set --yes --lsn "+begins, 4, "belongs to another cluster", "walrelay recover -c", "--accept-source")
	if now := c.checkpoint().Source; now != old {
		t.Fatalf("checkpoint set has changed the source from %+v to %+v", old, now)
	}
	if r := c.acceptSource(recovery.KeepSlot); r.Cause != recovery.OtherCluster || r.To != begins {
		t.Errorf("%+v; want to continue on another cluster at %s", r, begins)
	}
	id := c.checkpoint().Source.SystemID
	if id == old.SystemID || id != c.pg.Value("SELECT system_identifier FROM pg_control_system()") {
		t.Errorf("the system identifier is %s, and was %s; want that of the new server", id, old.SystemID)
	}
	c.start()
	c.pg.Exec("INSERT INTO t VALUES (3)")
	c.waitDelivered()
	keys := map[string]int{}
	for _, r := range c.kafka.WaitCommitted(t, c.name+".public.t", 3) {
		keys[string(r.Key)]++
	}
	if len(keys) != 3 || keys[`{"id":1}`] != 1 {
		t.Errorf("delivered %v; want each of 1, 2 and 3 once", keys)
	}
	begin := c.walEnd().String()
	c.pg.Exec("INSERT INTO t VALUES (4)")
	c.waitDelivered()
	if again := c.mustReplay("--from-lsn", begin, "--table", "public.t"); again.Records != 1 {
		t.Errorf("%d records are replayed on the new cluster, want 1", again.Records)
	}
}

func TestAReplayDoesNotReachBeforeTheBeginningOfAPublication(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Dedicated())
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY); CREATE PUBLICATION " + c.slot() + " FOR TABLE t")
	c.pg.Exec("SELECT pg_create_logical_replication_slot($1, 'pgoutput')", c.slot())
	c.pg.Exec("SELECT pg_copy_logical_replication_slot($1, 'early')", c.slot())
	c.start() // creates the publication of inserts
	c.pg.Exec("INSERT INTO t VALUES (1)")
	c.waitDelivered()
	// Replay works from the point at which both publications are streamed.
	waitRecovered(t, c.proc, 0)
	begin := c.walEnd().String()
	c.pg.Exec("INSERT INTO t VALUES (2)")
	c.waitDelivered()
	if again := c.mustReplay("--from-lsn", begin, "--table", "public.t"); again.Records != 1 {
		t.Errorf("%d records are replayed, want 1", again.Records)
	}
	// The anchor slot precedes the new publication only if the first session has created it, so an older copy stands in.
	c.stop()
	anchor := "walrelay_" + c.name + "_anchor"
	harness.WaitFor(t, "the anchor slot to be free", harness.DefaultTimeout, func() (bool, error) {
		return c.pg.Value("SELECT count(*) FROM pg_replication_slots WHERE active") == "0", nil
	})
	c.pg.Exec("SELECT pg_drop_replication_slot('" + anchor + "')")
	c.pg.Exec("SELECT pg_copy_logical_replication_slot('early', '" + anchor + "')")
	if code, _, stderr := c.command("replay", "--from-lsn", c.anchorLSN().String(), "--dry-run"); code != 4 || !strings.Contains(stderr, "is newer than the start of the range") {
		t.Errorf("over the beginning of a publication: exit code %d, %s; want 4", code, stderr)
	}
}

// A value that PostgreSQL can write but not decode: a 135 MB bit string, whose text exceeds 1 GiB.
func TestCheckpointSetGoesPastAChangeThatCannotBeDecoded(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Dedicated())
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY, b varbit)")
	c.start()
	c.pg.Exec("INSERT INTO t VALUES (1)")
	c.waitDelivered()
	c.pg.Exec("INSERT INTO t SELECT 2, y||y||y||y FROM (SELECT x||x||x||x y FROM (SELECT 0::bit(67200000) x OFFSET 0) s OFFSET 0) s")
	c.pg.Exec("INSERT INTO t VALUES (3)")
	if code := c.proc.Wait(4 * harness.DefaultTimeout); code != 1 {
		t.Fatalf("the instance ended with exit code %d, want 1: %s", code, c.proc.Stderr())
	}
	c.waitSlotReleased()
	said := c.proc.Stderr()
	for _, text := range []string{"PostgreSQL cannot decode a change of slot walrelay_" + c.name, "at risk", "walrelay checkpoint set -c /"} {
		if !strings.Contains(said, text) {
			t.Errorf("the error does not say %q: %s", text, said)
		}
	}
	if at := c.checkpoint().Position.LSN; c.confirmed() > at {
		t.Errorf("the slot is confirmed up to %s, past the checkpoint at %s", c.confirmed(), at)
	}
	lsn := regexp.MustCompile(`--lsn ([0-9A-F]+/[0-9A-F]+)`).FindStringSubmatch(said)
	if lsn == nil {
		t.Fatalf("the error names no LSN: %s", said)
	}
	code, _, stderr := c.command("checkpoint", "set", "--yes", "--lsn", lsn[1])
	if code != 0 || !strings.Contains(stderr, "cannot decode") {
		t.Fatalf("checkpoint set: exit code %d, %s", code, stderr)
	}
	c.start()
	c.wantKeys(1, 3)
	c.stop()
}

// The holder is a frozen process, as on a disconnected host.
func TestRunFromLSNTakesOverFromAStaleHolder(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	stale := c.start()
	c.pg.Exec("INSERT INTO t VALUES (1)")
	c.waitDelivered()
	back := c.walEnd().String()
	c.pg.Exec("INSERT INTO t VALUES (2)")
	c.waitDelivered()
	stale.Pause()
	c.proc = harness.StartProgram(t, harness.Binary(t), nil, "run", "-c", c.configFile(), "--from-lsn", back, "--takeover")
	c.waitStreaming()
	c.pg.Exec("INSERT INTO t VALUES (3)")
	c.wantKeys(1, 2, 2, 3)
	// It wakes up, is fenced out, and stands by.
	stale.Resume()
	stale.WaitLog(2*harness.DefaultTimeout, harness.Field("message", logmsg.SlotStandby))
	c.pg.Exec("INSERT INTO t VALUES (4)")
	c.wantKeys(1, 2, 2, 3, 4)
	stale.Term()
	stale.Wait(harness.DefaultTimeout)
	c.stop()
}

//test:extended
func TestGoingBackDoesNotStallMarks(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.set(yamlMap{"outbox": []yamlMap{{"table": "public.outbox", "topic": c.name + ".ev", "after": "mark"}}})
	c.pg.Exec("CREATE TABLE outbox (event_id bigint PRIMARY KEY, event_type text, aggregate_id text, payload jsonb, published_at timestamptz)")
	c.start()
	back := c.walEnd()
	insert := "INSERT INTO outbox SELECT g, 'made', '7', '{}' FROM generate_series($1::int, $1::int + 9) g"
	c.pg.Exec(insert, 1)
	c.pg.WaitValue("0", "SELECT count(*) FROM outbox WHERE published_at IS NULL")
	c.stop()
	c.mustSet("--lsn", back.String())
	c.pg.Exec(insert, 11)
	c.start()
	c.kafka.WaitCommitted(t, c.name+".ev", 30)
	c.pg.WaitValue("0", "SELECT count(*) FROM outbox WHERE published_at IS NULL")
	end := c.walEnd()
	c.waitDelivered()
	c.waitConfirmed(end)
	if n := len(c.kafka.Committed(t, c.name+".ev")); n != 30 {
		t.Errorf("%d events, want 30", n)
	}
	c.stop()
}

// A restored dump has the same tables with different OIDs. Their delivered rows still count as delivered.
//
//test:extended
func TestARestoredDumpIsNotSentASecondTime(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Dedicated())
	c.set(yamlMap{"snapshot": yamlMap{"mode": "initial"}, "outbox": []any{yamlMap{"table": "public.outbox", "topic": "restored." + c.name}}})
	schema := "CREATE TABLE t (id int PRIMARY KEY); " + outboxSchema
	event := func(n int) string {
		return fmt.Sprintf("INSERT INTO outbox (event_id, aggregate_id, aggregate_seq, event_type, payload) VALUES (md5('%d')::uuid, 'a', %[1]d, 't', '{}'); INSERT INTO t VALUES (%[1]d)", n)
	}
	rows := event(1) + "; " + event(2)
	c.pg.Exec(schema + "; " + event(1))
	c.start()
	c.kafka.WaitCommitted(t, "restored."+c.name, 1)
	c.pg.Exec(event(2))
	c.kafka.WaitCommitted(t, "restored."+c.name, 2)
	c.kafka.WaitCommitted(t, c.name+".public.t", 2)
	c.waitRead()
	c.stop()
	before := len(c.kafka.Committed(t, c.name+".public.t")) // a row may come as read and as change

	c.pg = harness.Postgres(t, harness.Dedicated())
	c.set(yamlMap{"source": yamlMap{"dsn": c.pg.DSN()}})
	c.pg.Exec("CREATE TABLE first (id int PRIMARY KEY); " + schema + "; " + rows) // shifts the OIDs
	c.pg.Exec("CREATE PUBLICATION walrelay_" + c.name + " FOR TABLE t; CREATE PUBLICATION walrelay_" + c.name + "_insert FOR TABLE outbox WITH (publish = 'insert')")
	c.pg.Exec("SELECT pg_create_logical_replication_slot($1, 'pgoutput')", "walrelay_"+c.name)
	c.acceptSource(recovery.KeepSlot)
	c.start()
	c.pg.Exec(event(3))
	c.kafka.WaitCommitted(t, "restored."+c.name, 3)
	c.kafka.WaitCommitted(t, c.name+".public.t", before+1)
	c.stop()
	if events, records := len(c.kafka.Committed(t, "restored."+c.name)), len(c.kafka.Committed(t, c.name+".public.t")); events != 3 || records != before+1 {
		t.Errorf("%d events and %d records, want 3 and %d", events, records, before+1)
	}
}

func TestMovingAConnectorThatNeverRanCreatesNothing(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	for _, args := range [][]string{{"recover", "--accept-source"}, {"checkpoint", "set", "--lsn", c.walEnd().String()}} {
		if code, _, stderr := c.command(append(args, "--yes")...); code != 4 {
			t.Errorf("%v: exit code %d, %s; want 4", args, code, stderr)
		}
	}
	if topics, err := kadm.NewClient(c.kafka.Client(t)).ListTopics(t.Context()); err != nil || topics.Has("_walrelay."+c.name) {
		t.Errorf("there is a checkpoint topic: %v", err)
	}
	if n := c.pg.Value("SELECT count(*) FROM pg_replication_slots WHERE slot_name LIKE $1", "walrelay_"+c.name+"%"); n != "0" {
		t.Errorf("%s slots", n)
	}
}

//test:extended
func TestALostSlotCanStillBeReplacedStepByStep(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Dedicated()).set(yamlMap{"snapshot": yamlMap{"mode": "initial"}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
	c.start()
	c.kafka.WaitCommitted(t, c.name+".public.t", 1)
	c.waitRead()
	c.stop()
	c.pg.Exec("INSERT INTO t VALUES (2)")
	c.pg.Exec("ALTER SYSTEM SET max_slot_wal_keep_size = 0")
	c.pg.Exec("SELECT pg_reload_conf()")
	harness.WaitFor(t, "the slots to be lost", longTimeout, func() (bool, error) {
		c.pg.Exec("SELECT pg_switch_wal()")
		c.pg.Exec("CHECKPOINT")
		return c.pg.Value("SELECT count(*) FROM pg_replication_slots WHERE wal_status = 'lost'") == "2", nil
	})
	c.pg.Exec("ALTER SYSTEM RESET max_slot_wal_keep_size")
	c.pg.Exec("SELECT pg_reload_conf()")

	code, _, stderr := c.command("run", "--until-caught-up")
	if code != 4 || !strings.Contains(stderr, "walrelay recover") {
		t.Fatalf("exit code %d, %s; want 4, and the command", code, stderr)
	}
	c.pg.Exec("SELECT pg_drop_replication_slot($1)", "walrelay_"+c.name)
	c.pg.Exec("SELECT pg_create_logical_replication_slot($1, 'pgoutput')", "walrelay_"+c.name)
	if r := c.acceptSource(recovery.KeepSlot); r.Cause != recovery.Ahead || r.To != c.confirmed().String() {
		t.Errorf("%+v; want to continue where the new slot begins", r)
	}
	c.start()
	if code, out, stderr := c.command("verify", "--repair"); code != 0 {
		t.Fatalf("verify --repair: exit code %d: %s%s", code, out, stderr)
	}
	if n := len(c.kafka.Committed(t, c.name+".public.t")); n != 2 {
		t.Errorf("%d records, want each of the 2 rows once", n)
	}
}
