package e2e

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/dev/hosting"
	"github.com/walrelay/walrelay/internal/tables/survey"
)

var compactCommand = regexp.MustCompile(`kafka-configs.sh .*compaction.lag.ms=\d+,delete.retention.ms=\d+'?`)

//test:real-kafka
func TestAFirstStartIsRefusedUntilAConsumersTopicIsCompacted(t *testing.T) {
	t.Parallel()
	r := startRenter(t)
	r.SetUp(r.use(r.Config("")))
	r.Kafka.CreateTopic(t, r.Name+".public.orders", 1)
	r.Kafka.CreateTopic(t, r.Name+".public.outbox", 1)
	refusal := r.sh(4, "walrelay run --until-caught-up", r.Name+".public.orders", r.Name+".public.outbox")
	r.KafkaScript(compactCommand.FindString(refusal))
	r.KafkaScript(r.sh(3, "walrelay check --fix=kafka", "gets no rows"))
	r.compactsAfterAWeek(true, "public.orders", "public.outbox")
	r.sh(0, "walrelay run --until-caught-up")
	r.Kafka.WaitCommitted(t, r.Name+".public.orders", 1)
}

// No read would bring the changes that are dropped while such a table is set aside.
func TestATableThatIsNotReadDoesNotWaitForCompaction(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE other (id int PRIMARY KEY)`)
	b.set("snapshot.exclude", []string{"public.unread*"})
	b.untilCaughtUp()
	b.kafka.CreateTopic(t, b.topic("unread_before"), 1)
	b.kafka.CreateTopic(t, b.topic("unread_after"), 1)
	b.pg.Exec(`CREATE TABLE unread_before (id int PRIMARY KEY)`)
	p := b.stream()
	b.pg.Exec(`CREATE TABLE unread_after (id int PRIMARY KEY); CREATE TABLE later (id int PRIMARY KEY)`)
	b.waitRead(p, "public.later")
	if aside := b.status(p).SetAside; len(aside) > 0 {
		t.Fatalf("set aside: %+v", aside)
	}
	for _, table := range []string{"unread_before", "unread_after"} {
		b.pg.Exec(`INSERT INTO ` + table + ` VALUES (1)`)
		b.wantIDs(table, []int{1})
	}
	b.stop(p)
}

// wantNotCaughtUp requires that --until-caught-up fails, because a table's topic gets no rows.
func (b *membersFixture) wantNotCaughtUp(table string) {
	b.t.Helper()
	p := b.start("--until-caught-up")
	code := p.Wait(longTimeout)
	if want := "walrelay: the empty topic " + b.topic(table); code != 4 || !strings.Contains(p.Stderr(), want) {
		b.t.Errorf("exit code %d, want 4 and %q", code, want)
	}
}

//test:real-kafka
func TestOnlyTheTableOfANewUncompactedTopicWaits(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE other (id int PRIMARY KEY); CREATE TABLE was_empty (id int PRIMARY KEY)`)
	b.set("topics.compact-after", "0s")
	b.untilCaughtUp()
	admin := kadm.NewClient(b.kafka.Client(t))
	b.kafka.CreateTopic(t, b.topic("early"), 1)
	b.set("topics.compact-after", "7d")
	p := b.stream()

	b.pg.Exec(`CREATE TABLE early (id int PRIMARY KEY); INSERT INTO early VALUES (1); CREATE TABLE late (id int PRIMARY KEY)`)
	b.waitRead(p, "public.late") // it is captured, and has no topic yet
	b.kafka.CreateTopic(t, b.topic("late"), 1)
	b.pg.Exec(`INSERT INTO late VALUES (1), (2); INSERT INTO early VALUES (2);
		INSERT INTO was_empty VALUES (1); INSERT INTO other VALUES (1)`)
	b.wantIDs("other", []int{1})
	b.wantIDs("was_empty", []int{1})
	waiting := []string{"early", "late"}
	for _, table := range waiting {
		b.waitAside(p, "public."+table, "cleanup.policy=delete")
	}

	b.stop(p)
	b.wantNotCaughtUp("late")
	p = b.stream()
	for _, table := range waiting {
		aside := b.waitAside(p, "public."+table, "cleanup.policy=delete")
		if n := len(b.kafka.Committed(t, b.topic(table))); n > 0 {
			t.Errorf("the uncompacted topic of %s has %d records", table, n)
		}
		failOn(t, hosting.RunKafkaScript(t.Context(), admin, compactCommand.FindString(aside.Remedy)))
	}
	for _, table := range waiting {
		b.wantIDs(table, []int{1, 2})
	}
	b.waitNoAside(p)
	b.stop(p)
}

// Consumers have the table's rows, and the read into the new topic would not tell them which are gone.
//
//test:extended
func TestTheStreamWaitsForAnUncompactedTopicThatReplacesADeletedOne(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE replaced (id int PRIMARY KEY); INSERT INTO replaced VALUES (1), (2)`)
	b.untilCaughtUp()
	admin := kadm.NewClient(b.kafka.Client(t))
	_, err := admin.DeleteTopic(t.Context(), b.topic("replaced"))
	failOn(t, err)
	b.kafka.CreateTopic(t, b.topic("replaced"), 1)
	b.wantNotCaughtUp("replaced")
	b.pg.Exec(`DELETE FROM replaced WHERE id = 1`)
	p := b.start()
	p.WaitLog(longTimeout, harness.Text(survey.ErrHeld.Error()), mentions("public.replaced"))
	if n := len(b.kafka.Committed(t, b.topic("replaced"))); n > 0 {
		t.Errorf("the uncompacted topic has %d records", n)
	}

	failOn(t, hosting.RunKafkaScript(t.Context(), admin, compactCommand.FindString(p.Stderr())))
	b.waitLiveIDs("public.replaced", 2)
	b.stop(p)
	deletesRow := func(r *kgo.Record) bool {
		return string(r.Key) == `{"id":1}` && bytes.Contains(r.Value, []byte(`"op":"d"`))
	}
	if !slices.ContainsFunc(b.kafka.Committed(t, b.topic("replaced")), deletesRow) {
		t.Error("the new topic lacks the delete from the time of the wait")
	}
}
