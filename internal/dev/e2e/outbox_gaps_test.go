package e2e

import (
	"fmt"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// gapOutbox is an outbox table whose rows can be marked.
const gapOutbox = `CREATE TABLE ev (id bigserial PRIMARY KEY, event_id uuid NOT NULL DEFAULT gen_random_uuid(),
	event_type text DEFAULT 'e', aggregate_id text, payload jsonb DEFAULT '{}', published_at timestamptz);`

func gapEvent(key string) string { return "INSERT INTO ev (aggregate_id) VALUES ('" + key + "');" }

// unpublished returns statements that run sql while ev is out of its publication.
func (b *membersFixture) unpublished(sql string) string {
	return fmt.Sprintf("ALTER PUBLICATION %[1]s_insert DROP TABLE ev; %s ALTER PUBLICATION %[1]s_insert ADD TABLE ev;",
		b.slot(), sql)
}

func (b *membersFixture) markEvents() {
	b.set("outbox", []yamlMap{{"table": "public.ev", "topic": "{prefix}.events", "after": "mark"}})
}

func (b *membersFixture) waitMarked(where string) {
	b.t.Helper()
	harness.WaitFor(b.t, "events to be marked where "+where, snapshotTimeout, func() (bool, error) {
		return b.pg.Value("SELECT count(*) FROM ev WHERE published_at IS NULL AND "+where) == "0", nil
	})
}

// streamEvent returns once a checkpoint has been committed with a new event.
func (b *membersFixture) streamEvent(key string) {
	b.t.Helper()
	b.pg.Exec(gapEvent(key))
	b.waitMarked("aggregate_id = '" + key + "'")
}

func (b *membersFixture) wantEvents(p *harness.Proc, want string) {
	b.t.Helper()
	b.waitMarked("true")
	if got := b.eventKeys(p, b.name+".events"); got != want {
		b.t.Fatalf("events %q, want %q", got, want)
	}
}

func TestMissedEventsAreSentOnceDespiteKillsAndFurtherGaps(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, gapOutbox)
	b.markEvents()
	p := b.stream()
	b.streamEvent("a")
	b.waitTable(p, "public.ev", allRows)
	b.stop(p)

	// The read waits for a transaction, and is interrupted by a kill and a second gap.
	b.pg.Exec(b.unpublished(gapEvent("b")))
	long := b.session()
	b.exec(long, "BEGIN; SELECT txid_current()")
	p = b.streamUnsettled(readWaitsForTxn)
	p.WaitLog(snapshotTimeout, harness.Message(logmsg.OutboxRecovery))
	b.streamEvent("c")
	p.Kill()
	p = b.streamUnsettled(readWaitsForTxn)
	b.pg.Exec(b.unpublished(gapEvent("d")))
	b.streamEvent("e")
	b.exec(long, "COMMIT")
	b.wantEvents(p, "a b c d e")

	// Two delivered rows cannot be marked: f was streamed and g was read. The update puts them into the next gap.
	b.pg.Exec("ALTER TABLE ev ADD CONSTRAINT stuck CHECK (published_at IS NULL OR aggregate_id NOT IN ('f', 'g'))")
	b.pg.Exec(gapEvent("f"))
	b.pg.Exec(b.unpublished(gapEvent("g") + gapEvent("h")))
	b.waitMarked("aggregate_id = 'h'")
	b.pg.Exec(b.unpublished("UPDATE ev SET payload = payload;" + gapEvent("i")))
	b.waitMarked("aggregate_id = 'i'")
	b.pg.Exec("ALTER TABLE ev DROP CONSTRAINT stuck")
	b.wantEvents(p, "a b c d e f g h i")

	// A copy of an unmarked row cannot be recognized, so there is a warning.
	b.pg.Exec("ALTER TABLE ev RENAME TO old; CREATE TABLE ev (LIKE old INCLUDING ALL); INSERT INTO ev TABLE old")
	p.WaitLog(snapshotTimeout, harness.Message(logmsg.OutboxReplaced))
}

// A table that stays unpublished loses its progress. The rows that were still to be read are sent when it returns.
//
//test:extended
func TestABacklogThatIsInterruptedByAGapIsSent(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, gapOutbox+gapEvent("a")+"CREATE TABLE t (id int PRIMARY KEY)")
	b.allowDeadEvents()
	b.set("source.tables", []string{"public.t"})
	b.stop(b.stream())
	long := b.session()
	b.exec(long, "BEGIN; SELECT txid_current()")
	b.markEvents()
	p := b.streamUnsettled(readWaitsForTxn)
	b.streamEvent("b")
	b.stop(p)

	b.set("outbox", []yamlMap{})
	p = b.streamUnsettled(readWaitsForTxn)
	b.waitCaughtUp(p)
	b.stop(p)
	b.pg.Exec(gapEvent("c"))
	b.exec(long, "COMMIT")
	b.markEvents()
	b.wantEvents(b.stream(), "a b c")
}

// The read of the first gap waits for a transaction. Meanwhile c is delivered, and the slot is lost before its mark.
//
//test:extended
func TestALostSlotBeforeTheReadOfMissedEventsLosesAndRepeatsNone(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		seen, aged bool
		want       string
	}{
		"a poll has seen the outbox leave": {seen: true, want: "a b c d"},
		"the same, on an aged topic":       {seen: true, aged: true, want: "b c d"},
		"no poll has seen it":              {want: "a b c d"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newMembersFixture(t, gapOutbox+`CREATE TABLE t (id int PRIMARY KEY);
				ALTER TABLE ev ADD CONSTRAINT stuck CHECK (published_at IS NULL OR aggregate_id <> 'c')`)
			b.allowDeadEvents()
			b.set("source.tables", []string{"public.t"})
			b.markEvents()
			p, topic := b.stream(), b.name+".events"
			b.streamEvent("a")
			b.waitTable(p, "public.ev", allRows)
			b.stop(p)
			if tt.aged {
				b.expire(topic)
			}
			if tt.seen {
				b.set("outbox", []yamlMap{})
				b.untilCaughtUp()
				b.pg.Exec(gapEvent("b"))
				b.markEvents()
			} else {
				b.pg.Exec(b.unpublished(gapEvent("b")))
			}
			long := b.session()
			b.exec(long, "BEGIN; SELECT txid_current()")
			p = b.streamUnsettled(readWaitsForTxn)
			p.WaitLog(snapshotTimeout, harness.Message(logmsg.OutboxRecovery))
			delivered := len(b.kafka.Committed(t, topic))
			b.pg.Exec(gapEvent("c"))
			b.kafka.WaitCommitted(t, topic, delivered+1)
			p.Kill()
			b.exec(long, "COMMIT")
			b.pg.CleanupSlots()
			b.pg.Exec("ALTER TABLE ev DROP CONSTRAINT stuck;" + gapEvent("d"))

			b.expectExit(harness.Start(t, b.config, "recover", "--yes"), 0)
			b.wantEvents(b.stream(), tt.want)
		})
	}
}
