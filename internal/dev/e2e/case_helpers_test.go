package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/cdctest"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// barrierPrefix is the prefix of the logical messages that waitDelivered writes.
const barrierPrefix = "case-fence"

// scenario is a connector with one instance at a time, whose records a test compares.
type scenario struct {
	testConnector
	proc     *harness.Proc // the last one that was started
	first    map[string]map[int32]int64
	barriers int
	waiter   *kgo.Client // reads the barrier messages
}

// newScenario creates a scenario with a new database.
func newScenario(t *testing.T, options ...harness.PGOption) *scenario {
	t.Helper()
	return newScenarioOn(t, harness.Postgres(t, options...), harness.Kafka(t))
}

// newScenarioWithoutNeighbors is for a test on real Kafka that expects no warning. A connector reads the checkpoints of
// all others on its cluster, and warns if one of those reads times out. The shared broker has those of every test.
func newScenarioWithoutNeighbors(t *testing.T) *scenario {
	t.Helper()
	return newScenarioOn(t, harness.Postgres(t), harness.Kafka(t, harness.WithProxy()))
}

// newScenarioOn creates a scenario on an existing database and cluster.
func newScenarioOn(t *testing.T, pg *harness.PG, cluster *harness.Cluster) *scenario {
	t.Helper()
	c := &scenario{testConnector: newTestConnector(t, pg, cluster)}
	c.set(yamlMap{"source": yamlMap{"messages": []string{barrierPrefix}}, "admin": yamlMap{"listen": ""}})
	// On a shared Kafka the topics of outbox events may hold what earlier runs wrote.
	c.first = c.mustEndOffsets(`outbox\.event\..*|ev\..*`)
	return c
}

// set merges overlay into the configuration, recursively.
func (c *scenario) set(overlay yamlMap) *scenario {
	mergeYAML(c.config, overlay)
	return c
}

func mergeYAML(into, overlay yamlMap) {
	for key, value := range overlay {
		inner, isMap := value.(yamlMap)
		old, wasMap := into[key].(yamlMap)
		if isMap && wasMap {
			mergeYAML(old, inner)
			continue
		}
		into[key] = value
	}
}

// start runs an instance and waits until it is settled.
func (c *scenario) start() *harness.Proc {
	c.t.Helper()
	c.launch()
	c.waitStreaming()
	return c.proc
}

// startUnsettled is start for a test of the first moments. It waits only until the instance streams.
func (c *scenario) startUnsettled(why string) *harness.Proc {
	c.t.Helper()
	c.t.Logf("the connector is not settled, because %s", why)
	c.waitBegun(c.launch())
	return c.proc
}

// waitStreaming waits until the last instance streams and is settled.
func (c *scenario) waitStreaming() {
	c.t.Helper()
	c.waitSettled(c.proc)
}

// launch starts an instance and waits for nothing. env are variables in the form NAME=value.
func (c *scenario) launch(env ...string) *harness.Proc {
	c.t.Helper()
	c.proc = c.startInstance(env)
	return c.proc
}

// catchUp runs an instance until it has delivered everything, the snapshot included.
func (c *scenario) catchUp() {
	c.t.Helper()
	c.proc = harness.StartProgram(c.t, binaryOf(c.t, c.release), nil, "run", "-c", c.configFile(), "--until-caught-up")
	if code := c.proc.Wait(3 * harness.DefaultTimeout); code != 0 {
		c.t.Fatalf("the instance ended with exit code %d", code)
	}
}

// startWithKillAt starts an instance that kills itself after the first record of its nth non-empty Kafka transaction.
// Exactly n-1 of these transactions are committed.
func (c *scenario) startWithKillAt(n int) {
	c.t.Helper()
	c.launch(testhook.KillEnv + "=" + testhook.KillSpec(testhook.FirstProduced, n))
	c.waitStreaming()
}

// waitKilled waits for an instance to kill itself.
func (c *scenario) waitKilled() {
	c.t.Helper()
	if code := c.proc.Wait(harness.DefaultTimeout); code != -1 {
		c.t.Fatalf("the instance ended with exit code %d instead of killing itself", code)
	}
}

