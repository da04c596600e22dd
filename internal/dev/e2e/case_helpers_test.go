package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/killpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/pollhold"
	"github.com/walrelay/walrelay/internal/dev/cdctest"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/kafka"
)

// barrierPrefix is the prefix of the logical messages that waitDelivered writes.
const barrierPrefix = "case-fence"

// yamlMap is a part of a configuration.
type yamlMap = map[string]any

// scenario is a database, a Kafka cluster, a connector's configuration and the instance that runs with it.
type scenario struct {
	t        *testing.T
	pg       *harness.PG
	kafka    *harness.Cluster
	name     string // of the connector, and the prefix of its topics
	config   yamlMap
	proc     *harness.Proc // the last one that was started
	first    map[string]map[int32]int64
	barriers int
	waiter   *kgo.Client // reads the barrier messages
	pollHold pollhold.File
}

// newScenario creates a scenario with a new database.
func newScenario(t *testing.T, options ...harness.PGOption) *scenario {
	t.Helper()
	return newScenarioOn(t, harness.Postgres(t, options...), harness.Kafka(t))
}

// newScenarioOn creates a scenario on an existing database and cluster.
func newScenarioOn(t *testing.T, pg *harness.PG, cluster *harness.Cluster) *scenario {
	t.Helper()
	c := &scenario{t: t, pg: pg, kafka: cluster, name: cluster.Unique()}
	c.pollHold = pollhold.File(filepath.Join(t.TempDir(), "poll-hold"))
	c.config = yamlMap{
		"name":     c.name,
		"source":   yamlMap{"dsn": pg.DSN(), "messages": []string{barrierPrefix}},
		"snapshot": yamlMap{"mode": "never"},
		"kafka":    yamlMap{"brokers": cluster.Brokers()},
		"admin":    yamlMap{"listen": ""},
	}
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

// start runs an instance and waits until it streams.
func (c *scenario) start() *harness.Proc {
	c.t.Helper()
	c.launch()
	c.waitStreaming()
	return c.proc
}

func (c *scenario) waitStreaming() {
	c.t.Helper()
	// A busy broker may write the transaction marker of a killed instance late, up to the transaction timeout of a
	// minute.
	c.proc.WaitLog(3*harness.DefaultTimeout, harness.Field("message", "streaming"))
}

// launch starts an instance. env are variables in the form NAME=value.
func (c *scenario) launch(env ...string) *harness.Proc {
	c.t.Helper()
	args := append(slices.Clone(env), pollhold.Env+"="+string(c.pollHold), harness.Binary(c.t), "run", "-c", c.configFile())
	c.proc = harness.StartProgram(c.t, "env", nil, args...)
	return c.proc
}

// holdPolls waits for the running catalog poll. Instances of launch and start then poll only at the start of a session,
// until the result is called.
func (c *scenario) holdPolls() (release func()) {
	c.t.Helper()
	release, err := c.pollHold.Hold()
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(release)
	return release
}

// configFile writes the configuration and returns its path.
func (c *scenario) configFile() string {
	c.t.Helper()
	text, err := yaml.Marshal(c.config)
	if err != nil {
		c.t.Fatal(err)
	}
	file := filepath.Join(c.t.TempDir(), "walrelay.yaml")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		c.t.Fatal(err)
	}
	return file
}

// catchUp runs an instance until it has delivered everything, the snapshot included.
func (c *scenario) catchUp() {
	c.t.Helper()
	c.proc = harness.StartProgram(c.t, harness.Binary(c.t), nil, "run", "-c", c.configFile(), "--until-caught-up")
	if code := c.proc.Wait(3 * harness.DefaultTimeout); code != 0 {
		c.t.Fatalf("the instance ended with exit code %d", code)
	}
}

