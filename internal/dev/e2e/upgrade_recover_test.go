package e2e

import (
	"testing"

	"github.com/walrelay/walrelay/internal/base/testhook"
)

// smallBatches is the edit with which a gap of 100 rows takes ten Kafka transactions.
func smallBatches() []string {
	return []string{"\nsnapshot:\n", "\nbatch: {max-records: 10}\nsnapshot:\n  chunk-rows: 10\n"}
}

// smallEventBatches is smallBatches for a file of events, which has no section snapshot.
func smallEventBatches() []string {
	return []string{"\ntopics:\n", "\nbatch: {max-records: 10}\nsnapshot: {chunk-rows: 10}\ntopics:\n"}
}

// killAt runs a command until it reaches a step for the n-th time.
func (b *releasedBank) killAt(binary string, step testhook.Step, n int, command string) {
	b.t.Helper()
	b.shWith(binary, 137, "export "+testhook.KillEnv+"="+testhook.KillSpec(step, n)+"; "+command)
}

// sendPart kills a connector after it has sent a part of a gap that has at least 90 records.
func (b *releasedBank) sendPart(binary, file, topic string) {
	b.t.Helper()
	before := len(b.Kafka.Committed(b.t, topic))
	b.killAt(binary, testhook.FirstProduced, 4, "walrelay run --until-caught-up -c "+file)
	if sent := len(b.Kafka.WaitCommitted(b.t, topic, before+1)) - before; sent >= 90 {
		b.t.Fatalf("%d records are sent, so nothing was interrupted", sent)
	}
}

// leaveUnmarked delivers one more payment, whose rows stay pending.
func (b *releasedBank) leaveUnmarked(binary string) {
	b.t.Helper()
	b.pay(1)
	b.killAt(binary, testhook.Marking, 1, "walrelay run --until-caught-up -c shop-events.yaml")
}

// Such a checkpoint lacks evidence that later releases store for a recovery.
func TestRecoverSendsTheEventsAfterTheCheckpointOfARelease(t *testing.T) {
	t.Parallel()
	eachRelease(t, releasesSince(release090), recoverEventsOfRelease)
}

func recoverEventsOfRelease(t *testing.T, release string) {
	const file = "shop-events.yaml"
	for _, after := range []string{"keep", "mark"} {
		t.Run(after, func(t *testing.T) {
			t.Parallel()
			b := startReleasedBank(t, release, []string{"after: keep", "after: " + after}, "events")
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

//test:extended
func TestRecoverRepairsATableAfterTheCheckpointOfARelease(t *testing.T) {
	t.Parallel()
	eachRelease(t, releasesSince(release090), recoverTableOfRelease)
}

func recoverTableOfRelease(t *testing.T, release string) {
	const file = "shop.yaml"
	b := startReleasedBank(t, release, nil, "tables")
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

// 0.10.0 stores the rows of a gap as SQL, and 0.11.0 as keys and bounds.
func TestARecoveryOfAReleaseIsFinishedForKeptRows(t *testing.T) {
	t.Parallel()
	eachRelease(t, releasesSince(release0100), func(t *testing.T, release string) {
		const file = "shop-events.yaml"
		b := startReleasedBank(t, release, smallEventBatches(), "events")
		b.PG.CleanupSlots()
		b.pay(40)
		b.shWith(b.old, 0, "walrelay recover --yes -c "+file, "160 rows are sent")
		b.sendPart(b.old, file, b.topic())
		saveSample(t, b.Kafka, "_walrelay."+b.Name+"-events", release, "recovery")
		b.sendPart(b.current, file, b.topic())
		b.pay(1)
		b.catchUpWith(b.current, file)
		b.wantEvents(b.payments())
		b.warns(file, "")
	})
}

//test:extended
func TestARecoveryOfAReleaseIsFinishedForMarkedAndDeletedRowsAndForATable(t *testing.T) {
	t.Parallel()
	eachRelease(t, releasesSince(release0100), finishRecoveryOfRelease)
}

func finishRecoveryOfRelease(t *testing.T, release string) {
	for _, after := range []string{"mark", "delete"} {
		t.Run(after, func(t *testing.T) {
			t.Parallel()
			const file = "walrelay.yaml"
			b := newReleasedBank(t, release)
			b.setUp("", file, append(smallBatches(), "after: keep", "after: "+after))
			b.pay(2)
			b.catchUpWith(b.old, file)
			b.PG.CleanupSlots()
			b.pay(25)
			b.PG.Exec("UPDATE accounts SET n = -1 WHERE id > 4; DELETE FROM accounts WHERE id = 100")
			b.shWith(b.old, 0, "walrelay recover --yes -c "+file, "100 rows are sent", "public.accounts")
			b.sendPart(b.old, file, b.topic())
			b.pay(1)
			b.catchUpWith(b.current, file)
			b.wantEvents(b.payments())
			b.sh(0, "walrelay verify --table public.accounts", "public.accounts: equal: 99 rows")
			b.PG.WaitValue("0", "SELECT count(*) FROM outbox WHERE published_at IS NULL")
			b.warns(file, "")
		})
	}
}

//test:extended
func TestAMoveOfKafkaThatAReleaseBeganIsFinished(t *testing.T) {
	t.Parallel()
	eachRelease(t, releasesSince(release0110), func(t *testing.T, release string) {
		c := lostKafkaIn(newReleasedScenario(t, release), "mark", yamlMap{"batch": yamlMap{"max-records": 2}})
		lagging := c.mirrorEvents()
		c.deliver(5)
		lagging()
		c.mirrorCheckpoint()()
		c.write(1)
		c.killAccept(3) // after the first two events
		c.wantEvents(1, 2, 3, 4)
		saveSample(t, c.kafka, c.checkpointTopic(), release, "resending")

		c.upgrade()
		c.startRefused("newer events would overtake them")
		c.accept(3)
		c.deliver(1)
		c.wantStored("kafka-not-restored", "kafka-not-restored public.outbox") // the copy ended before the WAL begins
		c.accept(0)
		c.wantEvents(1, 2, 3, 4, 5, 6, 7, 8, 9)
		c.wantAllMarked()
	})
}
