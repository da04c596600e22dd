package e2e

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// badEvent is insertEvent with a type that is invalid in a topic name.
func (c *scenario) badEvent(aggregate string, seq int) string {
	return strings.Replace(c.insertEvent(aggregate, seq), "'"+c.name+"'", "'bad type'", 1)
}

// refuseMarks makes a trigger that keeps rows from being marked.
func (c *scenario) refuseMarks(when string) {
	c.t.Helper()
	c.pg.Exec(`CREATE OR REPLACE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'not this one'; END $$;
		CREATE TRIGGER refuse BEFORE UPDATE OR DELETE ON outbox FOR EACH ROW WHEN (` + when + `) EXECUTE FUNCTION refuse()`)
}

// allowMarks ends the effect of refuseMarks, without a lock on the table.
func (c *scenario) allowMarks() {
	c.t.Helper()
	c.pg.Exec(`CREATE OR REPLACE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN coalesce(new, old); END $$`)
}

// markedSeqs are the aggregate_seqs of the rows that are marked.
func (c *scenario) markedSeqs() string {
	c.t.Helper()
	return c.pg.Value("SELECT coalesce(string_agg(aggregate_seq::text, ',' ORDER BY aggregate_seq), '') FROM outbox WHERE published_at IS NOT NULL")
}

// waitMarked waits until exactly these rows are marked.
func (c *scenario) waitMarked(want string) {
	c.t.Helper()
	harness.WaitFor(c.t, "the rows "+want+" to be marked", harness.DefaultTimeout, func() (bool, error) { return c.markedSeqs() == want, nil })
}

// Rows that "checkpoint set" skips were not delivered. The stream may resend them because earlier rows are
// unmarked.
func TestRowsThatWereSkippedAreNotMarked(t *testing.T) {
	t.Parallel()
	c := newMarkingScenario(t, outboxSchema, yamlMap{"after": "mark"})
	c.allowDeadEvents()
	c.refuseMarks("old.aggregate_seq = 1")
	c.start()
	c.pg.Exec(c.insertEvent("a", 1) + c.insertEvent("a", 2))
	c.waitDelivered()
	c.waitMarked("2")
	c.proc.Kill()
	c.waitSlotReleased()
	c.pg.Exec(c.insertEvent("a", 3) + c.insertEvent("a", 4) + c.badEvent("a", 5))
	skip := c.walEnd()
	c.pg.Exec(c.insertEvent("a", 6))
	if r := c.mustSet("--lsn", skip.String()); r.Direction != "forwards" || r.Changes != 3 {
		t.Fatalf("forwards: %+v; want 3 changes", r)
	}
	// Twice, because the second start knows only the state that the first one stored.
	c.start()
	c.waitMarked("2,6")
	c.proc.Kill()
	c.pg.Exec("DROP TRIGGER refuse ON outbox")
	c.start()
	c.waitMarked("1,2,6")
	c.pg.Exec(c.insertEvent("a", 7))
	c.waitMarked("1,2,6,7")
	if n := len(c.deliveredIDs()); n != 4 {
		t.Errorf("%d events, want 4", n)
	}
	end := c.walEnd()
	c.waitConfirmed(end)
	c.stop()
}

