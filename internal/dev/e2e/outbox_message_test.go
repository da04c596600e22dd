package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

func (c *scenario) emit(transactional bool, prefix, content string) string {
	return fmt.Sprintf("SELECT pg_logical_emit_message(%t, '%s', '%s');", transactional, prefix, strings.ReplaceAll(content, "'", "''"))
}

func TestAMalformedMessageIsADeadLetterWithItsText(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"outbox": []yamlMap{{"message-prefix": "outbox", "columns": yamlMap{"id": "uid"}}}})
	c.allowDeadEvents()
	c.start()
	good := func(id string) string {
		return fmt.Sprintf(`{"uid":"%s","type":"%s","payload":[1]}`, id, c.name)
	}
	bad := []string{`not JSON`, `[1]`, `{"type":"x","payload":{}}`, `{"uid":"e", "payload":{}, "type":"bad type"}`}
	c.exec(c.session(), "BEGIN;"+c.emit(true, "outbox", good("1"))+c.emit(true, "outbox", bad[0])+c.emit(true, "outbox", bad[1])+
		c.emit(true, "outbox", bad[2])+c.emit(true, "outbox", bad[3])+c.emit(true, "outbox", good("2"))+"COMMIT")
	log := c.deliveredLog()
	if n := len(c.topic(log, c.eventTopic())); n != 2 {
		t.Errorf("%d events, want 2", n)
	}
	// Each kind is logged once, so that an operator investigates.
	for _, reason := range []string{"malformed", "route"} {
		c.proc.WaitLog(harness.DefaultTimeout, harness.Field("level", "warn"), harness.Field("table", `message "outbox"`), harness.Field("reason", reason))
	}
	letters := c.topic(log, c.name+".dead-letter")
	if len(letters) != len(bad) {
		t.Fatalf("%d dead letters, want %d", len(letters), len(bad))
	}
	for _, r := range letters {
		var letter struct {
			Reason  string
			Message struct{ Prefix, Text string }
		}
		if err := json.Unmarshal(r.Value, &letter); err != nil {
			t.Fatal(err)
		}
		position, err := r.Position()
		if err != nil {
			t.Fatal(err)
		}
		want, reason := bad[position.Seq-1], "malformed"
		if position.Seq == 4 {
			reason = "route"
		}
		if letter.Message.Text != want || letter.Message.Prefix != "outbox" || letter.Reason != reason || r.Headers["reason"] != reason {
			t.Errorf("dead letter %s (%s), want the text %s and the reason %s", r.Value, r.Headers["reason"], want, reason)
		}
	}
}

// A non-transactional message is an event at its WAL position, even if its transaction rolls back. It is not
// repeated after a crash.
func TestAMessageOutsideOfTransactionsIsAnEventOnce(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"outbox": []yamlMap{{"message-prefix": "outbox"}}})
	c.start()
	event := func(n int) string {
		return fmt.Sprintf(`{"event_id":"ev-%d","event_type":"%s","payload":{}}`, n, c.name)
	}
	conn := c.session()
	for n := range 5 {
		if n == 2 {
			c.waitDelivered()
			c.stop()
			c.expectNoWarnings()
			c.launch(testhook.KillEnv + "=" + testhook.KillSpec(testhook.Committed, 1))
		}
		c.exec(conn, "BEGIN;"+c.emit(false, "outbox", event(n))+"ROLLBACK")
		if n == 2 {
			c.waitKilled()
			c.start()
		}
	}
	records := c.kafka.WaitCommitted(t, c.eventTopic(), 5)
	log := c.deliveredLog()
	if got := c.topic(log, c.eventTopic()); len(got) != 5 || len(records) != 5 {
		t.Errorf("%d events, want 5", len(got))
	}
}
