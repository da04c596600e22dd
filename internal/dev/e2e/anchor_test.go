package e2e

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/command/replay"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/relay/anchor"
)

func (c *scenario) anchorName() string { return "walrelay_" + c.name + "_anchor" }

// anchorLSN returns the oldest LSN that can be replayed.
func (c *scenario) anchorLSN() checkpoint.LSN {
	c.t.Helper()
	confirmed, _ := c.anchorPosition()
	return confirmed
}

// anchorPosition returns the anchor slot's LSNs. It waits while the connector advances or recreates the slot.
func (c *scenario) anchorPosition() (confirmed, restart checkpoint.LSN) {
	c.t.Helper()
	var rows [][]string
	harness.WaitFor(c.t, "the anchor slot", longTimeout, func() (bool, error) {
		rows = c.pg.Query(`SELECT confirmed_flush_lsn, restart_lsn FROM pg_replication_slots
			WHERE slot_name = $1 AND NOT active AND (confirmed_flush_lsn, restart_lsn) IS NOT NULL`, c.anchorName())
		return len(rows) == 1, nil
	})
	return mustLSN(c.t, rows[0][0]), mustLSN(c.t, rows[0][1])
}

// withStableAnchor repeats f until the anchor slot has stayed at one position for the whole call.
func (c *scenario) withStableAnchor(f func(oldest checkpoint.LSN)) {
	c.t.Helper()
	harness.WaitFor(c.t, "the anchor slot to stop moving", longTimeout, func() (bool, error) {
		confirmed, restart := c.anchorPosition()
		f(confirmed)
		confirmedAfter, restartAfter := c.anchorPosition()
		return confirmedAfter == confirmed && restartAfter == restart, nil
	})
}

// writeUntil writes WAL that is not captured and runs CHECKPOINT, until done returns true.
func (c *scenario) writeUntil(what string, done func() bool) {
	c.t.Helper()
	harness.WaitFor(c.t, what, 2*harness.DefaultTimeout, func() (bool, error) {
		c.pg.Exec("SELECT pg_logical_emit_message(false, 'filler', repeat(md5(random()::text), 30000)) FROM generate_series(1, 4)")
		c.pg.Exec("CHECKPOINT")
		<-time.After(sampleInterval)
		return done(), nil
	})
}

// logged reports whether the log contains the message.
func (c *scenario) logged(message string) bool {
	for _, line := range c.proc.Lines() {
		if line.Field("message") == message {
			return true
		}
	}
	return false
}

// startWithAnchor starts the connector, delivers one row and returns the anchor slot's LSN.
func (c *scenario) startWithAnchor() checkpoint.LSN {
	c.t.Helper()
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	lsn := c.anchorLSN()
	c.pg.Exec("INSERT INTO t VALUES (1)")
	c.waitDelivered()
	c.waitConfirmed(lsn + 1) // so that a new anchor slot starts later
	return lsn
}

// expectAnchorAfter checks that the anchor slot is past old: a replay from old is refused, a current one works, and
// streaming continues.
func (c *scenario) expectAnchorAfter(old checkpoint.LSN) {
	c.t.Helper()
	oldest := c.anchorLSN()
	if oldest <= old {
		c.t.Errorf("the anchor is at %s, as before", oldest)
	}
	var code int
	var out, stderr string
	c.withStableAnchor(func(checkpoint.LSN) {
		code, _, stderr = c.command("replay", "--from-lsn", old.String(), "--dry-run")
	})
	if code != 4 || !strings.Contains(stderr, "the oldest LSN available is") ||
		!strings.Contains(stderr, "and the oldest time") {
		c.t.Errorf("from where the anchor was: exit code %d, %s; want 4", code, stderr)
	}
	c.pg.Exec("INSERT INTO t VALUES (2)")
	c.waitDelivered()
	c.withStableAnchor(func(from checkpoint.LSN) {
		code, out, stderr = c.command("replay", "-o", "json", "--from-lsn", from.String(), "--table", "public.t",
			"--dry-run")
	})
	var r replay.Report
	if err := json.Unmarshal([]byte(out), &r); err != nil || code != 0 || r.Records > 2 {
		c.t.Errorf("replay from the anchor slot: exit code %d, %s%s; want at most 2 records", code, out, stderr)
	}
	c.kafka.WaitCommitted(c.t, c.name+".public.t", 2)
}