// Rows redelivered after a rewind are marked, although they were first delivered to be kept and the process is
// killed before marking.
func TestRowsDeliveredAgainAfterARewindAreMarked(t *testing.T) {
	t.Parallel()
	c := newMarkingScenario(t, outboxSchema, yamlMap{"after": "keep"})
	c.allowDeadEvents()
	c.start()
	c.waitDelivered()
	back := c.walEnd()
	c.pg.Exec(c.insertEvent("a", 1) + c.badEvent("a", 2))
	c.waitDelivered()
	c.stop()
	c.setAfter(yamlMap{"after": "mark"})
	c.refuseMarks("old.aggregate_seq = 3") // what follows it stays in the checkpoint
	c.start()
	c.pg.Exec(c.insertEvent("a", 3) + c.badEvent("a", 4) + c.insertEvent("a", 5) + c.insertEvent("a", 6))
	c.waitMarked("5,6")
	c.waitDelivered()
	c.proc.Kill()
	c.waitSlotReleased()
	c.pg.Exec("DROP TRIGGER refuse ON outbox; DELETE FROM outbox WHERE aggregate_seq = 6")
	if r := c.mustSet("--lsn", back.String()); r.Direction != "backwards" {
		t.Fatalf("backwards: %+v", r)
	}
	c.launch(testhook.KillEnv + "=" + testhook.KillSpec(testhook.Marking, 1))
	c.waitKilled()
	c.start()
	c.waitMarked("1,3,5")
	c.waitDelivered()
	counts := map[string]int{}
	for _, r := range c.topic(c.deliveredLog(), c.eventTopic()) {
		counts[r.Headers["aggregate_seq"]]++
	}
	for _, seq := range []string{"1", "3", "5", "6"} {
		if counts[seq] != 2 {
			t.Errorf("event %s was delivered %d times, want 2", seq, counts[seq])
		}
	}
	c.stop()
}

// A replay sends what was delivered, and touches no row.
func TestAReplayMarksNothing(t *testing.T) {
	t.Parallel()
	c := newMarkingScenario(t, outboxSchema, yamlMap{"after": "keep"})
	c.start()
	from := c.walEnd().String()
	c.pg.Exec(c.insertEvent("a", 1) + c.insertEvent("a", 2))
	c.waitDelivered()
	c.setAfter(yamlMap{"after": "delete"})
	if r := c.mustReplay("--from-lsn", from); r.Records < 2 {
		t.Fatalf("replayed %+v, want 2 events", r)
	}
	if got := c.pg.Value("SELECT count(*) FROM outbox"); got != "2" {
		t.Errorf("%s rows are left, want 2", got)
	}
	c.stop()
}

// Rows that the application keeps locked block neither the marking of other rows nor the stream.
func TestManyLockedRowsDoNotKeepTheOthersFromBeingMarked(t *testing.T) {
	t.Parallel()
	c := newMarkingScenario(t, outboxSchema, yamlMap{"after": "mark"})
	c.start()
	c.stop() // an open transaction would keep a slot from being made
	var sql strings.Builder
	for seq := 1; seq <= 60; seq++ {
		sql.WriteString(c.insertEvent("a", seq))
	}
	c.pg.Exec(sql.String())
	app := c.session()
	c.exec(app, "BEGIN; SELECT FROM outbox WHERE aggregate_seq % 3 = 0 FOR UPDATE")
	c.start()
	c.waitNone("the rows that are not locked to be marked", "published_at IS NULL AND aggregate_seq % 3 <> 0")
	for seq := 61; seq <= 63; seq++ {
		c.pg.Exec(c.insertEvent("a", seq))
		c.waitNone("a new row to be marked", "published_at IS NULL AND aggregate_seq > 60")
	}
	if got := c.pg.Value("SELECT count(*) FROM outbox WHERE published_at IS NULL"); got != "20" {
		t.Errorf("%s rows are not marked, want those that are locked", got)
	}
	c.exec(app, "COMMIT")
	c.waitNone("all rows to be marked", "published_at IS NULL")
	if n := len(c.deliveredIDs()); n != 63 {
		t.Errorf("%d events, want 63", n)
	}
	end := c.walEnd()
	c.waitConfirmed(end)
	c.stop()
}

