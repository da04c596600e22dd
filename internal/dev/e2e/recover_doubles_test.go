package e2e

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

const (
	repairOutbox = "walrelay verify --repair --table public.outbox" + eventsFile
	fillExpired  = "UPDATE outbox SET created_at = now() WHERE payload = '1'"
	addEmptyTime = "ALTER TABLE outbox ADD created_at timestamptz; ALTER TABLE outbox ALTER created_at SET DEFAULT now()"
)

// expectEveryEvent makes verify expect an event for the rows outside a gap too.
func (b *timelessBank) expectEveryEvent() {
	b.write("shop-events.yaml", strings.Replace(b.read("shop-events.yaml"), "after: keep", "snapshot: all\n    after: keep", 1))
}

// awaitClockMargin waits until the server's time is clearly after that of every event.
func (b *timelessBank) awaitClockMargin() {
	var written int64
	for _, r := range b.Kafka.Committed(b.t, b.topic()) {
		written = max(written, r.Timestamp.Unix())
	}
	b.PG.WaitValue("t", "SELECT extract(epoch FROM now()) > $1", written+4)
}

// update waits until the statistics count an update, which can take seconds.
func (b *timelessBank) update(statement string) {
	b.PG.Exec(statement)
	b.PG.WaitValue("t", "SELECT pg_stat_get_tuples_updated('outbox'::regclass) > 0")
}

// The events with payload 1 have expired, and those with payload 2 are in the topic.
//
//test:extended
func TestAFillThatReachesExpiredRowsInTheGapSendsNoneOfThem(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		beforeGap string // the rows that get their time before the last delivery
		after     string // follows the fill
	}{
		"it is unfinished":              {beforeGap: "false", after: "VACUUM FULL outbox"},
		"it has ended":                  {beforeGap: "payload = '2'", after: "ALTER TABLE outbox ALTER created_at SET NOT NULL"},
		"no event shows that it exists": {beforeGap: "false", after: "DELETE FROM outbox WHERE payload = '2'"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := startTimelessBank(t)
			b.asApp(addEmptyTime)
			b.awaitClockMargin()
			b.PG.Exec("UPDATE outbox SET created_at = now() WHERE " + tt.beforeGap)
			b.deliver()
			b.PG.CleanupSlots()
			b.awaitClockMargin()
			b.update(fillExpired)
			b.PG.Exec(tt.after)
			b.sh(0, "walrelay recover --yes 2>&1"+eventsFile, ": 0 rows are sent", "4 rows of outbox", "outbox replay")
			b.deliver()
			b.wantEvents("2 3 4")
		})
	}
}

//test:extended
func TestARepairSendsNoExpiredRowThatAFillHasReachedFirst(t *testing.T) {
	t.Parallel()
	b := startTimelessBank(t)
	b.expectEveryEvent()
	b.asApp(addEmptyTime)
	b.awaitClockMargin()
	b.update(fillExpired)
	b.deliver()
	harness.Start(t, b.read("shop-events.yaml"))
	b.sh(4, repairOutbox, "may have removed")
	b.wantEvents("2 3")
}

// lag stores the checkpoint of a connector whose last catalog poll is ahead of its position.
func (b *timelessBank) lag() {
	b.t.Helper()
	poll, topic := regexp.MustCompile(`"looked":\{"lsn":"[^"]*"`), "_walrelay."+b.Name+"-events"
	for _, r := range slices.Backward(b.Kafka.Committed(b.t, topic)) {
		if poll.Match(r.Value) {
			ahead := `"looked":{"lsn":"` + b.PG.Value("SELECT pg_current_wal_insert_lsn()") + `"`
			edited := &kgo.Record{Topic: topic, Key: r.Key, Value: poll.ReplaceAll(r.Value, []byte(ahead))}
			b.must(b.Kafka.Client(b.t).ProduceSync(b.t.Context(), edited).FirstErr())
			return
		}
	}
	b.t.Fatal("no checkpoint has a catalog poll")
}

// The gap of a connector that lags has the horizon of the outbox's first start, so every row has an xmin above it.
//
//test:extended
func TestARepairAfterALaggingConnectorsRecoverySendsNoExpiredEvent(t *testing.T) {
	t.Parallel()
	b := startTimelessBank(t)
	b.expectEveryEvent()
	b.awaitClockMargin()
	b.deliver()
	b.pay()
	b.lag()
	b.PG.CleanupSlots()
	b.sh(0, "walrelay recover --yes 2>&1"+eventsFile, ": 4 rows are sent", "4 rows of outbox")
	b.sh(0, catchUpEvents)
	harness.Start(t, b.read("shop-events.yaml"))
	b.sh(4, repairOutbox+" 2>&1", "has expired or was skipped", "--where CONDITION --in-place")
	b.wantEvents("2 3 4")
}

//test:extended
func TestATimeThatWasCompleteBeforeTheGapShowsItsRows(t *testing.T) {
	t.Parallel()
	const addDefault = "ALTER TABLE outbox ADD created_at timestamptz DEFAULT now()"
	for name, migration := range map[string][]string{
		"a nullable default":      {addDefault},
		"the same, and rewritten": {addDefault, "VACUUM FULL outbox"},
		"a finished fill": {
			addEmptyTime, "UPDATE outbox SET created_at = clock_timestamp()", "ALTER TABLE outbox ALTER created_at SET NOT NULL",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := startTimelessBank(t)
			b.awaitClockMargin()
			for _, statement := range migration {
				b.PG.Exec(statement)
			}
			b.deliver()
			b.PG.CleanupSlots()
			b.pay()
			b.update("UPDATE outbox SET id = id") // no xmin shows anything
			b.sh(0, "walrelay recover --yes 2>&1"+eventsFile, ": 4 rows are sent")
			b.deliver()
			b.wantEvents("2 3 4 5")
		})
	}
}

