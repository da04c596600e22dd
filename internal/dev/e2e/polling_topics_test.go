package e2e

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/internal/base/problem"
)

// watchedPoller is a connector that polls, and whose events choose their topics.
type watchedPoller struct{ *scenario }

// newWatchedPoller takes the value of dead-letter.events. Only with wait does the connector have a checkpoint topic.
func newWatchedPoller(t *testing.T, events string) watchedPoller {
	c := watchedPoller{newPollingScenario(t, 100)}
	c.set(yamlMap{
		"outbox": []yamlMap{{"table": "public.outbox", "after": "mark", "topic": c.topic("{event_type}")}},
		"topics": yamlMap{"partitions": 1}, "dead-letter": yamlMap{"events": events},
		"admin": yamlMap{"listen": "127.0.0.1:0"},
	})
	return c
}

func (c watchedPoller) topic(eventType string) string { return c.name + ".ev." + eventType }

// insert adds one event of each type.
func (c watchedPoller) insert(types ...string) {
	c.pg.Exec(`INSERT INTO outbox (aggregate_id, aggregate_seq, event_type)
		SELECT t, (SELECT count(*) + 1 FROM outbox WHERE event_type = t), t FROM unnest('{` +
		strings.Join(types, ",") + `}'::text[]) t`)
}

func (c watchedPoller) publish(types ...string) {
	c.insert(types...)
	c.pg.WaitValue("0", pollingPending)
}

// wantEvents requires the aggregate_seq of each record in the topic of an event type.
func (c watchedPoller) wantEvents(eventType, want string) {
	c.t.Helper()
	var got []string
	for _, r := range c.kafka.Committed(c.t, c.topic(eventType)) {
		for _, h := range r.Headers {
			if h.Key == "aggregate_seq" {
				got = append(got, string(h.Value))
			}
		}
	}
	if strings.Join(got, " ") != want {
		c.t.Errorf("topic %s has the events %q, want %s", c.topic(eventType), got, want)
	}
}

// remedy returns that of the first warning with an id.
func (c watchedPoller) remedy(id problem.ID) string {
	c.t.Helper()
	list := riskReport(c.t, c.proc).Details
	i := slices.IndexFunc(list, func(p problem.Problem) bool { return p.ID == id })
	if i < 0 || list[i].Code != problem.Incident {
		c.t.Fatalf("the status has no incident %s: %+v", id, list)
	}
	return list[i].Remedy
}

// resend runs the statement that a warning prints.
func (c watchedPoller) resend(id problem.ID, condition string) {
	c.t.Helper()
	statement := regexp.MustCompile(`UPDATE .* WHERE CONDITION`).FindString(c.remedy(id))
	if statement == "" {
		c.t.Fatalf("the remedy has no statement: %s", c.remedy(id))
	}
	c.pg.Exec(strings.Replace(statement, "CONDITION", condition, 1))
	c.pg.WaitValue("0", pollingPending)
}

// dismiss runs the command that a warning prints.
func (c watchedPoller) dismiss(id problem.ID) {
	c.t.Helper()
	_, args, found := strings.Cut(c.remedy(id), "walrelay dismiss -c FILE ")
	if !found {
		c.t.Fatalf("the remedy has no dismissal: %s", c.remedy(id))
	}
	c.expectOutput("dismiss --yes "+args, 0, "dismissed")
}

//test:real-kafka
func TestPollingWatchesIdleTopicsAlsoAcrossARestart(t *testing.T) {
	t.Parallel()
	c := newWatchedPoller(t, "wait")
	letters := c.name + ".dead-letter"
	c.insert("gone", "replaced", "grown", "later")
	c.expectOutput("run --until-caught-up", 0)
	c.deleteTopic(c.topic("gone"))
	c.deleteTopic(c.topic("replaced"))
	c.kafka.CreateTopic(t, c.topic("replaced"), 3)
	c.deleteTopic(letters)
	c.growTopics(2, c.topic("grown"), c.checkpointTopic())
	c.expectOutput("run --until-caught-up", 0)
	c.expectOutput("dismiss", 0, "event-topic-deleted "+c.topic("gone")) // even a short run stores them

	other := c.launch()
	c.launch()
	want := []string{
		"event-topic-deleted:" + c.topic("gone"), "event-topic-deleted:" + c.topic("replaced"), "topic-deleted:" + letters,
		"partitions-added:" + c.topic("grown"), "partitions-added:" + c.checkpointTopic(),
	}
	waitRisks(t, other, want)
	waitRisks(t, c.proc, want)
	c.resend("event-topic-deleted", "event_type IN ('gone', 'replaced')")
	for _, eventType := range []string{"gone", "replaced", "grown", "later"} {
		c.wantEvents(eventType, "1")
	}
	c.dismiss("topic-deleted")
	c.expectOutput("dismiss --yes event-topic-deleted", 0)
	c.expectOutput("dismiss --yes partitions-added", 0)
	waitRisks(t, other, nil)
	waitRisks(t, c.proc, nil)

	// Nothing that was dismissed returns, and a new mapping is stored although the checkpoint topic has grown.
	c.pg.Exec("ALTER TABLE outbox RENAME payload TO body")
	c.publish("gone", "replaced", "grown")
	c.deleteTopic(c.topic("later"))
	waitRisks(t, other, []string{"event-topic-deleted:" + c.topic("later")})
	waitRisks(t, c.proc, []string{"event-topic-deleted:" + c.topic("later")})
}

