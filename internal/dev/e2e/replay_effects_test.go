package e2e

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/internal/command/replay"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// kafkaState is the state that a dry run must not change: transactional ids, and topics with their end offsets,
// including the checkpoint topic.
func (c *scenario) kafkaState() map[string]string {
	c.t.Helper()
	adm := kadm.NewClient(c.kafka.Client(c.t))
	state := map[string]string{}
	ends, err := adm.ListEndOffsets(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	ends.Each(func(o kadm.ListedOffset) {
		// Other tests use a shared Kafka, and this connector's checkpoint advances on its own.
		if strings.Contains(o.Topic, c.name) && !strings.HasPrefix(o.Topic, "_walrelay."+c.name) || strings.HasPrefix(o.Topic, "_walrelay."+c.name+".replay") {
			state[fmt.Sprintf("%s[%d]", o.Topic, o.Partition)] = fmt.Sprint(o.Offset)
		}
	})
	ids, err := adm.ListTransactions(c.t.Context(), nil, nil)
	if err != nil {
		c.t.Fatal(err)
	}
	for _, id := range ids.Sorted() {
		if strings.Contains(id.TxnID, c.name) {
			state[id.TxnID] = "transactional id"
		}
	}
	return state
}

// A dry run counts records, tombstones and dead letters, and changes nothing. The real run matches its report.
//
//test:real-kafka
func TestADryRunPredictsTheReplayAndChangesNothing(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.set(yamlMap{
		"outbox":      []yamlMap{{"table": "public.outbox", "topic": c.name + ".ev.{event_type}"}},
		"topics":      yamlMap{"config": yamlMap{"max.message.bytes": "20000"}},
		"kafka":       yamlMap{"compression": "none"},
		"format":      yamlMap{"oversize": "dead-letter"},
		"dead-letter": yamlMap{"topic": "{prefix}.dead-letter"},
	})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY, v text)")
	c.pg.Exec("CREATE TABLE outbox (event_id bigint PRIMARY KEY, event_type text, aggregate_id text, payload jsonb)")
	c.start()
	begin := c.walEnd().String()
	c.pg.Exec("INSERT INTO t SELECT g, 'x' FROM generate_series(1, 10) g")
	c.pg.Exec("DELETE FROM t WHERE id = 10")                    // two records
	c.pg.Exec("UPDATE t SET id = 100 WHERE id = 1")             // three
	c.pg.Exec("INSERT INTO t VALUES (50, repeat('x', 100000))") // a dead letter
	c.pg.Exec("TRUNCATE t")                                     // one in each of six partitions
	c.pg.Exec("INSERT INTO outbox VALUES (1, 'made', '7', '{}'), (2, 'sent', '7', NULL), (3, 'sent', '7', '{}')")
	c.waitDelivered()

	c.log() // waits for the commit markers, which take offsets too
	before := c.kafkaState()
	prefix := c.name + "again"
	args := []string{"--from-lsn", begin, "--topic-prefix", prefix}
	dry := c.mustReplay(append(args, "--dry-run")...)
	if after := c.kafkaState(); !maps.Equal(before, after) {
		t.Errorf("the dry run changed Kafka from %v to %v", before, after)
	}
	// The connector's slot and its anchor remain. Temporary slots disappear shortly after their sessions end.
	c.pg.WaitValue("2", "SELECT count(*) FROM pg_replication_slots WHERE database = current_database()")
	done := c.mustReplay(args...)
	if !slices.EqualFunc(dry.Topics, done.Topics, func(a, b replay.TopicCount) bool {
		return a.Topic == b.Topic && a.Records == b.Records && a.Tombstones == b.Tombstones && a.DeadLetters == b.DeadLetters &&
			a.FirstLSN == b.FirstLSN && a.LastLSN == b.LastLSN && a.FirstTime.Equal(*b.FirstTime) && a.LastTime.Equal(*b.LastTime)
	}) || dry.Records != done.Records || dry.Transactions != done.Transactions {
		t.Errorf("the dry run told\n%+v\nthe run did\n%+v", dry, done)
	}
	got := map[string][3]int64{}
	for _, topic := range dry.Topics {
		got[strings.TrimPrefix(topic.Topic, prefix)] = [3]int64{topic.Records, topic.Tombstones, topic.DeadLetters}
		records := c.kafka.WaitCommitted(t, topic.Topic, int(topic.Records))
		if len(records) != int(topic.Records) {
			t.Errorf("topic %s has %d records, want %d", topic.Topic, len(records), topic.Records)
		}
		replayKeys(records)
		for i, want := range map[int]string{0: topic.FirstLSN, len(records) - 1: topic.LastLSN} {
			if at := positionHeader(t, replayHeader(records[i], "position")).String(); at != want {
				t.Errorf("record %d of %s is of commit %s, want %s", i, topic.Topic, at, want)
			}
		}
	}
	want := map[string][3]int64{
		".public.t": {10 + 2 + 3 + 6, 2, 0}, ".dead-letter": {1, 0, 1}, ".message": {1, 0, 0},
		"." + c.name + ".ev.made": {1, 0, 0}, "." + c.name + ".ev.sent": {2, 1, 0},
	}
	if !maps.Equal(got, want) {
		t.Errorf("records, tombstones and dead letters are %v, want %v", got, want)
	}

	// A failed replay suggests --resume, but a failed dry run does not.
	c.set(yamlMap{"dead-letter": yamlMap{"on-error": "stop"}})
	for _, tt := range []struct {
		args []string
		says bool
	}{{nil, true}, {[]string{"--dry-run"}, false}} {
		code, _, stderr := c.command(append([]string{"replay", "--from-lsn", begin}, tt.args...)...)
		if code != 1 || strings.Contains(stderr, "delivered records are kept; run the same command with --resume") != tt.says {
			t.Errorf("ended by a dead letter, %v: exit code %d, want 1 and --resume said: %t: %s", tt.args, code, tt.says, stderr)
		}
	}
	c.stop()
}

