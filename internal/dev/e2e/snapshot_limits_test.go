package e2e

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
)

// The table has 400 MB in so few rows that chunk-rows does not limit a chunk.
func TestRowsOfAMegabyteAreReadInBoundedMemory(t *testing.T) {
	t.Parallel()
	const rows = 400
	b := newSnapshotFixture(t, `CREATE TABLE t (id int PRIMARY KEY, big text); ALTER TABLE t ALTER big SET STORAGE EXTERNAL`)
	for id := 1; id <= rows; id++ { // one statement for all would time out on a busy machine
		b.pg.Exec(`INSERT INTO t VALUES ($1::int, repeat(repeat(chr(97 + $1::int % 26), 1000), 999))`, id)
	}
	b.set("snapshot.chunk-bytes", "4MiB")
	b.useProductionGC()
	p := b.stream()
	peak := peakMemory(t, p.PID())
	t.Logf("peak memory %d MiB for %d MB of rows", peak>>20, rows)
	if most := 300 << 20; peak > most {
		t.Errorf("peak memory %d MiB, want at most %d: 4 chunks of 4 MiB, a batch and the client's buffers", peak>>20, most>>20)
	}
	b.waitCaughtUp(p)
	// Decoding the values would take longer than the snapshot.
	records, read := b.log().Records, map[string]bool{}
	for _, r := range records {
		read[string(r.Key)] = len(r.Value) > 999_000 && bytes.Contains(r.Value, []byte(`"op":"r"`))
	}
	for id := 1; id <= rows; id++ {
		if !read[fmt.Sprintf(`{"id":%d}`, id)] {
			t.Fatalf("row %d was not read", id)
		}
	}
	if len(records) != rows {
		t.Errorf("%d records, want %d", len(records), rows)
	}
}

// The snapshot is held after its first chunk, so the change cannot have waited for it.
func TestChangesAreDeliveredDuringASnapshot(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 1000);
		CREATE TABLE ticks (id int PRIMARY KEY)`)
	b.disableAudit()
	b.set("snapshot.chunk-rows", 100)
	b.gate.on(gateAfterChunks("t", 1, rowsOf("t")))
	p := b.streamUnsettled(readIsHeld)
	b.gate.waitHeld(t)
	b.pg.Exec("INSERT INTO ticks VALUES (1); INSERT INTO t VALUES (1001)")
	b.wantIDs("ticks", []int{1})
	log := b.deliveredLog(p)
	b.wantOps(log, "ticks", 1, 1, "c")
	b.wantOps(log, "t", 1001, 1001, "c")
	if n := b.reads(log, "t"); n > 100 {
		t.Fatalf("%d rows were read while the snapshot was held", n)
	}
	b.gate.release()
	b.waitTable(p, "public.t", allRows)
	b.wantOps(b.deliveredLog(p), "t", 1, 1000, "r")
}

// Each file is just below the size from which a row is cut, so the stream and verify get it whole.
func TestRowsThatCanNeverFitStayWithinTheChartsMemoryLimit(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE t (id int PRIMARY KEY, content bytea); INSERT INTO t VALUES (0, '')`)
	b.set("format.oversize", "trim")
	b.set("source.toast", "lookup")
	b.disableAudit()
	b.useProductionGC()
	p := b.stream()
	b.waitCaughtUp(p)
	b.pg.Exec(`INSERT INTO t SELECT g, repeat(md5(g::text), 48 * 31250)::bytea FROM generate_series(1, 6) g`)
	b.waitCaughtUp(p)
	if _, code, said := b.verify(p); code != 4 || !strings.Contains(said, "6 rows have trimmed values") {
		t.Errorf("verify ended with exit code %d:\n%s", code, said)
	}
	peak := peakMemory(t, p.PID())
	t.Logf("peak memory %d MiB", peak>>20)
	if most := 512 << 20; peak > most {
		t.Errorf("peak memory %d MiB, want at most %d", peak>>20, most>>20)
	}
}
