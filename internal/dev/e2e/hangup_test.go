package e2e

import (
	"encoding/json"
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestAHangupEndsNothing(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	c.proc.Signal(syscall.SIGHUP)
	c.proc.WaitLog(harness.DefaultTimeout, harness.Message(logmsg.Reloaded))
	c.pg.Exec("INSERT INTO t VALUES (1)")
	c.waitDelivered()
	c.kafka.WaitCommitted(t, c.name+".public.t", 1)
	c.stop()
}

func TestAHangupAppliesOnlyWhatIsSafe(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1);
		CREATE TABLE u (id int PRIMARY KEY, secret text); INSERT INTO u VALUES (1, 'hidden')`)
	b.set("source.tables", []string{"public.t"})
	p := b.stream()
	b.wantIDs("t", idRange(1, 1))
	reload := func(key string, value any, want string) harness.Line {
		t.Helper()
		b.set(key, value)
		text, err := json.Marshal(b.config)
		if err = errors.Join(err, os.WriteFile(p.ConfigFile, text, 0o600)); err != nil {
			t.Fatal(err)
		}
		from := len(p.Lines())
		p.Signal(syscall.SIGHUP)
		return p.WaitLogAfter(from, longTimeout, exactMessage(want))
	}
	reload("batch.max-records", "many", logmsg.ReloadRejected)
	b.set("batch.max-records", 7)
	b.set("source.tables", []string{"public.*"})
	reload("source.columns", map[string]any{"public.v": map[string]any{"exclude": []string{"secret"}}},
		logmsg.ReloadRejected)
	b.set("source.columns", map[string]any{"public.u": map[string]any{"exclude": []string{"secret"}}})
	b.pg.Exec("INSERT INTO t SELECT generate_series(2, 50)")
	if line := reload("topics.prefix", "other", logmsg.Reloaded); strings.Contains(line.Raw, "source.tables") {
		t.Errorf("tables were added without their topic prefix: %s", line.Raw)
	}
	p.WaitLog(longTimeout, exactMessage(logmsg.ReloadNeedsRestart), harness.Field("key", "topics.prefix"))
	b.pg.Exec("INSERT INTO t SELECT generate_series(51, 100)")
	b.wantIDs("t", idRange(1, 100))
	reload("topics.prefix", b.name, logmsg.Reloaded)
	b.waitTable(p, "public.u", allRows)
	if r := b.wantIDs("u", idRange(1, 1))[0]; strings.Contains(string(r.Value), "hidden") {
		t.Errorf("the record has the hidden column: %s", r.Value)
	}
	b.stop(p)
	b.wantIDs("t", idRange(1, 100))
}
