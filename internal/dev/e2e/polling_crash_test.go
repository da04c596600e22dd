package e2e

import (
	"net/url"
	"testing"

	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// Every session commits asynchronously, and nothing flushes the WAL in the background. The server crashes when Kafka
// has the events, and their rows are not marked yet.
func TestPollingSendsNoEventThatACrashUndoes(t *testing.T) {
	t.Parallel()
	c := newPollingScenario(t, 10, harness.Dedicated(), harness.Setting("synchronous_commit", "off"),
		harness.Setting("bgwriter_lru_maxpages", "0"), harness.Setting("autovacuum", "off"))
	c.pg.Exec(`CREATE ROLE poller LOGIN PASSWORD 'poller'; GRANT SELECT, UPDATE ON outbox TO poller`)
	dsn, err := url.Parse(c.pg.DSN())
	if err != nil {
		t.Fatal(err)
	}
	dsn.User = url.UserPassword("poller", "poller")
	c.config["source"] = yamlMap{"dsn": dsn.String(), "mode": "polling"}
	c.pg.Exec("CHECKPOINT")
	pauseWALWriter(t, c.pg)
	c.pollingFill(1, 2)
	p := c.launch(testhook.KillEnv + "=" + testhook.KillSpec(testhook.Committed, 1))
	if code := p.Wait(longTimeout); code != -1 {
		t.Fatalf("exit code %d: %s", code, p.Stderr())
	}
	c.pg.Exec(`INSERT INTO outbox (aggregate_id, aggregate_seq) VALUES ('lost', 1)`) // proves that commits are lost
	if err := c.pg.Server.Kill(); err != nil {
		t.Fatal(err)
	}
	if err := c.pg.Server.Restart(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	var rows [][]string
	harness.WaitFor(t, "the server to answer", longTimeout, func() (bool, error) {
		rows, err = c.pg.TryQuery("SELECT aggregate_id FROM outbox")
		return err == nil, nil // the connection from before the crash fails first
	})
	if events := len(c.kafka.Committed(t, c.eventTopic())); events != 2 || len(rows) != 2 {
		t.Errorf("Kafka has %d events, and the table has the rows %v; want the two of a1 in both", events, rows)
	}
}
