package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/tables/audit"
)

// waitAuditOf waits until the audit's summary of a table has a text.
func (c *scenario) waitAuditOf(table, text string) {
	c.t.Helper()
	var status struct{ Audit []audit.TableStatus }
	defer func() { c.t.Logf("the audit has %+v", status.Audit) }()
	harness.WaitFor(c.t, "the audit to report "+text, longTimeout, func() (bool, error) {
		_, body := c.proc.Admin().Get("/status")
		status.Audit = nil
		err := json.Unmarshal([]byte(body), &status)
		return slices.ContainsFunc(status.Audit, func(s audit.TableStatus) bool {
			return s.Table == table && strings.Contains(s.Summary, text)
		}), err
	})
}

func (c *scenario) wantPartitionsInUse(topic string, want int) {
	c.t.Helper()
	inUse := map[int32]bool{}
	for _, r := range c.kafka.Committed(c.t, topic) {
		inUse[r.Partition] = true
	}
	if len(inUse) != want {
		c.t.Errorf("topic %s has records in the partitions %v, want %d", topic, inUse, want)
	}
}

// forgetPartitionCounts leaves the checkpoint of a release that has used added partitions at once.
func (c *scenario) forgetPartitionCounts() {
	c.t.Helper()
	cp := c.checkpoint()
	cp.KeyPartitions = nil
	c.overwriteCheckpoint(cp)
}

func TestSplitKeysAreNeverEqualAndTheRemedyLeavesNoErasedRow(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{
		"snapshot": yamlMap{"mode": "initial"}, "topics": yamlMap{"partitions": 1}, "admin": yamlMap{"listen": "127.0.0.1:0"},
	})
	topic := c.name + ".public.t"
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t SELECT g, 'erased' FROM generate_series(1, 20) g")
	c.catchUp()
	c.start()
	c.growTopics(4, topic)
	waitRisks(t, c.proc, []string{"partitions-added:public.t"}) // before any record
	c.expectOutput("dismiss partitions-added --yes", 0)
	waitRisks(t, c.proc, nil)
	c.pg.Exec("UPDATE t SET v = v")
	c.waitDelivered()
	c.stop()
	c.wantPartitionsInUse(topic, 1) // a dismissal moves no key of a table

	c.forgetPartitionCounts()
	c.expectOutput("snapshot --table public.t --replace", 0)
	c.catchUp()
	c.pg.Exec("UPDATE t SET v = 'new' WHERE id <= 10; DELETE FROM t WHERE id > 10")
	c.catchUp()
	records := len(c.kafka.Committed(t, topic))

	const remedy = "set partitions for this topic in the file, delete the topic"
	c.set(yamlMap{"audit": yamlMap{"enabled": true, "repair": true, "budget": "100%", "interval": "1s"}}).start()
	c.waitAuditOf("public.t", remedy)
	c.expectCommand(3, "keys are in two partitions.*"+remedy, "verify")
	if n := len(c.kafka.Committed(t, topic)); n != records {
		t.Errorf("the audit has sent %d records", n-records)
	}
	if ids := riskIDs(riskReport(t, c.proc).Details); slices.Contains(ids, "partitions-added:public.t") {
		t.Errorf("the dismissed warning is back: %q", ids)
	}

	c.stop()
	c.deleteTopic(topic)
	c.set(yamlMap{"topics": yamlMap{"partitions": 4}}).start()
	for _, r := range c.kafka.WaitCommitted(t, topic, 10) {
		if strings.Contains(string(r.Value), "erased") {
			t.Errorf("the topic has %s", r.Value)
		}
	}
	c.waitAuditOf("public.t", "compared and equal")
	c.expectCommand(0, "equal: 10 rows", "verify")
	waitRisks(t, c.proc, nil)
}

// This is the procedure of docs/how-to/topics.md.
func TestAnEventTopicGetsMorePartitionsWithoutBreakingTheOrder(t *testing.T) {
	t.Parallel()
	c := newRiskScenario(t, "").set(yamlMap{"topics": yamlMap{"partitions": 1}})
	topic := c.name + ".events"
	write := func(round int) {
		c.pg.Exec(fmt.Sprintf("INSERT INTO outbox (aggregate_id, payload) SELECT g, '%d' FROM generate_series(1, 20) g", round))
	}
	next, rounds := map[int32]int64{}, map[string]string{}
	readToEnd := func(total int) { // the new partitions first, which is the worst order
		records := c.kafka.WaitCommitted(t, topic, total)
		for partition := int32(3); partition >= 0; partition-- {
			for _, r := range records {
				if r.Partition == partition && r.Offset >= next[partition] {
					next[partition], rounds[string(r.Key)] = r.Offset+1, rounds[string(r.Key)]+string(r.Value)
				}
			}
		}
	}
	c.start()
	write(1)
	c.waitDelivered()
	c.growTopics(4, topic)
	waitRisks(t, c.proc, []string{"partitions-added:" + topic})
	write(2)
	c.waitDelivered()
	c.stop()
	write(3)
	readToEnd(40)
	c.expectOutput("dismiss partitions-added --yes", 0)
	c.start()
	readToEnd(60)
	for key, got := range rounds {
		if got != "123" {
			t.Errorf("key %s has the events %s", key, got)
		}
	}
	if len(next) != 4 {
		t.Errorf("the events are in the partitions %v", next)
	}
	waitRisks(t, c.proc, nil)
}

