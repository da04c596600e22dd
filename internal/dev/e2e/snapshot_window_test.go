package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// countersSQL makes a table whose column n only rises.
func countersSQL(rows int) string {
	return fmt.Sprintf(`CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT g, 0 FROM generate_series(1, %d) g`, rows)
}

// countUp writes across the table: inserts above the initial ids, updates, and deletes of ids that are never
// reused.
func (b *snapshotFixture) countUp(rows int, pause time.Duration) *snapWriters {
	const sessions = 4
	return b.write(sessions, pause, func(ctx context.Context, conn *pgx.Conn, session, i int) error {
		sql, id := "UPDATE t SET n = n + 1 WHERE id = $1", 1+rand.IntN(rows)
		switch i % 5 {
		case 0:
			sql, id = "INSERT INTO t VALUES ($1, 1)", rows+1+i*sessions+session
		case 1:
			sql = "DELETE FROM t WHERE id = $1"
		}
		_, err := conn.Exec(ctx, sql, id)
		return err
	})
}

func TestASnapshotBesideConstantWritesGoesForwardOnly(t *testing.T) {
	t.Parallel()
	const rows = 20_000
	b := newSnapshotFixture(t, countersSQL(rows))
	b.snapshotDuringWrites(rows)
}

// snapshotDuringWrites takes a snapshot while countUp writes, and checks the result.
func (b *snapshotFixture) snapshotDuringWrites(rows int) {
	b.t.Helper()
	b.set("snapshot.chunk-rows", 200)
	w := b.countUp(rows, 2*time.Millisecond)
	p := b.stream()
	b.waitTable(p, "public.t", allRows)
	written := w.end()
	log := b.deliveredLog(p)
	reads := b.reads(log, "t")
	b.t.Logf("%d transactions, %d rows read, %d records", written, reads, len(b.records(log, "t")))
	b.expectTopicMatches(log, "n", snapTable("t", "id:int4:key n:int4"))
	if reads == 0 || reads > rows+written {
		b.t.Errorf("%d rows were read of a table of %d", reads, rows)
	}
}

func TestNoRowIsLostOrMisplacedBetweenSlotAndSnapshot(t *testing.T) {
	t.Parallel()
	const table = `CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 10)`
	t.Run("idle", func(t *testing.T) {
		t.Parallel()
		b := newSnapshotFixture(t, table)
		b.disableAudit()
		p := b.stream()
		b.pg.Exec("INSERT INTO t VALUES (11)")
		log := b.deliveredLog(p)
		b.wantOps(log, "t", 1, 10, "r")
		b.wantOps(log, "t", 11, 11, "c")
	})
	// The transaction commits between slot creation and locking the table, or between locking and reading the rows.
	for name, match := range map[string]func(string) bool{"before the lock": lockOf("t"), "before the rows": rowsOf("t")} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newSnapshotFixture(t, table)
			b.gate.on(gateOnce(gateHold, match))
			p := b.start()
			b.gate.waitHeld(t)
			b.pg.Exec("INSERT INTO t VALUES (11)")
			b.gate.release()
			b.waitTable(p, "public.t", allRows)
			log := b.deliveredLog(p)
			b.wantOps(log, "t", 1, 10, "r")
			if got := b.ops(log, "t")[11]; !slices.Contains([]string{"r", "c", "cr"}, got) {
				t.Errorf("the row between has the records %q, want r, c, or c and then r", got)
			}
			b.expectTopicMatches(log, "", snapTable("t", "id:int4:key"))
		})
	}
}