// A key is renamed, both under a running connector and under one started after rows with the old name. A table is
// also dropped.
func TestOutboxTablesThatChangeUnderTheirMarks(t *testing.T) {
	t.Parallel()
	c := newMarkingScenario(t, outboxSchema+`; CREATE TABLE other (event_id uuid PRIMARY KEY, event_type text, payload json, published_at timestamptz)`, yamlMap{"after": "mark"})
	entries := c.config["outbox"].([]yamlMap)
	c.set(yamlMap{"outbox": append(entries, yamlMap{"table": "public.other", "after": "mark"})})
	c.refuseMarks("old.aggregate_seq % 2 = 0")
	c.start()
	c.pg.Exec(c.insertEvent("a", 1) + c.insertEvent("a", 2))
	c.waitMarked("1")
	c.pg.Exec("ALTER TABLE outbox RENAME COLUMN id TO number")
	c.pg.Exec(c.insertEvent("a", 3) + c.insertEvent("a", 4))
	c.waitMarked("1,3")
	c.waitDelivered()
	c.proc.Kill()
	c.pg.Exec("ALTER TABLE outbox RENAME COLUMN number TO row_number")
	c.start() // it receives rows with both earlier names
	c.pg.Exec(c.insertEvent("a", 5))
	c.waitMarked("1,3,5")
	c.pg.Exec("DROP TRIGGER refuse ON outbox")
	c.waitMarked("1,2,3,4,5")

	// A table that is gone has no rows to be marked, and holds nothing back.
	c.stop()
	c.pg.Exec("INSERT INTO other (event_id, event_type, payload) SELECT gen_random_uuid(), '" + c.name + "', '[1]' FROM generate_series(1, 3)")
	app := c.session()
	c.exec(app, "BEGIN; LOCK TABLE other")
	c.start()
	c.waitDelivered()
	c.exec(app, "DROP TABLE other; COMMIT")
	c.proc.WaitLog(harness.DefaultTimeout, harness.Message(logmsg.MarkingTableDropped))
	c.pg.Exec(c.insertEvent("a", 6))
	c.waitMarked("1,2,3,4,5,6")
	end := c.walEnd()
	c.waitConfirmed(end)
	if n := len(c.deliveredIDs()); n != 9 {
		t.Errorf("%d events, want 9", n)
	}
	c.stop()
}

// An instance that is taken over while it has rows to mark, and wakes up again later.
//
//test:real-kafka
func TestMarksOfAnInstanceThatIsTakenOver(t *testing.T) {
	t.Parallel()
	c := newMarkingScenario(t, outboxSchema, yamlMap{"after": "delete"})
	c.allowDeadEvents()
	c.refuseMarks("old.aggregate_seq IN (2, 3)")
	old := c.start()
	c.pg.Exec(c.insertEvent("a", 1) + c.insertEvent("a", 2) + c.badEvent("a", 3) + c.insertEvent("a", 4))
	c.waitNone("the rows that are free to be gone", "aggregate_seq IN (1, 4)")
	c.waitDelivered()
	old.Pause()
	c.proc = harness.StartProgram(t, harness.Binary(t), nil, "run", "-c", c.configFile(), "--takeover")
	c.waitStreaming()
	c.allowMarks() // DROP TRIGGER would wait if the old instance was paused during a read, such as the audit's
	c.pg.Exec(c.insertEvent("a", 5) + c.badEvent("a", 6))
	c.waitNone("what was delivered to be gone", "aggregate_seq NOT IN (3, 6)")
	old.Resume()
	old.WaitLog(2*harness.DefaultTimeout, harness.Message(logmsg.SlotStandby))
	c.pg.Exec(c.insertEvent("a", 7))
	c.waitNone("one more to be gone", "aggregate_seq NOT IN (3, 6)")
	if got := c.remainingSeqs(); got != "3,6" {
		t.Errorf("left: %s, want the dead letters' rows", got)
	}
	if n := len(c.deliveredIDs()); n != 5 {
		t.Errorf("%d events, want 5", n)
	}
	c.stop()
}

// If an invalid row stops the connector, that row and later rows are left untouched.
func TestARowThatStopsTheConnectorIsNotMarked(t *testing.T) {
	t.Parallel()
	c := newMarkingScenario(t, outboxSchema, yamlMap{"after": "mark"}).set(yamlMap{"dead-letter": yamlMap{"on-error": "stop"}})
	c.allowDeadEvents()
	c.start()
	c.pg.Exec("BEGIN;" + c.insertEvent("a", 1) + "COMMIT")
	c.waitMarked("1")
	c.pg.Exec("BEGIN;" + c.insertEvent("a", 2) + c.badEvent("a", 3) + c.insertEvent("a", 4) + "COMMIT")
	if code := c.proc.Wait(harness.DefaultTimeout); code != 1 {
		t.Errorf("exit code %d, want 1", code)
	}
	if got := c.markedSeqs(); got != "1" {
		t.Errorf("marked: %s, want 1", got)
	}
	if n := len(c.topic(c.log(), c.eventTopic())); n != 1 {
		t.Errorf("%d events, want 1", n)
	}
}

