package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// runAdvice runs the command of a refusal that begins with walrelay and what.
func (c *scenario) runAdvice(says, what string) {
	c.t.Helper()
	if !regexp.MustCompile(`walrelay ` + what + ` -c /`).MatchString(says) {
		c.t.Fatalf("the refusal does not advise walrelay %s: %s", what, says)
	}
	if code, _, stderr := c.command(append(strings.Fields(what), "--yes")...); code != 0 {
		c.t.Fatalf("walrelay %s: exit code %d, %s", what, code, stderr)
	}
}

func TestAfterAResetTheNameIsNew(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.set(yamlMap{"snapshot": yamlMap{"mode": "initial"}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
	if code, out, stderr := c.command("reset", "--yes"); code != 0 || !strings.Contains(out, "nothing to remove for connector") {
		t.Errorf("before the first start: exit code %d, %s%s", code, out, stderr)
	}
	c.start()
	c.kafka.WaitCommitted(t, c.name+".public.t", 1)
	if code, _, stderr := c.command("reset", "--yes"); code != 4 || !strings.Contains(stderr, "stop the connector") {
		t.Errorf("beside a running connector: exit code %d, %s", code, stderr)
	}
	c.stop()
	if code, _, stderr := c.command("reset"); code != 2 || !strings.Contains(stderr, "checkpoint topic _walrelay."+c.name) || !strings.Contains(stderr, "slot walrelay_"+c.name+"_anchor") {
		t.Errorf("where nobody can be asked: exit code %d, %s", code, stderr)
	}
	// The slot is gone but the checkpoint remains. The error explains how to continue.
	if code, _, stderr := c.command("slot", "drop", "--yes"); code != 0 {
		t.Fatalf("slot drop: exit code %d, %s", code, stderr)
	}
	c.resetInsteadOfRecovering("although the checkpoint")
	if c.slots() != "" || c.pg.Value("SELECT count(*) FROM pg_publication") != "0" {
		t.Errorf("slots %q are left, and %s publications", c.slots(), c.pg.Value("SELECT count(*) FROM pg_publication"))
	}
	if n := len(c.kafka.Committed(t, c.name+".public.t")); n != 1 {
		t.Errorf("the topic has %d records, want the one that it had", n)
	}
	c.start()
	c.pg.Exec("INSERT INTO t VALUES (2)")
	c.kafka.WaitCommitted(t, c.name+".public.t", 3)
	c.stop()
}

// resetInsteadOfRecovering starts from scratch after a refusal, which advises only the recovery.
func (c *scenario) resetInsteadOfRecovering(refusal string) {
	c.t.Helper()
	if said := c.startRefused(refusal); !strings.Contains(said, "walrelay recover -c /") {
		c.t.Fatalf("the refusal does not advise walrelay recover: %s", said)
	}
	if code, out, stderr := c.command("reset", "--yes"); code != 0 {
		c.t.Fatalf("reset: exit code %d, %s%s", code, out, stderr)
	}
}

// A development database that is dropped and created again, under its name or another one.
//
//test:extended
func TestTheNameIsUsableWithARecreatedDatabase(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.streamOnly(repairAddsRecords)
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.start()
	c.pg.Exec("INSERT INTO t VALUES (1)")
	c.waitDelivered()
	c.stop()

	other := harness.Postgres(t)
	c.pg.CleanupSlots()
	old := c.pg
	c.pg = other
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
	c.set(yamlMap{"source": yamlMap{"dsn": c.pg.DSN()}})
	c.runAdvice(c.startRefused("the checkpoint belongs to"), "reset")
	c.start()
	c.pg.Exec("INSERT INTO t VALUES (2)")
	c.waitDelivered()
	c.stop()

	c.pg.CleanupSlots()
	c.pg.Exec("DROP PUBLICATION walrelay_" + c.name + ", walrelay_" + c.name + "_insert")
	c.resetInsteadOfRecovering("does not exist, although the checkpoint")
	c.start()
	c.pg.Exec("INSERT INTO t VALUES (3)")
	c.wantKeys(1, 2, 3)
	c.stop()
	if n := old.Value("SELECT count(*) FROM pg_publication"); n != "2" {
		t.Errorf("the first database has %s publications, want 2: nobody asked for it", n)
	}
}

// The manual's steps for a lost slot: reset says what becomes of an outbox's rows, and snapshot: pending keeps them.
//
//test:extended
func TestAnOutboxKeepsItsUndeliveredEventsThroughALostSlot(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, gapOutbox)
	b.ownRole()
	b.markEvents()
	outbox := b.config["outbox"].([]yamlMap)[0]
	outbox["snapshot"] = "none"
	p := b.stream()
	b.streamEvent("delivered")
	b.stop(p)
	b.pg.Exec(gapEvent("undelivered"))
	b.pg.CleanupSlots()

	b.expectRefusal(b.start(), "walrelay recover")
	b.expectExit(harness.Start(t, b.config, "reset"), 2, "skips all rows of outbox table public.ev")

	outbox["snapshot"] = "pending"
	b.expectExit(harness.Start(t, b.config, "reset", "--yes"), 0, "sends the pending rows of outbox table public.ev")
	p = b.stream()
	b.streamEvent("later")
	b.wantEvents(p, "delivered later undelivered")
}
