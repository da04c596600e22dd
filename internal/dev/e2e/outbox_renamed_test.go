package e2e

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// sequence returns the sequence numbers in the payloads of the delivered events, in order.
func (c *scenario) sequence() (seq []int) {
	c.t.Helper()
	for _, r := range c.kafka.Committed(c.t, c.eventTopic()) {
		digits := strings.Trim(string(r.Value), "{}\"n: ")
		n, err := strconv.Atoi(digits)
		if err != nil {
			c.t.Fatalf("payload %s", r.Value)
		}
		seq = append(seq, n)
	}
	return seq
}

// renamedOutbox starts a scenario with an outbox table and delivers its first three events.
func renamedOutbox(t *testing.T, after string) *scenario {
	t.Helper()
	c := newScenario(t)
	c.pg.Exec(outboxSchema)
	c.set(yamlMap{
		"source": yamlMap{"tables": []string{"nothing.*"}}, "snapshot": yamlMap{"mode": "initial"},
		"outbox": []yamlMap{{"table": "public.outbox", "topic": "outbox.event.{event_type}", "after": after}},
	})
	c.start()
	c.insertEvents(1, 3)
	c.waitDelivered()
	c.waitRead()
	return c
}

func (c *scenario) insertEvents(from, to int) {
	c.t.Helper()
	for seq := from; seq <= to; seq++ {
		c.pg.Exec(c.insertEvent("a", seq))
	}
}

// wantSequence expects each event once, and the rows of table to be marked or deleted as configured.
func (c *scenario) wantSequence(after, table string, n int) {
	c.t.Helper()
	c.kafka.WaitCommitted(c.t, c.eventTopic(), n)
	c.waitDelivered()
	want := make([]int, n)
	for i := range want {
		want[i] = i + 1
	}
	if got := c.sequence(); !slices.Equal(got, want) {
		c.t.Errorf("events %v, want %v", got, want)
	}
	left := strconv.Itoa(n)
	switch after {
	case "mark":
		c.pg.WaitValue(left, "SELECT count(*) FROM "+table+" WHERE published_at IS NOT NULL")
	case "delete":
		left = "0"
	}
	c.pg.WaitValue(left, "SELECT count(*) FROM "+table)
}

func eachAfter(t *testing.T, test func(t *testing.T, after string)) {
	for _, after := range []string{"keep", "mark", "delete"} {
		t.Run(after, func(t *testing.T) { test(t, after) })
	}
}

func TestAnOutboxRenamedWhileStoppedLosesNoEvent(t *testing.T) {
	t.Parallel()
	eachAfter(t, func(t *testing.T, after string) {
		c := renamedOutbox(t, after)
		c.stop()
		c.insertEvents(4, 4)
		c.pg.Exec("ALTER TABLE outbox RENAME TO events")
		c.pg.Exec(strings.Replace(c.insertEvent("a", 5), "INTO outbox", "INTO events", 1))
		c.startRefused("outbox table public.outbox was renamed to public.events")
		c.config["outbox"].([]yamlMap)[0]["table"] = "public.events"
		c.start()
		c.wantSequence(after, "events", 5)
	})
}

//test:extended
func TestAnOutboxThatIsRenamedWhileItIsReadLosesNoEvent(t *testing.T) {
	t.Parallel()
	eachAfter(t, func(t *testing.T, after string) {
		c := renamedOutbox(t, after)
		c.pg.Exec("ALTER TABLE outbox RENAME TO events")
		insert := func(seq int) {
			c.pg.Exec(strings.Replace(c.insertEvent("a", seq), "INTO outbox", "INTO events", 1))
		}
		insert(4)
		c.wantSequence(after, "events", 4)
		wantLine(t, c.proc.WaitLog(harness.DefaultTimeout, harness.Field("level", "error"), mentions("public.events")),
			harness.Text("outbox table public.outbox was renamed to public.events"))
		insert(5)
		c.wantSequence(after, "events", 5)
		c.stop()
		insert(6)
		c.config["outbox"].([]yamlMap)[0]["table"] = "public.events"
		c.start()
		insert(7)
		c.wantSequence(after, "events", 7)
	})
}