func TestPollingKeepsKeysInTheirPartitionsUntilADismissal(t *testing.T) {
	t.Parallel()
	c := newWatchedPoller(t, "wait")
	send := func(seq int) {
		c.pg.Exec(`INSERT INTO outbox (aggregate_id, aggregate_seq, event_type)
			SELECT g, $1::int, 'grown' FROM generate_series(1, 20) g`, seq)
		c.expectOutput("run --until-caught-up", 0)
	}
	send(1)
	c.growTopics(4, c.topic("grown"))
	send(2)
	c.wantPartitionsInUse(c.topic("grown"), 1)
	c.expectOutput("dismiss --yes partitions-added", 0)
	send(3)
	c.wantPartitionsInUse(c.topic("grown"), 4)
}

//test:extended
func TestPollingWithoutACheckpointTopicWarnsUntilARestart(t *testing.T) {
	t.Parallel()
	c := newWatchedPoller(t, "on-error")
	c.launch()
	c.publish("gone", "grown")
	c.deleteTopic(c.topic("gone"))
	c.growTopics(2, c.topic("grown"))
	waitRisks(t, c.proc, []string{"event-topic-deleted:" + c.topic("gone"), "partitions-added:" + c.topic("grown")})
	c.resend("event-topic-deleted", "event_type = 'gone'")
	c.wantEvents("gone", "1")
	c.wantEvents("grown", "1")
	if remedy := c.remedy("partitions-added"); !strings.Contains(remedy, "then restart walrelay") {
		t.Errorf("the remedy is: %s", remedy)
	}
	c.stop()
	c.launch()
	c.publish("gone")
	waitRisks(t, c.proc, nil)
}

//test:extended
func TestPollingAdvisesABackupForDeletedRows(t *testing.T) {
	t.Parallel()
	c := newWatchedPoller(t, "wait")
	c.set(yamlMap{"outbox": []yamlMap{{"table": "public.outbox", "after": "delete", "topic": c.topic("paid")}}})
	c.insert("paid")
	c.pg.Exec("CREATE TABLE backup AS TABLE outbox")
	c.launch()
	c.pg.WaitValue("0", pollingPending)
	c.deleteTopic(c.topic("paid"))
	waitRisks(t, c.proc, []string{"event-topic-deleted:" + c.topic("paid")})
	if remedy := c.remedy("event-topic-deleted"); !strings.Contains(remedy, "insert their rows again from a backup") {
		t.Errorf("the remedy is: %s", remedy)
	}
	c.pg.Exec("INSERT INTO outbox TABLE backup")
	c.pg.WaitValue("0", pollingPending)
	c.wantEvents("paid", "1")
	c.dismiss("event-topic-deleted")
	waitRisks(t, c.proc, nil)
}

//test:extended
func TestPollingWarnsOfLostCompactionUntilItIsBack(t *testing.T) {
	t.Parallel()
	c := newWatchedPoller(t, "wait")
	c.launch()
	c.publish("paid")
	c.alterTopic(c.checkpointTopic(), "cleanup.policy", "delete")
	waitRisks(t, c.proc, []string{"topic-compaction-differs:"})
	c.alterTopic(c.checkpointTopic(), "cleanup.policy", "compact")
	waitRisks(t, c.proc, nil)
}

//test:real-kafka
func TestPollingRestoresADeletedCheckpointTopic(t *testing.T) {
	t.Parallel()
	c := newWatchedPoller(t, "wait")
	c.launch()
	c.publish("paid", "idle")
	if _, err := kadm.NewClient(c.kafka.Client(t)).DeleteTopic(t.Context(), c.checkpointTopic()); err != nil {
		t.Fatal(err) // deleteTopic would wait, but the topic is back at once
	}
	c.publish("paid")
	waitRisks(t, c.proc, []string{"topic-deleted:" + c.checkpointTopic()})
	c.dismiss("topic-deleted")
	waitRisks(t, c.proc, nil)
	c.stop()

	// The new topic has the mapping, and the topics to watch.
	c.pg.Exec("ALTER TABLE outbox RENAME payload TO body")
	c.deleteTopic(c.topic("idle"))
	c.launch()
	c.publish("paid")
	waitRisks(t, c.proc, []string{"event-topic-deleted:" + c.topic("idle")})
	c.wantEvents("paid", "1 2 3")
}

//test:extended
func TestPollingWarnsThatAMirrorMayLackEvents(t *testing.T) {
	t.Parallel()
	c := newWatchedPoller(t, "wait")
	mirror := (&lostKafka{scenario: c.scenario}).mirror
	c.insert("paid")
	c.expectOutput("run --until-caught-up", 0)
	lagging := mirror(c.topic("paid"), "delete")
	c.insert("paid")
	c.expectOutput("run --until-caught-up", 0)
	lagging()
	mirror(c.checkpointTopic(), "compact")()

	c.launch()
	waitRisks(t, c.proc, []string{"kafka-loss-not-checked:"})
	c.wantEvents("paid", "1") // nothing is sent unasked
	c.resend("kafka-loss-not-checked", "aggregate_seq > 1")
	c.dismiss("kafka-loss-not-checked")
	c.stop()
	c.launch()
	c.publish("paid")
	c.wantEvents("paid", "1 2 3")
	waitRisks(t, c.proc, nil)
}

func TestASlotThatWasKeptWhilePollingSendsNoEventAgain(t *testing.T) {
	t.Parallel()
	c := newWatchedPoller(t, "wait")
	polling, wal := c.config["source"], yamlMap{"dsn": c.pg.DSN()}
	for _, source := range []any{polling, wal, wal, polling} {
		c.config["source"] = source
		c.insert("a")
		c.catchUp()
	}
	c.config["source"] = wal
	c.insert("a")
	c.startRefused("walrelay reset")
	c.expectOutput("reset --yes", 0)
	c.catchUp()
	c.wantEvents("a", "1 2 3 4 5")
}
