package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// skipHistory starts an outbox as init writes it for a table without a mark. Row 1 is older than the connector.
func (s *eventShop) skipHistory() {
	s.config = strings.Replace(s.config, "after: mark", "after: keep, snapshot: none", 1)
	s.SQL("ALTER TABLE outbox DROP published_at, ADD created_at timestamptz DEFAULT now()")
	s.emit(1, "good")
	s.command(0, "run --until-caught-up")
	s.emit(2, "good")
	s.command(0, "run --until-caught-up")
}

// replaceSlot loses the slots, and follows the printed remedy up to the repair, whose arguments it returns.
func (s *eventShop) replaceSlot() string {
	const repair = "--repair --table public.outbox"
	s.PG.CleanupSlots()
	s.Kafka.CreateTopic(s.t, s.Name+".late", 1)
	run := harness.Start(s.t, s.config)
	if code := run.Wait(longTimeout); code != 4 || strings.Contains(run.Stderr(), "walrelay reset") {
		s.t.Fatalf("exit code %d, want a refusal without reset: %s", code, run.Stderr())
	}
	s.contains(run.Stderr(), repair, s.PG.Name)
	s.command(1, "status", "--accept-source")
	s.PG.Exec(regexp.MustCompile(`SELECT pg_create.*?\)`).FindString(run.Stderr()))
	s.command(0, "checkpoint set --accept-source --yes", repair, "-1 means unknown")
	s.start()
	s.shows("may be missing", true)
	waitStreaming(s.running)
	s.command(3, "verify")
	return "verify " + repair
}

// While an event waits, the catalog polls are ahead of the position.
func TestTheEventsBehindAWaitingOneSurviveALostSlot(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "backlog", func(s *eventShop) {
		s.skipHistory()
		s.emit(3, "good", "late", "good")
		s.start()
		s.waitsAt("4")
		s.has("good", "2 3")
		s.running.Kill()
		s.command(0, s.replaceSlot(), "repaired 2 of 2")
		s.has("good", "2 3 5")
		s.has("late", "4")
		s.shows("may be missing", false)
	})
}

func TestALostSlotIsRepairedWithoutHistoryOrExpiredEvents(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "backlog", func(s *eventShop) {
		s.skipHistory()
		s.expire("good")
		s.emit(3, "good", "late")
		s.PG.Exec("UPDATE outbox SET payload = payload WHERE id = 1") // so nothing proves that it precedes the gap
		s.command(4, s.replaceSlot(), "may or may not be older")
		s.has("good", "3")
		s.has("late", "4")
		s.command(0, "snapshot --dismiss --table public.outbox")
		s.shows("may be missing", false)
	})
}

func TestAnOutboxWithMarksIsResetAfterALostSlot(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream", func(s *eventShop) {
		s.emit(1, "good")
		s.command(0, "run --until-caught-up")
		s.emit(2, "good", "good")
		s.PG.CleanupSlots()
		s.command(4, "run", "--repair --table public.outbox", "in order: walrelay reset")
		s.command(1, "status", "reset")
		s.command(0, "reset --yes", "leave its entry as it is")
		s.SetUp(s.config)
		s.command(0, "run --until-caught-up")
		s.has("good", "1 2 3")
	})
}

func TestTheEventsOfAGapAreSentFromAnotherServer(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.pg.Exec(outboxSchema)
	c.setAfter(yamlMap{"after": "keep", "snapshot": "none"}).catchUp()

	name := "walrelay_" + c.name
	c.pg = harness.Postgres(t, harness.Dedicated())
	c.set(yamlMap{"source": yamlMap{"dsn": c.pg.DSN()}})
	c.pg.Exec(outboxSchema + ";" + c.insertEvent("a", 1) + "CREATE PUBLICATION " + name + ";" +
		"CREATE PUBLICATION " + name + "_insert FOR TABLE outbox WITH (publish = 'insert')")
	c.pg.Exec("SELECT pg_create_logical_replication_slot($1, 'pgoutput')", name)
	c.mustSet("--accept-source")
	c.expectMissingEventsWarning(true)
	c.start()
	c.expectCommand(0, "repaired 1 of 1", "verify", "--repair", "--table", "public.outbox")
	c.expectEachEventOnce(1)
	c.expectMissingEventsWarning(false)
}
