package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// With topics.create: false, a row whose topic is missing does not block other rows. Events reach the topic once it
// exists.
//
//test:real-kafka
func TestAMissingTopicDoesNotBlockOtherRows(t *testing.T) {
	t.Parallel()
	c := newOutboxScenario(t, "public.outbox", outboxSchema).set(yamlMap{"topics": yamlMap{"create": false}})
	c.allowDeadEvents()
	absent := c.name + ".absent"
	for _, topic := range []string{c.eventTopic(), c.name + ".dead-letter", c.name + ".message"} {
		c.kafka.CreateTopic(t, topic, 1)
	}
	c.start()
	insert := func(kind string, seq int) {
		c.pg.Exec(strings.Replace(c.insertEvent("a", seq), "'"+c.name+"'", "'"+kind+"'", 1))
	}
	insert(absent, 1)
	insert(c.name, 2)
	insert(absent, 3)
	c.kafka.WaitCommitted(t, c.eventTopic(), 1)
	letters := c.kafka.WaitCommitted(t, c.name+".dead-letter", 2)
	for _, r := range letters {
		headers := map[string]string{}
		for _, h := range r.Headers {
			headers[h.Key] = string(h.Value)
		}
		if headers["reason"] != "route" || headers["source-topic"] != "outbox.event."+absent || !strings.Contains(string(r.Value), "does not exist and topics.create is false") {
			t.Errorf("dead letter %s, %v", r.Value, headers)
		}
	}
	c.kafka.CreateTopic(t, "outbox.event."+absent, 1)
	seq := 3
	harness.WaitFor(t, "an event in the topic that was made", 2*harness.DefaultTimeout, func() (bool, error) {
		<-time.After(sampleInterval)
		seq++
		insert(absent, seq)
		return len(c.kafka.Committed(t, "outbox.event."+absent)) > 0, nil
	})
	log := c.deliveredLog()
	n := len(c.topic(log, "outbox.event."+absent)) + len(c.topic(log, c.name+".dead-letter"))
	if n != seq-1 {
		t.Errorf("%d of %d events are in the topic or dead letters", n, seq-1)
	}
}
