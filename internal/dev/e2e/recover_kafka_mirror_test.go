package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/kafka/fold"
)

func (c *lostKafka) topicOf(table string) string { return c.name + ".public." + table }

func (c *lostKafka) mirrorTable(table string) (replace func()) {
	return c.mirror(c.topicOf(table), "delete")
}

// wantChanges requires that a table's topic has this many streamed changes, and none of them twice.
func (c *lostKafka) wantChanges(table string, want int) {
	c.t.Helper()
	var positions []string
	for _, r := range c.kafka.Committed(c.t, c.topicOf(table)) {
		if position := string(fold.Header(r, "position")); !strings.HasSuffix(position, "snapshot") {
			positions = append(positions, position)
		}
	}
	if distinct := slices.Compact(slices.Sorted(slices.Values(positions))); len(positions) != want || len(distinct) != want {
		c.t.Errorf("the topic of %s has the changes %v, want %d distinct ones", table, positions, want)
	}
}

// awaitEqual runs the connector until the topics match their tables.
func (c *lostKafka) awaitEqual() {
	c.t.Helper()
	c.start()
	harness.WaitFor(c.t, "verify to pass", longTimeout, func() (bool, error) {
		code, _, _ := c.command("verify")
		return code == 0, nil
	})
	c.stop()
}

// killedAfter delivers some statements, and leaves the slot and a copy of the checkpoint before them.
func (c *lostKafka) killedAfter(statements ...string) {
	c.t.Helper()
	c.waitSlotReleased()
	loseCheckpoint, rewindSlot := c.mirrorCheckpoint(), c.holdSlot()
	for _, sql := range statements {
		c.pg.Exec(sql)
	}
	c.catchUp()
	rewindSlot()
	loseCheckpoint()
}

func TestChangesOfTablesAfterACopiedCheckpointAreNotSentTwice(t *testing.T) {
	t.Parallel()
	for name, hasOutbox := range map[string]bool{"with an outbox": true, "only tables": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newLostKafka(t, "keep", nil)
			if !hasOutbox {
				c.pg.Exec("DROP TABLE outbox")
				delete(c.config, "outbox")
			}
			c.pg.Exec("CREATE TABLE lags (id int PRIMARY KEY); INSERT INTO lags VALUES (1); CREATE TABLE empty (id int PRIMARY KEY)")
			c.catchUp()
			lagging := []func(){c.mirrorTable("lags"), c.mirror(c.topicOf("empty"), "compact"), c.mirrorEvents()}
			passed := []string{"UPDATE lags SET id = 2", "INSERT INTO empty VALUES (1)"}
			if hasOutbox {
				passed = append(passed, "INSERT INTO outbox (aggregate_id, payload) VALUES ('a', '3')")
			}
			c.killedAfter(append(passed, "INSERT INTO t VALUES (3)")...)
			for _, replace := range append(lagging, c.mirrorTable("t")) {
				replace()
			}
			c.pg.Exec("INSERT INTO t VALUES (4)")
			c.expectOutput("check", 3, "is a copy")
			c.startRefused("--accept-kafka")
			c.expectOutput("recover --accept-kafka --yes", 0)
			if hasOutbox { // the mirror lacks the WAL's first event, so it may lack earlier ones too
				c.expectOutput("dismiss kafka-not-restored --table public.outbox --yes", 0)
			}
			c.awaitEqual()
			c.wantChanges("t", 2)
			if hasOutbox {
				c.wantEvents(1, 2, 3)
			}
		})
	}
}

