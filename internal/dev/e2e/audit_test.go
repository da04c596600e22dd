package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// waitAudit waits until the audit's status of a table meets a condition.
func (b *snapshotFixture) waitAudit(p *harness.Proc, table, what string, ok func(audit.TableStatus) bool) (s audit.TableStatus) {
	b.t.Helper()
	harness.WaitFor(b.t, "the audit of "+table+": "+what, snapshotTimeout, func() (bool, error) {
		var status struct{ Audit []audit.TableStatus }
		_, body := p.Admin().Get("/status")
		_ = json.Unmarshal([]byte(body), &status) // it may not be listening yet
		i := slices.IndexFunc(status.Audit, func(s audit.TableStatus) bool { return s.Table == table })
		if i >= 0 {
			s = status.Audit[i]
		}
		return i >= 0 && ok(s), nil
	})
	return s
}

// waitEqual waits for a comparison that begins from now on, and finds no difference.
func (b *snapshotFixture) waitEqual(p *harness.Proc, tables ...string) (last audit.TableStatus) {
	b.t.Helper()
	now := time.Now()
	for _, table := range tables {
		last = b.waitAudit(p, table, "equal", func(s audit.TableStatus) bool { return s.Equal.After(now) })
	}
	return last
}

// expectRepairs checks the keys of the rows and tombstones that the audit has sent to a topic.
func (b *snapshotFixture) expectRepairs(topic string, want ...string) {
	b.t.Helper()
	var got []string
	for _, r := range b.log().Records {
		if r.Topic == topic && r.Headers["repair"] == audit.Reason && !bytes.Contains(r.Value, []byte(`"op":"d"`)) {
			got = append(got, string(r.Key))
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		b.t.Errorf("%s has repairs of %q, want %q", topic, got, want)
	}
}

// damage removes row 1 from the topic of a table, alters row 2, and adds a row 999999.
func (b *snapshotFixture) damage(p *harness.Proc, table string) {
	log := b.deliveredLog(p)
	removed, altered := b.last(log, b.topic(table), `{"id":1}`), b.last(log, b.topic(table), `{"id":2}`)
	added := *altered
	removed.Value, added.Key = nil, []byte(`{"id":999999}`)
	altered.Value = bytes.Replace(altered.Value, []byte(`"v2"`), []byte(`"wrong"`), 1)
	b.produce(removed, altered, &added)
}

const calmTable = `
CREATE TABLE calm (id int PRIMARY KEY, v text);
INSERT INTO calm SELECT i, 'v' || i FROM generate_series(1, 4100) i`

func TestTheAuditRepairsDamageAndNothingElse(t *testing.T) {
	t.Parallel()
	for name, settings := range map[string]map[string]any{
		"plain": {},
		"bare":  {"format.envelope": false, "topics.config": map[string]any{"cleanup.policy": "compact"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			limitWriteHeavy(t)
			// A truncate without an envelope looks at the checkpoints of all connectors, and a shared Kafka has hundreds.
			b := newSnapshotFixtureOn(t, harness.Postgres(t), harness.Kafka(t, harness.OwnKafka()), verifyTables+";"+calmTable)
			for path, value := range settings {
				b.set(path, value)
			}
			b.set("audit", map[string]any{"interval": "0", "budget": "50%"})
			p := b.stream()
			w := b.write(2, 30*time.Millisecond, verifyStep)
			b.damage(p, "calm")
			b.waitAudit(p, "public.calm", "the added row to stay", func(s audit.TableStatus) bool {
				return len(s.Differences) == 1 && strings.Contains(s.Advice, "another program")
			})
			b.expectRepairs(b.topic("calm"), `{"id":1}`, `{"id":2}`)
			b.expectVerified(p, "--repair", "--table", "calm")
			b.waitEqual(p, "public.calm", "public.t")
			w.end()
			b.waitEqual(p, append(slices.Clone(verifyTableNames), "public.calm")...)
			b.expectRepairs(b.topic("calm"), `{"id":1}`, `{"id":2}`, `{"id":999999}`)
			for series, n := range p.Admin().Metrics() {
				calm := strings.Contains(series, "public.calm")
				if strings.HasPrefix(series, "walrelay_audit_differences_total") && (n > 0) != calm {
					t.Errorf("%s is %v", series, n)
				}
			}
		})
	}
}

func TestTheAuditReportsAndVerifyRepairs(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, calmTable+`;
CREATE TABLE expiring (LIKE calm INCLUDING ALL);
INSERT INTO expiring SELECT * FROM calm WHERE id <= 20;
CREATE TABLE users (email text PRIMARY KEY);
INSERT INTO users VALUES ('ada@example.com')`)
	b.set("audit", map[string]any{"repair": false, "interval": "0s", "budget": "50%"})
	b.set("topics.config", map[string]any{"cleanup.policy": "delete", "retention.ms": "86400000"})
	b.set("source.columns", map[string]any{"public.users": map[string]any{"mask": map[string]any{"email": "sha256"}}})
	p := b.stream()
	b.damage(p, "calm")
	b.produce(&kgo.Record{
		Topic: b.topic("users"), Key: []byte(`{"email":"eve@example.com"}`),
		Value: b.topicValue(b.topic("users")),
	})
	b.expire(b.topic("expiring"))

	s := b.waitAudit(p, "public.calm", "differences", func(s audit.TableStatus) bool { return len(s.Differences) == 3 })
	for _, want := range []string{"missing 1, extra 1, differing 1", "verify --repair"} {
		if !strings.Contains(s.Summary, want) {
			t.Errorf("the summary %q lacks %q", s.Summary, want)
		}
	}
	if strings.Contains(fmt.Sprint(s), "999999}") {
		t.Errorf("without a token, the status shows a key: %+v", s)
	}
	b.waitAudit(p, "public.users", "a difference", func(s audit.TableStatus) bool { return len(s.Differences) > 0 })
	for _, table := range []string{"public.calm", "public.users"} {
		keys := p.WaitLog(longTimeout, exactMessage(logmsg.AuditDifferences), harness.Field("table", table)).Field("differences")
		if strings.Contains(keys, "eve@") || table == "public.calm" && !strings.Contains(keys, `{"id":999999}`) {
			t.Errorf("the log must have the keys, except a masked one: %s", keys)
		}
	}
	if s = b.waitEqual(p, "public.expiring"); s.Unchecked != 20 || strings.Contains(s.Summary, "equal") {
		t.Errorf("after retention: %+v, want 20 unchecked rows, and no claim of equality", s)
	}
	b.expectRepairs(b.topic("calm"))

	b.stop(p)
	b.set("audit", map[string]any{"enabled": false, "repair-limit": 3})
	p = b.stream()
	if _, code, said := b.verify(p, "--repair", "--table", "expiring"); code != 3 || !strings.Contains(said, "audit.repair-limit") {
		t.Errorf("above the limit: exit code %d: %s", code, said)
	}
	b.expectVerified(p, "--repair", "--table", "calm")
	b.expectRepairs(b.topic("calm"), `{"id":1}`, `{"id":2}`, `{"id":999999}`)
	b.expectRepairs(b.topic("expiring"))
}

