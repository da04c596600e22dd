package e2e

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/recovery"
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

// replaceSlot loses the slots, and follows the printed remedy.
func (s *eventShop) replaceSlot(texts ...string) {
	s.PG.CleanupSlots()
	s.Kafka.CreateTopic(s.t, s.Name+".late", 1)
	run := harness.Start(s.t, s.config)
	if code := run.Wait(longTimeout); code != 4 || strings.Contains(run.Stderr(), "walrelay reset") {
		s.t.Fatalf("exit code %d, want a refusal without reset: %s", code, run.Stderr())
	}
	s.contains(run.Stderr(), "walrelay recover")
	s.command(1, "status", "walrelay recover")
	s.command(0, "recover --yes", texts...)
	s.start()
	waitStreaming(s.running)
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
		s.replaceSlot("2 rows are sent")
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
		s.replaceSlot("2 rows are sent", "primary keys include")
		s.shows("may be missing", true)
		s.has("good", "3")
		s.has("late", "4")
		s.command(0, "dismiss events-missed --table public.outbox --yes")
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
		s.command(4, "run", "walrelay recover")
		s.command(0, "reset --yes", "leave its entry as it is")
		s.SetUp(s.config)
		s.command(0, "run --until-caught-up")
		s.has("good", "1 2 3")
	})
}

//test:extended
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
	c.acceptSource(recovery.KeepSlot)
	c.catchUp()
	c.expectEachEventOnce(1)
	c.expectMissingEventsWarning(false)
}

// newSlot loses the slots, and returns the position of a new one.
func (s *eventShop) newSlot() string {
	s.PG.CleanupSlots()
	return s.PG.Value("SELECT lsn::text FROM pg_create_logical_replication_slot($1, 'pgoutput')", "walrelay_"+s.Name)
}

// deliverUnmarked has an event delivered, and kills the connector before it can mark the row.
func (s *eventShop) deliverUnmarked(id int, topic string) {
	s.emit(id, "good")
	s.PG.Exec(`CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE division_by_zero; END';
		CREATE TRIGGER fail BEFORE UPDATE OR DELETE ON outbox EXECUTE FUNCTION fail()`)
	s.start()
	s.Kafka.WaitCommitted(s.t, topic, id)
	s.shows("cannot be marked", true)
	s.running.Kill()
	s.PG.Exec("DROP FUNCTION fail CASCADE")
}

func TestAnOutboxBeginsAgainAfterALostSlot(t *testing.T) {
	t.Parallel()
	for _, after := range []string{"mark", "mark, snapshot: all", "delete"} {
		t.Run(after, func(t *testing.T) {
			t.Parallel()
			eachEventSource(t, "backlog", func(s *eventShop) {
				s.config = strings.Replace(s.config, "after: mark", "after: "+after, 1)
				if after == "delete" {
					s.SQL("ALTER TABLE outbox DROP published_at")
					s.SetUp(s.config)
				}
				s.command(0, "run --until-caught-up")
				s.emit(1, "good")
				s.command(0, "run --until-caught-up")
				s.deliverUnmarked(2, s.Name+".good")
				s.emit(3, "good", "good")
				s.newSlot()
				s.emit(5, "good")
				s.command(0, "recover --accept-source --yes", "3 rows are sent before newer events, and 1 pending rows are delivered")
				s.emit(6, "good")
				s.command(0, "run --until-caught-up")
				s.has("good", "1 2 3 4 5 6")
				s.start()
				s.command(0, "verify")
			})
		})
	}
}