//test:extended
func TestAPassedDeleteReachesATableThatTheCheckpointDoesNotKnow(t *testing.T) {
	t.Parallel()
	for name, isCopied := range map[string]bool{"copied": true, "missing": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newLostKafka(t, "keep", nil)
			c.waitSlotReleased()
			loseCheckpoint, rewindSlot := c.mirrorCheckpoint(), c.holdSlot()
			if !isCopied {
				loseCheckpoint = func() { c.deleteTopic(c.checkpointTopic()) }
			}
			c.pg.Exec("CREATE TABLE late (id int PRIMARY KEY); INSERT INTO late VALUES (1), (2)")
			c.catchUp()
			lagging := c.mirrorTable("late")
			c.pg.Exec("DELETE FROM late WHERE id = 1")
			c.pg.Exec("INSERT INTO t VALUES (3)")
			c.catchUp()
			rewindSlot()
			lagging()
			c.mirrorTable("t")()
			loseCheckpoint()
			c.expectOutput("recover --accept-kafka --yes", 0)
			c.awaitEqual()
			c.wantChanges("t", 1)
		})
	}
}

//test:extended
func TestAChangeThatNoReadReplacesIsPassedOnlyIfTheMirrorHasIt(t *testing.T) {
	t.Parallel()
	for name, key := range map[string]string{"without a key": "", "without snapshots": "PRIMARY KEY"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newLostKafka(t, "keep", nil)
			if key != "" {
				c.set(yamlMap{"snapshot": yamlMap{"exclude": []string{"public.log"}}})
			}
			c.pg.Exec(fmt.Sprintf("CREATE TABLE log (id int %s); ALTER TABLE log REPLICA IDENTITY FULL", key))
			c.catchUp()
			c.killedAfter("INSERT INTO log VALUES (1)", "INSERT INTO t VALUES (3)", "DELETE FROM log", "INSERT INTO t VALUES (4)")
			c.copyOf(c.topicOf("log"), "delete", c.kafka.Committed(t, c.topicOf("log"))[:1])()
			c.mirrorTable("t")()
			c.startRefused("--accept-kafka")
			c.expectOutput("recover --accept-kafka --yes", 0, "1 changes of tables are sent twice", "public.log")
			c.catchUp()
			var ops string
			for _, r := range c.kafka.Committed(t, c.topicOf("log")) {
				ops += string(fold.Member(r.Value, `"op"`))
			}
			if !strings.HasPrefix(ops, `"c""d"`) {
				t.Errorf("the topic has the operations %s, want one insert and its delete", ops)
			}
		})
	}
}

//test:extended
func TestATransactionContinuesWhereTheMirrorEnds(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		copied int
		want   []int // the changes of the records; a delete has two
	}{
		"after a change":     {3, []int{0, 1, 1, 2, 3}},
		"before a tombstone": {2, []int{0, 1, 1, 1, 2, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newLostKafka(t, "mark", yamlMap{"format": yamlMap{"version": true}})
			c.set(yamlMap{"snapshot": yamlMap{"exclude": []string{"public.log"}}})
			c.pg.Exec("CREATE TABLE log (id int PRIMARY KEY)")
			c.catchUp()
			lagging := c.mirrorEvents()
			const event = "INSERT INTO outbox (aggregate_id, payload) VALUES ('a', '%d');"
			const rows = "INSERT INTO log VALUES (1); DELETE FROM log; INSERT INTO log VALUES (1), (2);"
			c.killedAfter(fmt.Sprintf(event+rows+event, 3, 4))
			c.pg.Exec("UPDATE outbox SET published_at = NULL WHERE id > 2")
			c.copyOf(c.topicOf("log"), "delete", c.kafka.Committed(t, c.topicOf("log"))[:x.copied])()
			lagging()
			c.expectOutput("recover --accept-kafka --yes", 0)
			c.catchUp()
			c.wantEvents(1, 2, 3, 4)
			c.wantAllMarked()
			var changes []int
			var versions []string
			for _, r := range c.kafka.Committed(t, c.topicOf("log")) {
				_, seq, _, err := checkpoint.ParseHeader(string(fold.Header(r, "position")))
				failOn(t, err)
				changes, versions = append(changes, int(seq)-1), append(versions, string(fold.Header(r, "version")))
			}
			if !slices.Equal(changes, x.want) || !slices.IsSorted(versions) {
				t.Errorf("the topic has the changes %v with the versions %v, want %v in order", changes, versions, x.want)
			}
		})
	}
}

