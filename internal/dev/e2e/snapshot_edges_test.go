package e2e

import (
	"fmt"
	"slices"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// The table has no marker column. Rows that were streamed since the first start must not cause a refusal or
// duplicates.
func TestAnOutboxThatWasEmptyIsNotReadAfterARestart(t *testing.T) {
	t.Parallel()
	b := newOutboxFixture(t, "")
	b.pg.Exec("TRUNCATE outbox")
	p := b.stream()
	insert := func(first, last int) {
		b.pg.Exec(`INSERT INTO outbox (aggregate_id, event_type, payload) SELECT 'a' || g % 10, 'x', jsonb_build_object('n', g) FROM generate_series($1::int, $2) g`, first, last)
	}
	insert(1, 10)
	b.waitCaughtUp(p)
	p.Kill()
	insert(11, 20)
	p = b.stream()
	if got, want := b.events(b.deliveredLog(p)), numbers(1, 20); !slices.Equal(got, want) {
		t.Errorf("events %v, want %v", got, want)
	}
}

// The backlog is disabled while it is being read.
func TestABacklogThatIsNotWantedAnyMoreEnds(t *testing.T) {
	t.Parallel()
	b := newOutboxFixture(t, ", published_at timestamptz")
	b.disableAudit()
	b.gate.on(gateAfterChunks("outbox", 3, rowsOf("outbox")))
	p := b.start()
	b.gate.waitHeld(t)
	harness.WaitFor(t, "the first chunks to be delivered", snapshotTimeout, func() (bool, error) { return len(b.events(b.log())) >= 14, nil })
	p.Kill()
	b.gate.release()
	b.setOutbox("snapshot", "none")
	p = b.stream()
	b.pg.Exec(`INSERT INTO outbox (aggregate_id, event_type, payload) VALUES ('a1', 'x', '{"n": 101}')`)
	got := b.events(b.deliveredLog(p))
	if n := len(got); n >= 101 || got[n-1] != 101 || !slices.Equal(got[:n-1], numbers(1, n-1)) {
		t.Errorf("events %v, want the first of the backlog and 101", got)
	}
}

// TestATransactionOverATableThatIsReadWholeIsNotHeldWithoutBound changes each row of a
// table without a key, in one transaction, while the table's rows are being read. It does so again during the next read.
func TestATransactionOverATableThatIsReadWholeIsNotHeldWithoutBound(t *testing.T) {
	t.Parallel()
	const rows = 20_000
	b := newSnapshotFixture(t, fmt.Sprintf(`CREATE TABLE t (id int, v text); ALTER TABLE t REPLICA IDENTITY FULL;
		INSERT INTO t SELECT g, repeat('x', 100) FROM generate_series(1, %d) g`, rows))
	b.disableAudit()
	b.set("batch.max-bytes", "64KiB")
	b.gate.on(func(sql string, _ int) gateAction { return gateOnce(gateHoldReply, rowsOf("t"))(sql, 0) })
	p := b.start()
	b.gate.waitHeld(t)
	b.pg.Exec("UPDATE t SET v = repeat('y', 100)")
	p.WaitLog(snapshotTimeout, harness.Field("reason", "snapshot"))
	reads := func() int { return len(b.gate.seen(rowsOf("t"))) }
	harness.WaitFor(t, "the second read", snapshotTimeout, func() (bool, error) { return reads() == 2, nil })
	b.pg.Exec("UPDATE t SET v = repeat('z', 100) WHERE id <= 3000")
	b.pg.WaitValue("true", `SELECT bool_or(sent_lsn >= pg_current_wal_flush_lsn())::text
		FROM pg_stat_replication JOIN pg_stat_activity USING (pid) WHERE datname = current_database()`)
	b.gate.release()
	b.waitTable(p, "public.t", allRows)
	if n := reads(); n != 2 {
		t.Errorf("the table is read %d times", n)
	}
	b.expectTopicMatches(b.deliveredLog(p), "", snapTable("t", "id:int4 v:text"))
}

// TestALostPrimaryVoidsWhatWasRead: the stream does not come from the primary, so it does not reveal the crash.
//
//test:extended
func TestALostPrimaryVoidsWhatWasRead(t *testing.T) {
	t.Parallel()
	const rows = 5000
	b := newSnapshotFixture(t, fmt.Sprintf(`CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT g, 0 FROM generate_series(1, %d) g`, rows))
	primary := newPGGate(t, b.pg.Server.Addr())
	b.set("source.primary-dsn", b.pg.ProxyDSN(primary.addr()))
	b.set("snapshot.chunk-rows", 100)
	primary.on(gateAfterChunks("t", 20, rowsOf("t")))
	p := b.start()
	primary.waitHeld(t)
	primary.cut()
	p.WaitLog(snapshotTimeout, harness.Message(logmsg.SessionRestart))
	primary.release()
	b.waitTable(p, "public.t", allRows)
	b.wantOps(b.deliveredLog(p), "t", 1, rows, "r")
}

func numbers(first, last int) (list []int) {
	for n := first; n <= last; n++ {
		list = append(list, n)
	}
	return list
}
