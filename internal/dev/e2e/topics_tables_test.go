package e2e

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

//test:real-kafka
func TestATableWithoutAUsableTopicIsSetAsideAtAStartToo(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE SCHEMA public_a; CREATE TABLE a_b (id int PRIMARY KEY); CREATE TABLE public_a.b (id int PRIMARY KEY)`)
	var p *harness.Proc
	asideAcrossRestart := func(table, reason string) {
		t.Helper()
		running := b.waitAside(p, table, reason)
		b.stop(p)
		p = b.stream()
		if restarted := b.waitAside(p, table, reason); running.Captured || restarted.Captured {
			t.Errorf("%s counts as captured before", table)
		}
	}
	p = b.stream()
	b.waitRead(p, "public.a_b")
	asideAcrossRestart("public_a.b", "cannot create or access topic")
	b.stop(p)

	b.set("topics.create", false)
	p = b.stream()
	b.pg.Exec(`DROP TABLE public_a.b; CREATE TABLE k (id int PRIMARY KEY); INSERT INTO k VALUES (1)`)
	asideAcrossRestart("public.k", "topics.create is false")
	b.pg.Exec(`INSERT INTO a_b VALUES (1)`)
	b.wantIDs("a_b", []int{1})
	b.kafka.CreateTopic(t, b.topic("k"), 1, "cleanup.policy", "compact")
	b.wantIDs("k", []int{1})
	b.stop(p)
}

//test:real-kafka
func TestARecreatedOrRenamedTopicIsFilled(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE u (k int PRIMARY KEY); INSERT INTO t VALUES (1), (2); INSERT INTO u VALUES (1)`)
	recreate := func(topic string) {
		t.Helper()
		admin := kadm.NewClient(b.kafka.Client(t, kgo.MetadataMinAge(10*time.Millisecond)))
		old, err := admin.ListTopics(t.Context(), topic)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := admin.DeleteTopic(t.Context(), topic); err != nil {
			t.Fatal(err)
		}
		harness.WaitFor(t, "the topic to be created again", longTimeout, func() (bool, error) {
			_, err := admin.CreateTopic(t.Context(), 1, -1, map[string]*string{"cleanup.policy": new("compact")}, topic)
			if err != nil && !errors.Is(err, kerr.TopicAlreadyExists) { // a running connector may be faster
				return false, err
			}
			// The controller has answered, but a busy broker may still serve the old topic.
			now, err := admin.ListTopics(t.Context(), topic)
			return now.Has(topic) && now[topic].Err == nil && now[topic].ID != old[topic].ID, err
		})
	}
	b.untilCaughtUp()

	recreate(b.topic("t"))
	b.produce(&kgo.Record{Topic: b.topic("t"), Key: []byte(`{"id":9}`)}) // now only its ID differs
	b.expectVerified(b.untilCaughtUp())

	p := b.stream()
	recreate(b.topic("u"))
	p.WaitLog(longTimeout, harness.Message(logmsg.TableRead), harness.Field("table", "public.u"))
	b.stop(p)
	if strings.Contains(p.Stderr(), b.topic("t")) {
		t.Errorf("the topic of t was filled twice: %s", p.Stderr())
	}
	b.expectVerified(b.untilCaughtUp())

	// In a shared topic, a truncate applies to its own table, even after that table is gone.
	b.set("topics.table", "{prefix}.{schema}")
	b.expectVerified(b.untilCaughtUp())
	b.pg.Exec(`DELETE FROM t WHERE id = 1; TRUNCATE u; INSERT INTO u VALUES (2); DROP TABLE u`)
	b.expectVerified(b.untilCaughtUp())

	b.set("topics.table", "{prefix}.{schema}.{table}") // this topic has missed the delete
	b.expectVerified(b.untilCaughtUp())
}

func TestLockedTablesDoNotHoldUpOthers(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"managed", "existing"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			b := newMembersFixture(t, `CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE plain (id serial PRIMARY KEY);
				CREATE TABLE p (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF p DEFAULT;
				CREATE TABLE outbox (id serial PRIMARY KEY, aggregate_id text, event_type text, payload jsonb, published_at timestamptz);
				CREATE PUBLICATION every FOR ALL TABLES WITH (publish_via_partition_root = true)`)
			b.set("outbox", []map[string]any{{"table": "public.outbox", "topic": b.name + ".events", "after": "mark"}})
			if b.set("source.publication-mode", mode); mode == "existing" {
				b.set("source.publication", "every")
			}
			b.untilCaughtUp()
			b.pg.Exec(`CREATE TABLE busy (id int PRIMARY KEY); INSERT INTO busy VALUES (1); INSERT INTO t VALUES (1)`)
			migration, vacuum := b.session(), b.session()
			b.exec(migration, `BEGIN; LOCK p, plain, outbox`)
			b.exec(vacuum, `BEGIN; LOCK busy IN SHARE UPDATE EXCLUSIVE MODE`)
			p := b.streamUnsettled("the test locks tables that are still to be read")
			b.wantIDs("t", []int{1})

			b.pg.Exec(`CREATE TABLE late (id int PRIMARY KEY); INSERT INTO late VALUES (1)`)
			if mode == "managed" {
				p.WaitLog(longTimeout, harness.Message(logmsg.TableAdded), harness.Field("table", "public.late"))
				wantLine(t, p.WaitLog(longTimeout, hasCode(problem.Setup), mentions("public.busy")),
					harness.Text("public.busy "+logmsg.TableLocked))
			}
			b.exec(migration, `COMMIT`) // it has an xid, so reads wait for it
			b.waitRead(p, "public.late")
			b.exec(vacuum, `COMMIT`)
			b.waitRead(p, "public.busy")
			b.expectVerified(p, "--table", "public.busy", "--table", "public.late")
			b.stop(p)
		})
	}
}

func TestUntilCaughtUpWaitsForALockedTable(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE t (id int PRIMARY KEY)")
	b.untilCaughtUp()
	b.pg.Exec("CREATE TABLE busy (id int PRIMARY KEY); INSERT INTO busy VALUES (1)")
	vacuum := b.session()
	b.exec(vacuum, "BEGIN; LOCK busy IN SHARE UPDATE EXCLUSIVE MODE")
	p := b.start("--until-caught-up")
	p.WaitLog(longTimeout, harness.Text(logmsg.TableLocked))
	b.exec(vacuum, "COMMIT")
	if code := p.Wait(longTimeout); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	b.wantIDs("busy", []int{1})
}
