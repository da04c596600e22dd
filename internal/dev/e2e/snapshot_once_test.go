package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// behindID finds the key after which a chunk is read.
var behindID = regexp.MustCompile(`"id" OPERATOR\("pg_catalog"\.>\) E'([0-9]+)'`)

// Rows are inserted before the first chunk, midway, while the connector is down and after each restart. The
// snapshot sees all of them.
func TestRowsInsertedDuringTheFirstSnapshotArriveOnce(t *testing.T) {
	t.Parallel()
	const rows, chunk = 2000, 50
	b := newSnapshotFixture(t, fmt.Sprintf(`CREATE TABLE t (id int PRIMARY KEY, n int, big text);
		ALTER TABLE t ALTER big SET STORAGE EXTERNAL;
		INSERT INTO t SELECT g, 0, repeat(chr(97 + g %% 26), 3000) FROM generate_series(1, %d) g`, rows))
	b.disableAudit()
	b.set("snapshot.chunk-rows", chunk)
	b.set("snapshot.readers", 1)
	b.set("snapshot.chunk-bytes", "16MiB")
	last := rows
	insert := func() {
		t.Helper()
		first := last + 1
		last += 100
		b.pg.Exec(fmt.Sprintf(`BEGIN; INSERT INTO t SELECT g, 0, 'x' FROM generate_series(%d, %d) g;
			SAVEPOINT s; INSERT INTO t SELECT g, 0, 'y' FROM generate_series(%d, %d) g; COMMIT`, first, last-50, last-49, last))
	}
	delivered := func() {
		t.Helper()
		harness.WaitFor(t, fmt.Sprintf("id %d to be delivered", last), snapshotTimeout, func() (bool, error) {
			return b.ops(b.log(), "t")[last] != "", nil
		})
	}
	b.gate.on(gateOnce(gateHold, rowsOf("t")))
	p := b.start()
	b.gate.waitHeld(t)
	insert()
	// Their large value is not in the WAL.
	b.pg.Exec(fmt.Sprintf("UPDATE t SET n = 1 WHERE id > %d AND id <= %d", rows-10, rows))
	insert()
	delivered()
	restart := func() {
		t.Helper()
		p.Kill()
		insert()
		b.gate.releaseTo(gateOnce(gateHold, rowsOf("t")))
		p = b.start()
		b.gate.waitHeld(t)
		insert()
		delivered()
	}
	restart() // before any row was read
	b.gate.releaseTo(gateOnce(gateHold, func(sql string) bool {
		m := behindID.FindStringSubmatch(sql)
		return m != nil && rowsOf("t")(sql) && len(m[1]) == 4 // from 1000 on
	}))
	b.gate.waitHeld(t)
	insert()
	delivered()
	restart()
	b.gate.release()
	b.waitTable(p, "public.t", allRows)
	log := b.deliveredLog(p)
	b.wantOps(log, "t", 1, rows-10, "r")
	b.wantOps(log, "t", rows+1, last, "c")
	b.expectTopicMatches(log, "n", snapTable("t", "id:int4:key n:int4 big:text:big"))
	if n := len(b.gate.seen(rowsOf("t"))); n < (last)/chunk {
		t.Errorf("%d chunks for %d rows: the inserted ones were not there to be read", n, last)
	}
	b.stop(p)
}

// Changes of a keyless table are dropped because its snapshot will contain them. The snapshot must then run even if
// it is disabled.
func TestDisablingASnapshotLosesNoDroppedChanges(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE t (a int); ALTER TABLE t REPLICA IDENTITY FULL;
		INSERT INTO t SELECT generate_series(1, 5)`)
	b.disableAudit()
	b.gate.on(func(sql string, _ int) gateAction {
		if strings.HasPrefix(sql, "SELECT pg_catalog.pg_current_snapshot()::text, ") {
			return gateHold // until the MVCC snapshot is known, the table's changes are dropped
		}
		return gatePass
	})
	p := b.start()
	b.gate.waitHeld(t)
	b.pg.Exec("INSERT INTO t SELECT generate_series(6, 15)")
	b.waitCaughtUp(p)
	if n := len(b.records(b.log(), "t")); n != 0 {
		t.Fatalf("%d records went out before the rows were read", n)
	}
	p.Kill()
	b.gate.release()
	b.set("snapshot.mode", "never")
	p = b.start()
	b.waitTable(p, "public.t", allRows)
	b.expectTopicMatches(b.deliveredLog(p), "", snapTable("t", "a:int4"))
	b.stop(p)
}

// TestRowsInsertedThroughARootArriveOnce reads a partitioned table after inserts, and one that gains a non-empty
// partition meanwhile. That partition's rows are not in any stream.
func TestRowsInsertedThroughARootArriveOnce(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE p (id int PRIMARY KEY) PARTITION BY RANGE (id);
		CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (0) TO (100);
		CREATE TABLE p2 PARTITION OF p FOR VALUES FROM (100) TO (200);
		CREATE TABLE q (id int PRIMARY KEY) PARTITION BY RANGE (id);
		CREATE TABLE q1 PARTITION OF q FOR VALUES FROM (0) TO (100);
		INSERT INTO p SELECT generate_series(1, 120); INSERT INTO q SELECT generate_series(1, 50)`)
	b.disableAudit()
	b.gate.on(func(sql string, _ int) gateAction {
		if lockOf("p")(sql) || lockOf("q")(sql) {
			return gateHold
		}
		return gatePass
	})
	b.set("snapshot.readers", 2)
	p := b.start()
	harness.WaitFor(t, "both reads to begin", longTimeout, func() (bool, error) {
		return len(b.gate.seen(lockOf("p"))) > 0 && len(b.gate.seen(lockOf("q"))) > 0, nil
	})
	b.pg.Exec("INSERT INTO p SELECT generate_series(121, 150); INSERT INTO q SELECT generate_series(51, 60)")
	b.pg.Exec(`CREATE TABLE q2 (LIKE q INCLUDING ALL); INSERT INTO q2 SELECT generate_series(100, 110);
		ALTER TABLE q ATTACH PARTITION q2 FOR VALUES FROM (100) TO (200)`)
	b.waitCaughtUp(p)
	b.gate.release()
	b.waitTable(p, "public.p", allRows)
	// A read that has begun may have missed the partition, so that is read once more.
	harness.WaitFor(t, "the partition's own read", snapshotTimeout, func() (bool, error) {
		return b.ops(b.log(), "q")[110] == "rr", nil
	})
	log := b.deliveredLog(p)
	b.wantOps(log, "p", 1, 120, "r")
	b.wantOps(log, "p", 121, 150, "c")
	b.wantOps(log, "q", 1, 50, "r")
	b.wantOps(log, "q", 100, 110, "rr")
	b.expectTopicMatches(log, "", snapTable("q", "id:int4:key"))
	b.stop(p)
}
