package e2e

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/hosting"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/recovery/resend"
)

func TestALostTopicGetsTheRowsOfItsRetentionBeforeTheWAL(t *testing.T) {
	t.Parallel()
	for name, losesCheckpoint := range map[string]bool{"an empty cluster": true, "a deleted topic": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := &lostKafka{scenario: newScenario(t)}
			c.events = c.name + ".events"
			c.pg.Exec(`CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate_id text NOT NULL,
				event_type text NOT NULL DEFAULT 'paid', payload jsonb NOT NULL, created_at timestamptz DEFAULT now())`)
			c.set(yamlMap{
				"batch": yamlMap{"max-records": 2}, "outbox": []any{yamlMap{"table": "public.outbox", "topic": c.events, "after": "keep"}},
				"topics": yamlMap{"partitions": 1, "config": yamlMap{"retention.ms": "86400000"}},
			})
			c.catchUp()
			c.pg.Exec("INSERT INTO outbox (aggregate_id, payload, created_at) VALUES ('a', '-1', now() - interval '2 days'), ('a', '0', NULL)")
			c.deliver(3)
			c.renewAnchor()
			c.deliver(2)
			c.waitSlotReleased()
			c.deleteTopic(c.events)
			if losesCheckpoint {
				c.deleteTopic(c.checkpointTopic())
			}
			c.write(1)
			c.expectOutput("recover --accept-kafka --dry-run", 0, "first 3 older rows", "then 2 events",
				"1 events are not sent, because they precede the WAL, and their rows have no time")
			c.killAccept(3) // after two rows
			c.killAccept(3) // after the third
			c.accept(2)
			c.catchUp()
			c.wantEvents(1, 2, 3, 4, 5, 6)
		})
	}
}

//test:extended
func TestTheWarningAndItsReplayCoverOnlyTheDeletedTopic(t *testing.T) {
	t.Parallel()
	c := newLostKafka(t, "keep", nil)
	c.pg.Exec("CREATE TABLE other (LIKE outbox INCLUDING ALL); TRUNCATE outbox")
	template := c.name + ".of.{event_type}"
	c.set(yamlMap{"outbox": []any{
		yamlMap{"table": "public.outbox", "topic": template, "after": "keep"},
		yamlMap{"table": "public.other", "topic": template, "after": "keep"},
	}})
	c.catchUp()
	const columns = " (aggregate_id, event_type, payload) VALUES "
	c.pg.Exec("INSERT INTO outbox" + columns + "('k', 'lost', '1'), ('k', 'intact', '2'); INSERT INTO other" + columns + "('k', 'other', '3')")
	c.catchUp()
	c.renewAnchor()
	intact := c.name + ".of.intact"
	var offsets kadm.Offsets
	offsets.AddOffset(intact, 0, -1, -1)
	deleted, err := kadm.NewClient(c.kafka.Client(t)).DeleteRecords(t.Context(), offsets)
	failOn(t, err)
	failOn(t, deleted.Error())
	c.events = c.name + ".of.lost"
	c.deleteTopic(c.events)

	r := c.accept(0)
	replay := "--table public.outbox --topic " + c.events + " --all --in-place"
	if len(r.Losses) != 1 || !strings.HasSuffix(r.Losses[0], replay) {
		t.Fatalf("losses: %q", r.Losses)
	}
	c.expectOutput("outbox replay --yes "+replay, 0, "sent 1 events for 1 rows")
	c.wantEvents(1)
	if again := c.kafka.Committed(t, intact); len(again) > 0 {
		t.Errorf("the intact topic has got %d expired events", len(again))
	}
}

//test:extended
func TestAClusterWithoutTheTablesTopicsGetsTheDeletesOfTheWAL(t *testing.T) {
	t.Parallel()
	for name, isCopied := range map[string]bool{"no checkpoint, and a kill": false, "a copied checkpoint": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := &lostKafka{scenario: newScenario(t)}
			c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2)")
			c.set(yamlMap{"topics": yamlMap{"partitions": 1}, "snapshot": yamlMap{"mode": "initial"}})
			c.catchUp()
			c.renewAnchor()
			c.pg.Exec("DELETE FROM t WHERE id = 1")
			c.catchUp()
			c.waitSlotReleased()
			c.deleteTopic(c.topicOf("t"))
			if isCopied {
				c.mirrorCheckpoint()()
				c.expectOutput("recover --accept-kafka --yes", 0, "only the deletes from", "must rebuild its copy")
			} else {
				c.deleteTopic(c.checkpointTopic())
				kill := testhook.KillEnv + "=" + testhook.KillSpec(testhook.Committed, 1)
				if code, _, _ := c.commandWith([]string{kill}, "recover", "--accept-kafka", "--yes"); code == 0 {
					t.Fatal("the command was not killed")
				}
				c.waitSlotReleased()
				c.expectOutput("recover --accept-kafka --yes", 0)
			}
			c.awaitEqual()
			var ops string
			for _, r := range c.kafka.Committed(t, c.topicOf("t")) {
				ops += string(fold.Member(r.Value, `"op"`))
			}
			if ops != `"d""r"` {
				t.Errorf("the topic has the operations %s, want the delete and the other row", ops)
			}
		})
	}
}

