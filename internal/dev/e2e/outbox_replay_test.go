package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/command/replay"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/kafka/fold"
)

const (
	replayRows    = "outbox replay --table outbox "
	replayInPlace = replayRows + "--all --in-place --yes"
)

func TestExpiredEventsAreSentOnceInPlace(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream", func(s *eventShop) {
		s.start()
		s.emit(1, "good", "good", "good")
		s.PG.WaitValue("3", "SELECT count(published_at) FROM outbox")
		s.expire("good")
		s.emit(4, "good") // its payload is that of the others
		s.PG.Exec("UPDATE outbox SET published_at = NULL WHERE id < 3")

		s.command(2, replayRows+"--in-place", "--all")
		s.command(2, replayRows+"--where true)OR(true", "not a valid condition")
		s.command(2, "outbox replay --table nothing --all", "has no entry")
		s.command(2, replayRows+"--all --in-place", "not confirmed")
		s.command(0, replayInPlace+" --dry-run", "would send 3 events for 4 rows")
		s.has("good", "4")
		s.command(0, replayRows+"--where id=2 --in-place --yes", "sent 1 events for 1 rows")
		s.PG.WaitValue("1", "SELECT string_agg(id::text, ' ') FROM outbox WHERE published_at IS NULL")
		s.command(0, replayInPlace, "sent 2 events")
		s.command(0, replayInPlace, "sent 0 events", "4 events are in the live topics already")
		s.has("good", "4 2 1 3")
		if last := s.Kafka.Committed(s.t, s.Name+".good")[3]; fold.Header(last, "replay") == nil {
			s.t.Errorf("the header replay is missing in %v", last.Headers)
		}
		s.command(0, "verify")

		s.PG.Exec("UPDATE outbox SET payload = 'edited' WHERE id = 1")
		s.command(4, replayInPlace, "not sent: 1 rows may be in Kafka", `event "1"`)
		s.expire("good")
		s.KafkaScript("kafka-configs.sh --bootstrap-server HOST:PORT --alter --entity-type topics --entity-name " +
			s.Name + ".good --add-config cleanup.policy=compact")
		s.command(4, replayInPlace, "is compacted")
		s.has("good", "")
	})
}

//test:extended
func TestKilledAndConcurrentReplaysInPlaceDoubleNoEvent(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream", func(s *eventShop) {
		s.start()
		s.emit(1, slices.Repeat([]string{"good"}, 8)...)
		s.has("good", "1 2 3 4 5 6 7 8")
		s.expire("good")
		config := s.config + "batch: {max-records: 2}"
		// The first delivery has only a checkpoint, so this leaves two events committed, and two in an open transaction.
		command := []string{testhook.KillEnv + "=" + testhook.KillSpec(testhook.CheckpointAcked, 3), harness.Binary(s.t)}
		command = append(append(command, strings.Fields(replayInPlace)...), "-c", harness.WriteConfig(s.t, config))
		if code := harness.StartProgram(s.t, "env", nil, command...).Wait(longTimeout); code != -1 {
			s.t.Fatalf("exit code %d, want a kill", code)
		}
		s.has("good", "1 2")

		// The first one waits for the connector, so the second one meets its lock.
		s.running.Pause()
		s.emit(9, "good")
		first := harness.Start(s.t, config, strings.Fields(replayInPlace)...)
		s.PG.WaitValue("1", `SELECT count(*) FROM pg_locks JOIN pg_database d ON d.oid = database
			WHERE datname = current_database() AND locktype = 'advisory' AND mode = 'ExclusiveLock'`)
		second := harness.Start(s.t, config, strings.Fields(replayInPlace)...)
		second.WaitLog(longTimeout, harness.Message(logmsg.WaitingForOtherSender))
		hungUp := harness.Start(s.t, config, strings.Fields(replayInPlace)...)
		hungUp.WaitLog(longTimeout, harness.Message(logmsg.WaitingForOtherSender))
		hungUp.Signal(syscall.SIGHUP)
		if code := hungUp.Wait(longTimeout); code != 1 {
			s.t.Errorf("exit code %d after SIGHUP, want an orderly stop", code)
		}
		s.running.Resume()
		for _, p := range []*harness.Proc{first, second} {
			if code := p.Wait(longTimeout); code != 0 {
				s.t.Fatalf("exit code %d\n%s", code, p.Stderr())
			}
		}
		s.has("good", "1 2 9 3 4 5 6 7 8")
	})
}