//test:extended
func TestAMirrorOfATableWithoutAKeyDoesNotGetItsRowsTwice(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		copied, want int
		skip         []string
	}{
		"complete":                   {copied: 2, want: 2, skip: []string{"truncate"}},
		"lagging":                    {copied: 1, want: 4}, // with a truncate
		"lagging, without truncates": {copied: 1, want: 1, skip: []string{"truncate"}},
		"emptied, without truncates": {copied: 0, want: 2, skip: []string{"truncate"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newLostKafka(t, "keep", yamlMap{"source": yamlMap{"skip": x.skip}})
			c.pg.Exec("CREATE TABLE log (id int); ALTER TABLE log REPLICA IDENTITY FULL; INSERT INTO log VALUES (1), (2)")
			c.catchUp()
			c.waitSlotReleased()
			c.copyOf(c.topicOf("log"), "delete", c.kafka.Committed(t, c.topicOf("log"))[:x.copied])()
			c.mirrorEvents()()
			c.mirrorCheckpoint()()
			c.catchUp()
			if got := len(c.kafka.Committed(t, c.topicOf("log"))); got != x.want {
				t.Errorf("the topic has %d records, want %d", got, x.want)
			}
			if x.want == 1 {
				c.expectOutput("dismiss", 0, "public.log")
			}
		})
	}
}

//test:extended
func TestPositionsOfOtherWritersDoNotMoveACopiedCheckpoint(t *testing.T) {
	t.Parallel()
	c := newLostKafka(t, "keep", nil)
	records := c.kafka.Committed(t, c.topicOf("t"))
	c.killedAfter("INSERT INTO t VALUES (3)")
	lost := c.kafka.Committed(t, c.topicOf("t"))[len(records)]
	c.pg.Exec("INSERT INTO t VALUES (4)")
	foreign := func(position string, headers ...kgo.RecordHeader) *kgo.Record {
		headers = append(headers, kgo.RecordHeader{Key: "position", Value: []byte(position)})
		return &kgo.Record{Topic: lost.Topic, Key: []byte(`{"id":9}`), Headers: headers}
	}
	records = append(records, foreign("00000FFF00000000-0000000000"), foreign(fmt.Sprintf("%016X-0000000000", uint64(c.walEnd())-1)),
		foreign(string(fold.Header(lost, "position")), kgo.RecordHeader{Key: "source-table", Value: []byte("other.public.t")}))
	c.copyOf(lost.Topic, "delete", records)()
	c.catchUp() // the start accepts the copy
	isLost := func(r *kgo.Record) bool {
		return string(fold.Member(r.Value, `"op"`)) == `"c"` && slices.Equal(r.Key, lost.Key)
	}
	if !slices.ContainsFunc(c.kafka.Committed(t, lost.Topic), isLost) {
		t.Errorf("the insert of %s was passed", lost.Key)
	}
}

// A mirror writes an aborted record like any other. So a delivery whose slot is set back stands for an aborted one.
//
//test:extended
func TestAbortedRecordsOnAMirrorLoseNoEvent(t *testing.T) {
	t.Parallel()
	for name, hasCheckpoint := range map[string]bool{"an event": false, "an event and the checkpoint": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newLostKafka(t, "keep", nil)
			c.editOutbox("topic", c.events+"{event_type}")
			a, b := c.events+"a", c.events+"b"
			const insert = "INSERT INTO outbox (aggregate_id, event_type, payload) VALUES "
			c.pg.Exec(insert + "('k', 'a', '3'), ('k', 'b', '4')")
			c.catchUp()
			c.waitSlotReleased()
			lagging, loseCheckpoint, rewindSlot := c.mirror(a, "delete"), c.mirrorCheckpoint(), c.holdSlot()
			c.pg.Exec(insert + "('k', 'a', '5'), ('k', 'b', '6'), ('k', 'b', '7'), ('k', 'b', '8')")
			c.catchUp()
			rewindSlot()
			if hasCheckpoint {
				loseCheckpoint = c.mirrorCheckpoint()
			}
			records := c.kafka.Committed(t, b)
			retry := *records[1] // of a second attempt, so the positions go backwards
			c.copyOf(b, "delete", append(records[:3], &retry))()
			lagging()
			loseCheckpoint()
			c.startRefused("the topics lack 2 events")
			c.expectOutput("recover --accept-kafka --yes", 0, "2 events that the WAL has")
			c.catchUp()
			c.events = a
			c.wantEvents(3, 5)
			c.events = b
			c.wantEvents(4, 6, 7, 6, 8)
		})
	}
}

