package e2e

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/kafka"
)

func TestAPauseAndACancelSurviveAKill(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 100);
		CREATE TABLE u (id int PRIMARY KEY); INSERT INTO u SELECT generate_series(1, 100)`)
	b.disableAudit()
	b.set("snapshot.chunk-rows", 10)
	b.gate.on(func(sql string, _ int) gateAction {
		if rowsOf("t")(sql) || rowsOf("u")(sql) {
			return gateHold
		}
		return gatePass
	})
	p := b.streamUnsettled(readIsHeld)
	harness.WaitFor(t, "both reads in the checkpoint", longTimeout, func() (bool, error) {
		return b.progress("public.t") != "" && b.progress("public.u") != "", nil
	})
	b.mustRequestSnapshot(p, "--pause")
	if code, out := b.requestSnapshot(p, "--cancel", "--table", "u"); code != 0 || !strings.Contains(out, "--replace") {
		t.Fatalf("exit code %d, want 0 and the repair: %s", code, out)
	}
	store := kafka.NewStore(b.kafka.Client(t), kafka.StoreOptions{Topic: b.checkpointTopic()})
	harness.WaitFor(t, "the cancel in the checkpoint", longTimeout, func() (bool, error) {
		cp, _, err := store.Peek(t.Context())
		return len(cp.Members["public.u"].Marks) > 0, err
	})
	p.Kill()
	b.gate.release()

	p = b.stream()
	waitStatus := func(stateT, stateU string, warning bool) {
		t.Helper()
		harness.WaitFor(t, stateT+" and "+stateU, longTimeout, func() (bool, error) {
			tables := b.status(p).Snapshot.Tables
			_, body := p.Admin().Get("/status")
			_, metrics := p.Admin().Get("/metrics")
			return tables["public.t"].State == stateT && tables["public.u"].State == stateU &&
				strings.Contains(metrics, "walrelay_stale_tables 1") == warning &&
				strings.Contains(body, "may lack rows of public.u") == warning, nil
		})
	}
	waitStatus("paused", "cancelled", true)
	b.pg.Exec("INSERT INTO t VALUES (101)")
	b.waitCaughtUp(p) // the slot advances
	b.wantIDs("t", []int{101})

	b.mustRequestSnapshot(p, "--table", "u", "--replace")
	waitStatus("paused", "done", false)
	b.mustRequestSnapshot(p, "--resume")
	waitStatus("done", "done", false)
	harness.WaitFor(t, "all rows", longTimeout, func() (bool, error) { return b.reads(b.log(), "t") >= 100, nil })
	b.wantOps(b.deliveredLog(p), "t", 1, 100, "r")
	b.expectTopicMatches(b.deliveredLog(p), "", snapTable("u", "id:int4:key"))
}

func TestAConditionThatFailsOnARowEndsOnlyItsRequest(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2);
		CREATE SEQUENCE unused`)
	b.set("snapshot.mode", "never")
	p := b.stream()
	b.mustRequestSnapshot(p, "--table", "t", "--where", "1 / (id - 1) > 5")
	p.WaitLog(longTimeout, harness.Message(logmsg.RequestFailed))
	b.mustRequestSnapshot(p, "--table", "t", "--where", "id > currval('unused')")
	p.WaitLog(longTimeout, harness.Field("sqlstate", "55000"))

	b.mustRequestSnapshot(p, "--table", "t", "--where", "id = 2")
	harness.WaitFor(t, "the row", longTimeout, func() (bool, error) { return b.reads(b.log(), "t") > 0, nil })
	b.pg.Exec("INSERT INTO t VALUES (3)")
	b.waitCaughtUp(p)
	b.wantIDs("t", []int{2, 3})
}
