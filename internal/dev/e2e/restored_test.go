package e2e

import (
	"fmt"
	"os/exec"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// A database restored from a file copy keeps its system identifier and timeline. After enough writes, its WAL ends
// past the checkpoint again.
func TestARestoredDatabaseIsRefusedAlthoughItsWALHasGrown(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Dedicated())
	c.streamOnly(repairAddsRecords)
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	c.pg.Exec("INSERT INTO t VALUES (1)")
	c.waitDelivered()
	c.stop()
	c.pg.Exec("INSERT INTO t VALUES (0)") // the copy has it, and its slot is before it
	c.whileServerIsDown(copyData)
	c.start()
	// More WAL than the restored server writes by itself.
	c.pg.Exec("SELECT pg_logical_emit_message(false, 'filler', repeat('x', 50000))")
	c.pg.Exec("INSERT INTO t VALUES (2)")
	c.waitDelivered()
	c.stop()
	at := c.checkpoint().Position
	c.whileServerIsDown(restoreData)
	c.startRefused("behind the checkpoint")
	c.pg.Exec("INSERT INTO t VALUES (3)")
	harness.WaitFor(t, "the WAL to be past the checkpoint", harness.DefaultTimeout, func() (bool, error) {
		c.pg.Exec("SELECT pg_logical_emit_message(false, 'filler', repeat('x', 10000)); CHECKPOINT")
		return c.walEnd() > at.LSN, nil
	})
	c.pg.Exec("INSERT INTO t VALUES (4)")
	c.runRemedy(c.startRefused("the WAL below the checkpoint is not what was delivered"), 0)
	c.start()
	c.wantEachKeyOnce(5)
}

// No commit of the restored server is below the checkpoint, so only the missing transaction shows the restore.
func TestARestoreOfAQuietDatabaseIsRefused(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Dedicated())
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.catchUp()
	c.whileServerIsDown(copyData)
	c.pg.Exec("INSERT INTO t VALUES (0)")
	c.catchUp()
	c.whileServerIsDown(restoreData)
	c.pg.Exec("SELECT pg_logical_emit_message(false, 'filler', 'x'); SELECT pg_switch_wal()")
	c.pg.Exec("INSERT INTO t VALUES (1)")
	c.runRemedy(c.startRefused("has no transaction at that LSN"), 0)
	c.start()
	c.wantEachKeyOnce(2)
}

// Without the topics, the remedy would be the slot's LSN, which repeats the row 0.
//
//test:extended
func TestARestoreIsComparedAgainIfKafkaFailsMeanwhile(t *testing.T) {
	t.Parallel()
	if harness.KafkaIsReal() {
		t.Skip("only kfake can fail single lookups")
	}
	c := newScenario(t, harness.Dedicated())
	c.streamOnly(repairAddsRecords)
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	c.stop()
	c.pg.Exec("INSERT INTO t VALUES (0)")
	c.whileServerIsDown(copyData)
	c.pg.Exec("SELECT pg_logical_emit_message(false, 'filler', repeat('x', 50000))")
	c.pg.Exec("INSERT INTO t VALUES (-1)")
	c.catchUp()
	c.whileServerIsDown(restoreData)

	// A comparison looks up a time twice: in the checkpoint topic, and in the others.
	lookups := c.failLookups(2, func(timestamp int64) bool { return timestamp >= 0 })
	c.runRemedy(c.startRefused("behind the checkpoint"), 0)
	if n := lookups.Load(); n < 2 {
		t.Fatalf("only %d lookups have failed", n)
	}
	c.start()
	c.pg.Exec("INSERT INTO t VALUES (1)")
	c.wantEachKeyOnce(2)
}