func TestAReplayInPlaceLeavesTheConnectorItsEvents(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "backlog", func(s *eventShop) {
		s.emit(1, "good", "late", "large")
		s.start()
		s.waitsAt("2")
		s.has("good", "1")
		s.command(4, replayInPlace, "are being read")
		for _, id := range []string{"2", "3"} {
			s.command(0, "outbox skip --yes --event "+s.waitsAt(id).Token)
		}
		s.shows("dead letters: 2", true)
		s.Kafka.CreateTopic(s.t, s.Name+".late", 1)
		s.running.Term()
		s.running.Wait(longTimeout)
		s.command(0, "run --until-caught-up")

		s.start()
		s.command(4, replayInPlace, "not sent: 2 rows have a dead letter", "--repair")
		s.command(0, "dismiss events-undelivered --yes")
		s.command(4, replayInPlace, "not sent: 2 rows have a dead letter")
		s.has("late", "")
		s.expire("dead-letter")
		s.command(4, replayInPlace, "sent 1 events", `not sent: 1 rows are no valid events, such as: event "3"`)
		s.has("dead-letter", "")

		s.running.Kill()
		s.emit(4, "good")
		s.command(4, replayInPlace, "the connector", "could be sent twice")
		s.has("good", "1")
	})
}

//test:extended
func TestAReplayInPlaceFindsEventsOfEarlierSettings(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream", func(s *eventShop) {
		s.SQL("ALTER TABLE outbox ADD other_id uuid NOT NULL DEFAULT gen_random_uuid()")
		s.Kafka.CreateTopic(s.t, s.Name+".moved", 1)
		s.start()
		s.emit(1, "good")
		s.has("good", "1")
		usual := s.config
		for _, entry := range []string{
			"topic: '{prefix}.moved'", "topic: '{prefix}.{aggregate_type}', columns: {id: other_id}",
		} {
			s.config = strings.Replace(usual, "topic: '{prefix}.{aggregate_type}'", entry, 1)
			s.command(4, replayInPlace, "sent 0 events", "not sent: 1 rows may be in Kafka")
		}
	})
}

// The rows fill more than one page, and their order is not that of the table's file.
func TestAnOutboxIsReplayedInOrderWithoutWhatIsHidden(t *testing.T) {
	t.Parallel()
	const rows = 50_010
	w := harness.Restricted(t, harness.Major(max(15, harness.DefaultMajor(t))))
	s := &eventShop{World: w, t: t}
	s.SQL(fmt.Sprintf(`CREATE TABLE payments (id int PRIMARY KEY, card text);
		CREATE TABLE outbox (id int PRIMARY KEY, event_type text DEFAULT 'made', payload payments);
		INSERT INTO outbox (id, payload) SELECT g, (g, 'secret')::payments FROM generate_series(%d, 1, -1) g;
		CREATE PUBLICATION own FOR TABLE payments, outbox WHERE (id <> 1)`, rows))
	s.config = s.Config("  tables: [public.payments]\n  columns: {public.payments: {exclude: [card]}}\n" +
		"  publication: own\n  publication-mode: existing\ntopics: {partitions: 1}\n" +
		"replay: {retain-wal: 0}\noutbox: [{table: public.outbox, snapshot: none, topic: '{prefix}.events'}]")
	s.SetUp(s.config)
	s.command(0, "run --until-caught-up")

	s.command(4, replayRows+"--all", "GRANT SELECT") // snapshot: none reads no row
	s.SQL("GRANT SELECT ON outbox TO " + s.Role)
	s.command(4, replayRows+"--all --topic-prefix "+s.Name, "is used by the live connector")
	p := harness.Start(t, s.config, "outbox", "replay", "--table", "outbox", "--where", "id > 2 OR id = 1 -- so", "-o", "json")
	var report replay.OutboxReport
	if code := p.Wait(longTimeout); code != 0 || json.Unmarshal([]byte(p.Stdout()), &report) != nil {
		t.Fatalf("exit code %d\n%s%s", code, p.Stdout(), p.Stderr())
	}
	topic := replay.DefaultPrefix(report.ID) + ".events"
	records := s.Kafka.WaitCommitted(t, topic, rows-2)
	if len(records) != rows-2 || !slices.Equal(report.Topics, []replay.OutboxTopic{{Topic: topic, Records: rows - 2}}) {
		t.Fatalf("%d records, and the report %+v", len(records), report)
	}
	for i, r := range records {
		id, value := string(fold.Header(r, "id")), string(r.Value)
		if id != fmt.Sprint(i+3) || strings.Contains(value, "secret") || string(fold.Header(r, "replay")) != report.ID {
			t.Fatalf("record %d has the headers %v and the value %s", i, r.Headers, value)
		}
	}
	s.command(0, "replay --yes --clean "+report.ID, "deleted "+topic)
}

