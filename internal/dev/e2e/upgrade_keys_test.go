package e2e

import (
	"slices"
	"testing"
)

// newByteaKeyScenario has an outbox whose key is a bytea, and whose entry lacks binary-key.
func newByteaKeyScenario(t *testing.T, mode string) *scenario {
	c := newMarkingScenario(t, `CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate_id bytea DEFAULT 'k',
		event_type text DEFAULT 'e', payload jsonb DEFAULT '{}', published_at timestamptz)`, nil)
	if c.setAfter(yamlMap{"topic": c.eventTopic()}); mode == "polling" {
		c.setPolling(yamlMap{"topic": c.eventTopic()})
	}
	return c
}

func (c *scenario) sendByteaKey() {
	c.t.Helper()
	c.pg.Exec(`INSERT INTO outbox DEFAULT VALUES`)
	c.catchUp()
}

func (c *scenario) wantEventKeys(want ...string) {
	c.t.Helper()
	var keys []string
	for _, r := range c.kafka.Committed(c.t, c.eventTopic()) {
		keys = append(keys, string(r.Key))
	}
	if !slices.Equal(keys, want) {
		c.t.Errorf("the events have the keys %q, want %q", keys, want)
	}
}

func TestACommandKeepsTheKeysThatAReleaseHasSent(t *testing.T) {
	t.Parallel()
	c := newByteaKeyScenario(t, "wal")
	c.release = release0110
	c.catchUp()
	c.sendByteaKey()
	c.upgrade()
	c.deleteTopic(c.eventTopic())
	c.expectCommand(0, "", "recover", "--accept-kafka", "--yes")
	c.wantEventKeys(`\x6b`)
	c.startRefused("binary-key: false")
}

//test:extended
func TestPollingRefusesToChangeTheKeysThatAReleaseHasSent(t *testing.T) {
	t.Parallel()
	for name, lines := range map[string]yamlMap{
		"the release has stored nothing":      {},
		"the release has stored its mappings": {"dead-letter": yamlMap{"events": "wait"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newByteaKeyScenario(t, "polling").set(lines)
			c.release = release0110
			c.sendByteaKey()
			c.upgrade()
			c.expectCommand(3, "binary-key: false", "check")
			c.expectCommand(4, "binary-key: false", "run", "--until-caught-up")
			c.setPolling(yamlMap{"topic": c.eventTopic(), "binary-key": false}).sendByteaKey()
			c.wantEventKeys(`\x6b`, `\x6b`)
		})
	}
}

func TestANewPollingConnectorSendsTheBytesOfItsKeys(t *testing.T) {
	t.Parallel()
	c := newByteaKeyScenario(t, "polling")
	c.expectCommand(0, "", "check")
	c.sendByteaKey()
	c.sendByteaKey()
	c.wantEventKeys("k", "k")
}