// failLookups makes kfake fail the first n lookups of offsets whose timestamp matches. It counts all that match.
func (c *scenario) failLookups(n int32, matches func(timestamp int64) bool) *atomic.Int32 {
	var lookups atomic.Int32
	c.kafka.Fake().ControlKey(kmsg.ListOffsets.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.kafka.Fake().KeepControl()
		request := r.(*kmsg.ListOffsetsRequest)
		if !matches(request.Topics[0].Partitions[0].Timestamp) || lookups.Add(1) > n {
			return nil, nil, false
		}
		response := request.ResponseKind().(*kmsg.ListOffsetsResponse)
		for _, topic := range request.Topics {
			failed := kmsg.ListOffsetsResponseTopic{Topic: topic.Topic}
			for _, p := range topic.Partitions {
				failed.Partitions = append(failed.Partitions,
					kmsg.ListOffsetsResponseTopicPartition{Partition: p.Partition, ErrorCode: kerr.UnknownServerError.Code})
			}
			response.Topics = append(response.Topics, failed)
		}
		return response, nil, true
	})
	return &lookups
}

// wantEachKeyOnce expects one record of t for each id from 0 to n-1.
func (c *scenario) wantEachKeyOnce(n int) {
	c.t.Helper()
	c.waitDelivered()
	keys := map[string]int{}
	for _, r := range c.kafka.WaitCommitted(c.t, c.name+".public.t", n) {
		keys[string(r.Key)]++
	}
	for id := range n {
		if got := keys[fmt.Sprintf(`{"id":%d}`, id)]; got != 1 {
			c.t.Errorf("row %d is in the topic %d times", id, got)
		}
	}
}

// The slot does not show the loss, because the connector was killed before it confirmed the lost checkpoint.
//
//test:real-kafka
func TestLostCheckpointsAreRefusedAndTheRemedyRepeatsNothing(t *testing.T) {
	t.Parallel()
	for name, rows := range map[string]int{"a whole transaction": 5, "a cut transaction": 250} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newScenario(t)
			c.loseCheckpoint(rows)
			c.wantLossRefused(rows)
		})
	}
}

// Checkpoints are lost when brokers fail, so that is also when a topic's leader cannot answer yet.
//
//test:extended
func TestLostCheckpointsAreFoundAlthoughTheFirstSearchFails(t *testing.T) {
	t.Parallel()
	if harness.KafkaIsReal() {
		t.Skip("only kfake can fail single lookups")
	}
	c := newScenario(t)
	since := c.loseCheckpoint(5).UnixMilli() + 1
	lookups := c.failLookups(1, func(timestamp int64) bool { return timestamp == since })
	c.wantLossRefused(5)
	if n := lookups.Load(); n < 2 {
		t.Errorf("%d searches, want one that fails and another", n)
	}
}