//test:extended
func TestAnOutboxThatIsRenamedAndBackLosesNoEvent(t *testing.T) {
	t.Parallel()
	for _, tables := range []string{"*.*", "nothing.*"} {
		t.Run(tables, func(t *testing.T) {
			eachAfter(t, func(t *testing.T, after string) {
				c := renamedOutbox(t, after)
				c.stop()
				c.set(yamlMap{"source": yamlMap{"tables": []string{tables}}})
				c.pg.Exec("ALTER TABLE outbox RENAME TO other")
				c.pg.Exec(strings.Replace(c.insertEvent("a", 4), "INTO outbox", "INTO other", 1))
				c.pg.Exec("ALTER TABLE other RENAME TO outbox")
				c.insertEvents(5, 5)
				c.start()
				c.wantSequence(after, "outbox", 5)
			})
		})
	}
}

// partitionOutbox is the migration to a partitioned outbox: the old table becomes its first partition.
const partitionOutbox = `ALTER TABLE outbox RENAME TO outbox_p0;
	ALTER TABLE outbox_p0 DROP CONSTRAINT outbox_pkey, DROP CONSTRAINT outbox_event_id_key, DROP CONSTRAINT outbox_aggregate_id_aggregate_seq_key;
	CREATE TABLE outbox (LIKE outbox_p0 INCLUDING DEFAULTS, PRIMARY KEY (id, created_at)) PARTITION BY RANGE (created_at);
	ALTER TABLE outbox ATTACH PARTITION outbox_p0 FOR VALUES FROM (MINVALUE) TO (MAXVALUE); `

// Event 4 is streamed as one of the old table. A trigger keeps it unmarked until the new table's backlog is read.
//
//test:extended
func TestAnOutboxThatBecomesAPartitionRepeatsNoUnmarkedEvent(t *testing.T) {
	t.Parallel()
	c := renamedOutbox(t, "mark")
	c.stop()
	c.insertEvents(4, 4)
	c.pg.Exec(partitionOutbox + `CREATE FUNCTION lag() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'not yet'; END$$;
		CREATE TRIGGER lag BEFORE UPDATE ON outbox_p0 FOR EACH ROW EXECUTE FUNCTION lag()`)
	c.insertEvents(5, 5)
	c.start()
	c.proc.WaitLog(2*harness.DefaultTimeout, harness.Message(logmsg.TableRead))
	c.pg.Exec("DROP TRIGGER lag ON outbox_p0")
	c.insertEvents(6, 6)
	c.kafka.WaitCommitted(t, c.eventTopic(), 6)
	c.waitDelivered()
	if got := slices.Sorted(slices.Values(c.sequence())); !slices.Equal(got, []int{1, 2, 3, 4, 5, 6}) {
		t.Errorf("events %v", got)
	}
}

//test:extended
func TestAnOutboxThatBecomesAPartitionLosesNoEvent(t *testing.T) {
	t.Parallel()
	for _, after := range []string{"mark", "delete"} {
		t.Run(after, func(t *testing.T) {
			c := renamedOutbox(t, after)
			c.pg.Exec("BEGIN;" + partitionOutbox + c.insertEvent("a", 4) + " COMMIT")
			c.insertEvents(5, 5)
			c.wantSequence(after, "outbox", 5)
			c.proc.WaitLog(2*harness.DefaultTimeout, harness.Message(logmsg.OutboxTableNew))
			c.insertEvents(6, 6)
			c.wantSequence(after, "outbox", 6)
		})
	}
}

// A rotation: a different table takes the name, and rows arrive before and after the connector detects it. Each
// event is sent once.
func TestARotatedOutboxSendsEachEventOnce(t *testing.T) {
	t.Parallel()
	eachAfter(t, func(t *testing.T, after string) {
		c := renamedOutbox(t, after)
		c.stop()
		c.config["outbox"].([]yamlMap)[0]["snapshot"] = "all"
		c.start()
		c.pg.Exec("BEGIN; ALTER TABLE outbox RENAME TO outbox_old; CREATE TABLE outbox (LIKE outbox_old INCLUDING ALL); COMMIT")
		seq, asks := 3, after == "keep"
		harness.WaitFor(t, "the new table to be seen", 2*harness.DefaultTimeout, func() (bool, error) {
			if asks && c.logged(logmsg.OutboxTableNew) {
				c.insertEvents(seq+1, seq+1)
				answerCopies(t, c.proc, "--send")
				seq, asks = seq+1, false
			}
			for range 10 {
				seq++
				c.insertEvents(seq, seq)
			}
			return !asks && c.logged(logmsg.TableRead), nil
		})
		seq++
		c.insertEvents(seq, seq)
		c.kafka.WaitCommitted(t, c.eventTopic(), seq)
		c.waitDelivered()
		count := map[int]int{}
		for _, n := range c.sequence() {
			count[n]++
		}
		for n := 1; n <= seq; n++ {
			if count[n] != 1 {
				t.Errorf("event %d of %d comes %d times", n, seq, count[n])
			}
		}
		switch after { // the rows of either table
		case "mark":
			c.pg.WaitValue("0", "SELECT count(*) FROM (TABLE outbox UNION ALL TABLE outbox_old) r WHERE published_at IS NULL")
		case "delete":
			c.pg.WaitValue("0", "SELECT count(*) FROM (TABLE outbox UNION ALL TABLE outbox_old) r")
		}
	})
}

