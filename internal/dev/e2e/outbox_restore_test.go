package e2e

import (
	"slices"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// The restored server assigns xids again, so they do not tell which unmarked rows were sent.
//
//test:extended
func TestARestoreToWhenAnOutboxWasUnpublishedIsReported(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Dedicated())
	c.set(markedEvents())
	c.pg.Exec(gapOutbox)
	c.start()
	c.stop()
	c.catchUp()
	c.pg.Exec("ALTER PUBLICATION walrelay_" + c.name + "_insert DROP TABLE ev;" + gapEvent("a"))
	c.whileServerIsDown(copyData)
	c.catchUp()
	c.pg.Exec(gapEvent("b"))
	c.catchUp()
	c.whileServerIsDown(restoreData)
	c.pg.Exec(gapEvent("c"))
	c.runRemedy(c.startRefused("checkpoint set"), 0)

	c.start()
	c.proc.WaitLog(harness.DefaultTimeout, harness.Message(logmsg.OutboxEventsMissed))
	c.waitDelivered()
	c.expectOutput("verify --repair --table public.ev", 4, "repaired 1 of 1 rows", "1 of their events, which never happened")
	want := []string{"a", "b", "c"}
	got := replayKeys(c.kafka.WaitCommitted(t, c.name+".events", len(want)))
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("events %v, want %v", got, want)
	}
	harness.WaitFor(t, "the mark of c", harness.DefaultTimeout, func() (bool, error) {
		return c.pg.Value("SELECT count(published_at) FROM ev WHERE aggregate_id = 'c'") == "1", nil
	})
}

//test:extended
func TestAPlainRewindLeavesTheRecoveryOfAnOutboxOn(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.set(markedEvents())
	c.pg.Exec(gapOutbox)
	c.start()
	c.stop()
	back := c.walEnd()
	c.pg.Exec("SELECT pg_logical_emit_message(true, 'filler', 'x')")
	c.catchUp()
	c.pg.Exec("ALTER PUBLICATION walrelay_" + c.name + "_insert DROP TABLE ev;" + gapEvent("a"))
	if r := c.mustSet("--lsn", back.String()); r.Direction != "backwards" {
		t.Fatalf("%+v; want a rewind", r)
	}
	c.catchUp()
	if got := c.pg.Value("SELECT count(published_at) FROM ev"); got != "1" {
		t.Errorf("%s events are delivered and marked, want 1", got)
	}
}

func markedEvents() yamlMap {
	return yamlMap{
		"snapshot": yamlMap{"mode": "initial"},
		"outbox":   []yamlMap{{"table": "public.ev", "topic": "{prefix}.events", "after": "mark"}},
	}
}