// init writes snapshot: none for an outbox without a mark column.
//
//test:extended
func TestAnOutboxWithoutABacklogBeginsAgainUnlessItHasOlderRows(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Dedicated()).set(yamlMap{"snapshot": yamlMap{"mode": "initial"}})
	c.pg.Exec(outboxSchema + "; ALTER TABLE outbox DROP published_at;" + c.insertEvent("old", 99))
	c.setAfter(yamlMap{"after": "delete", "snapshot": "none"}).catchUp()
	newSlot := func() {
		c.pg.CleanupSlots()
		c.pg.Exec("SELECT pg_create_logical_replication_slot($1, 'pgoutput')", "walrelay_"+c.name)
		c.acceptSource(recovery.KeepSlot)
	}
	c.pg.Exec("UPDATE outbox SET payload = payload")
	newSlot()
	c.insertEvents(1, 1)
	c.catchUp()
	c.expectEachEventOnce(1)

	c.pg.Exec("DELETE FROM outbox")
	c.insertEvents(2, 3)
	newSlot()
	c.insertEvents(4, 4)
	c.catchUp()
	c.expectEachEventOnce(4)
}

//test:extended
func TestALostSlotNeedsTheRightToReadEventsOnlyIfMarksAreInDoubt(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "backlog", func(s *eventShop) {
		topic := "events." + s.Name
		s.config = strings.Replace(s.config, "{prefix}.{aggregate_type}", topic, 1)
		acl := "kafka-acls.sh --bootstrap-server " + strings.Join(s.Kafka.Brokers(), ",") + " --add --allow-principal User:"
		s.Kafka.CreateTopic(s.t, topic, 1)
		s.KafkaScript(acl + s.Name + " --operation Write --operation Describe --operation DescribeConfigs --topic " + topic)
		s.command(0, "run --until-caught-up")
		s.emit(1, "good")
		s.command(0, "run --until-caught-up")
		s.emit(2, "good")
		s.command(0, "checkpoint set --yes --lsn "+s.newSlot(), "begins again")
		s.command(0, "run --until-caught-up")

		s.deliverUnmarked(3, topic)
		s.emit(4, "good")
		begins := s.newSlot()
		allow := acl + "NAME --operation Read --topic " + topic
		s.command(4, "checkpoint set --yes --lsn "+begins, "may be delivered already", allow)
		s.command(4, "recover --accept-source --yes", "may be delivered already", allow)
		s.KafkaScript(strings.Replace(allow, "NAME", s.Name, 1))
		s.command(0, "recover --accept-source --yes", "1 pending rows are delivered")
		s.command(0, "run --until-caught-up")
		if got := len(s.Kafka.Committed(s.t, topic)); got != 4 {
			s.t.Errorf("%d events, want 4", got)
		}
	})
}

// A failover can lose marks that the checkpoint has recorded.
//
//test:extended
func TestAnOutboxBeginsAgainOnAServerThatLacksItsLastMarks(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"snapshot": yamlMap{"mode": "initial"}})
	c.pg.Exec(outboxSchema + ";" + c.insertEvent("a", 1))
	c.setAfter(yamlMap{"after": "mark"}).catchUp()
	row := c.pg.Value("SELECT (to_jsonb(o) - 'published_at')::text FROM outbox o")

	name := "walrelay_" + c.name
	c.pg = harness.Postgres(t, harness.Dedicated())
	c.set(yamlMap{"source": yamlMap{"dsn": c.pg.DSN()}})
	c.pg.Exec(outboxSchema + ";" + c.insertEvent("a", 1) + "DELETE FROM outbox; CREATE PUBLICATION " + name + ";" +
		"CREATE PUBLICATION " + name + "_insert FOR TABLE outbox WITH (publish = 'insert')")
	c.pg.Exec("INSERT INTO outbox OVERRIDING SYSTEM VALUE SELECT * FROM jsonb_populate_record(NULL::outbox, $1)", row)
	c.insertEvents(2, 3)
	c.pg.Exec("SELECT pg_create_logical_replication_slot($1, 'pgoutput')", name)
	c.acceptSource(recovery.KeepSlot)
	c.insertEvents(4, 4)
	c.catchUp()
	c.expectEachEventOnce(4)
	c.expectMissingEventsWarning(false)
}