//test:extended
func TestTheTransactionsOfAMirrorAreNoSignOfLostCheckpoints(t *testing.T) {
	t.Parallel()
	c := newLostKafka(t, "keep", nil)
	c.deliver(1)
	c.waitSlotReleased()
	checkpoints, events := c.kafka.Committed(t, c.checkpointTopic()), c.kafka.Committed(t, c.events)
	c.copyOf(c.checkpointTopic(), "compact", nil)()
	c.copyOf(c.events, "delete", nil)()
	for _, records := range [][]*kgo.Record{checkpoints, events} { // each client raises the epoch
		mirror := c.kafka.Client(t, kgo.TransactionalID(c.name+"-mirror"))
		records = slices.Clone(records)
		for i, r := range records { // with the time of the copy
			records[i] = &kgo.Record{Topic: r.Topic, Key: r.Key, Value: r.Value, Headers: r.Headers}
		}
		failOn(t, mirror.BeginTransaction())
		failOn(t, mirror.ProduceSync(t.Context(), records...).FirstErr())
		failOn(t, mirror.EndTransaction(t.Context(), kgo.TryCommit))
	}
	c.deliver(1)
	c.wantEvents(1, 2, 3, 4)
}

//test:extended
func TestARecoveryWaitsForACompactedTopicAndLeavesOutTheRowsOfAFormerRelay(t *testing.T) {
	t.Parallel()
	c := &lostKafka{scenario: newScenario(t)}
	c.events = c.name + ".events"
	c.pg.Exec(`CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate_id text NOT NULL, payload jsonb NOT NULL,
		event_type text NOT NULL DEFAULT 'paid', created_at timestamptz DEFAULT now(), published_at timestamptz);
		INSERT INTO outbox (aggregate_id, payload, published_at) VALUES ('a', '-1', now()), ('a', '0', NULL)`)
	c.set(yamlMap{
		"admin": yamlMap{"listen": "127.0.0.1:0"}, "topics": yamlMap{"partitions": 1}, "snapshot": yamlMap{"mode": "initial"},
		"outbox": []any{yamlMap{"table": "public.outbox", "topic": c.events, "after": "mark"}},
	})
	c.catchUp()
	c.deliver(2)
	c.renewAnchor()
	c.copyOf(c.events, "compact", nil)()
	code, _, refusal := c.command("recover", "--accept-kafka", "--yes")
	if code != 4 || len(c.kafka.Committed(t, c.events)) > 0 {
		t.Fatalf("exit code %d, want 4 and no event in the compacted topic:\n%s", code, refusal)
	}
	remedy := regexp.MustCompile(`kafka-configs.sh .*cleanup.policy=delete'?`).FindString(refusal)
	failOn(t, hosting.RunKafkaScript(t.Context(), kadm.NewClient(c.kafka.Client(t)), remedy))
	c.accept(3)
	c.wantEvents(0, 1, 2)
}

//test:extended
func TestALostTopicGetsNoRowsFromBeforeItsTenantWasRenamed(t *testing.T) {
	t.Parallel()
	c := &lostKafka{scenario: newScenario(t)}
	c.pg.Exec(`CREATE SCHEMA tenant_a; CREATE TABLE tenant_a.outbox (id bigserial PRIMARY KEY, aggregate_id text NOT NULL,
		payload jsonb NOT NULL, event_type text NOT NULL DEFAULT 'paid', created_at timestamptz DEFAULT now())`)
	c.set(yamlMap{
		"admin": yamlMap{"listen": "127.0.0.1:0"}, "topics": yamlMap{"partitions": 1}, "snapshot": yamlMap{"mode": "initial"},
		"outbox": []any{yamlMap{"table": "tenant_*.outbox", "topic": c.name + ".{schema}", "after": "keep"}},
	})
	c.catchUp()
	c.pg.Exec("INSERT INTO tenant_a.outbox (aggregate_id, payload) VALUES ('a', '1')")
	c.catchUp()
	c.pg.Exec("ALTER SCHEMA tenant_a RENAME TO tenant_b")
	c.catchUp()
	c.pg.Exec("INSERT INTO tenant_b.outbox (aggregate_id, payload) VALUES ('a', '2')")
	c.catchUp()
	c.renewAnchor()
	c.events = c.name + ".tenant_b"
	c.deleteTopic(c.events)
	c.accept(1)
	c.wantEvents(2)
}