// Publishing and marking use two systems. A relay that selects rows by their mark republishes after a crash between
// the two.
func TestACrashBetweenDeliveryAndMarkRepeatsNothing(t *testing.T) {
	t.Parallel()
	c := newMarkingScenario(t, outboxSchema+`; CREATE TABLE orders (id int PRIMARY KEY);
		CREATE TABLE marks (id bigserial PRIMARY KEY, event_id uuid, at timestamptz DEFAULT clock_timestamp());
		CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO marks (event_id) VALUES (new.event_id); RETURN new; END $$;
		CREATE TRIGGER note BEFORE UPDATE OF published_at ON outbox FOR EACH ROW EXECUTE FUNCTION note()`, yamlMap{"after": "mark"})
	c.launch(testhook.KillEnv + "=" + testhook.KillSpec(testhook.Marking, 1))
	c.waitStreaming()
	c.pg.Exec("BEGIN; INSERT INTO orders VALUES (1);" + c.insertEvent("order-1", 5) + "COMMIT")
	c.waitKilled()
	committed := c.pg.Value("SELECT clock_timestamp()::text")
	if got := c.kafka.Committed(t, c.eventTopic()); len(got) != 1 {
		t.Fatalf("%d events at the crash, want 1", len(got))
	}
	if got := c.markedSeqs(); got != "" {
		t.Fatalf("marked at the crash: %s", got)
	}
	c.start()
	c.waitMarked("5")
	if got := c.pg.Value("SELECT count(*) FROM marks"); got != "1" {
		t.Errorf("published_at was set %s times, want once", got)
	}
	if got := c.pg.Value("SELECT published_at > $1::text::timestamptz FROM outbox", committed); got != "t" {
		t.Error("published_at is older than the delivery")
	}
	amount := 0
	for _, r := range c.topic(c.deliveredLog(), c.eventTopic()) {
		var payload struct{ N int }
		if err := json.Unmarshal(r.Value, &payload); err != nil {
			t.Fatal(err)
		}
		amount += payload.N
	}
	if amount != 5 {
		t.Errorf("a consumer that knows no repeats ends with %d, want 5", amount)
	}
	c.stop()
}

// The mark is an update of a published table that has no replica identity.
func TestMarksAreNotStreamed(t *testing.T) {
	t.Parallel()
	c := newMarkingScenario(t, `CREATE TABLE outbox (id bigserial, event_id uuid NOT NULL, aggregate_id text NOT NULL, aggregate_seq bigint NOT NULL,
		event_type text NOT NULL, payload jsonb NOT NULL, created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz)`, yamlMap{"after": "mark"})
	c.set(yamlMap{"admin": yamlMap{"listen": "127.0.0.1:0"}})
	c.start()
	for seq := 1; seq <= 10; seq++ {
		c.pg.Exec(c.insertEvent("a", seq))
	}
	c.waitMarked("1,2,3,4,5,6,7,8,9,10")
	c.pg.Exec("UPDATE outbox SET payload = '{}' WHERE aggregate_seq = 1")
	c.pg.Exec("DELETE FROM outbox WHERE aggregate_seq = 2")
	c.waitDelivered()
	if n := len(c.deliveredIDs()); n != 10 {
		t.Errorf("%d events, want 10", n)
	}
	log := c.log()
	c.expectNoTopic(log, c.name+".public.outbox")
	if n := c.metric("walrelay_records_total", `outcome="excluded"`, "outbox"); n != 0 {
		t.Errorf("%v marks came back as changes", n)
	}
	for _, line := range c.proc.Lines() {
		if line.Level() == "error" {
			t.Errorf("the log says: %s", line.Raw)
		}
	}
	c.stop()
}