func TestATruncateAfterAChunkRemovesItsRows(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t SELECT g, 'old' FROM generate_series(1, 1000) g`)
	p := b.holdChunk("t")
	b.pg.Exec("TRUNCATE t; INSERT INTO t VALUES (5, 'new')")
	b.gate.releaseStream()
	b.waitTable(p, "public.t", allRows)
	log := b.deliveredLog(p)
	truncated := map[int32]bool{}
	for _, r := range b.records(log, "t") {
		switch {
		case r.Op == "t":
			truncated[r.Partition] = true
		case r.Op == "r" && truncated[r.Partition]:
			t.Errorf("%s: a row of the chunk behind the truncate: %s", r.Where(), r.Value)
		}
	}
	if len(truncated) != 6 {
		t.Errorf("the truncate is in %d of 6 partitions", len(truncated))
	}
	if got := b.ops(log, "t")[5]; !strings.HasSuffix(got, "c") {
		t.Errorf("row 5 has the records %q, want a create at the end", got)
	}
	b.expectTopicMatches(log, "", snapTable("t", "id:int4:key v:text"))
}

// An update leaves a TOAST value unchanged while the row's chunk is in memory or in transit. The value must not be
// lost.
func TestAnUpdateDuringASnapshotKeepsAnUnchangedTOASTValue(t *testing.T) {
	t.Parallel()
	const table = `CREATE TABLE t (id int PRIMARY KEY, big text, n int); ALTER TABLE t ALTER big SET STORAGE EXTERNAL;
		INSERT INTO t VALUES (1, repeat('a', 9000), 1)`
	columns := snapTable("t", "id:int4:key big:text:big n:int4")
	t.Run("chunk in memory", func(t *testing.T) {
		t.Parallel()
		b := newSnapshotFixture(t, table)
		b.disableAudit()
		p := b.holdChunk("t")
		b.pg.Exec("UPDATE t SET n = 2")
		b.gate.releaseStream()
		b.waitTable(p, "public.t", allRows)
		b.expectTopicMatches(b.deliveredLog(p), "n", columns)
	})
	t.Run("chunk on its way", func(t *testing.T) {
		t.Parallel()
		b := newSnapshotFixture(t, table)
		b.gate.on(gateOnce(gateHoldReply, rowsOf("t")))
		p := b.start()
		b.gate.waitHeld(t)
		b.pg.WaitValue("1", `SELECT count(*) FROM pg_stat_activity WHERE application_name LIKE 'walrelay%' AND query LIKE '%; COMMIT'
			AND datname = current_database() AND state <> 'active'`)
		b.pg.Exec("UPDATE t SET n = 2")
		// The update alone cannot be complete, because it was sent before the row arrived.
		harness.WaitFor(t, "the update to be delivered", harness.DefaultTimeout, func() (bool, error) {
			return strings.Contains(b.ops(b.log(), "t")[1], "u"), nil
		})
		b.gate.release()
		b.waitTable(p, "public.t", allRows)
		b.expectTopicMatches(b.deliveredLog(p), "n", columns)
	})
	t.Run("row deleted and made again", func(t *testing.T) {
		t.Parallel()
		b := newSnapshotFixture(t, table)
		p := b.holdChunk("t")
		b.pg.Exec("DELETE FROM t; INSERT INTO t VALUES (1, repeat('b', 9000), 5); UPDATE t SET n = 6")
		b.gate.releaseStream()
		b.waitTable(p, "public.t", allRows)
		b.expectTopicMatches(b.deliveredLog(p), "", columns)
	})
}

// A row moves from an unread key range to one that has been read.
func TestAKeyMovedOutOfWhatIsUnreadKeepsItsUnchangedColumn(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE t (id int PRIMARY KEY, big text); ALTER TABLE t ALTER big SET STORAGE EXTERNAL;
		INSERT INTO t SELECT g, repeat(chr(97 + g % 26), 9000) FROM generate_series(5100, 5600) g`)
	b.disableAudit()
	b.set("snapshot.chunk-rows", 100)
	b.set("snapshot.readers", 1)
	chunks := 0
	b.gate.on(gateOnce(gateHold, func(sql string) bool {
		if !rowsOf("t")(sql) {
			return false
		}
		chunks++
		return chunks == 2
	}))
	p := b.start()
	b.gate.waitHeld(t)
	b.pg.Exec("UPDATE t SET id = 10 WHERE id = 5500")
	b.gate.release()
	b.waitTable(p, "public.t", allRows)
	log := b.deliveredLog(p)
	b.expectTopicMatches(log, "", snapTable("t", "id:int4:key big:text:big"))
	if got := b.ops(log, "t")[5500]; strings.HasSuffix(got, "r") {
		t.Errorf("row 5500, which has moved, ends with the records %q", got)
	}
}

