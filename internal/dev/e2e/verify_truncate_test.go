package e2e

import (
	"fmt"
	"os/exec"
	"strconv"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// execAndSkip runs statements while the connector is stopped, moves its checkpoint past them and restarts it.
func (b *snapshotFixture) execAndSkip(p *harness.Proc, statements string) *harness.Proc {
	b.t.Helper()
	b.stop(p)
	b.pg.Exec(statements)
	lsn := b.pg.Value("SELECT pg_current_wal_insert_lsn()")
	out, err := exec.CommandContext(b.t.Context(), harness.Binary(b.t), "checkpoint", "set", "-c", p.ConfigFile, "--yes", "--lsn", lsn).CombinedOutput()
	if err != nil {
		b.t.Fatalf("checkpoint set --lsn %s: %v: %s", lsn, err, out)
	}
	return b.start()
}

// TestVerifyOfATruncateInACompactedTopic loses the insert of a row that was there before the
// truncate with the same values.
//
//test:real-kafka
//test:extended
func TestVerifyOfATruncateInACompactedTopic(t *testing.T) {
	t.Parallel()
	for name, settings := range map[string]map[string]any{
		"plain":         {},
		"debezium":      {"format.types": "debezium", "format.debezium.schemas-enable": true, "format.debezium.truncates": "per-partition"},
		"bare":          {"format.envelope": false},
		"bare debezium": {"format.envelope": false, "format.types": "debezium", "format.debezium.schemas-enable": true, "format.debezium.truncates": "per-partition"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newSnapshotFixture(t, "CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t SELECT g, 'v' FROM generate_series(1, 20) g")
			b.set("topics.config", map[string]any{"cleanup.policy": "compact"})
			for path, value := range settings {
				b.set(path, value)
			}
			p := b.stream()
			b.pg.Exec("TRUNCATE t; INSERT INTO t SELECT g, 'v' FROM generate_series(11, 20) g")
			b.waitCaughtUp(p)
			b.expectVerified(p)
			p = b.execAndSkip(p, "INSERT INTO t VALUES (1, 'v')")
			b.waitCaughtUp(p)
			b.expectDifferences(p, "public.t", `missing {"id":1}`)
		})
	}
}

// TestVerifyOfATableThatGotItsKeyLater finds the records without a key until the table has
// been re-read.
//
//test:extended
func TestVerifyOfATableThatGotItsKeyLater(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, "CREATE TABLE t (id int NOT NULL, v text); INSERT INTO t SELECT g, 'v' FROM generate_series(1, 10) g")
	b.set("source.keyless", "inserts")
	b.untilCaughtUp()
	b.set("snapshot.mode", "never") // or the table would be read again by itself
	b.pg.Exec("ALTER TABLE t ADD PRIMARY KEY (id)")
	p := b.stream()
	b.pg.Exec("INSERT INTO t VALUES (11, 'v')")
	b.waitCaughtUp(p)
	if r, code, said := b.verify(p); code != 3 || r.Tables[0].Unreadable != 10 || r.Tables[0].Missing != 10 {
		t.Fatalf("exit code %d, want 3 and 10 records without a key: %s", code, said)
	}
	b.mustRequestSnapshot(p, "--table", "public.t", "--replace")
	harness.WaitFor(t, "the table to be read again", snapshotTimeout, func() (bool, error) { return b.reads(b.log(), "t") == 21, nil })
	b.deliveredLog(p)
	b.expectVerified(p)
}

// A missing event is reported if its row was marked after the connector's first start, but not if it was marked
// before.
func TestVerifyOfMarksWithoutATimeZone(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE outbox (id bigserial PRIMARY KEY, event_id text NOT NULL, aggregate_id text, event_type text NOT NULL, payload jsonb, published_at timestamp);
		INSERT INTO outbox (event_id, event_type, published_at) SELECT 'old' || g, 'done', now() AT TIME ZONE 'UTC' FROM generate_series(1, 5) g`)
	b.set("outbox", []map[string]any{{"table": "public.outbox", "topic": "{prefix}.events"}})
	p := b.stream()
	b.pg.Exec("INSERT INTO outbox (event_id, event_type) VALUES ('sent', 'done')")
	b.waitCaughtUp(p)
	b.pg.Exec("BEGIN") // the connector must never see the lost event as pending
	b.pg.Exec(fmt.Sprintf(`ALTER PUBLICATION %q DROP TABLE outbox; INSERT INTO outbox (event_id, event_type) VALUES ('lost', 'done'); ALTER PUBLICATION %[1]q ADD TABLE outbox`, b.slot()+"_insert"))
	b.pg.Exec("UPDATE outbox SET published_at = now() AT TIME ZONE 'UTC' WHERE published_at IS NULL")
	b.pg.Exec("COMMIT")
	b.waitCaughtUp(p)
	b.expectDifferences(p, "public.outbox", "missing "+strconv.Quote(b.name+".events lost"))
}
