//go:build failover

package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// drillBlocks returns the blocks of a drill's section, and those after it.
func drillBlocks(t *testing.T, way string) []docBlock {
	return docBlocksFrom(t, "docs/how-to/high-availability.md", map[string]string{
		"standby": "### A plain standby\n", "patroni": "### Patroni\n",
		"cloudnativepg": "### CloudNativePG\n", "rds": "### RDS Multi-AZ\n",
	}[way])
}

// Each drill has a section in docs/how-to/high-availability.md, and takes its settings from there.
func TestFailoverDrill(t *testing.T) {
	t.Parallel()
	for way, script := range map[string]func(*failover){
		"standby": (*failover).plainStandby, "patroni": (*failover).patroni,
		"cloudnativepg": (*failover).cloudNativePG, "rds": (*failover).multiAZ,
	} {
		t.Run(way, func(t *testing.T) {
			db1 := harness.Postgres(t, harness.Dedicated(), harness.Setting("full_page_writes", "on")) // for pg_rewind
			db1.Exec(`CREATE TABLE t (id serial PRIMARY KEY);
				CREATE TABLE outbox (id int PRIMARY KEY, aggregate_id text, payload jsonb, published_at timestamptz)`)
			f := &failover{fixture: newFixtureOn(t, db1, harness.Kafka(t)), db1: db1, db2: db1.Standby(nil)}
			f.streamOnly(repairAddsRecords)
			f.page = drillBlocks(t, way)
			defer func() {
				if t.Failed() {
					t.Logf("db1:\n%s\ndb2:\n%s", f.db1.Server.Log(), f.db2.Server.Log())
				}
			}()
			script(f)
			f.prove()
		})
	}
}

func (f *failover) plainStandby() {
	f.sql(f.db1, f.page[1].text)
	f.sql(f.db2, f.page[2].text)
	f.begin(f.bothHosts())
	f.waitSynced(f.db2)
	f.step("SIGKILL for the primary")
	f.must(f.db1.Server.Kill())
	f.sql(f.db2, f.page[4].text)
	f.resumesOn(f.db2)
}

// cloudNativePG does what the operator does. A proxy is the Service shop-rw.
func (f *failover) cloudNativePG() {
	var cluster struct {
		Spec struct {
			PostgreSQL struct{ Parameters map[string]string }
		}
	}
	f.must(yaml.Unmarshal([]byte(f.page[0].text), &cluster))
	for i, pg := range []*harness.PG{f.db1, f.db2} {
		settings, other := cluster.Spec.PostgreSQL.Parameters, fmt.Sprint("_cnpg_shop_", 2-i)
		settings["primary_slot_name"], settings["synchronized_standby_slots"] = fmt.Sprint("_cnpg_shop_", 1+i), other
		pg.Exec("SELECT pg_create_physical_replication_slot($1, true)", other)
		for name, value := range settings {
			f.sql(pg, fmt.Sprintf("ALTER SYSTEM SET %s = '%s'; SELECT pg_reload_conf()", name, value))
		}
	}
	service := harness.StartProxy(f.t, f.db1.Server.Addr())
	f.begin(f.db1.ProxyDSN(service.Addr()))
	f.waitSynced(f.db2)
	f.step("fast shutdown of the primary")
	f.must(f.db1.Server.Stop(pgserver.Fast))
	f.db2.Exec("SELECT pg_promote()")
	service.SetTarget(f.db2.Server.Addr())
	f.step("promoted; the old primary returns as a standby")
	f.must(os.WriteFile(filepath.Join(dataDirOf(f.db1), "standby.signal"), nil, 0o644))
	f.must(f.db1.Server.Restart(f.t.Context(), map[string]string{"primary_conninfo": f.db2.DSN()}))
	f.resumesOn(f.db2)
	f.dropStaleSlots(f.db1)
	f.waitSynced(f.db1)
}

// multiAZ recovers a copy of the primary's disk on the second server. A proxy is the endpoint's DNS name.
func (f *failover) multiAZ() {
	f.must(f.db2.Server.Kill())
	f.must(os.RemoveAll(dataDirOf(f.db2)))
	endpoint := harness.StartProxy(f.t, f.db1.Server.Addr())
	f.begin(f.db1.ProxyDSN(endpoint.Addr()))
	f.step("the primary's host vanishes; its connections stay open and silent")
	endpoint.Forget(harness.Both)
	f.must(f.db1.Server.Kill())
	f.command("cp", "-a", dataDirOf(f.db1), dataDirOf(f.db2))
	f.must(f.db2.Server.Restart(f.t.Context(), nil))
	endpoint.SetTarget(f.db2.Server.Addr())
	f.resumesOn(f.db2)
}

// failover is two servers, two instances of one connector, and an application that keeps writing. The fixture's pg is
// the current primary.
type failover struct {
	*fixture
	db1, db2    *harness.PG
	page        []docBlock
	instances   []*harness.Proc
	began       time.Time
	commits     atomic.Int64 // acknowledged to the application
	stopWriters func()
}

func dataDirOf(pg *harness.PG) string { return filepath.Join(pg.Server.Dir(), "data") }

func (f *failover) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *failover) command(program string, args ...string) {
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		f.t.Fatalf("%s: %v: %s", program, err, out)
	}
}

