package e2e

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/kafka"
)

// progress returns the state of a table in the newest committed checkpoint, empty for none.
func (b *snapshotFixture) progress(table string) checkpoint.TableState {
	b.t.Helper()
	client := b.kafka.Client(b.t)
	defer client.Close()
	c, found, err := kafka.NewStore(client, kafka.StoreOptions{Topic: b.checkpointTopic()}).Peek(b.t.Context())
	if err != nil {
		b.t.Fatal(err)
	}
	if !found {
		return ""
	}
	for _, p := range c.Tables {
		if p.Table == table {
			return p.State
		}
	}
	return ""
}

func TestATableCountsAsDoneOnlyWithItsRows(t *testing.T) {
	t.Parallel()
	k := harness.Kafka(t, harness.WithProxy())
	w := newKafkaGate(t, k)
	b := newSnapshotFixtureOn(t, harness.Postgres(t), k, `CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 500)`)
	// Let transactions without records commit until the rows have been produced.
	w.on(faultKeyEndTxn, func(int) kafkaAction { return faultHold })
	p := b.start()
	harness.WaitFor(t, "the EndTxn behind the rows to be held", longTimeout, func() (bool, error) {
		if w.heldNow() == 0 {
			return false, nil
		}
		if len(b.kafka.Consume(b.t, b.topic("t"), kgo.ReadUncommitted())) >= 500 {
			return true, nil
		}
		w.step()
		return false, nil
	})
	p.Kill()
	w.discard()
	if state := b.progress("public.t"); state == checkpoint.TableDone {
		t.Errorf("the checkpoint says that the table is %s, and nobody has its rows", state)
	}
	b.untilCaughtUp()
	log := b.log()
	if n := b.reads(log, "t"); n != 500 {
		t.Errorf("%d rows read, want 500", n)
	}
	b.wantOps(log, "t", 1, 500, "r")
	if state := b.progress("public.t"); state != checkpoint.TableDone {
		t.Errorf("the checkpoint says that the table is %q, want done", state)
	}
}

// sparseTableSQL creates a table with few rows per page. From 30,000 rows on, two readers split it into ranges.
func sparseTableSQL(table string, rows int) string {
	return fmt.Sprintf(`CREATE TABLE %[1]s (id int PRIMARY KEY, v text) WITH (fillfactor = 10);
		INSERT INTO %[1]s SELECT g, 'x' FROM generate_series(1, %[2]d) g; ANALYZE %[1]s;`, table, rows)
}

// resumeSnapshot starts a connector after a kill, and returns it with the number of rows delivered before. They are
// counted after it has fenced the killed instance and before it reads a chunk.
func (b *snapshotFixture) resumeSnapshot(table string) (*harness.Proc, int) {
	b.t.Helper()
	b.gate.releaseTo(gateAfterChunks(table, 0, rowsOf(table)))
	defer b.gate.release()
	p := b.streamUnsettled(readIsHeld)
	return p, b.reads(b.log(), table)
}