//test:extended
func TestWithoutSnapshotsARepairNeedsARequestAndKeepsUnpublishedDeletes(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `
CREATE TABLE t (id int PRIMARY KEY, v text);
CREATE PUBLICATION archive FOR TABLE t WITH (publish = 'insert, update')`)
	b.set("source.publication", "archive")
	b.set("source.publication-mode", "existing")
	b.set("snapshot.mode", "never")
	b.set("audit", map[string]any{"interval": "0", "budget": "50%"})
	p := b.stream()
	b.pg.Exec("INSERT INTO t VALUES (1, 'old'), (2, 'old'); DELETE FROM t WHERE id = 2")
	old := b.last(b.deliveredLog(p), b.topic("t"), `{"id":1}`)
	b.pg.Exec("UPDATE t SET v = 'new'")
	b.waitCaughtUp(p)
	b.produce(old)
	b.waitAudit(p, "public.t", "the old value", func(s audit.TableStatus) bool {
		return s.Differences["differing"] == 1 && strings.Contains(s.Advice, "verify --repair")
	})
	b.expectRepairs(b.topic("t"))
	b.verify(p, "--repair") // it reports the kept row too
	if s := b.waitEqual(p, "public.t"); s.Intended != 1 {
		t.Errorf("%+v, want one row that differs on purpose", s)
	}
	b.expectRepairs(b.topic("t"), `{"id":1}`)
	if tables := b.positionRecord().Tables; len(tables) > 0 {
		t.Errorf("the repair has left %v, which would prevent a later first snapshot", tables)
	}
}

