package replication

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

// The test's database gets functions of its own for the two positions.
func TestTheInsertPositionCountsOnlyNearTheWritePosition(t *testing.T) {
	onServers(t, func(t *testing.T, s server) {
		const written checkpoint.LSN = 0x5000100
		conn := mustConnect(t, s.dsn)
		define := func(name string, lsn checkpoint.LSN) {
			mustExec(t, conn, fmt.Sprintf("CREATE OR REPLACE FUNCTION pg_catalog.%s() RETURNS pg_lsn LANGUAGE sql "+
				"AS $$ SELECT '%s'::pg_lsn $$", name, lsn))
		}
		mustExec(t, conn, "BEGIN", "ALTER FUNCTION pg_current_wal_lsn RENAME TO real_write",
			"ALTER FUNCTION pg_current_wal_insert_lsn RENAME TO real_insert")
		defer mustExec(t, conn, "ROLLBACK")
		define("pg_current_wal_lsn", written)
		for _, c := range []struct {
			aurora         bool
			inserted, want checkpoint.LSN
		}{
			{false, written + 1<<30, written + 1<<30},
			{false, 1 << 50, written},
			{true, written + 8, written + 8},
			{true, written + 1<<30, written},
			{true, written - 8, written},
		} {
			if c.aurora {
				define("aurora_version", 0)
			}
			define("pg_current_wal_insert_lsn", c.inserted)
			if horizon, _, _, err := HorizonReached(t.Context(), conn, 0); err != nil || horizon != c.want {
				t.Errorf("%+v: horizon %s, %v", c, horizon, err)
			}
			if d, err := ReadDatabase(t.Context(), conn); err != nil || d.WALEnd != c.want {
				t.Errorf("%+v: the WAL ends at %s, %v", c, d.WALEnd, err)
			}
		}
	})
}

func TestHorizonIgnoresOtherDatabases(t *testing.T) {
	onServers(t, func(t *testing.T, s server) {
		_, dsn := s.mustRole(t, mustConnect(t, s.dsn), "REPLICATION")
		conn, own := mustConnect(t, dsn), mustConnect(t, s.dsn)
		elsewhere := strings.Replace(s.dsn, s.db, "postgres", 1)
		other, gid := mustConnect(t, elsewhere), "'other_"+s.db+"'"
		mustExec(t, other, "BEGIN", "SELECT pg_current_xact_id()", "PREPARE TRANSACTION "+gid,
			"BEGIN", "SAVEPOINT s", "CREATE TEMP TABLE t ()")
		defer mustExec(t, other, "ROLLBACK", "ROLLBACK PREPARED "+gid)
		mustExec(t, own, "BEGIN", "SELECT pg_current_xact_id()")
		bound, err := RunningBound(t.Context(), conn)
		if err != nil {
			t.Fatal(err)
		}
		_, reached, waiting, err := HorizonReached(t.Context(), conn, bound)
		if err != nil || reached || len(waiting) != 1 || waiting[0].PID != int32(own.PgConn().PID()) {
			t.Errorf("reached %t, waiting for %v, %v", reached, waiting, err)
		}
		mustExec(t, own, "COMMIT", "REVOKE SELECT ON pg_stat_activity FROM PUBLIC")
		if _, reached, _, err = HorizonReached(t.Context(), conn, bound); reached || err != nil {
			t.Errorf("without pg_stat_activity: reached %t, %v", reached, err)
		}
		mustExec(t, own, "GRANT SELECT ON pg_stat_activity TO PUBLIC")
		waitFor(t, "the horizon", func() bool {
			_, reached, _, err = HorizonReached(t.Context(), conn, bound)
			return err == nil && reached
		})
	})
}