// TestASnapshotEndsThoughTheStreamIsAlwaysAhead updates rows, ten of them most of the
// time, faster than a chunk is read.
func TestASnapshotEndsThoughTheStreamIsAlwaysAhead(t *testing.T) {
	t.Parallel()
	const rows = 15_000
	b := newSnapshotFixture(t, fmt.Sprintf(`CREATE TABLE t (id int PRIMARY KEY, big text, n int); ALTER TABLE t ALTER big SET STORAGE EXTERNAL;
		INSERT INTO t SELECT g, repeat('a', 3000), 0 FROM generate_series(1, %d) g`, rows))
	w := b.write(4, time.Millisecond, func(ctx context.Context, conn *pgx.Conn, _, i int) error {
		id := 1 + rand.IntN(rows)
		if i%2 == 0 {
			id = 1 + rand.IntN(10)*(rows/10)
		}
		_, err := conn.Exec(ctx, "UPDATE t SET n = n + 1 WHERE id = $1", id)
		return err
	})
	p := b.stream()
	t.Logf("%d transactions", w.end())
	b.expectTopicMatches(b.deliveredLog(p), "n", snapTable("t", "id:int4:key big:text:big n:int4"))
}

// TestAnUpdateLostInAServerCrashIsNotDelivered lets a chunk see an update that was never
// flushed, and crashes the server.
func TestAnUpdateLostInAServerCrashIsNotDelivered(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT g, 0 FROM generate_series(1, 10000) g`,
		harness.Dedicated(), harness.Setting("bgwriter_lru_maxpages", "0"), harness.Setting("autovacuum", "off"))
	b.disableAudit()
	conn := b.session()
	b.exec(conn, "SET synchronous_commit = off")
	b.gate.on(gateOnce(gateHold, lockOf("t")))
	p := b.start()
	b.gate.waitHeld(t)
	waitAnchorSlot(t, b.pg, b.slot()) // creating a slot may flush the WAL
	pauseWALWriter(t, b.pg)
	b.gate.holdStream()
	b.exec(conn, "UPDATE t SET n = 987654 WHERE id = 77")
	b.gate.release()
	b.waitChunkRead("t")
	if err := b.pg.Server.Kill(); err != nil {
		t.Fatal(err)
	}
	b.gate.releaseStream()
	if err := b.pg.Server.Restart(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	var n [][]string
	harness.WaitFor(t, "the server to answer", longTimeout, func() (bool, error) {
		var err error
		n, err = b.pg.TryQuery("SELECT n FROM t WHERE id = 77")
		return err == nil, nil // the connection from before the crash fails first
	})
	if n[0][0] != "0" {
		t.Fatalf("the update survived the crash (n = %s), so this shows nothing", n[0][0])
	}
	b.waitTable(p, "public.t", allRows)
	log := b.deliveredLog(p)
	for _, r := range b.records(log, "t") {
		if strings.Contains(string(r.Value), `"n":987654`) {
			t.Errorf("%s: a trace of the update that was lost: %s", r.Where(), r.Value)
		}
	}
	b.expectTopicMatches(log, "n", snapTable("t", "id:int4:key n:int4"))
}

// The table is rewritten repeatedly while it is read. A rewritten table looks empty to an older MVCC snapshot.
func TestARewriteOfTheTableHidesNoRows(t *testing.T) {
	t.Parallel()
	const rows = 4000
	b := newSnapshotFixture(t, fmt.Sprintf(`CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t SELECT g, g FROM generate_series(1, %d) g`, rows))
	b.disableAudit()
	b.set("snapshot.chunk-rows", 40)
	conn := b.session()
	// The PostgreSQL behaviour to guard against.
	b.exec(conn, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")
	b.exec(conn, "SELECT pg_current_snapshot()")
	b.pg.Exec("ALTER TABLE t ALTER v TYPE bigint")
	var seen int
	if err := conn.QueryRow(t.Context(), "SELECT count(*) FROM t").Scan(&seen); err != nil || seen != 0 {
		t.Fatalf("a table that was rewritten shows %d rows to an older snapshot, %v; the rest of this test rests on none", seen, err)
	}
	b.exec(conn, "ROLLBACK")
	// One rewrite commits while a reader has begun its transaction and waits for its lock.
	b.gate.on(gateAfterChunks("t", 2, lockOf("t")))
	p := b.start()
	b.gate.waitHeld(t)
	b.exec(conn, "BEGIN")
	b.exec(conn, "ALTER TABLE t ALTER v TYPE int")
	b.gate.release()
	b.pg.WaitValue("t", `SELECT count(*) > 0 FROM pg_stat_activity
		WHERE datname = current_database() AND wait_event = 'relation' AND query LIKE '%LOCK TABLE%'`)
	b.exec(conn, "COMMIT")
	alters := 1
	for ; alters < 100 && b.status(p).Snapshot.Tables["public.t"].State != "done"; alters++ {
		b.pg.Exec("ALTER TABLE t ALTER v TYPE " + []string{"int", "bigint"}[alters%2])
	}
	b.waitTable(p, "public.t", allRows)
	t.Logf("%d rewrites", alters)
	if n := len(b.ops(b.deliveredLog(p), "t")); n != rows {
		t.Errorf("%d distinct rows were read, want %d", n, rows)
	}
	b.expectVerified(p, "--timeout", "2m") // waits for the re-read that a rewrite causes
	b.expectTopicMatches(b.deliveredLog(p), "", snapTable("t", "id:int4:key v:int4"))
}

// The chunk does not see a prepared transaction, which then commits before the chunk is merged.
//
//test:extended
func TestATransactionThatIsPreparedWhenTheChunkIsReadSupersedesIt(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT g, 0 FROM generate_series(1, 1000) g`,
		harness.Setting("max_prepared_transactions", "20"))
	b.disableAudit()
	b.gate.on(gateOnce(gateHold, lockOf("t")))
	p := b.start()
	b.gate.waitHeld(t)
	gid := b.name
	b.pg.Exec("BEGIN; UPDATE t SET n = 1 WHERE id <= 500; SAVEPOINT s; UPDATE t SET n = 2 WHERE id <= 10; DELETE FROM t WHERE id = 11; PREPARE TRANSACTION '" + gid + "'")
	b.holdRead("t")
	b.pg.Exec("COMMIT PREPARED '" + gid + "'")
	b.gate.releaseStream()
	b.waitTable(p, "public.t", allRows)
	b.expectTopicMatches(b.deliveredLog(p), "n", snapTable("t", "id:int4:key n:int4"))
}

// pauseWALWriter stops the WAL writer, so that asynchronous commits stay in memory. The test must crash the server.
func pauseWALWriter(t *testing.T, pg *harness.PG) {
	t.Helper()
	const from = " FROM pg_stat_activity WHERE backend_type = 'walwriter'"
	pid, err := strconv.Atoi(pg.Value("SELECT pid" + from))
	if err != nil {
		t.Fatal(err)
	}
	harness.WaitFor(t, "the WAL writer to stop while it holds no lock", longTimeout, func() (bool, error) {
		if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil || pg.Value("SELECT wait_event"+from) == "WalWriterMain" {
			return true, err
		}
		return false, syscall.Kill(pid, syscall.SIGCONT)
	})
}
