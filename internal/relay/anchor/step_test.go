package anchor

import (
	"os"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func TestAStepFreesTheWALThatItHasRead(t *testing.T) {
	harness.EachMajor(t, func(t *testing.T, major int) {
		pg := harness.Postgres(t, harness.Major(major), harness.Dedicated())
		pg.Exec(`CREATE TABLE t (id int)`)
		pg.Exec(`SELECT pg_create_logical_replication_slot('s_anchor', 'pgoutput')`)
		k := New(Options{Slot: "s", DSN: pg.DSN(), AppName: "test"})
		var err error
		if k.conn, err = replication.Connect(t.Context(), pg.DSN(), "test"); err != nil {
			t.Fatal(err)
		}
		defer k.disconnect(t.Context())
		write := func() checkpoint.LSN {
			pg.Exec(`INSERT INTO t VALUES (1)`)
			pg.Exec(`CHECKPOINT`) // decoding can restart here
			wal, err := replication.ReadWALRetention(t.Context(), k.conn)
			if err != nil {
				t.Fatal(err)
			}
			return wal.WALEnd
		}
		for _, walsender := range []bool{true, false} {
			if !walsender {
				k.o.DSN = "postgres://%"
			}
			write()
			before, to := write(), write()
			if err := k.step(t.Context(), point{lsn: to}); err != nil {
				t.Fatal(err)
			}
			slot, _, err := replication.ReadSlot(t.Context(), k.conn, k.name)
			if freed := slot.RestartLSN >= before; err != nil || slot.ConfirmedFlush != to || freed != walsender {
				t.Errorf("with a walsender: %t; a step over %s to %s left %+v, error %v", walsender, before, to, slot, err)
			}
		}
	})
}