// loseCheckpoint delivers rows of a new table t, and hides their checkpoint. It returns the time of the one before.
func (c *scenario) loseCheckpoint(rows int) time.Time {
	c.t.Helper()
	c.set(yamlMap{"batch": yamlMap{"max-records": 100}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.catchUp()
	c.pg.Exec(fmt.Sprintf("INSERT INTO t SELECT generate_series(0, %d)", rows-1))
	var survivor *kgo.Record
	for at := c.checkpoint().Position; c.checkpoint().Position.CommitLSN == at.CommitLSN; {
		for _, r := range c.kafka.Committed(c.t, "_walrelay."+c.name) {
			if string(r.Key) == checkpoint.KeyPosition {
				survivor = &kgo.Record{Topic: r.Topic, Key: r.Key, Value: r.Value, Timestamp: r.Timestamp}
			}
		}
		c.waitSlotReleased()
		c.commandWith([]string{testhook.KillEnv + "=" + testhook.KillSpec(testhook.Committed, 1)}, "run")
	}
	c.kafka.WaitCommitted(c.t, c.name+".public.t", min(rows, 100))
	// Kafka cannot be made to lose records, but the copy hides the checkpoint after it.
	if err := c.kafka.Client(c.t).ProduceSync(c.t.Context(), survivor).FirstErr(); err != nil {
		c.t.Fatal(err)
	}
	return survivor.Timestamp
}

// wantLossRefused expects the refusal after loseCheckpoint, and that its remedy repeats no row.
func (c *scenario) wantLossRefused(rows int) {
	c.t.Helper()
	said := c.startRefused("Kafka has lost the newest checkpoints")
	c.waitSlotReleased()
	c.mustSet("--lsn", regexp.MustCompile(`--lsn (\S+)`).FindStringSubmatch(said)[1])
	c.start()
	c.wantEachKeyOnce(rows)
}

// The captured tables are quiet while others write, so no delivered transaction shows the restore.
func TestCommitsAfterARestoreAreNotSkippedWhereTheStreamWasIdle(t *testing.T) {
	t.Parallel()
	// PostgreSQL 14 sends the others' transactions, though empty. So its stream is not idle.
	c := newScenario(t, harness.Dedicated(), harness.Major(max(15, harness.DefaultMajor(t))))
	c.set(yamlMap{"source": yamlMap{"tables": []string{"public.t"}}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	c.pg.Exec("INSERT INTO t VALUES (1)")
	c.waitDelivered()
	c.stop()
	c.whileServerIsDown(copyData)
	const filler = "CREATE TABLE other (); DROP TABLE other; SELECT pg_switch_wal()"
	c.pg.Exec(filler)
	if code, _, stderr := c.command("run", "--until-caught-up"); code != 0 {
		t.Fatalf("exit code %d: %s", code, stderr)
	}
	at := c.checkpoint().Position
	c.whileServerIsDown(restoreData)
	c.pg.Exec("INSERT INTO t VALUES (2)")
	for c.walEnd() <= at.LSN {
		c.pg.Exec(filler)
	}
	said := c.startRefused("where it had none before")
	lsn := regexp.MustCompile(`--lsn (\S+)`).FindStringSubmatch(said)[1]
	if code, _, stderr := c.command("checkpoint", "set", "--yes", "--lsn", lsn); code != 0 {
		t.Fatalf("exit code %d: %s", code, stderr)
	}
	c.start()
	c.waitDelivered()
	if records := c.kafka.WaitCommitted(t, c.name+".public.t", 2); len(records) != 2 {
		t.Errorf("%d records, want each of the two rows once", len(records))
	}
}

// The remedy neither skips what the restored server has committed, nor repeats what it had before.
//
//test:extended
func TestTheRemedyForAShortWALResumesAtTheFirstNewCommit(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Dedicated())
	c.streamOnly(repairAddsRecords)
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	c.waitDelivered()
	c.stop()
	c.pg.Exec("INSERT INTO t VALUES (1)") // the copy has it, and its slot is before it
	c.whileServerIsDown(copyData)
	c.start()
	c.pg.Exec("SELECT pg_logical_emit_message(false, 'filler', repeat('x', 500000))")
	c.pg.Exec("INSERT INTO t VALUES (2)")
	c.waitDelivered()
	c.stop()
	c.whileServerIsDown(restoreData)
	c.pg.Exec("INSERT INTO t VALUES (3)")
	c.runRemedy(c.startRefused("behind the checkpoint"), 0)
	c.start()
	c.wantKeys(1, 3, 2) // by position: the restored WAL is shorter
}

const (
	copyData    = "cp -a data data.old"
	restoreData = "mv data data.new && mv data.old data"
)

// whileServerIsDown runs a shell command in the server's directory.
func (c *scenario) whileServerIsDown(command string) {
	c.t.Helper()
	if err := c.pg.Server.Stop(pgserver.Fast); err != nil {
		c.t.Fatal(err)
	}
	cmd := exec.Command("sh", "-c", command)
	cmd.Dir = c.pg.Server.Dir()
	if out, err := cmd.CombinedOutput(); err != nil {
		c.t.Fatalf("%s: %v: %s", command, err, out)
	}
	if err := c.pg.Server.Restart(c.t.Context(), nil); err != nil {
		c.t.Fatal(err)
	}
	harness.WaitFor(c.t, "the server", harness.DefaultTimeout, func() (bool, error) {
		_, err := c.pg.TryQuery("SELECT 1") // the old connection fails first
		return err == nil, nil
	})
}
