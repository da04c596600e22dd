package relay

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

func TestTheStatusSaysThatTheServerReadsItsWALAgain(t *testing.T) {
	pg := harness.Postgres(t, harness.Dedicated())
	connect := func(dsn string) *replication.Conn {
		conn, err := replication.Connect(t.Context(), dsn, "test")
		if err != nil {
			t.Fatal(err)
		}
		return conn
	}
	conn, job := connect(pg.DSN()), connect(pg.Server.Database("postgres"))
	defer conn.Close(t.Context())
	defer job.Close(t.Context())
	later := connect(pg.DSN())
	defer later.Close(t.Context())
	for _, c := range []*replication.Conn{job, later} { // the job is in another database
		if _, err := c.Exec(t.Context(), "BEGIN; SELECT pg_current_xact_id()"); err != nil {
			t.Fatal(err)
		}
	}

	const mib = 1 << 20
	l, m := steppedLoop(t), monitor{status: newStatusBoard(nil, zerolog.Nop()), log: zerolog.Nop()}
	l.observer, l.history, l.pos = m.status, nil, checkpoint.Position{LSN: 900 * mib}
	m.status.setPosition(l.pos)
	m.status.setLag(Lag{}, 0)
	after := func(ev replication.Event, retained int64) string {
		if err := l.handleEvent(t.Context(), &ev); err != nil {
			t.Fatal(err)
		}
		if err := m.watchReread(t.Context(), conn, replication.WAL{End: 1000 * mib, Retained: retained}); err != nil {
			t.Fatal(err)
		}
		return strings.Join(m.status.current().WaitingFor, "\n")
	}
	progress := func(lsn checkpoint.LSN) replication.Event {
		return replication.Event{Kind: replication.KindProgress, LSN: lsn}
	}
	want := fmt.Sprintf("200 MiB of 800 MiB are done; the oldest open transaction is pid %d (xid %s, ", job.PgConn().PID(),
		pg.Value("SELECT backend_xid::text FROM pg_stat_activity WHERE backend_xid IS NOT NULL AND datname = 'postgres'"))
	if got := after(progress(300*mib), 900*mib); !strings.Contains(got, want) {
		t.Errorf("the status waits for %q, want %q", got, want)
	}
	if got := after(progress(500*mib), 600*mib); !strings.Contains(got, "400 MiB of 800 MiB") {
		t.Errorf("after restart_lsn has moved, the status waits for %q", got)
	}
	if got := after(progress(900*mib), 600*mib); got != "" {
		t.Errorf("at the position, the status waits for %q", got)
	}
	after(progress(500*mib), 600*mib)
	begin := replication.Event{Kind: replication.KindBegin, Txn: &replication.Transaction{CommitLSN: 950 * mib}}
	if got := after(begin, 600*mib); got != "" {
		t.Errorf("in a new transaction, the status waits for %q", got)
	}
}
