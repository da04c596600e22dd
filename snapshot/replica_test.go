package snapshot

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

func TestAReplicaIsReadOnlyWhileItFollowsThePrimary(t *testing.T) {
	for _, major := range []int{14, 18} {
		t.Run(fmt.Sprint(major), func(t *testing.T) {
			pg := harness.Postgres(t, harness.Major(major), harness.Dedicated(), harness.Setting("lc_monetary", "C"))
			pg.Exec("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
			pg.Exec("CREATE PUBLICATION " + testPublication + " FOR ALL TABLES")
			pg.Exec(`CREATE SCHEMA "App"; CREATE TABLE "App".x ()`)
			replica := pg.Standby(map[string]string{
				"max_standby_streaming_delay": "0", "lc_monetary": "POSIX", "search_path": `"App",public`,
			})
			failures := make(chan error, 1000)
			o := replicaOptions(pg, replica)
			o.OnWait = func(err error) { failures <- err }
			s := &stand{t: t, PG: pg, readers: NewReaders(t.Context(), o)}
			defer s.readers.Close()

			// The query sleeps until a conflict cancels it. Its second attempt finds only a row that needs no sleep.
			s.readers.Do(&Order{Kind: OrderRange, Table: s.mustTable("public.t"), Key: []string{"id"}, Rows: 10,
				Where: "CASE WHEN id = 1 THEN pg_sleep(600) IS NULL ELSE true END"})
			replica.WaitValue("1", "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
			inside, err := checkpoint.ParseLSN(pg.Value("TRUNCATE t; INSERT INTO t VALUES (2); SELECT pg_current_wal_insert_lsn()"))
			if err != nil {
				t.Fatal(err)
			}
			c := s.next()
			if c.Err != nil || !slices.Equal(text(c), []string{"(2)"}) || c.LSN <= inside || c.own.IsZero() {
				t.Errorf("rows %v up to %s, %v; want the row that was committed after %s", text(c), c.LSN, c.Err, inside)
			}
			if len(failures) == 0 || !replication.IsServer(<-failures) {
				t.Error("no query was cancelled")
			}

			// The text of money depends on lc_monetary, down to the decimal point, and that of a name on search_path.
			for _, asOnPrimary := range []string{"current_setting('lc_monetary') = 'C'", `'"App".x'::regclass::text <> 'x'`} {
				c = s.mustDo(&Order{Kind: OrderRange, Table: s.mustTable("public.t"), Key: []string{"id"}, Rows: 10,
					Where: asOnPrimary})
				if c.Rows.Len() != 1 {
					t.Errorf("rows are read without %s", asOnPrimary)
				}
			}

			awaitsDDL(t, s, replica)

			other := o
			other.Source.Name = "other"
			if _, ok := errors.AsType[*checkpoint.Refusal](VerifyReplica(t.Context(), other)); !ok {
				t.Error("another database is not refused")
			}
			replica.Exec("SELECT pg_promote()")
			if err := VerifyReplica(t.Context(), o); !errors.Is(err, errPromoted) {
				t.Errorf("promoted: %v", err)
			}
			// It becomes a replica again, on its own timeline, and below the primary's LSN.
			pg.Exec("INSERT INTO t SELECT generate_series(10, 20000)")
			if err := errors.Join(replica.Server.Stop(pgserver.Fast),
				os.WriteFile(filepath.Join(replica.Server.DataDir(), "standby.signal"), nil, 0o644),
				replica.Server.Restart(t.Context(), nil)); err != nil {
				t.Fatal(err)
			}
			if err := VerifyReplica(t.Context(), o); !errors.Is(err, errDiverged) {
				t.Errorf("on another timeline: %v", err)
			}
		})
	}
}

// A walsender outlives the startup process in a shutdown. A query on it then takes running transactions for aborted,
// and writes that into the replica's pages.
func TestNoTableIsReadOnAReplicaThatShutsDown(t *testing.T) {
	pg := harness.Postgres(t, harness.Dedicated())
	pg.Exec("CREATE TABLE t (id int PRIMARY KEY); CREATE PUBLICATION " + testPublication + " FOR ALL TABLES")
	replica := pg.Standby(nil)
	failures := make(chan error, 1000)
	o := replicaOptions(pg, replica)
	o.OnWait = func(err error) { failures <- err }
	s := &stand{t: t, PG: pg, readers: NewReaders(t.Context(), o)}
	defer s.readers.Close()
	read := func() *Order {
		return &Order{Kind: OrderRange, Table: s.mustTable("public.t"), Key: []string{"id"}, floor: committedBefore(1)}
	}
	s.mustDo(read())

	process := func(sql string) int {
		pid, err := strconv.Atoi(replica.Value(sql))
		if err != nil {
			t.Fatal(err)
		}
		return pid
	}
	const pidOf = "SELECT pid FROM pg_stat_activity WHERE backend_type = "
	checkpointer, startup := process(pidOf+"'checkpointer'"), process(pidOf+"'startup'")
	if err := syscall.Kill(checkpointer, syscall.SIGSTOP); err != nil { // as if it had many pages to write
		t.Fatal(err)
	}
	stopped := make(chan error, 1)
	go func() { stopped <- replica.Server.Stop(pgserver.Fast) }()
	harness.WaitFor(t, "the end of recovery", time.Minute, func() (bool, error) {
		return errors.Is(syscall.Kill(startup, 0), syscall.ESRCH), nil
	})
	s.readers.Do(read())
	select {
	case <-s.readers.Chunks():
		t.Error("a chunk is read during the shutdown")
	case <-failures:
	}
	if err := errors.Join(syscall.Kill(checkpointer, syscall.SIGCONT), <-stopped); err != nil {
		t.Fatal(err)
	}
}

// The timeline is asked for on a second connection, which a load balancer may lead to another server.
func TestTheTimelineIsThatOfTheReplicaThatIsRead(t *testing.T) {
	pg := harness.Postgres(t, harness.Dedicated())
	replica, other := pg.Standby(nil), pg.Standby(nil)
	other.Exec("SELECT pg_promote()")
	o, calls := replicaOptions(pg, replica), 0
	balance := func(pick func() *harness.PG) error {
		calls, o.Replica = 0, func(ctx context.Context, opts ...replication.ConnOption) (*pgx.Conn, error) {
			calls++
			return replication.Connect(ctx, pick().DSN(), "test", opts...)
		}
		return VerifyReplica(t.Context(), o)
	}
	if err := balance(func() *harness.PG { return []*harness.PG{other, replica}[calls%2] }); err != nil {
		t.Errorf("in turn: %v", err)
	}
	err := balance(func() *harness.PG { return []*harness.PG{replica, other}[min(calls-1, 1)] })
	if !errors.Is(err, errScattered) {
		t.Errorf("never the same again: %v", err)
	}
}

func replicaOptions(pg, replica *harness.PG) ReaderOptions {
	return ReaderOptions{
		Connect: replication.NewConnector(pg.DSN(), "test"), Replica: replication.NewConnector(replica.DSN(), "test"),
		Source:       replication.Database{SystemID: pg.Value("SELECT system_identifier FROM pg_control_system()"), Name: pg.Name},
		Publications: []string{testPublication},
	}
}

// awaitsDDL checks that no chunk has a column under a name that the primary does not show yet. Hidden columns are
// identified there.
func awaitsDDL(t *testing.T, s *stand, replica *harness.PG) {
	t.Helper()
	table := s.mustTable("public.t")
	s.Exec("ALTER SYSTEM SET synchronous_standby_names = 'down'")
	s.Exec("SELECT pg_reload_conf()")
	s.WaitValue("down", "SHOW synchronous_standby_names")
	s.Exec("CHECKPOINT") // commits wait only once the checkpointer has read the setting
	conn, err := pgconn.Connect(t.Context(), s.DSN())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	ddl := conn.Exec(t.Context(), "ALTER TABLE t ADD added int")
	replica.WaitValue("1", "SELECT count(*) FROM pg_attribute WHERE attname = 'added'")
	s.WaitValue("1", "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")

	s.readers.Do(&Order{Kind: OrderRange, Table: table, Key: []string{"id"}, Rows: 10})
	harness.WaitFor(t, "a chunk, or a wait on the primary", time.Minute, func() (bool, error) {
		return len(s.readers.Chunks()) > 0 || s.Value("SELECT count(*) FROM pg_locks WHERE NOT granted") == "1", nil
	})
	if len(s.readers.Chunks()) > 0 {
		t.Error("a chunk is read before the primary shows its DDL")
	}
	s.Exec("ALTER SYSTEM RESET synchronous_standby_names")
	s.Exec("SELECT pg_reload_conf()")
	if c := s.next(); errors.Join(ddl.Close(), c.Err) != nil || len(c.Shape.Relation.Columns) != 2 {
		t.Errorf("columns %v, %v; want the new one too", c.Shape.Relation, c.Err)
	}
}

// A reader reports a replica that stays behind only while it waits for the floor of its order.
func TestAnOrderWaitsForTheCommitThatADiscardedChunkLacked(t *testing.T) {
	rel := &replication.Relation{OID: 1, Columns: []replication.Column{{Name: "id", Identity: true}}}
	for name, c := range map[string]struct{ maxPassed, changes int }{
		"large transaction": {0, DefaultMaxPassed + 1}, "too many changes": {2, 3},
	} {
		m, now := NewMerger(Options{Readers: 1, Replica: true, MaxPassed: c.maxPassed}, 100), time.Unix(1000, 0)
		m.Add(Table{OID: 1, Key: []string{"id"}}, checkpoint.TableProgress{State: checkpoint.TablePending})
		readPaused := func() {
			chunk := &Chunk{Order: m.Order(now), Shape: Shape{Relation: rel, Key: []int{0}}, Snapshot: committedBefore(100)}
			if err := m.Arrived(chunk, now); err != nil {
				t.Fatal(err)
			}
		}
		readPaused() // catches up
		readPaused() // the plan
		m.Begin(10, 100)
		for range c.changes {
			m.Change(&replication.Change{Op: replication.OpCreate, Relation: rel, Txn: &replication.Transaction{CommitLSN: 150},
				New: replication.Tuple{{Kind: replication.ValueText, Text: []byte("7")}}})
		}
		m.Reached(200)
		readPaused()
		if lsn := m.Order(now.Add(retryAfter)).replayTo(200); lsn <= 150 {
			t.Errorf("%s: the next order waits for %s, which is before the commit", name, lsn)
		}
	}
}

// A partition that is attached before a read has begun is left to that read. But a read on a replica may not see what
// happens after its order to catch up.
func TestAReadOnAReplicaBeginsWhenItCatchesUp(t *testing.T) {
	m := NewMerger(Options{Readers: 1, Replica: true}, 0)
	m.Add(Table{OID: 1, Key: []string{"id"}}, checkpoint.TableProgress{State: checkpoint.TablePending})
	if o := m.Order(time.Unix(1000, 0)); o == nil || o.Kind != OrderSnapshot {
		t.Fatalf("first order %+v, want one to catch up", o)
	}
	if p, _ := m.Known(1); p.Began.IsZero() {
		t.Error("the read has not begun")
	}
}