// sql runs each statement in its own transaction, as psql does.
func (f *failover) sql(pg *harness.PG, script string) {
	for statement := range strings.SplitSeq(script, ";") {
		pg.Exec(statement)
	}
}

// until waits for a query to return true. The server may be down in the meantime. A standby can take over a
// minute to synchronize a new slot.
func (f *failover) until(pg *harness.PG, sql string) {
	f.t.Helper()
	harness.WaitFor(f.t, sql, 3*time.Minute, func() (bool, error) {
		rows, err := pg.TryQuery(sql)
		return err == nil && len(rows) == 1 && rows[0][0] == "t", nil
	})
}

func (f *failover) step(text string) { f.t.Logf("%5.1f s  %s", time.Since(f.began).Seconds(), text) }

func (f *failover) bothHosts() string {
	return f.db1.ProxyDSN(f.db1.Server.Addr()+","+f.db2.Server.Addr()) + "&target_session_attrs=read-write"
}

// begin starts both instances and the application.
func (f *failover) begin(dsn string) {
	f.began = time.Now()
	f.set("source.dsn", dsn)
	f.set("source.slot", "walrelay_shop")
	f.set("outbox", []yamlMap{{"table": "public.outbox", "topic": f.topic("outbox"), "after": "mark"}})
	f.instances = []*harness.Proc{f.stream(), f.start()}
	f.waitPhase(f.instances[1], "standby")
	ctx, cancel := context.WithCancel(f.t.Context())
	var writers sync.WaitGroup
	for range 4 {
		writers.Go(func() { f.keepWriting(ctx, dsn) })
	}
	f.stopWriters = func() { cancel(); writers.Wait() }
	f.t.Cleanup(f.stopWriters)
	f.resumesOn(f.db1)
}

// keepWriting commits a row and its event 50 times a second. Errors are expected: the tables show what was committed.
func (f *failover) keepWriting(ctx context.Context, dsn string) {
	var conn *pgx.Conn
	for tick := time.Tick(20 * time.Millisecond); ctx.Err() == nil; <-tick {
		attempt, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		if conn == nil || conn.IsClosed() {
			conn, _ = pgx.Connect(attempt, dsn)
		} else if _, err := conn.Exec(attempt, `WITH new AS (INSERT INTO t DEFAULT VALUES RETURNING id)
			INSERT INTO outbox SELECT id, id, to_jsonb(id) FROM new`); err == nil {
			f.commits.Add(1)
		}
		cancel()
	}
}

func (f *failover) waitSynced(standby *harness.PG) {
	f.until(standby, drillBlocks(f.t, "standby")[3].text)
	f.step("the standby has the slot")
}

func (f *failover) dropStaleSlots(former *harness.PG) {
	f.until(former, "SELECT pg_is_in_recovery()")
	f.step(fmt.Sprint("stale slots dropped: ", former.Query(drillBlocks(f.t, "standby")[5].text)))
}

// resumesOn waits until new commits of this primary reach Kafka, and then for 500 more.
func (f *failover) resumesOn(primary *harness.PG) {
	f.pg = primary
	f.until(primary, "SELECT NOT pg_is_in_recovery()")
	f.step(primary.Server.Addr() + " accepts writes")
	delivered := "FROM outbox WHERE published_at IS NOT NULL AND id > " + primary.Value("SELECT last_value FROM t_id_seq")
	f.until(primary, "SELECT count(*) > 0 "+delivered)
	f.step("new commits are in Kafka")
	f.until(primary, "SELECT count(*) > 500 "+delivered)
}

// prove makes the other instance take over too, and compares both topics with the primary.
func (f *failover) prove() {
	// The leader is not ready while its walsender waits for a returning standby, so the phase must tell them apart.
	harness.WaitFor(f.t, "an instance that stands by", harness.DefaultTimeout, func() (bool, error) {
		slices.Reverse(f.instances)
		return f.instances[1].Admin().Metrics()[`walrelay_state{phase="standby"}`] == 1, nil
	})
	f.step("SIGKILL for the instance that streams")
	f.instances[0].Kill()
	f.resumesOn(f.pg)
	f.stopWriters()
	f.until(f.pg, "SELECT bool_and(published_at IS NOT NULL) FROM outbox")
	f.stop(f.instances[1])
	number := func(text string) int {
		n, err := strconv.Atoi(text)
		f.must(err)
		return n
	}
	var rows, events []int
	for _, row := range f.pg.Query("SELECT id FROM t ORDER BY id") {
		rows = append(rows, number(row[0]))
	}
	changes := f.wantIDs("t", rows)
	for _, record := range f.kafka.WaitCommitted(f.t, f.topic("outbox"), len(rows)) {
		events = append(events, number(string(record.Value)))
	}
	if slices.Sort(events); !slices.Equal(events, rows) {
		f.t.Errorf("events: %s, want %s", summarizeIDs(events), summarizeIDs(rows))
	}
	f.step(fmt.Sprintf("%d commits acknowledged, %d on the primary; %d changes and %d events in Kafka",
		f.commits.Load(), len(rows), len(changes), len(events)))
	for i, p := range f.instances {
		for _, line := range p.Lines() {
			f.t.Log("instance", i+1, line.Field("time"), line.Level(), line.Message(), line.Field("error"))
		}
	}
}