// waitSlotReleased waits until the server has noticed that the instance is gone.
func (c *scenario) waitSlotReleased() {
	c.t.Helper()
	c.pg.WaitValue("0", "SELECT count(*) FROM pg_replication_slots WHERE slot_name = $1 AND active", "walrelay_"+c.name)
}

// stop ends the instance with SIGTERM.
func (c *scenario) stop() {
	c.t.Helper()
	c.testConnector.stop(c.proc)
}

// setDatabase sets a parameter for the database's new sessions, the walsender's too.
func (c *scenario) setDatabase(name, value string) {
	c.t.Helper()
	c.pg.Exec(fmt.Sprintf("ALTER DATABASE %s SET %s = '%s'", c.pg.Name, name, value))
}

// walEnd is the current end of the WAL.
func (c *scenario) walEnd() checkpoint.LSN {
	c.t.Helper()
	return c.lsn("SELECT pg_current_wal_insert_lsn()")
}

// waitConfirmed waits until the slot is confirmed up to lsn.
func (c *scenario) waitConfirmed(lsn checkpoint.LSN) {
	c.t.Helper()
	harness.WaitFor(c.t, fmt.Sprintf("the slot to be confirmed up to %s", lsn), harness.DefaultTimeout, func() (bool, error) {
		return c.confirmed() >= lsn, nil
	})
}

// waitCheckpoint waits until a committed checkpoint is at or past lsn, and returns it.
func (c *scenario) waitCheckpoint(lsn checkpoint.LSN) (cp checkpoint.Checkpoint) {
	c.t.Helper()
	store := c.store()
	harness.WaitFor(c.t, fmt.Sprintf("a checkpoint at %s", lsn), harness.DefaultTimeout, func() (found bool, err error) {
		cp, found, err = store.Peek(c.t.Context())
		return found && cp.Position.LSN >= lsn, err
	})
	return cp
}

// waitDelivered writes a logical message and waits for its record. By invariant 4, all earlier commits are then
// delivered too.
func (c *scenario) waitDelivered() {
	c.t.Helper()
	c.barriers++
	token := fmt.Sprintf("%s-%d", c.name, c.barriers)
	c.pg.Exec("SELECT pg_logical_emit_message(true, $1, $2)", barrierPrefix, token)
	c.waitBarrier(token)
}

func (c *scenario) waitBarrier(token string) {
	c.t.Helper()
	if c.waiter == nil {
		c.waiter = c.kafka.Client(c.t, kgo.ConsumeTopics(c.name+".message"), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchMaxWait(100*time.Millisecond),
			kgo.MetadataMinAge(50*time.Millisecond), kgo.MetadataMaxAge(100*time.Millisecond))
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*harness.DefaultTimeout)
	defer cancel()
	for {
		fetches := c.waiter.PollFetches(ctx)
		if ctx.Err() != nil {
			c.t.Fatalf("the message %s was not delivered", token)
		}
		for record := range fetches.RecordsAll() {
			if env, err := cdctest.ParseEnvelope(record.Value); err == nil && env.Message != nil && string(env.Message.Content) == token {
				return
			}
		}
	}
}

// expectNoWarnings checks that the log has no warning and no error.
func (c *scenario) expectNoWarnings() {
	c.t.Helper()
	// Slot creation may have to wait for a transaction of another database.
	waits := harness.Message(logmsg.SlotCreationWaits)
	for _, line := range c.proc.Lines() {
		if level := line.Level(); level != "info" && level != "debug" && !waits(line) {
			c.t.Errorf("the log says: %s", line.Raw)
		}
	}
}

// metric sums the samples of a metric whose labels contain all the given strings. It returns 0 if there are none.
func (c *scenario) metric(name string, labels ...string) (sum float64) {
	c.t.Helper()
	for series, value := range c.proc.Admin().Metrics() {
		family, _, _ := strings.Cut(series, "{")
		isMissing := func(label string) bool { return !strings.Contains(series, label) }
		if family == name && !slices.ContainsFunc(labels, isMissing) {
			sum += value
		}
	}
	return sum
}
