package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/recovery"
)

// lostKafka is a stopped connector whose events are numbered from 1. The first two precede its anchor slot.
type lostKafka struct {
	*scenario
	events string // their topic
	last   int
}

func newLostKafka(t *testing.T, after string, settings yamlMap) *lostKafka {
	return lostKafkaIn(newScenario(t), after, settings)
}

func lostKafkaIn(s *scenario, after string, settings yamlMap) *lostKafka {
	c := &lostKafka{scenario: s}
	c.events = c.name + ".events"
	c.pg.Exec(`CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate_id text NOT NULL, event_type text NOT NULL DEFAULT 'paid',
		payload jsonb NOT NULL, published_at timestamptz); CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2)`)
	c.set(yamlMap{
		"admin": yamlMap{"listen": "127.0.0.1:0"}, "topics": yamlMap{"partitions": 1}, "snapshot": yamlMap{"mode": "initial"},
		"outbox": []any{yamlMap{"table": "public.outbox", "topic": c.events, "after": after}},
	}).set(settings)
	c.catchUp()
	c.deliver(2)
	c.renewAnchor()
	return c
}

// renewAnchor moves the anchor slot to the present.
func (c *lostKafka) renewAnchor() {
	c.waitSlotReleased()
	c.pg.Exec("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = $1", c.anchorName())
	c.start()
	c.anchorLSN()
	c.stop()
}

// write commits n events, each in a transaction of its own.
func (c *lostKafka) write(n int) {
	for range n {
		c.last++
		c.pg.Exec(fmt.Sprintf("INSERT INTO outbox (aggregate_id, payload) VALUES ('a%d', '%d')", c.last%2, c.last))
	}
}

func (c *lostKafka) deliver(n int) {
	c.t.Helper()
	c.write(n)
	c.catchUp()
}

// mirror copies a topic's records so far. The result replaces the topic by that copy, without transactions.
func (c *lostKafka) mirror(topic, policy string) (replace func()) {
	return c.copyOf(topic, policy, c.kafka.Committed(c.t, topic))
}

// copyOf is mirror for these records.
func (c *lostKafka) copyOf(topic, policy string, records []*kgo.Record) (replace func()) {
	return func() {
		c.waitSlotReleased()
		c.deleteTopic(topic)
		c.kafka.CreateTopic(c.t, topic, 1, "cleanup.policy", policy)
		for _, r := range records {
			r.Context = nil
		}
		failOn(c.t, c.kafka.Client(c.t).ProduceSync(c.t.Context(), records...).FirstErr())
	}
}

func (c *lostKafka) mirrorEvents() (replace func()) { return c.mirror(c.events, "delete") }
func (c *lostKafka) mirrorCheckpoint() (replace func()) {
	return c.mirror(c.checkpointTopic(), "compact")
}

// accept runs the command, and requires that it sends this many events.
func (c *lostKafka) accept(sent int64) (r recovery.Report) {
	c.t.Helper()
	code, out, stderr := c.command("recover", "--accept-kafka", "--yes", "-o", "json")
	if err := json.Unmarshal([]byte(out), &r); code != 0 || err != nil || r.Absent[c.events] != sent {
		c.t.Fatalf("exit code %d, want 0 and %d events sent:\n%s%s", code, sent, out, stderr)
	}
	return r
}

// killAccept kills the command in its nth Kafka transaction. The first one has only a checkpoint.
func (c *lostKafka) killAccept(n int) {
	c.t.Helper()
	kill := testhook.KillEnv + "=" + testhook.KillSpec(testhook.CheckpointAcked, n)
	if code, _, _ := c.commandWith([]string{kill}, "recover", "--accept-kafka", "--yes"); code == 0 {
		c.t.Fatal("the command was not killed")
	}
	c.waitSlotReleased()
}

func (c *lostKafka) wantEvents(want ...int) {
	c.t.Helper()
	if got := c.awaitEvents(len(want)); !slices.Equal(got, want) {
		c.t.Fatalf("the topic has the events %v, want %v", got, want)
	}
}

func (c *lostKafka) wantEventsInAnyOrder(want ...int) {
	c.t.Helper()
	if got := c.awaitEvents(len(want)); !slices.Equal(slices.Sorted(slices.Values(got)), want) {
		c.t.Fatalf("the topic has the events %v, want %v in any order", got, want)
	}
}