func TestAnchorIsRecreatedAboveMaxRetainedWAL(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Dedicated()) // the WAL of other databases would move the anchor, too
	c.set(yamlMap{"source": yamlMap{"max-retained-wal": "2MiB"}})
	old := c.startWithAnchor()
	c.writeUntil("the anchor to let go", func() bool {
		return c.logged(logmsg.AnchorOverMaxRetained)
	})
	c.expectAnchorAfter(old)
}

// A stalled replay holds the anchor slot in place until the server nears its WAL retention limit.
//
//test:extended
func TestAnchorIsRecreatedNearMaxSlotWALKeepSize(t *testing.T) {
	t.Parallel()
	c, gate := newGatedScenario(t, harness.Dedicated(), harness.Setting("max_slot_wal_keep_size", "96MB"))
	old := c.startWithAnchor()
	replaying := c.pausedReplay(gate, old)
	// Write just over three quarters of the limit. Much more would invalidate the replay's slot.
	_, restart := c.anchorPosition()
	for c.walEnd()-restart < 76<<20 {
		c.pg.Exec("SELECT pg_logical_emit_message(false, 'filler', repeat('filler..', 500000))")
		c.pg.Exec("CHECKPOINT")
	}
	c.proc.WaitLog(harness.DefaultTimeout, harness.Field("message", logmsg.AnchorNearKeepSize))
	if lost := c.pg.Value("SELECT count(*) FROM pg_replication_slots WHERE wal_status = 'lost'"); lost != "0" {
		t.Errorf("%s slots were lost", lost)
	}
	// A replay that has started continues from the WAL that it retains itself.
	replaying.Resume()
	if code := replaying.Wait(2 * harness.DefaultTimeout); code != 0 {
		t.Errorf("the replay ended with exit code %d: %s", code, replaying.Stderr())
	}
	c.expectAnchorAfter(old)
}

// newGatedScenario creates a scenario whose Kafka requests go through a kafkaGate.
func newGatedScenario(t *testing.T, options ...harness.PGOption) (*scenario, *kafkaGate) {
	t.Helper()
	k := harness.Kafka(t, harness.WithProxy())
	gate := newKafkaGate(t, k)
	return newScenarioOn(t, harness.Postgres(t, options...), k), gate
}

// pausedReplay starts a replay and pauses it once it has its slot.
func (c *scenario) pausedReplay(gate *kafkaGate, from checkpoint.LSN) *harness.Proc {
	c.t.Helper()
	// Otherwise the replay could finish before it is paused.
	gate.on(faultKeyInitPID, func(int) kafkaAction { return faultHold })
	defer gate.release()
	p := harness.StartProgram(c.t, harness.Binary(c.t), nil, "replay", "-c", c.configFile(), "--from-lsn", from.String(), "-o", "json")
	c.pg.WaitValue("1", "SELECT count(*) FROM pg_replication_slots WHERE temporary AND confirmed_flush_lsn IS NOT NULL AND slot_name LIKE $1", "walrelay_"+c.name+"_replay_%")
	p.Pause()
	return p
}

func TestAnchorIsRecreatedIfDroppedOrLost(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Dedicated())
	old := c.startWithAnchor()
	c.pg.Exec("SELECT pg_drop_replication_slot($1)", c.anchorName())
	c.proc.WaitLog(harness.DefaultTimeout, harness.Field("message", logmsg.AnchorDropped))
	c.expectAnchorAfter(old)
	if harness.DefaultMajor(t) < 18 {
		t.Log("idle_replication_slot_timeout, by which an anchor can be lost without the slot, came with 18")
		return
	}
	old = c.anchorLSN()
	c.waitDelivered()
	c.waitConfirmed(old + 1) // so that a new anchor slot starts later
	c.pg.Exec("ALTER SYSTEM SET idle_replication_slot_timeout = '1s'")
	c.pg.Exec("SELECT pg_reload_conf()")
	c.proc.Pause() // a running connector keeps the anchor slot from becoming idle
	harness.WaitFor(t, "the anchor slot to be invalidated", harness.DefaultTimeout, func() (bool, error) {
		c.pg.Exec("CHECKPOINT")
		reason := c.pg.Value("SELECT invalidation_reason FROM pg_replication_slots WHERE slot_name = $1", c.anchorName())
		return reason == "idle_timeout", nil
	})
	c.pg.Exec("ALTER SYSTEM RESET idle_replication_slot_timeout")
	c.pg.Exec("SELECT pg_reload_conf()")
	c.proc.Resume()
	c.proc.WaitLog(harness.DefaultTimeout, harness.Field("message", logmsg.AnchorLost))
	if oldest := c.anchorLSN(); oldest <= old {
		t.Errorf("the anchor is at %s, as before", oldest)
	}
}

