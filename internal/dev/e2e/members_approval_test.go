package e2e

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestALargeRereadWaitsForApproval(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT g, g FROM generate_series(1, 20) g")
	b.set("snapshot.reread-limit", 10)
	p := b.stream()
	waiting := func(n float64) {
		t.Helper()
		harness.WaitFor(t, "the number of waiting re-reads", snapshotTimeout, func() (bool, error) {
			return p.Admin().Metrics()["walrelay_rereads_waiting"] == n && strings.Contains(b.warnings(p), "--approve") == (n > 0), nil
		})
	}
	wantReads := func(want int) {
		t.Helper()
		if n := b.reads(b.deliveredLog(p), "t"); n != want {
			t.Fatalf("%d rows were read, want %d", n, want)
		}
	}
	dismiss := func(code int, args ...string) {
		t.Helper()
		b.expectExit(harness.Start(t, b.config, append([]string{"dismiss", "--table", "t", "--yes"}, args...)...), code)
	}
	if code, out := b.requestSnapshot(p, "--approve", "--table", "t"); code != 4 {
		t.Errorf("--approve while nothing waits: exit code %d: %s", code, out)
	}
	if code, out := b.requestSnapshot(p, "--approve"); code != 2 {
		t.Errorf("--approve without a table: exit code %d: %s", code, out)
	}
	dismiss(1, "repair-pending") // nothing waits
	dismiss(2)

	b.pg.Exec("ALTER TABLE t ALTER n TYPE bigint USING n * 2")
	waiting(1)
	wantReads(20)
	if _, code, said := b.verify(p); code != 3 || !strings.Contains(said, "--approve") {
		t.Errorf("verify does not point to the re-read: exit code %d: %s", code, said)
	}
	b.mustRequestSnapshot(p, "--approve", "--table", "t")
	waiting(0)
	b.expectVerified(p)
	wantReads(40)

	b.stop(p)
	b.set("topics.table", "{prefix}.moved.{table}")
	p = b.stream()
	waiting(1)
	dismiss(0, "repair-pending")
	waiting(0)
	b.waitCatalogPoll(p, "later")
	if moved := b.topicRecords(b.log(), b.name+".moved.t"); len(moved) > 0 {
		t.Errorf("the dismissed read has sent %d records", len(moved))
	}
}

// The application would queue behind a step of a migration that waits for the comparison's lock.
func TestAComparisonGivesWayToDDL(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 1)", harness.Dedicated())
	b.disableAudit()
	p := b.stream()
	b.waitCatalogPoll(p, "first")
	b.gate.on(gateOnce(gateHoldReply, lockOf("t")))
	b.pg.Exec("ALTER TABLE t ALTER n TYPE bigint")
	b.gate.waitHeld(t)
	b.pg.WaitValue("1", "SELECT count(*) FROM pg_locks WHERE relation = 't'::regclass")
	b.pg.Exec("SET LOCAL lock_timeout = '1min'; ALTER TABLE t ADD c text")
	p.WaitLog(snapshotTimeout, harness.Field("message", logmsg.TableUnchanged))
	b.wantOps(b.deliveredLog(p), "t", 1, 1, "r")
}