func (c *lostKafka) awaitEvents(least int) (numbers []int) {
	c.t.Helper()
	for _, r := range c.kafka.WaitCommitted(c.t, c.events, least) {
		n, err := strconv.Atoi(string(r.Value))
		failOn(c.t, err)
		numbers = append(numbers, n)
	}
	return numbers
}

func (c *lostKafka) wantAllMarked() {
	c.t.Helper()
	c.waitNone("all rows to be marked", "published_at IS NULL")
}

func TestAMirrorStartsOnlyIfItIsComplete(t *testing.T) {
	t.Parallel()
	c := newLostKafka(t, "mark", yamlMap{"batch": yamlMap{"max-records": 2}})
	c.deliver(1)
	if r := c.accept(0); r.Way != recovery.Nothing {
		t.Errorf("nothing is lost, and the action is %s", r.Way)
	}
	c.mirrorEvents()()
	c.mirrorCheckpoint()()
	c.deliver(1)

	lagging := c.mirrorEvents()
	c.deliver(5)
	lagging()
	c.mirrorCheckpoint()()
	c.write(1)
	c.expectOutput("check", 3, "the topics lack 5 events")
	c.startRefused("the topics lack 5 events")
	c.expectOutput("recover --yes", 4, "--accept-kafka")
	c.expectOutput("checkpoint set --yes --lsn "+c.walEnd().String(), 4, "--accept-kafka")
	c.expectOutput("recover --accept-kafka --dry-run", 0, "5 events that the WAL has")

	c.killAccept(3) // after the first two events
	c.startRefused("newer events would overtake them")
	if r := c.accept(3); len(r.Losses) > 0 {
		t.Errorf("losses: %q", r.Losses)
	}
	if r := c.accept(0); r.Way != recovery.Nothing {
		t.Errorf("the action of a repeat is %s", r.Way)
	}
	c.catchUp()
	c.wantEvents(1, 2, 3, 4, 5, 6, 7, 8, 9, 10)
	c.wantAllMarked()
	c.expectOutput("verify", 0)
}

// The slot is behind the topic here, as after a kill, so the rows in between have yet to be marked.
func TestEventsAfterACopiedOrMissingCheckpointAreNotSentTwice(t *testing.T) {
	t.Parallel()
	for name, isCopied := range map[string]bool{"copied": true, "missing": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newLostKafka(t, "mark", nil)
			loseCheckpoint := c.mirrorCheckpoint()
			if !isCopied {
				loseCheckpoint = func() { c.deleteTopic(c.checkpointTopic()) }
			}
			c.deliver(2)
			rewindSlot := c.holdSlot()
			c.deliver(2)
			rewindSlot()
			c.pg.Exec("UPDATE outbox SET published_at = NULL WHERE id > 4")
			loseCheckpoint()
			c.write(1)
			c.startRefused("--accept-kafka")
			c.accept(0)
			c.catchUp()
			c.wantEvents(1, 2, 3, 4, 5, 6, 7)
			c.wantAllMarked()
		})
	}
}

func TestAnEmptyClusterGetsTheEventsOfTheWALAndNoHistory(t *testing.T) {
	t.Parallel()
	c := newLostKafka(t, "keep", nil)
	c.deliver(2)
	c.waitSlotReleased()
	for _, topic := range []string{c.events, c.checkpointTopic(), c.name + ".public.t"} {
		c.deleteTopic(topic)
	}
	c.write(1)
	code, _, stderr := c.commandWithInput("no", "recover", "--accept-kafka")
	topics, err := kadm.NewClient(c.kafka.Client(t)).ListTopics(t.Context())
	failOn(t, err)
	if code == 0 || topics.Has(c.events) || topics.Has(c.checkpointTopic()) {
		t.Errorf("exit code %d after a no, and the topics %v", code, topics.Names())
	}
	for _, want := range []string{"kafka.brokers", "hidden column"} {
		if !strings.Contains(stderr, want) {
			t.Errorf("the plan does not name %s: %s", want, stderr)
		}
	}
	const history = "outbox replay --table public.outbox --all --in-place"
	if r := c.accept(2); !strings.Contains(strings.Join(r.Losses, "\n"), "--table public.outbox --all --in-place") {
		t.Errorf("losses: %q", r.Losses)
	}
	c.start()
	c.waitIncident("kafka-not-restored")
	c.wantKeys(1, 2)
	c.command("verify", "--repair")
	c.wantEvents(3, 4, 5)
	c.expectOutput(history+" --yes", 0)
	c.wantEvents(3, 4, 5, 1, 2)
}