func TestAnchorTrailsByTime(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.set(yamlMap{"replay": yamlMap{"retain-time": "4s"}})
	old := c.startWithAnchor()
	harness.WaitFor(t, "the anchor to move", longTimeout, func() (bool, error) {
		return c.anchorLSN() > old, nil
	})
	c.stop()
	c.expectNoWarnings() // it was advanced, not recreated

	// With 4s the anchor slot would never stay in place for a whole replay.
	c.set(yamlMap{"replay": yamlMap{"retain-time": "1h"}})
	c.start()
	c.expectAnchorAfter(old)
}

func TestAnchorTrailsByWALAndWaitsForAReplay(t *testing.T) {
	t.Parallel()
	c, gate := newGatedScenario(t)
	c.set(yamlMap{"replay": yamlMap{"retain-wal": "1MiB"}, "batch": yamlMap{"max-records": 10}, "admin": yamlMap{"listen": "127.0.0.1:0"}})
	old := c.startWithAnchor()
	replaying := c.pausedReplay(gate, old)
	held := c.lsn("SELECT min(confirmed_flush_lsn) FROM pg_replication_slots WHERE temporary AND slot_name LIKE $1", "walrelay_"+c.name+"_replay_%")
	// Ten times the window, in steps that the anchor slot would follow. The status shows that it was checked
	// several times.
	looks := map[int64]bool{}
	c.writeUntil("the anchor to keep ten windows", func() bool {
		var status struct {
			Replay anchor.Status `json:"replay"`
		}
		_, body := c.proc.Admin().Get("/status")
		if err := json.Unmarshal([]byte(body), &status); err != nil {
			t.Fatal(err)
		}
		if status.Replay.Retained > 10<<20 {
			looks[status.Replay.Retained] = true
		}
		return len(looks) == 4
	})
	if at := c.anchorLSN(); at > held {
		t.Errorf("the anchor went on to %s, past a replay at %s", at, held)
	}
	replaying.Resume()
	if code := replaying.Wait(2 * harness.DefaultTimeout); code != 0 {
		t.Fatalf("the replay ended with exit code %d: %s", code, replaying.Stderr())
	}
	c.writeUntil("the anchor to go on", func() bool { return c.anchorLSN() > held })
	c.expectNoWarnings()
}

// Replay can reach the anchor slot's creation time, although nothing was committed before it.
func TestReplayReachesTheAnchorCreationTime(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	made := c.clock()
	store := c.store()
	harness.WaitFor(t, "a checkpoint with the anchor's time", longTimeout, func() (bool, error) {
		cp, _, err := store.Peek(t.Context())
		return cp.Anchor.LSN != 0, err
	})
	c.pg.Exec("INSERT INTO t VALUES (1), (2)")
	c.waitDelivered()
	if r := c.mustReplay("--from-time", made, "--table", "public.t"); r.Records != 2 {
		t.Errorf("%d records since %s, want 2", r.Records, made)
	}
	if code, _, stderr := c.command("replay", "--from-time", "2001-01-01T00:00:00Z"); code != 4 || !strings.Contains(stderr, "and the oldest time 20") {
		t.Errorf("before it: exit code %d, %s; want 4 and a time", code, stderr)
	}
	// The next instance knows it from the checkpoint.
	c.stop()
	c.start()
	c.waitDelivered()
	if r := c.mustReplay("--from-time", made, "--table", "public.t", "--dry-run"); r.Records != 2 {
		t.Errorf("after a restart: %d records since %s, want 2", r.Records, made)
	}
	c.expectNoWarnings()
}