// Rows that are still unmarked when the table is rotated are marked in the old table.
//
//test:extended
func TestRowsOfARotatedOutboxAreMarkedByTheNextStart(t *testing.T) {
	t.Parallel()
	c := renamedOutbox(t, "mark")
	c.waitMarked("1,2,3")
	c.refuseMarks("old.aggregate_seq = 4")
	c.insertEvents(4, 5)
	c.waitDelivered()
	c.waitMarked("1,2,3,5")
	c.proc.Kill()
	c.pg.Exec("BEGIN; ALTER TABLE outbox RENAME TO outbox_old; CREATE TABLE outbox (LIKE outbox_old INCLUDING ALL); COMMIT")
	// Twice, because the second start knows only the state that the first one stored.
	for seq := 6; seq <= 7; seq++ {
		c.start()
		c.insertEvents(seq, seq)
		c.waitDelivered()
		c.pg.WaitValue("t", "SELECT published_at IS NOT NULL FROM outbox WHERE aggregate_seq = $1", seq)
		c.proc.Kill()
	}
	c.pg.Exec("DROP TRIGGER refuse ON outbox_old")
	c.start()
	c.pg.WaitValue("0", "SELECT count(*) FROM (TABLE outbox UNION ALL TABLE outbox_old) r WHERE published_at IS NULL")
	if got := c.sequence(); !slices.Equal(got, []int{1, 2, 3, 4, 5, 6, 7}) {
		t.Errorf("events %v", got)
	}
}

// With after: keep, the new rows of a table that replaces the outbox cannot be identified.
func TestARecreatedOutboxWithRowsIsRefusedWithoutMarks(t *testing.T) {
	t.Parallel()
	c := renamedOutbox(t, "keep")
	c.stop()
	c.pg.Exec("CREATE TABLE copy (LIKE outbox INCLUDING ALL); INSERT INTO copy SELECT * FROM outbox")
	c.pg.Exec("ALTER TABLE outbox RENAME TO outbox_old; ALTER TABLE copy RENAME TO outbox")
	c.startRefused("outbox table public.outbox was recreated since the connector last ran, and has rows")
	c.config["outbox"].([]yamlMap)[0]["snapshot"] = "none"
	c.start()
	c.insertEvents(4, 4)
	answerCopies(t, c.proc, "--send")
	c.wantSequence("keep", "outbox", 4)
}

func TestAnOutboxInASchemaWithADot(t *testing.T) {
	t.Parallel()
	eachAfter(t, func(t *testing.T, after string) {
		c := newScenario(t)
		c.pg.Exec(`CREATE SCHEMA "My.Sch"; SET search_path TO "My.Sch"; ` + outboxSchema)
		c.set(yamlMap{"outbox": []yamlMap{{"table": "My.Sch.outbox", "topic": "outbox.event.{event_type}", "after": after}}})
		c.start()
		for seq := 1; seq <= 3; seq++ {
			c.pg.Exec(strings.Replace(c.insertEvent("a", seq), "INTO outbox", `INTO "My.Sch".outbox`, 1))
		}
		c.wantSequence(after, `"My.Sch".outbox`, 3)
	})
}

func TestMarksAreMadeByARoleThatIsReadOnlyByDefault(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.pg.Exec(outboxSchema)
	c.pg.Exec(fmt.Sprintf("ALTER DATABASE %s SET default_transaction_read_only = on", c.pg.Name))
	c.set(yamlMap{"outbox": []yamlMap{{"table": "public.outbox", "topic": "outbox.event.{event_type}", "after": "mark"}}})
	c.start()
	c.pg.Exec("SET default_transaction_read_only = off; " + c.insertEvent("a", 1))
	c.wantSequence("mark", "outbox", 1)
}