// No index has the order of this table, and its rows are from the time of after: keep.
//
//test:extended
func TestAReplayInPlaceRecognizesAvroEventsAndDeletesNoHistory(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	c.pg.Exec(`CREATE TABLE ev (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), aggregatetype text DEFAULT 'order',
  aggregateid text DEFAULT 'a', type text DEFAULT 'made', payload jsonb, created_at timestamptz NOT NULL)
  PARTITION BY HASH (id);
CREATE TABLE ev_0 PARTITION OF ev FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE ev_1 PARTITION OF ev FOR VALUES WITH (MODULUS 2, REMAINDER 1);
INSERT INTO ev (payload, created_at)
  SELECT jsonb_build_object('n', g), now() - g * interval '1s' FROM generate_series(1, 9) g`)
	topic := c.name + ".ev"
	entry := yamlMap{"table": "public.ev", "topic": topic, "event-router": true, "snapshot": "all", "after": "keep"}
	c.setRegistry(yamlMap{"url": fakeRegistry(t).URL()}).set(yamlMap{
		"format": yamlMap{"value": "avro"}, "topics": yamlMap{"partitions": 1}, "snapshot": yamlMap{"mode": "initial"},
		"outbox": []yamlMap{entry},
	})
	c.catchUp()
	originals := c.kafka.WaitCommitted(t, topic, 9)
	entry["after"] = "delete"
	c.start()

	const command = "outbox replay --table ev --where age(xmin)>=0 --in-place --yes"
	c.expectOutput(command, 0, "sent 0 events for 9 rows")
	c.expireAll(topic)
	c.expectOutput(command, 0, "sent 9 events")
	c.expectOutput(command, 0, "sent 0 events")
	for i, r := range c.kafka.WaitCommitted(t, topic, 9) {
		if string(r.Value) != string(originals[i].Value) || string(r.Key) != string(originals[i].Key) {
			t.Errorf("record %d is %q, want %q", i, r.Value, originals[i].Value)
		}
	}
	c.pg.WaitValue("9", "SELECT count(*) FROM ev")
}

//test:extended
func TestARepairOfEventsWaitsForAReplayInPlace(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream", func(s *eventShop) {
		s.config = strings.Replace(s.config, "after: mark", "after: keep", 1)
		s.command(0, "run --until-caught-up")
		publication := "ALTER PUBLICATION walrelay_" + s.Name + "_insert "
		s.PG.Exec(publication + "DROP TABLE outbox")
		s.emit(1, "good")
		s.PG.Exec(publication + "ADD TABLE outbox")
		s.start()
		s.shows("may be missing", true)
		s.waitsForOtherSender("good")
	})
}
