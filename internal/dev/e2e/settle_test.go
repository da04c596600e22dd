package e2e

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// expectUnsettled checks the message with which a start would fail now.
func (c *testConnector) expectUnsettled(p *harness.Proc, want string) {
	c.t.Helper()
	if err := c.awaitSettled(p, 0); err == nil || !strings.Contains(err.Error(), want) {
		c.t.Fatalf("got %v, want an error with %q", err, want)
	}
}

func TestAStartReturnsASettledConnector(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 3000)")
	b.set("snapshot.chunk-rows", 100)
	b.stream().Kill()
	if got := b.progress("public.t"); got != checkpoint.TableDone {
		t.Errorf("the read is %q in the checkpoint", got)
	}
	if got := b.pg.Value("SELECT count(*) FROM pg_replication_slots WHERE slot_name = $1", b.slot()+"_anchor"); got != "1" {
		t.Errorf("%s anchor slots", got)
	}
}

//test:extended
func TestAConnectorThatIsNotSettledNamesWhatIsMissing(t *testing.T) {
	t.Parallel()
	for missing, held := range map[string]func(sql string) bool{
		"the first read is not done: public.t": rowsOf("t"),
		"_anchor is missing":                   func(sql string) bool { return strings.Contains(sql, "pg_copy_logical_replication_slot") },
	} {
		t.Run(missing, func(t *testing.T) {
			t.Parallel()
			b := newSnapshotFixture(t, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
			b.disableAudit()
			b.gate.on(gateOnce(gateHold, held))
			p := b.streamUnsettled("the test holds a step of the start")
			b.gate.waitHeld(t)
			harness.WaitFor(t, "the table in the checkpoint", harness.DefaultTimeout, func() (bool, error) {
				return b.progress("public.t") != "", nil
			})
			b.expectUnsettled(p, missing)
			b.gate.release()
			b.waitSettled(p)
		})
	}
	t.Run("the checkpoint", func(t *testing.T) {
		t.Parallel()
		b, w := newKafkaGateFixture(t, faultTable)
		w.on(faultKeyEndTxn, func(int) kafkaAction { return faultHold })
		p := b.start()
		harness.WaitFor(t, "the first commit", harness.DefaultTimeout, func() (bool, error) { return w.heldNow() > 0, nil })
		b.expectUnsettled(p, "no checkpoint with a catalog poll is committed")
		w.release()
		b.waitSettled(p)
	})
	t.Run("the poll after a restart", func(t *testing.T) {
		t.Parallel()
		b := newSnapshotFixture(t, faultTable)
		b.stop(b.stream())
		isPolling := func() bool { return errors.Is(b.checkPoll(nil), syscall.EWOULDBLOCK) }
		b.gate.on(gateOnce(gateHold, func(sql string) bool {
			return strings.Contains(sql, "WITH temporary_schema AS") && isPolling()
		}))
		p := b.streamUnsettled("the test holds the first poll")
		b.gate.waitHeld(t)
		b.expectUnsettled(p, "the catalog poll has not finished")
		b.gate.release()
		b.waitSettled(p)
	})
}

// Each of these starts would time out if it waited for a condition that cannot hold.
//
//test:extended
func TestAStartWaitsOnlyForWhatIsPossible(t *testing.T) {
	t.Parallel()
	for name, create := range map[string]func(*testing.T) *scenario{
		"no replay": func(t *testing.T) *scenario {
			return newScenario(t).set(yamlMap{"replay": yamlMap{"retain-time": "0s"}})
		},
		"polling": func(t *testing.T) *scenario { return newPollingScenario(t, 10) },
		"polls are held": func(t *testing.T) *scenario {
			c := newScenario(t)
			c.holdPolls()
			return c
		},
		"no table on an idle server": func(t *testing.T) *scenario { return newScenario(t, harness.Dedicated()) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := create(t)
			if !c.start().Running() {
				t.Fatal("the connector has ended")
			}
			c.stop()
		})
	}
}