// killedReplay starts a replay that kills itself in its nth Kafka transaction with
// records, and returns its id.
func (c *scenario) killedReplay(n int, args ...string) string {
	c.t.Helper()
	env := testhook.KillEnv + "=" + testhook.KillSpec(testhook.FirstProduced, n)
	code, _, stderr := c.commandWith([]string{env}, append([]string{"replay"}, args...)...)
	if code != -1 {
		c.t.Fatalf("the replay ended with exit code %d instead of killing itself: %s", code, stderr)
	}
	_, rest, _ := strings.Cut(stderr, `"replay":"`)
	id, _, _ := strings.Cut(rest, `"`)
	return id
}

func TestResumeRequiresTheOriginalArguments(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.set(yamlMap{"batch": yamlMap{"max-records": 10}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	from := c.walEnd().String()
	for i := range 10 {
		c.pg.Exec("INSERT INTO t SELECT g FROM generate_series($1::int, $1::int + 9) g", 10*i)
	}
	c.waitDelivered()
	middle := c.walEnd().String()
	c.pg.Exec("INSERT INTO t VALUES (1000)")
	c.waitDelivered()
	begun := []string{"--from-lsn", from, "--table", "public.t", "--topic-prefix", c.name + "again"}
	id := c.killedReplay(3, begun...)
	// Without an end it ends where the WAL ended when it began, however late it is resumed.
	c.pg.Exec("INSERT INTO t VALUES (1001)")
	c.waitDelivered()
	for _, other := range [][]string{
		{"--from-lsn", middle, "--table", "public.t", "--topic-prefix", c.name + "again"},
		{"--from-lsn", from, "--to-lsn", middle, "--table", "public.t", "--topic-prefix", c.name + "again"},
		{"--from-lsn", from, "--topic-prefix", c.name + "again"},
		{"--from-lsn", from, "--table", "public.t"},
		{"--from-time", "2026-01-01T00:00:00Z", "--table", "public.t", "--topic-prefix", c.name + "again"},
	} {
		if code, _, stderr := c.command(append([]string{"replay", "--resume", id}, other...)...); code != 4 || !strings.Contains(stderr, "was started with --from-lsn "+from) {
			t.Errorf("resumed with %v: exit code %d, %s; want 4", other, code, stderr)
		}
	}
	if code, _, stderr := c.command(append([]string{"replay", "--resume", "20260101-000000-aaaaaa"}, begun...)...); code != 4 || !strings.Contains(stderr, "has no checkpoint") {
		t.Errorf("an id that there never was: exit code %d, %s; want 4", code, stderr)
	}
	rest := c.mustReplay(append([]string{"--resume", id, "--dry-run"}, begun...)...)
	done := c.mustReplay(append([]string{"--resume", id}, begun...)...)
	if rest.Records != done.Records || done.Records == 0 || done.Records > 91 {
		t.Errorf("the dry run of the rest counts %d records, the rest has %d", rest.Records, done.Records)
	}
	topic := c.name + "again.public.t"
	if n := len(c.kafka.WaitCommitted(t, topic, 101)); n != 101 {
		t.Errorf("%d records in the replay, want 101", n)
	}
	if again := c.mustReplay(append([]string{"--resume", id}, begun...)...); again.Records != 0 || len(c.kafka.Committed(t, topic)) != 101 {
		t.Errorf("resumed after its end: %d records", again.Records)
	}
	c.expectNoWarnings()
}

//test:extended
func TestResumeIsRefusedWhenTheAnchorHasPassed(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.set(yamlMap{"batch": yamlMap{"max-records": 10}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	from := c.walEnd().String()
	c.pg.Exec("INSERT INTO t SELECT generate_series(1, 100)")
	c.waitDelivered()
	id := c.killedReplay(3, "--from-lsn", from)
	c.stop()
	c.pg.WaitValue("0", "SELECT count(*) FROM pg_replication_slots WHERE temporary AND database = current_database()")
	c.pg.Exec("SELECT pg_replication_slot_advance($1, pg_current_wal_lsn())", c.anchorName())
	code, _, stderr := c.command("replay", "--from-lsn", from, "--resume", id)
	if code != 4 || !strings.Contains(stderr, "replay "+id+" is at") || !strings.Contains(stderr, c.anchorLSN().String()) {
		t.Errorf("exit code %d, %s; want 4", code, stderr)
	}
}