// Changes are numbered before they are filtered, so seq matches the live record.
func TestReplayOfOneTableKeepsItsPositions(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY, v text)")
	c.pg.Exec("CREATE TABLE u (id int PRIMARY KEY, v text)")
	c.start()
	begin := c.walEnd().String()
	c.exec(c.session(), "BEGIN; INSERT INTO u VALUES (1, 'a'); SELECT pg_logical_emit_message(true, 'x', 'y'); INSERT INTO t VALUES (6, 'b'); COMMIT")
	c.waitDelivered()
	r := c.mustReplay("--from-lsn", begin, "--table", "t")
	again := c.kafka.WaitCommitted(t, r.Prefix+".public.t", 1)
	sameButReplay(t, c.kafka.WaitCommitted(t, c.name+".public.t", 1), again, r.ID)
	if r.Records != 1 || !strings.HasSuffix(replayHeader(again[0], "position"), "-0000000002") {
		t.Errorf("%d records, the position is %s; want seq 2", r.Records, replayHeader(again[0], "position"))
	}
	if code, _, stderr := c.command("replay", "--from-lsn", begin, "--table", "public.nowhere", "--dry-run"); code != 2 || !strings.Contains(stderr, "matches neither") {
		t.Errorf("a table that is not there: exit code %d, %s", code, stderr)
	}
	if code, _, stderr := c.command("replay", "--from-lsn", begin, "--table", ".t"); code != 2 || !strings.Contains(stderr, "schema.table") {
		t.Errorf("a table without its schema: exit code %d, %s; want 2", code, stderr)
	}
	c.expectNoWarnings()
}

// A killed replay leaves only complete Kafka transactions visible and does not block the connector. Repeating the
// command starts a new replay.
//
//test:real-kafka
func TestAKilledReplayBlocksNothing(t *testing.T) {
	t.Parallel()
	c := newScenarioWithoutNeighbors(t)
	c.set(yamlMap{"batch": yamlMap{"max-records": 50}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	args := []string{"--from-lsn", c.walEnd().String(), "--table", "public.t"}
	c.pg.Exec("INSERT INTO t SELECT generate_series(1, 500)")
	c.waitDelivered()
	c.stop()
	before := c.checkpoint()
	id := c.killedReplay(3, args...)
	c.pg.WaitValue("0", "SELECT count(*) FROM pg_replication_slots WHERE temporary AND database = current_database()")
	if n := len(c.kafka.WaitCommitted(t, "replay."+id+".public.t", 100)); n != 100 {
		t.Errorf("%d records of the killed replay can be seen, want the 100 of two transactions", n)
	}
	if after := c.checkpoint(); after.Position != before.Position {
		t.Errorf("the live checkpoint went from %v to %v", before.Position, after.Position)
	}
	// The replay's transaction is open still.
	c.start()
	c.pg.Exec("INSERT INTO t VALUES (1000)")
	c.waitDelivered()
	again := c.mustReplay(append(args, "--to-lsn", before.Position.LSN.String())...)
	if again.ID == id || again.Records != 500 {
		t.Errorf("the same command again: replay %s after %s, %d records; want another and 500", again.ID, id, again.Records)
	}
	c.mustReplay(append(args, "--resume", id)...)
	keys := map[string]int{}
	for _, r := range c.kafka.WaitCommitted(t, "replay."+id+".public.t", 500) {
		keys[string(r.Key)]++
	}
	if len(keys) != 500 || slices.Max(slices.Collect(maps.Values(keys))) != 1 {
		t.Errorf("%d keys in the resumed replay, want each of 500 once", len(keys))
	}
	harness.WaitFor(t, "the temporary slots to go", harness.DefaultTimeout, func() (bool, error) {
		return c.pg.Value("SELECT count(*) FROM pg_replication_slots WHERE temporary AND database = current_database()") == "0", nil
	})
	c.expectNoWarnings()
}
