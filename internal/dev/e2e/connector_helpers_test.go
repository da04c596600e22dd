package e2e

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/kafka"
)

// yamlMap is a part of a configuration.
type yamlMap = map[string]any

// testConnector is the base of scenario and fixture: a database, a Kafka cluster, and the file of one connector. It
// starts and ends that connector's processes.
type testConnector struct {
	t        *testing.T
	pg       *harness.PG
	kafka    *harness.Cluster
	name     string // of the connector, and the prefix of its topics
	config   yamlMap
	pollHold testhook.PollHold
	polls    *pollWatch
	release  string   // the commit that runs the instances and commands, or "" for this build
	env      []string // of every instance, in the form NAME=value
}

// binaryOf returns the program of a release, or this build for "".
func binaryOf(t *testing.T, release string) string {
	t.Helper()
	if release == "" {
		return harness.Binary(t)
	}
	return harness.ReleaseBinary(t, release)
}

// pollWatch is what a testConnector knows about the users of its pollHold.
type pollWatch struct {
	holds atomic.Int32 // calls of holdPolls that are not released

	mu        sync.Mutex
	instances []*harness.Proc
	watched   *harness.Proc // the last instance that began without the file, so that the file shows its first poll
}

// canSee reports whether the file of holdPolls shows the first poll of an instance.
func (w *pollWatch) canSee(p *harness.Proc) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return p == w.watched && w.holds.Load() == 0
}

// newTestConnector returns a connector with a unique name.
func newTestConnector(t *testing.T, pg *harness.PG, cluster *harness.Cluster) testConnector {
	t.Helper()
	c := testConnector{t: t, pg: pg, kafka: cluster, name: cluster.Unique(), polls: &pollWatch{}}
	c.pollHold = testhook.PollHold(filepath.Join(t.TempDir(), "poll-hold"))
	c.config = yamlMap{
		"name":   c.name,
		"source": yamlMap{"dsn": pg.DSN()},
		"kafka":  yamlMap{"brokers": cluster.Brokers()},
	}
	return c
}

// The reasons for streamOnly.
const (
	repairAddsRecords = "the test is about the stream's records, to which a repair would add its own"
	rowsStayUnsent    = "the test is about existing rows that are not sent"
	readAddsRecords   = "the test writes during the first start, and counts the stream's records"
)

// streamOnly turns all reads of tables off, which no file of init does.
func (c *testConnector) streamOnly(why string) {
	c.t.Helper()
	c.t.Logf("snapshot.mode: never, because %s", why)
	mergeYAML(c.config, yamlMap{"snapshot": yamlMap{"mode": "never"}})
}

func (c *testConnector) slot() string            { return "walrelay_" + c.name }
func (c *testConnector) checkpointTopic() string { return "_walrelay." + c.name }

// configFile writes the configuration and returns its path.
func (c *testConnector) configFile() string {
	c.t.Helper()
	return harness.WriteConfig(c.t, c.config)
}

// useProductionGC lets later instances collect garbage as often as they do for users; see childGC.
func (c *testConnector) useProductionGC() { c.env = append(c.env, "GOGC=") }

// startInstance starts "walrelay run" with further arguments, and waits for nothing. env are variables in the form
// NAME=value.
func (c *testConnector) startInstance(env []string, args ...string) *harness.Proc {
	c.t.Helper()
	file := c.configFile()
	run := []string{testhook.PollHoldEnv + "=" + string(c.pollHold), binaryOf(c.t, c.release), "run", "-c", file}
	c.polls.mu.Lock()
	defer c.polls.mu.Unlock()
	isUnused := c.polls.holds.Load() == 0 && !slices.ContainsFunc(c.polls.instances, (*harness.Proc).Running)
	if isUnused {
		if err := os.RemoveAll(string(c.pollHold)); err != nil {
			c.t.Fatal(err)
		}
	}
	p := harness.StartProgram(c.t, "env", nil, slices.Concat(c.env, env, run, args)...)
	p.ConfigFile = file
	c.polls.instances = append(c.polls.instances, p)
	if isUnused {
		c.polls.watched = p
	}
	return p
}

// stop ends a connector with SIGTERM and expects exit code 0.
func (c *testConnector) stop(p *harness.Proc) {
	c.t.Helper()
	p.Term()
	if code := p.Wait(longTimeout); code != 0 {
		c.t.Fatalf("exit code %d after SIGTERM, want 0", code)
	}
}

// expectRefusal waits for exit code 4 and an error that contains all the texts.
func (c *testConnector) expectRefusal(p *harness.Proc, texts ...string) {
	c.t.Helper()
	c.expectExit(p, 4, texts...)
}

// expectExit waits for the exit code and an error that contains all the texts.
func (c *testConnector) expectExit(p *harness.Proc, want int, texts ...string) {
	c.t.Helper()
	if code := p.Wait(longTimeout); code != want {
		c.t.Fatalf("exit code %d, want %d; it said: %s", code, want, p.Stderr())
	}
	var said []string
	for _, line := range p.Lines() {
		if line.Fields == nil {
			said = append(said, line.Raw)
		}
	}
	message := strings.Join(said, "\n")
	for _, text := range texts {
		if !strings.Contains(message, text) {
			c.t.Errorf("the error does not say %q: %s", text, message)
		}
	}
}

// holdPolls waits for the running catalog poll. Instances then poll only at the start of a session, until the result
// is called.
func (c *testConnector) holdPolls() (release func()) {
	c.t.Helper()
	unlock, err := c.pollHold.Hold()
	if err != nil {
		c.t.Fatal(err)
	}
	c.polls.holds.Add(1)
	release = sync.OnceFunc(func() {
		unlock()
		c.polls.holds.Add(-1)
	})
	c.t.Cleanup(release)
	return release
}

// session opens another connection to the database; it ends with the test.
func (c *testConnector) session() *pgx.Conn {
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
func (c *testConnector) exec(conn *pgx.Conn, sql string) {
	c.t.Helper()
	execSQL(c.t, conn, sql)
}

func execSQL(t *testing.T, conn *pgx.Conn, sql string) {
	t.Helper()
	if _, err := conn.PgConn().Exec(t.Context(), sql).ReadAll(); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
}

func (c *testConnector) lsn(sql string, args ...any) checkpoint.LSN {
	c.t.Helper()
	lsn, err := checkpoint.ParseLSN(c.pg.Value(sql, args...))
	if err != nil {
		c.t.Fatal(err)
	}
	return lsn
}

// confirmed is the slot's confirmed LSN.
func (c *testConnector) confirmed() checkpoint.LSN {
	c.t.Helper()
	return c.lsn("SELECT confirmed_flush_lsn FROM pg_replication_slots WHERE slot_name = $1", c.slot())
}

// checkpoint returns the latest committed checkpoint. No instance may be running.
func (c *testConnector) checkpoint() checkpoint.Checkpoint {
	c.t.Helper()
	client := c.kafka.Client(c.t)
	defer client.Close() // tests poll with this, and the clients would use up the broker's connections
	cp, found, err := kafka.NewStore(client, kafka.StoreOptions{Topic: c.checkpointTopic()}).Load(c.t.Context())
	if err != nil || !found {
		c.t.Fatalf("load the checkpoint: found %t, %v", found, err)
	}
	return cp
}

func (c *testConnector) store() *kafka.Store {
	c.t.Helper()
	return kafka.NewStore(c.kafka.Client(c.t), kafka.StoreOptions{Topic: c.checkpointTopic()})
}
