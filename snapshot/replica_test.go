package snapshot

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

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
			replica := pg.Standby(map[string]string{"max_standby_streaming_delay": "0", "lc_monetary": "POSIX"})
			failures := make(chan error, 1000)
			o := ReaderOptions{
				Connect: replication.NewConnector(pg.DSN(), "test"), Replica: replication.NewConnector(replica.DSN(), "test"),
				Source:       replication.Database{SystemID: pg.Value("SELECT system_identifier FROM pg_control_system()"), Name: pg.Name},
				Publications: []string{testPublication}, OnWait: func(err error) { failures <- err },
			}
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

			// The text of money depends on this setting, down to the decimal point.
			c = s.mustDo(&Order{Kind: OrderRange, Table: s.mustTable("public.t"), Key: []string{"id"}, Rows: 10,
				Where: "current_setting('lc_monetary') = 'C'"})
			if c.Rows.Len() != 1 {
				t.Error("rows are read with the replica's lc_monetary")
			}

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
