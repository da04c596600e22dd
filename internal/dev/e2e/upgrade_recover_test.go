package e2e

import (
	"fmt"
	"testing"

	"github.com/walrelay/walrelay/internal/base/killpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// smallBatches is the edit with which a gap of 100 rows takes ten Kafka transactions.
func smallBatches() []string {
	return []string{"\nsnapshot:\n", "\nbatch: {max-records: 10}\nsnapshot:\n  chunk-rows: 10\n"}
}

// killAt runs a command until it reaches a step for the n-th time.
func (b *releasedBank) killAt(binary string, step killpoint.Step, n int, command string) {
	b.t.Helper()
	b.shWith(binary, 137, "export "+killpoint.Env+"="+killpoint.Spec(step, n)+"; "+command)
}

// sendPart kills a connector after it has sent a part of a gap that has at least 90 records.
func (b *releasedBank) sendPart(binary, file, topic string) {
	b.t.Helper()
	before := len(b.Kafka.Committed(b.t, topic))
	b.killAt(binary, killpoint.FirstProduced, 4, "walrelay run --until-caught-up -c "+file)
	if sent := len(b.Kafka.WaitCommitted(b.t, topic, before+1)) - before; sent >= 90 {
		b.t.Fatalf("%d records are sent, so nothing was interrupted", sent)
	}
}

// leaveUnmarked delivers one more payment, whose rows stay pending.
func (b *releasedBank) leaveUnmarked(binary string) {
	b.t.Helper()
	b.pay(1)
	b.killAt(binary, killpoint.Marking, 1, "walrelay run --until-caught-up -c shop-events.yaml")
}

// loseSlotAfterUpgrade runs this build first. Its checkpoint identifies the server, so recover does not wait 15 seconds
// for a sign of life.
func (b *releasedBank) loseSlotAfterUpgrade(file string) {
	b.t.Helper()
	b.catchUpWith(b.current, file)
	b.PG.CleanupSlots()
}

// Such a checkpoint has none of the evidence that later releases store for a recovery.
func TestRecoverSendsTheEventsAfterTheCheckpointOfARelease(t *testing.T) {
	t.Parallel()
	const file = "shop-events.yaml"
	for _, after := range []string{"keep", "mark"} {
		t.Run(after, func(t *testing.T) {
			t.Parallel()
			b := startReleasedBank(t, []string{"after: keep", "after: " + after}, "events")
			if after == "mark" {
				b.leaveUnmarked(b.old)
			}
			b.PG.CleanupSlots()
			b.pay(2)
			b.sh(4, "walrelay run -c "+file, "walrelay recover -c "+file)
			b.sh(0, "walrelay recover --yes -c "+file, " 8 rows are sent before newer events")
			b.pay(1)
			b.catchUpWith(b.current, file)
			b.wantEvents(b.payments())
			b.warns(file, "")
		})
	}
}

func TestRecoverRepairsATableAfterTheCheckpointOfARelease(t *testing.T) {
	t.Parallel()
	const file = "shop.yaml"
	b := startReleasedBank(t, nil, "tables")
	b.PG.CleanupSlots()
	b.pay(2)
	b.PG.Exec("DELETE FROM accounts WHERE id = 100")
	before := len(b.Kafka.Committed(t, b.accountsTopic()))
	b.sh(0, "walrelay recover --yes -c "+file, "public.accounts")
	b.catchUpWith(b.current, file)
	if sent := len(b.Kafka.Committed(t, b.accountsTopic())) - before; sent != bankAccounts+2 {
		t.Errorf("%d records repair the table, want the changed rows, a delete and its tombstone", sent)
	}
	b.wantAccounts()
	b.warns(file, "")
}

// 0.9.0 finds the rows of a gap by their marks, or as those that are left. With after: keep, it must refuse.
func TestGoingBackInARecoveryLosesAndRepeatsNoEvent(t *testing.T) {
	t.Parallel()
	const file, command = "shop-events.yaml", "walrelay recover --yes -c shop-events.yaml"
	for _, after := range []string{"keep", "mark", "delete"} {
		t.Run(after, func(t *testing.T) {
			t.Parallel()
			b := startReleasedBank(t, append(smallBatches(), "after: keep", "after: "+after), "events")
			goBack := func(run func()) {
				if after != "keep" {
					run()
					return
				}
				old := harness.StartProgram(t, b.old, b.read(file), "run", "--until-caught-up")
				old.WaitLog(longTimeout, mentions("needs-format-1.13"))
				old.Kill()
			}
			finish := func() {
				b.pay(1)
				b.catchUpWith(b.current, file)
				b.wantEvents(b.payments())
				b.warns(file, "")
			}

			// Back during the command, and before the run that closes the gap.
			if after == "keep" {
				b.loseSlotAfterUpgrade(file)
			} else {
				b.leaveUnmarked(b.current)
				b.PG.CleanupSlots()
			}
			b.pay(25)
			if after == "mark" { // these steps are the same for each outbox
				for _, step := range []killpoint.Step{killpoint.SlotsDropped, killpoint.SlotCreated} {
					b.killAt(b.current, step, 1, command)
					b.shWith(b.old, 4, "walrelay run --until-caught-up -c "+file)
				}
			}
			b.sh(0, command, "100 rows are sent")
			b.pay(1)
			goBack(func() { b.sendPart(b.old, file, b.topic()) })
			finish()

			// Back during that run.
			b.PG.CleanupSlots()
			b.pay(25)
			b.sh(0, command, "100 rows are sent")
			b.pay(1)
			b.sendPart(b.current, file, b.topic())
			goBack(func() {
				b.catchUpWith(b.old, file)
				b.wantEvents(b.payments())
			})
			finish()

			// Back afterwards.
			b.pay(1)
			b.catchUpWith(b.old, file)
			b.wantEvents(b.payments())
		})
	}
}

func TestGoingBackInARecoveryLeavesNoRowUnrepaired(t *testing.T) {
	t.Parallel()
	const file = "shop.yaml"
	b := startReleasedBank(t, smallBatches(), "tables")
	for i, repair := range []struct{ begins, ends string }{{"", b.old}, {b.old, b.current}, {b.current, b.old}} {
		b.loseSlotAfterUpgrade(file)
		b.PG.Exec(fmt.Sprintf(`UPDATE accounts SET n = n + 1; DELETE FROM accounts WHERE id = 50 + %d;
INSERT INTO accounts VALUES (101 + %[1]d, 0)`, i))
		b.sh(0, "walrelay recover --yes -c "+file)
		if repair.begins != "" {
			b.sendPart(repair.begins, file, b.accountsTopic())
		}
		b.pay(1)
		b.catchUpWith(repair.ends, file)
		b.wantAccounts()
		b.warns(file, "")
	}
}

// 0.9.0 does not know that the answer to recover has approved the comparison, so it asks again.
func TestALargeTableIsRepairedAfterTheWayBackWithoutAnotherApproval(t *testing.T) {
	t.Parallel()
	const file = "shop.yaml"
	b := startReleasedBank(t, []string{"\nsnapshot:\n", "\nsnapshot:\n  reread-limit: 10\n"}, "tables")
	b.loseSlotAfterUpgrade(file)
	b.PG.Exec("UPDATE accounts SET n = n + 1; DELETE FROM accounts WHERE id = 100")
	b.sh(0, "walrelay recover --yes -c "+file)
	b.shWith(b.old, 0, "walrelay run --until-caught-up -c "+file, "waits for approval")
	before := len(b.Kafka.Committed(t, b.accountsTopic()))
	running := harness.Start(t, b.read(file)) // a catalog poll ends the wait
	b.Kafka.WaitCommitted(t, b.accountsTopic(), before+1)
	running.Kill()
	b.catchUpWith(b.current, file)
	b.wantAccounts()
	b.warns(file, "")
}