func TestIdleTopicsAreWatchedAlsoAcrossARestart(t *testing.T) {
	t.Parallel()
	c := newRiskScenario(t, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
	event := func(name string) string { return c.name + ".ev." + name }
	table, letters := c.name+".public.t", c.name+".dead-letter"
	c.set(yamlMap{
		"outbox":   []any{yamlMap{"table": "public.outbox", "topic": event("{event_type}")}},
		"snapshot": yamlMap{"mode": "initial"}, "topics": yamlMap{"partitions": 1},
	})
	c.catchUp()
	c.pg.Exec("INSERT INTO outbox (aggregate_id, event_type) SELECT 'a', unnest('{gone,replaced,grown,later}'::text[])")
	c.catchUp()
	c.deleteTopic(event("gone"))
	c.deleteTopic(event("replaced"))
	c.kafka.CreateTopic(t, event("replaced"), 3)
	c.deleteTopic(letters)
	c.growTopics(2, event("grown"), c.checkpointTopic())
	c.start()
	want := []string{
		"event-topic-deleted:" + event("gone"), "event-topic-deleted:" + event("replaced"), "topic-deleted:" + letters,
		"partitions-added:" + event("grown"), "partitions-added:" + c.checkpointTopic(),
	}
	waitRisks(t, c.proc, want)
	for _, id := range []string{"event-topic-deleted", "topic-deleted", "partitions-added"} {
		c.expectOutput("dismiss --yes "+id, 0)
	}
	waitRisks(t, c.proc, nil)

	// Nothing that was dismissed returns: not with a new session, nor with the next events.
	before := c.checkpoint().Members["public.t"].Topic.ID
	if _, err := kadm.NewClient(c.kafka.Client(t)).DeleteTopic(t.Context(), table); err != nil { // it is back at once
		t.Fatal(err)
	}
	harness.WaitFor(t, "a new topic for the idle table", longTimeout, func() (bool, error) {
		return c.checkpoint().Members["public.t"].Topic.ID != before, nil
	})
	c.kafka.WaitCommitted(t, table, 1)
	c.pg.Exec("INSERT INTO outbox (aggregate_id, event_type) SELECT 'a', unnest('{gone,replaced,grown}'::text[])")
	c.waitDelivered()
	c.deleteTopic(event("later"))
	waitRisks(t, c.proc, []string{"event-topic-deleted:" + event("later")})
}

func TestLostCompactionIsATicketUntilItIsBack(t *testing.T) {
	t.Parallel()
	c := newRiskScenario(t, "CREATE TABLE t (id int PRIMARY KEY)")
	c.set(yamlMap{"topics": yamlMap{"config": yamlMap{"cleanup.policy": "compact"}}}).start()
	c.pg.Exec("INSERT INTO t VALUES (1)")
	c.waitDelivered()
	for _, change := range [][2]string{{c.name + ".public.t", "compact,delete"}, {c.checkpointTopic(), "delete"}} {
		c.alterTopic(change[0], "cleanup.policy", change[1])
		waitRisks(t, c.proc, []string{"topic-compaction-differs:"})
		c.expectOutput("status --addr "+c.proc.Admin().URL(), 0, change[0])
		c.alterTopic(change[0], "cleanup.policy", "compact")
		waitRisks(t, c.proc, nil)
	}
}

// Without an anchor slot, nothing in PostgreSQL shows that the connector ran before.
func TestADeletedCheckpointTopicStartsNoNewHistory(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"replay": yamlMap{"retain-wal": "0"}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	c.waitDelivered()
	if _, err := kadm.NewClient(c.kafka.Client(t)).DeleteTopic(t.Context(), c.checkpointTopic()); err != nil {
		t.Fatal(err)
	}
	c.expectRefusal(c.proc, "although this connector ran before")
	c.waitSlotReleased()
	c.startRefused("although this connector ran before")
}

func TestEventsWaitWhileTheirTopicIsCompacted(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"stream", "polling"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			c := newWatchedPoller(t, "wait")
			if mode == "stream" {
				c.config["source"] = yamlMap{"dsn": c.pg.DSN()}
			}
			admin, topic := kadm.NewClient(c.kafka.Client(t)), c.topic("paid")
			_, err := admin.CreateTopic(t.Context(), 1, 1, map[string]*string{"cleanup.policy": new("compact")}, topic)
			failOn(t, err)
			c.insert("paid")
			c.launch().WaitLog(longTimeout, hasCode(problem.EventWaits))
			c.expectCommand(1, "--entity-name "+topic+" --add-config cleanup.policy=delete", "status", "--addr", c.proc.Admin().URL())
			c.wantEvents("paid", "")
			_, err = admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "cleanup.policy", Value: new("delete")}}, topic)
			failOn(t, err)
			c.kafka.WaitCommitted(t, topic, 1)
		})
	}
}