//test:extended
func TestATimeThatNobodyFillsLeavesTheEvidenceOfXmins(t *testing.T) {
	t.Parallel()
	b := startTimelessBank(t, harness.Dedicated())
	b.asApp(addEmptyTime)
	b.deliver()
	b.pay()
	b.failOver()
	b.sh(0, "walrelay recover --yes 2>&1"+eventsFile, ": 4 rows are sent")
	b.deliver()
	b.wantEvents("2 3 4 5")
}

// The new topic has all its records, and so proves nothing about rows that have come from the shortened one.
//
//test:extended
func TestARowThatHasGotAnotherTopicIsNotSentAgainAfterItsEventHasExpired(t *testing.T) {
	t.Parallel()
	b := startTimelessBank(t)
	b.expectEveryEvent()
	b.sh(0, catchUpEvents)
	moved := b.Name + "_moved"
	b.PG.Exec("INSERT INTO outbox VALUES (gen_random_uuid(), '" + moved + "', '1', 'paid', '0')")
	b.update("UPDATE outbox SET aggregatetype = '" + moved + "'")
	b.sh(0, catchUpEvents)
	running := harness.Start(t, b.read("shop-events.yaml"))
	b.sh(4, repairOutbox, "may have removed")
	running.Kill()
	b.PG.CleanupSlots()
	b.sh(0, "walrelay recover --yes 2>&1"+eventsFile, ": 0 rows are sent")
	if got := len(b.Kafka.Committed(t, "outbox.event."+moved)); got != 1 {
		t.Errorf("the new topic has %d events, want 1", got)
	}
}

// After the update, no row leads to the topic that has the first event.
//
//test:extended
func TestARowThatHasGotAnotherTopicIsNotSentAgain(t *testing.T) {
	t.Parallel()
	b := newBank(t)
	b.SetUp(b.initFile(harness.Binary(t), "events", "shop-events.yaml", nil))
	b.sh(0, catchUpEvents)
	moved := b.Name + "_moved"
	insert := func(aggregateType string) {
		b.PG.Exec(`INSERT INTO outbox (aggregate_type, aggregate_id, aggregate_seq, event_type, payload)
SELECT '` + aggregateType + "', '1', count(*) + 1, 'paid', '1' FROM outbox")
	}
	insert(b.Name)
	insert(moved)
	b.sh(0, catchUpEvents)
	b.PG.Exec("UPDATE outbox SET aggregate_type = '" + moved + "'")
	running := harness.Start(t, b.read("shop-events.yaml"))
	b.sh(3, repairOutbox, "it is in another topic")
	running.Kill()
	b.PG.CleanupSlots()
	insert(moved)
	b.sh(0, "walrelay recover --yes 2>&1"+eventsFile, ": 1 rows are sent")
	b.sh(0, catchUpEvents)
	if got := len(b.Kafka.Committed(t, "outbox.event."+moved)); got != 2 {
		t.Errorf("the new topic has %d events, want the two that were inserted for it", got)
	}
}

// recover --accept-kafka forgets the partitions of a topic that gets no event, so that it can look like a new one.
//
//test:extended
func TestALostSlotSendsNoExpiredEventOfATopicThatIsStillDeleted(t *testing.T) {
	t.Parallel()
	c := newTimedOutbox(t)
	c.pg.Exec("INSERT INTO outbox (aggregate_id, payload, created_at) VALUES ('a', '0', now() - interval '2 days')")
	c.catchUp()
	c.renewAnchor()
	c.waitSlotReleased()
	c.deleteTopic(c.events)
	c.accept(0)
	c.pg.CleanupSlots()
	c.expectOutput("recover --dry-run", 0, ": 0 rows are sent")
}

//test:extended
func TestALostSlotSendsALateCommitToATopicThatWasCreatedBeforehand(t *testing.T) {
	t.Parallel()
	c := newTimedOutbox(t)
	c.kafka.CreateTopic(t, c.events, 1)
	c.pg.CleanupSlots()
	c.pg.Exec("INSERT INTO outbox (aggregate_id, payload, created_at) VALUES ('a', '0', now() - interval '10 minutes')")
	c.expectOutput("recover --dry-run", 0, ": 1 rows are sent")
}

// newTimedOutbox has run once with an empty outbox that keeps its rows. Its topic keeps events for a day.
func newTimedOutbox(t *testing.T) *lostKafka {
	c := &lostKafka{scenario: newScenario(t)}
	c.events = c.name + ".events"
	c.pg.Exec(`CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate_id text NOT NULL,
		event_type text NOT NULL DEFAULT 'paid', payload jsonb NOT NULL, created_at timestamptz DEFAULT now())`)
	c.set(yamlMap{
		"outbox": []any{yamlMap{"table": "public.outbox", "topic": c.events + ".{event_type}", "after": "keep"}},
		"topics": yamlMap{"partitions": 1, "config": yamlMap{"retention.ms": "86400000"}},
	})
	c.events += ".paid"
	c.catchUp()
	return c
}
