package e2e

import (
	"testing"
)

// A change that may not be dead-lettered does not block earlier commits, across any number of restarts. They are
// delivered, and the position is after them.
func TestWhatPrecedesAChangeThatStopsIsDelivered(t *testing.T) {
	t.Parallel()
	b := newFixture(t, `CREATE TABLE t (id int PRIMARY KEY, v text)`)
	b.set("kafka.compression", "none")
	b.set("topics.config", map[string]string{"max.message.bytes": "1048588"})
	b.set("dead-letter.on-error", "stop")
	b.stop(b.stream())
	b.pg.Exec(`INSERT INTO t VALUES (11, '')`)
	b.pg.Exec(`INSERT INTO t VALUES (12, '')`)
	lastRow := b.lsn(`INSERT INTO t VALUES (13, '') RETURNING pg_current_wal_insert_lsn()`)
	b.pg.Exec(`BEGIN; INSERT INTO t VALUES (14, ''); INSERT INTO t VALUES (15, (SELECT string_agg(md5(g::text),'') FROM generate_series(1,65536) g)); COMMIT`)
	b.pg.Exec(`INSERT INTO t VALUES (16, '')`)
	for range 2 {
		b.expectExit(b.start(), 1, "public.t", `{"id":15}`)
		b.wantIDs("t", []int{11, 12, 13})
		if at := b.positionRecord().Position.LSN; at <= lastRow {
			t.Errorf("the checkpoint is at %s, not past %s", at, lastRow)
		}
	}
	// With dead letters enabled, the rest is delivered.
	b.set("dead-letter.on-error", "dead-letter")
	b.set("format.oversize", "dead-letter")
	p := b.stream()
	b.wantIDs("t", []int{11, 12, 13, 14, 16})
	b.stop(p)
}