//test:quick
func TestARestartReadsWhatIsLeftAndNothingTwice(t *testing.T) {
	t.Parallel()
	const small, rows, chunk, readers = 1000, 40_000, 1000, 2
	b := newSnapshotFixture(t, sparseTableSQL("a", small)+sparseTableSQL("b", rows))
	b.disableAudit()
	b.set("snapshot.chunk-rows", chunk)
	b.set("snapshot.readers", readers)
	b.gate.on(gateAfterChunks("b", rows/chunk*3/4, rowsOf("b")))
	p := b.start()
	b.waitRead(p, "public.a")
	b.kafka.WaitCommitted(t, b.topic("b"), rows/2)
	p.Kill()
	if len(b.gate.seen(func(sql string) bool { return strings.Contains(sql, "TABLESAMPLE") })) == 0 {
		t.Error("b was not split into ranges")
	}
	chunks := len(b.gate.seen(rowsOf("b")))

	p, before := b.resumeSnapshot("b")
	if before >= rows {
		t.Fatal("all rows of b were delivered before the kill")
	}
	b.waitTable(p, "public.b", allRows)
	log := b.deliveredLog(p)
	metrics := p.Admin().Metrics()
	if n := sumMetric(metrics, "walrelay_snapshot_rows_total", `table="public.a"`); n != 0 {
		t.Errorf("%v rows of the table that was done were read again", n)
	}
	if n := sumMetric(metrics, "walrelay_snapshot_rows_total", `table="public.b"`); int(n) < rows-before || int(n) > rows-before+2*readers*chunk {
		t.Errorf("the restart read %v rows of b; %d were left, and at most %d were in hand", n, rows-before, 2*readers*chunk)
	}
	if again := len(b.gate.seen(rowsOf("b"))) - chunks; again > (rows-before)/chunk+2*readers+5 {
		t.Errorf("the restart read %d chunks for %d rows", again, rows-before)
	}
	if n := len(b.gate.seen(rowsOf("a"))); n > 2 {
		t.Errorf("%d chunks of the table that was done before the restart", n)
	}
	b.wantOps(log, "a", 1, small, "r")
	b.wantOps(log, "b", 1, rows, "r")
	if a, n := b.reads(log, "a"), b.reads(log, "b"); a != small || n != rows {
		t.Errorf("%d and %d rows in all, want %d and %d", a, n, small, rows)
	}
}

// No transaction stays open between chunks, and a restart near the end reads only the remaining rows.
func TestAResumeNearTheEndIsShortAndNothingHoldsASnapshotOpen(t *testing.T) {
	t.Parallel()
	const rows, chunk, readers = 30_000, 500, 2
	b := newSnapshotFixture(t, sparseTableSQL("t", rows))
	b.disableAudit()
	b.set("snapshot.chunk-rows", chunk)
	b.set("snapshot.readers", readers)
	b.gate.on(gateAfterChunks("t", rows/chunk*9/10, lockOf("t")))
	p := b.start()
	b.gate.waitHeld(t)
	b.pg.WaitValue("0", `SELECT count(*) FROM pg_stat_activity WHERE backend_xmin IS NOT NULL
		AND application_name LIKE 'walrelay%' AND backend_type = 'client backend' AND datname = current_database()`)
	b.kafka.WaitCommitted(t, b.topic("t"), rows*8/10)
	p.Kill()
	p, before := b.resumeSnapshot("t")
	b.waitTable(p, "public.t", allRows)
	log := b.deliveredLog(p)
	if n := sumMetric(p.Admin().Metrics(), "walrelay_snapshot_rows_total", `table="public.t"`); int(n) > rows-before+2*readers*chunk {
		t.Errorf("the resume read %v rows; %d were left", n, rows-before)
	}
	b.wantOps(log, "t", 1, rows, "r")
}

func TestASnapshotResumesAfterItsConnectionsAreTerminated(t *testing.T) {
	t.Parallel()
	const rows = 30_000
	b := newSnapshotFixture(t, sparseTableSQL("t", rows))
	b.disableAudit()
	b.set("snapshot.chunk-rows", 500)
	b.gate.on(gateAfterChunks("t", 40, rowsOf("t")))
	p := b.start()
	b.kafka.WaitCommitted(t, b.topic("t"), rows/2)
	killed, _ := strconv.Atoi(b.pg.Value(`SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity
		WHERE application_name LIKE 'walrelay%' AND datname = current_database()`))
	if killed < 2 {
		t.Errorf("only %d connections to kill", killed)
	}
	b.gate.release()
	b.waitTable(p, "public.t", allRows)
	b.pg.Exec("INSERT INTO t VALUES (3000000, 'x')")
	log := b.deliveredLog(p)
	b.wantOps(log, "t", 1, rows, "r")
	b.wantOps(log, "t", 3000000, 3000000, "c")
	if n := b.reads(log, "t"); n != rows {
		t.Errorf("%d rows read, want %d", n, rows)
	}
	b.stop(p)
}
