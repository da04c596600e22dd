package e2e

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// alterTopic sets a topic's configuration.
func (c *scenario) alterTopic(topic, key, value string) {
	c.t.Helper()
	r, err := kadm.NewClient(c.kafka.Client(c.t)).AlterTopicConfigs(c.t.Context(), []kadm.AlterConfig{{Op: kadm.SetConfig, Name: key, Value: &value}}, topic)
	if err == nil {
		_, err = r.On(topic, nil)
	}
	if err != nil {
		c.t.Fatalf("set %s=%s on %s: %v", key, value, topic, err)
	}
}

// deleteTopic deletes a topic and waits until it is gone.
func (c *scenario) deleteTopic(topic string) {
	c.t.Helper()
	admin := kadm.NewClient(c.kafka.Client(c.t))
	if r, err := admin.DeleteTopic(c.t.Context(), topic); err != nil || r.Err != nil {
		c.t.Fatalf("delete topic %s: %v, %v", topic, err, r.Err)
	}
	harness.WaitFor(c.t, "topic "+topic+" to go", harness.DefaultTimeout, func() (bool, error) {
		list, err := admin.ListTopics(c.t.Context(), topic)
		return err == nil && !list.Has(topic), nil // a broker with stale metadata returns an error
	})
}

func TestARaisedLimitOfATopicIsNoticed(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"topics": yamlMap{"config": yamlMap{"max.message.bytes": "20000"}}})
	c.set(yamlMap{"format": yamlMap{"oversize": "dead-letter"}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY, v text)")
	c.start()
	large := func(id int) {
		c.pg.Exec("INSERT INTO t SELECT $1, string_agg(md5(g::text), '') FROM generate_series(1, 2000) g", id)
		c.waitDelivered()
	}
	topic := c.name + ".public.t"
	large(1)
	if n := len(c.kafka.Committed(t, topic)); n != 0 {
		t.Fatalf("%d records are in the topic, which takes none so large", n)
	}
	c.alterTopic(topic, "max.message.bytes", "1000000")
	large(2)
	large(3)
	if got := replayKeys(c.kafka.WaitCommitted(t, topic, 2)); strings.Join(got, "") != `{"id":2}{"id":3}` {
		t.Errorf("delivered %v, want the rows 2 and 3", got)
	}
	c.stop()
}

func TestATopicThatWasDeletedIsFilledAgain(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"snapshot": yamlMap{"mode": "initial", "exclude": []string{"public.b"}}})
	c.pg.Exec("CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY); CREATE TABLE empty (id int PRIMARY KEY)")
	c.start()
	c.pg.Exec("INSERT INTO a VALUES (1), (2); INSERT INTO b VALUES (1); DELETE FROM a WHERE id = 2")
	c.waitDelivered()
	c.stop()
	c.deleteTopic(c.name + ".public.a")
	c.deleteTopic(c.name + ".public.b")
	c.start()
	c.waitRead()
	if keys := replayKeys(c.kafka.WaitCommitted(t, c.name+".public.a", 1)); !slices.Equal(keys, []string{`{"id":1}`}) {
		t.Errorf("the topic has the keys %q, want only row 1", keys)
	}
	line := c.proc.WaitLog(harness.DefaultTimeout, harness.Field("topic", c.name+".public.b"), harness.Message(logmsg.TopicDeleted))
	advice := strings.Fields(line.Field("hint"))
	if len(advice) < 4 || advice[0] != "walrelay" || advice[2] != "-c" {
		t.Fatalf("no command that fills the topic: %s", line.Raw)
	}
	if code, _, stderr := c.command(append(advice[1:2:2], advice[4:]...)...); code != 0 {
		t.Fatalf("%v: exit code %d, %s", advice, code, stderr)
	}
	if keys := replayKeys(c.kafka.WaitCommitted(t, c.name+".public.b", 1)); !slices.Equal(keys, []string{`{"id":1}`}) {
		t.Errorf("the advice has sent the keys %q, want row 1 and no truncate", keys)
	}
	c.expectOutput("dismiss topic-not-filled --table public.b --yes", 0)
	c.expectVerifyCode(0, "public.b")
	c.stop()
}

// With an existing publication, nothing looks up the topic of a returning table before its first record.
//
//test:extended
func TestARepairDeletesNoRowOfATopicThatWasDeletedBeforeItsRead(t *testing.T) {
	t.Parallel()
	for name, restart := range map[string]bool{"running": false, "restarted": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newScenario(t).set(yamlMap{
				"source":   yamlMap{"publication-mode": "existing", "publication": "own"},
				"snapshot": yamlMap{"mode": "initial"},
			})
			c.pg.Exec(`CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY);
				INSERT INTO a SELECT generate_series(1, 30); CREATE PUBLICATION own FOR TABLE a, b`)
			await := func(what string, holds func(checkpoint.Member) bool) {
				harness.WaitFor(t, what, harness.DefaultTimeout, func() (bool, error) {
					return holds(c.checkpoint().Members["public.a"]), nil
				})
			}
			c.catchUp()
			c.pg.Exec("ALTER PUBLICATION own DROP TABLE a")
			c.start()
			await("the table to leave", func(m checkpoint.Member) bool { return m.Left != nil })
			c.stop()

			c.pg.Exec("INSERT INTO a SELECT generate_series(31, 90); ALTER PUBLICATION own ADD TABLE a")
			c.pg.Exec("ALTER TABLE a ALTER id TYPE text") // other keys, so no comparison comes first
			open := c.session()
			c.exec(open, "BEGIN; INSERT INTO b VALUES (1)") // the read waits for it
			c.startUnsettled(readWaitsForTxn)
			await("the offsets", func(m checkpoint.Member) bool { return m.Repair != nil && m.Repair.Offsets != nil })
			c.deleteTopic(c.name + ".public.a")
			if restart {
				c.stop()
				c.startUnsettled(readWaitsForTxn)
			}
			c.exec(open, "COMMIT")
			await("the repair's end", func(m checkpoint.Member) bool { return m.Repair == nil })
			c.expectOutput("verify --table public.a", 0, "equal: 90 rows")
			c.stop()
		})
	}
}
