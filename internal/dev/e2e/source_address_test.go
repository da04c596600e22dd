package e2e

import (
	"syscall"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// inBothModes runs test with a connector that streams, and with one that polls.
func inBothModes(t *testing.T, test func(t *testing.T, c *scenario, started string)) {
	t.Helper()
	for mode, started := range map[string]string{"wal": logmsg.Streaming, "polling": logmsg.PollingStarted} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			c := newScenarioOn(t, harness.Postgres(t, harness.Dedicated()), harness.Kafka(t))
			c.pg.Exec(outboxSchema)
			if c.setAfter(yamlMap{"after": "mark"}); mode == "polling" {
				c.setPolling(yamlMap{"topic": "outbox.event.{event_type}"})
			}
			test(t, c, started)
		})
	}
}

// The old server stays up, and so do all connections to it.
func TestTheConnectorFollowsItsAddress(t *testing.T) {
	t.Parallel()
	inBothModes(t, func(t *testing.T, c *scenario, started string) {
		standby := c.pg.Standby(nil)
		name := harness.StartProxy(t, c.pg.Server.Addr())
		c.set(yamlMap{"source": yamlMap{"dsn": c.pg.ProxyDSN(name.Addr())}})
		if started == logmsg.Streaming { // the slot is not on the new server
			c.set(yamlMap{"source": yamlMap{"on-lost-slot": "recover", "messages": []string{}}})
		}
		c.launch().WaitLog(longTimeout, exactMessage(started))
		c.pg.Exec(c.insertEvent("a", 1))
		c.pg.WaitValue("1", "SELECT count(*) FROM outbox WHERE published_at IS NOT NULL")

		promote(c.pg, standby)
		name.SetTarget(standby.Server.Addr())
		standby.Exec(c.insertEvent("a", 2))
		standby.WaitValue("2", "SELECT count(*) FROM outbox WHERE published_at IS NOT NULL")
		if n := len(c.kafka.WaitCommitted(t, c.eventTopic(), 2)); n != 2 {
			t.Errorf("%d events are sent, want 2", n)
		}
	})
}

func TestASmartShutdownDoesNotWaitForTheConnector(t *testing.T) {
	t.Parallel()
	inBothModes(t, func(t *testing.T, c *scenario, started string) {
		c.launch().WaitLog(longTimeout, exactMessage(started))
		c.pg.Exec(c.insertEvent("a", 1))
		c.pg.WaitValue("1", "SELECT count(*) FROM outbox WHERE published_at IS NOT NULL")

		c.pg.Disconnect()
		if err := c.pg.Server.Stop(pgserver.StopMode(syscall.SIGTERM)); err != nil {
			t.Fatal(err)
		}
		if err := c.pg.Server.Restart(t.Context(), nil); err != nil {
			t.Fatal(err)
		}
		c.pg.Exec(c.insertEvent("a", 2))
		if n := len(c.kafka.WaitCommitted(t, c.eventTopic(), 2)); n != 2 {
			t.Errorf("%d events are sent, want 2", n)
		}
	})
}