//test:extended
func TestAMirrorIsRecognizedWithoutTopicIDs(t *testing.T) {
	t.Parallel()
	if harness.KafkaIsReal() {
		t.Skip("only kfake can be a broker without topic IDs")
	}
	cluster := harness.Kafka(t, harness.FakeOption(kfake.MaxVersions(kversion.V2_7_0())))
	c := lostKafkaIn(newScenarioOn(t, harness.Postgres(t), cluster), "keep", nil) // its restarts find no copy
	for _, lacksEvent := range []bool{false, true} {
		laggingTable, events := c.mirrorTable("t"), c.mirrorEvents()
		c.pg.Exec("UPDATE t SET id = id + 10")
		c.deliver(1)
		if !lacksEvent {
			events = c.mirrorEvents()
		}
		laggingTable()
		events()
		c.mirrorCheckpoint()()
		c.startRefused("--accept-kafka")
		c.expectOutput("recover --accept-kafka --yes", 0)
		c.awaitEqual()
	}
	c.wantEvents(1, 2, 3, 4)
}

//test:extended
func TestTheSlotAndKafkaAreLostTogether(t *testing.T) {
	t.Parallel()
	const accept, replay = "recover --accept-kafka --yes", "outbox replay --table public.outbox --all --in-place --yes"
	for name, x := range map[string]struct {
		isMirror, hasAnchor bool
		follow              func(*lostKafka) // the advice
		want                []int
	}{
		"a mirror and the anchor slot": {true, true, func(c *lostKafka) {
			c.startRefused("walrelay recover")
			c.expectOutput("recover --yes", 4, "--accept-kafka")
			c.expectOutput(accept, 0, "may ask for this command again")
			c.startRefused("the topics lack 1 events")
			c.accept(1)
		}, []int{1, 2, 3, 4}},
		"only a mirror": {true, false, func(c *lostKafka) {
			c.startRefused("walrelay recover")
			c.expectOutput(accept, 0, "events that the mirror lacks may be missing", "outbox replay")
			c.start()
			c.expectOutput(replay, 0)
			c.stop()
		}, []int{1, 2, 3, 4}},
		"an empty cluster and the anchor slot": {false, true, func(c *lostKafka) {
			c.expectOutput(accept, 4, "a start says how to go on")
			c.startRefused("the slot is lost too, so set the position by hand")
			c.expectOutput("checkpoint set --yes --lsn "+c.anchorLSN().String(), 0, "not read", "public.outbox")
		}, []int{3, 4}},
		"nothing": {false, false, func(c *lostKafka) {
			c.expectOutput(accept, 4, "a start says how to go on")
		}, []int{1, 2, 3, 4}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newLostKafka(t, "keep", nil)
			lagging := c.mirrorEvents()
			c.deliver(1)
			c.waitSlotReleased()
			if x.isMirror {
				lagging()
				c.mirrorCheckpoint()()
			} else {
				c.deleteTopic(c.events)
				c.deleteTopic(c.checkpointTopic())
			}
			c.pg.Exec("SELECT pg_drop_replication_slot($1)", "walrelay_"+c.name)
			if !x.hasAnchor {
				c.pg.Exec("SELECT pg_drop_replication_slot($1)", c.anchorName())
			}
			c.write(1)
			x.follow(c)
			c.catchUp()
			if x.isMirror && !x.hasAnchor { // event 4 precedes the replay if its xmin proves that it is unsent
				c.wantEventsInAnyOrder(x.want...)
			} else {
				c.wantEvents(x.want...)
			}
		})
	}
}
