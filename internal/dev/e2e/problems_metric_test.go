package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestAWithheldColumnIsInTheMetricUntilTheFileDecides(t *testing.T) {
	t.Parallel()
	b := newFixture(t, "CREATE TABLE users (id int PRIMARY KEY)")
	b.set("snapshot.mode", "initial") // the default, which lets walrelay repair the topic after the decision
	p := b.stream()
	b.pg.Exec("INSERT INTO users VALUES (1)")
	b.kafka.WaitCommitted(t, b.topic("users"), 1)
	waitOnlyWarnings(b, p, problem.Undecided, 0)

	b.pg.Exec("ALTER TABLE users ADD password text")
	waitOnlyWarnings(b, p, problem.Undecided, 1)

	b.set("source.columns", yamlMap{"public.users": yamlMap{"exclude": []string{"password"}}})
	from := len(p.Lines())
	rewriteAndReload(b, p)
	p.WaitLogAfter(from, longTimeout, exactMessage(logmsg.Streaming)) // until then, it may not have seen the column
	waitOnlyWarnings(b, p, problem.Undecided, 0)

	b.set("topics.prefix", "other") // needs a restart
	rewriteAndReload(b, p)
	waitOnlyWarnings(b, p, problem.Reload, 1)
	b.stop(p)
}

func TestAPollersProblemsAreInTheMetric(t *testing.T) {
	t.Parallel()
	b := newFixture(t, `CREATE TABLE outbox (id bigint PRIMARY KEY, aggregate_type text, aggregate_id text,
		event_type text, payload jsonb, created_at timestamptz, published_at timestamptz)`)
	b.set("source.mode", "polling")
	b.set("outbox", []yamlMap{{"table": "public.outbox", "after": "mark"}})
	p := b.start()
	b.waitPhase(p, "polling")
	waitOnlyWarnings(b, p, problem.Reload, 0)

	b.set("name", "other") // needs a restart
	rewriteAndReload(b, p)
	waitOnlyWarnings(b, p, problem.Reload, 1)

	b.set("name", b.name)
	rewriteAndReload(b, p)
	waitOnlyWarnings(b, p, problem.Reload, 0)
	b.stop(p)
}

// waitOnlyWarnings waits until the metric and the status both have n warnings with the code, and nothing else.
func waitOnlyWarnings(b *fixture, p *harness.Proc, code problem.Code, n int) {
	b.t.Helper()
	series := fmt.Sprintf(`walrelay_problems{code=%q,severity="warning"}`, code)
	harness.WaitFor(b.t, fmt.Sprint("only ", series, " ", n), harness.DefaultTimeout, func() (bool, error) {
		metrics := p.Admin().Metrics()
		got, exists := metrics[series]
		if !exists {
			b.t.Fatalf("there is no series %s", series)
		}
		var status problem.Report
		_, body := p.Admin().Get("/status")
		err := json.Unmarshal([]byte(body), &status)
		return got == float64(n) && sumMetric(metrics, "walrelay_problems", "") == got && len(status.Details) == n, err
	})
}

// rewriteAndReload writes the fixture's configuration to the file of p, and waits until p has reloaded it.
func rewriteAndReload(b *fixture, p *harness.Proc) {
	b.t.Helper()
	text, err := json.Marshal(b.config)
	if err = errors.Join(err, os.WriteFile(p.ConfigFile, text, 0o600)); err != nil {
		b.t.Fatal(err)
	}
	from := len(p.Lines())
	p.Signal(syscall.SIGHUP)
	p.WaitLogAfter(from, longTimeout, exactMessage(logmsg.Reloaded))
}