//test:extended
func TestCheckpointSetSendsNoHistoryOfAnOutboxWithoutMarks(t *testing.T) {
	t.Parallel()
	c := newLostKafka(t, "keep", nil)
	c.waitSlotReleased()
	c.deleteTopic(c.checkpointTopic())
	c.write(1)
	c.expectOutput("checkpoint set --yes --lsn "+c.anchorLSN().String(), 0, "not read", "public.outbox", "--accept-kafka")
	c.catchUp()
	c.wantEvents(1, 2, 3)
}

func TestADeletedEventTopicIsFilledBesideTheConnector(t *testing.T) {
	t.Parallel()
	c := newLostKafka(t, "delete", nil)
	c.deliver(1)
	c.write(1)
	c.waitSlotReleased()
	c.mustSet("--lsn", c.walEnd().String()) // skips event 4
	c.deliver(1)
	c.deleteTopic(c.events)
	c.deliver(1)
	c.start()
	c.waitIncident("event-topic-deleted")
	if r := c.accept(2); !r.Running {
		t.Error("the report does not say that the connector runs")
	}
	harness.WaitFor(t, "the warning to be replaced", longTimeout, func() (bool, error) {
		ids := riskIDs(riskReport(t, c.proc).Details)
		return slices.Contains(ids, "kafka-not-restored:public.outbox") && !slices.Contains(ids, "event-topic-deleted:"+c.events), nil
	})
	if r := c.accept(0); r.Way != recovery.Nothing {
		t.Errorf("the action of a repeat is %s", r.Way)
	}
	c.write(1)
	c.wantEvents(6, 3, 5, 7)
}

//test:extended
func TestAMirrorNeedNotHaveDeadLettersAsEventsOrExpiredOnes(t *testing.T) {
	t.Parallel()
	c := newLostKafka(t, "keep", yamlMap{"topics": yamlMap{"config": yamlMap{"max.message.bytes": "20000"}}})
	c.allowDeadEvents()
	c.deliver(2)
	c.pg.Exec("INSERT INTO outbox (aggregate_id, payload) SELECT 'a', to_jsonb(string_agg(md5(g::text), '')) FROM generate_series(1, 2000) g")
	c.deliver(1)
	lagging := c.mirrorEvents() // without the limit, so the large event would fit
	c.deliver(1)
	lagging()
	c.mirrorCheckpoint()()
	var offsets kadm.Offsets
	offsets.AddOffset(c.events, 0, 3, -1)
	deleted, err := kadm.NewClient(c.kafka.Client(t)).DeleteRecords(t.Context(), offsets)
	failOn(t, err)
	failOn(t, deleted.Error())
	c.expectOutput("recover --accept-kafka --yes", 0, "1 events that the WAL has", "1 events are not sent, because they are dead letters",
		"1 events are not sent, because they were removed by retention")
	c.catchUp()
	c.wantEvents(4, 5, 6)
}

//test:extended
func TestADeletedTopicOfMessagesAndRowsIsFilledBeforeNewerEvents(t *testing.T) {
	t.Parallel()
	c := newLostKafka(t, "mark", nil)
	c.set(yamlMap{"outbox": append(c.config["outbox"].([]any), yamlMap{"message-prefix": "orders", "topic": c.events})})
	emit := func(transactional bool) {
		c.last++
		c.pg.Exec(c.emit(transactional, "orders", fmt.Sprintf(`{"id":"m%d","aggregate_id":"a","type":"paid","payload":%[1]d}`, c.last)))
	}
	emit(true)
	c.write(1)
	emit(false)
	c.deliver(1)
	c.waitSlotReleased()
	c.deleteTopic(c.events)
	c.write(1)
	c.killAccept(2) // before its first event is committed
	if r := c.accept(4); r.Running {
		t.Error("the report says that the connector runs")
	}
	c.start()
	c.wantEvents(3, 4, 5, 6, 7)
	waitRisks(t, c.proc, []string{"kafka-not-restored:", "kafka-not-restored:public.outbox"})
}