// startWithKillAt starts an instance that kills itself after the first record of its nth non-empty Kafka transaction.
// Exactly n-1 of these transactions are committed.
func (c *scenario) startWithKillAt(n int) {
	c.t.Helper()
	c.launch(killpoint.Env + "=" + killpoint.Spec(killpoint.FirstProduced, n))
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
	c.proc.Term()
	if code := c.proc.Wait(harness.DefaultTimeout); code != 0 {
		c.t.Fatalf("the instance ended with exit code %d", code)
	}
}

// session opens another connection to the database; it ends with the test.
func (c *scenario) session() *pgx.Conn {
	c.t.Helper()
	return openSession(c.t, c.pg.DSN())
}

func openSession(t *testing.T, dsn string) *pgx.Conn {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), dsn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = conn.Close(ctx) // the server may be gone
	})
	return conn
}

// exec runs statements in a session.
func (c *scenario) exec(conn *pgx.Conn, sql string) {
	c.t.Helper()
	execSQL(c.t, conn, sql)
}

func execSQL(t *testing.T, conn *pgx.Conn, sql string) {
	t.Helper()
	if _, err := conn.PgConn().Exec(t.Context(), sql).ReadAll(); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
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

func (c *scenario) lsn(sql string, args ...any) checkpoint.LSN {
	c.t.Helper()
	lsn, err := checkpoint.ParseLSN(c.pg.Value(sql, args...))
	if err != nil {
		c.t.Fatal(err)
	}
	return lsn
}

// confirmed is the slot's confirmed LSN.
func (c *scenario) confirmed() checkpoint.LSN {
	c.t.Helper()
	return c.lsn("SELECT confirmed_flush_lsn FROM pg_replication_slots WHERE slot_name = $1", "walrelay_"+c.name)
}

// waitConfirmed waits until the slot is confirmed up to lsn.
func (c *scenario) waitConfirmed(lsn checkpoint.LSN) {
	c.t.Helper()
	harness.WaitFor(c.t, fmt.Sprintf("the slot to be confirmed up to %s", lsn), harness.DefaultTimeout, func() (bool, error) {
		return c.confirmed() >= lsn, nil
	})
}

// checkpoint returns the latest committed checkpoint. No instance may be running.
func (c *scenario) checkpoint() checkpoint.Checkpoint {
	c.t.Helper()
	cp, found, err := c.store().Load(c.t.Context())
	if err != nil || !found {
		c.t.Fatalf("load the checkpoint: found %t, %v", found, err)
	}
	return cp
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

func (c *scenario) store() *kafka.Store {
	c.t.Helper()
	return kafka.NewStore(c.kafka.Client(c.t), kafka.StoreOptions{Topic: "_walrelay." + c.name})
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

// adminURL returns the URL of the admin server. It requires admin.listen "127.0.0.1:0".
func (c *scenario) adminURL() string {
	c.t.Helper()
	return "http://" + c.proc.WaitLog(harness.DefaultTimeout, harness.Field("message", logmsg.AdminListening)).Field("address")
}

func (c *scenario) get(url string) (int, string) {
	c.t.Helper()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: harness.DefaultTimeout}
	response, err := client.Get(url)
	if err != nil {
		c.t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	return response.StatusCode, string(body)
}

// metric sums the samples of a metric whose labels contain all the given strings. It returns 0 if there are none.
func (c *scenario) metric(name string, labels ...string) float64 {
	c.t.Helper()
	_, page := c.get(c.adminURL() + "/metrics")
	sum := 0.0
samples:
	for line := range strings.Lines(page) {
		line = strings.TrimSpace(line)
		at := strings.LastIndexByte(line, ' ') // labels may hold blanks
		series, value := line[:max(at, 0)], line[at+1:]
		if series != name && !strings.HasPrefix(series, name+"{") {
			continue
		}
		for _, label := range labels {
			if !strings.Contains(series, label) {
				continue samples
			}
		}
		v, err := strconv.ParseFloat(value, 64)
		if err != nil {
			c.t.Fatalf("metric %s: %v", line, err)
		}
		sum += v
	}
	return sum
}