//test:extended
func TestARecoverySendsNoPlaceholderOfAnOutboxWhoseRowsChange(t *testing.T) {
	t.Parallel()
	c := newLostKafka(t, "mark", nil)
	lagging := c.mirrorEvents()
	c.pg.Exec("INSERT INTO outbox (aggregate_id, payload) VALUES ('a', '{}'); UPDATE outbox SET payload = '3' WHERE id = 3")
	c.pg.Exec("INSERT INTO outbox (aggregate_id, payload) VALUES ('a', '-1'); UPDATE outbox SET payload = '4' WHERE id = 4")
	c.catchUp()
	c.pg.Exec("DELETE FROM outbox WHERE id = 3")
	lagging()
	r := c.accept(1)
	c.wantEvents(1, 2, 4)
	if losses := strings.Join(r.Losses, "\n"); !strings.Contains(losses, "1 events "+string(resend.Unfilled)) {
		t.Errorf("no warning names the event whose row is deleted: %s", losses)
	}
}

// The file may forget a hidden column once it is dropped, so only the lost checkpoint knew it.
//
//test:extended
func TestTheRewindOnAnEmptyClusterBeginsAfterADroppedColumn(t *testing.T) {
	t.Parallel()
	c := &lostKafka{scenario: newScenario(t)}
	c.pg.Exec(`CREATE TABLE t (id int PRIMARY KEY, wage text); INSERT INTO t VALUES (1), (2);
		CREATE TABLE bag (n int); ALTER TABLE bag REPLICA IDENTITY FULL`)
	c.set(yamlMap{"topics": yamlMap{"partitions": 1}, "snapshot": yamlMap{"mode": "initial"}})
	c.ruleForT(yamlMap{"exclude": []string{"wage"}})
	c.catchUp()
	c.renewAnchor()
	c.pg.Exec("INSERT INTO t VALUES (3, 'hidden')")
	c.pg.Exec("ALTER TABLE t DROP wage")
	c.pg.Exec("DELETE FROM t WHERE id = 1")
	c.catchUp()
	delete(c.config["source"].(yamlMap), "columns")
	c.set(nil)
	c.catchUp()
	c.waitSlotReleased()
	c.deleteTopic(c.topicOf("t"))
	c.deleteTopic(c.checkpointTopic())
	c.expectOutput("recover --accept-kafka --yes", 0, "dropped or renamed since", "every consumer must rebuild its copy: public.bag")
	c.awaitEqual()
	var ops string
	for _, r := range c.kafka.Committed(t, c.topicOf("t")) {
		ops += string(fold.Member(r.Value, `"op"`))
	}
	if ops != `"d""r""r"` {
		t.Errorf("the topic has the operations %s, want the delete and two rows, but not the insert with the hidden value", ops)
	}
}

//test:extended
func TestThePrintedReplayLeavesOutExpiredAndSkippedRows(t *testing.T) {
	t.Parallel()
	c := &lostKafka{scenario: newScenario(t)}
	c.events = c.name + ".events"
	c.pg.Exec(`CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate_id text NOT NULL, payload jsonb NOT NULL,
		event_type text NOT NULL DEFAULT 'paid', created_at timestamptz DEFAULT now());
		INSERT INTO outbox (aggregate_id, payload) VALUES ('a', '-1')`)
	c.set(yamlMap{
		"admin": yamlMap{"listen": "127.0.0.1:0"}, "topics": yamlMap{"partitions": 1}, "snapshot": yamlMap{"mode": "initial"},
		"outbox": []any{yamlMap{"table": "public.outbox", "topic": c.events, "after": "keep", "snapshot": "none"}},
	})
	c.catchUp()
	c.pg.Exec("INSERT INTO outbox (aggregate_id, payload, created_at) VALUES ('a', '0', now() - interval '300 days'), ('a', '2', NULL)")
	c.deliver(1)
	c.renewAnchor()
	c.deleteTopic(c.events)
	r := c.accept(1)
	_, where, found := strings.Cut(strings.Join(r.Losses, "\n"), " --where ")
	if !found {
		t.Fatalf("the printed replay has no condition: %v", r.Losses)
	}
	where = strings.ReplaceAll(strings.TrimSuffix(strings.TrimPrefix(where, "'"), "' --in-place"), `'\''`, "'")
	c.start()
	if code, out, stderr := c.command("outbox", "replay", "--table", "outbox", "--where", where, "--in-place", "--yes"); code != 0 {
		t.Fatalf("exit code %d:\n%s%s", code, out, stderr)
	}
	c.wantEvents(1, 2)
	c.stop()
}