//test:extended
func TestAcceptedDuplicatesStayAcceptedAndLaterOnesDiffer(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE t (id int PRIMARY KEY, v text)`)
	b.set("audit", map[string]any{"interval": "0", "repair": false, "budget": "50%"})
	p := b.stream()
	b.pg.Exec("INSERT INTO t VALUES (1, 'a'), (2, 'b')")
	log := b.deliveredLog(p)
	b.produce(b.last(log, b.topic("t"), `{"id":1}`))
	b.expectDifferences(p, "t", `doubled {"id":1}`)
	b.expectVerified(p, "--accept-duplicates")

	b.stop(p)
	p = b.stream()
	b.waitEqual(p, "public.t")
	b.produce(b.last(log, b.topic("t"), `{"id":2}`))
	b.expectDifferences(p, "t", `doubled {"id":2}`)
}

// topicValue returns the value of a topic's first record.
func (b *snapshotFixture) topicValue(topic string) []byte {
	for _, r := range b.log().Records {
		if r.Topic == topic {
			return r.Value
		}
	}
	b.t.Fatalf("topic %s is empty", topic)
	return nil
}

// expire removes all records of a topic, as retention does.
func (b *snapshotFixture) expire(topic string) {
	b.t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.kafka.Brokers()...))
	if err != nil {
		b.t.Fatal(err)
	}
	defer cl.Close()
	ends, err := kadm.NewClient(cl).ListEndOffsets(b.t.Context(), topic)
	if err != nil {
		b.t.Fatal(err)
	}
	if deleted, err := kadm.NewClient(cl).DeleteRecords(b.t.Context(), ends.Offsets()); err != nil || deleted.Error() != nil {
		b.t.Fatal(err, deleted.Error())
	}
}

// An update gives a row another id, for which there is no event.
func TestAMissingEventIsSentOnlyOnCommand(t *testing.T) {
	t.Parallel()
	const columns = "aggregate_id text NOT NULL, event_type text NOT NULL, payload jsonb NOT NULL"
	b := newSnapshotFixture(t, `
CREATE TABLE numbered (id bigserial PRIMARY KEY, `+columns+`);
CREATE TABLE random (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), `+columns+`)`)
	b.set("outbox", []map[string]any{
		{"table": "public.numbered", "topic": b.topic("numbered")}, {"table": "public.random", "topic": b.topic("random")},
	})
	b.set("audit", map[string]any{"interval": "0", "budget": "50%"})
	b.set("topics.config", map[string]any{"retention.ms": "86400000", "retention.bytes": "-1"})
	p := b.stream()
	insert := func(key string, n int) {
		for _, table := range []string{"numbered", "random"} {
			b.pg.Exec(fmt.Sprintf("INSERT INTO %s (aggregate_id, event_type, payload) SELECT '%s', 'e', '{}' FROM generate_series(1, %d)", table, key, n))
		}
	}
	insert("old", 20)
	b.waitEqual(p, "public.numbered", "public.random")
	store := kafka.NewStore(b.kafka.Client(t), kafka.StoreOptions{Topic: b.checkpointTopic()})
	harness.WaitFor(t, "a floor", snapshotTimeout, func() (bool, error) {
		cp, _, err := store.Peek(t.Context())
		if err != nil {
			return false, err
		}
		state, err := tablestate.ParseAuditState(cp.Members["public.numbered"].Audit)
		return !state.Events.Floor.At.IsZero(), err
	})
	b.pg.Exec("DELETE FROM numbered")
	b.expire(b.topic("numbered")) // from now on only a new row can be missing
	insert("lost", 1)
	b.pg.Exec("UPDATE numbered SET id = nextval('numbered_id_seq') WHERE aggregate_id = 'lost'")
	b.pg.Exec("UPDATE random SET id = gen_random_uuid() WHERE aggregate_id = 'lost'")
	for _, table := range []string{"public.numbered", "public.random"} {
		b.waitAudit(p, table, "a missing event", func(s audit.TableStatus) bool { return s.Differences["missing"] == 1 })
	}
	if _, code, said := b.verify(p, "--repair"); code != 3 || !strings.Contains(said, "name the outbox") {
		t.Errorf("without --table: exit code %d: %s", code, said)
	}
	b.expectRepairs(b.topic("numbered"))
	b.expectVerified(p, "--repair", "--table", "numbered", "--table", "random")
	b.waitEqual(p, "public.numbered", "public.random")
	b.expectRepairs(b.topic("numbered"), "lost")
	b.expectRepairs(b.topic("random"), "lost")
}
