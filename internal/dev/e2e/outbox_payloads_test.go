package e2e

import (
	"fmt"
	"strings"
	"testing"
)

// hasPayloads expects these values in a topic, in order. A tombstone is -.
func (s *eventShop) hasPayloads(topic, want string) {
	s.t.Helper()
	var got []string
	for _, r := range s.Kafka.WaitCommitted(s.t, s.Name+"."+topic, len(strings.Fields(want))) {
		if r.Value == nil {
			r.Value = []byte("-")
		}
		got = append(got, string(r.Value))
	}
	if text := strings.Join(got, " "); text != want {
		s.t.Fatalf("the payloads are %.300s, want %.300s", text, want)
	}
}

// fillLater returns SQL that inserts an event with a placeholder, and then gives it the payload p and its id.
func fillLater(id int, placeholder string) string {
	return fmt.Sprintf(`INSERT INTO outbox (id, aggregate_type, payload) VALUES (%d, 'good', %s);
		UPDATE outbox SET payload = 'p' || id WHERE id = %[1]d;`, id, placeholder)
}

func TestAnEmptyPayloadIsReadFromItsRow(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream", func(s *eventShop) {
		s.PG.Exec("BEGIN; SAVEPOINT a;" + fillLater(1, "'{}'") + "COMMIT")
		s.PG.Exec(fillLater(2, "NULL"))
		s.PG.Exec("INSERT INTO outbox (id, aggregate_type) VALUES (3, 'good')")
		s.PG.Exec(fillLater(4, "'{}'") + "DELETE FROM outbox WHERE id = 4")
		const bulk = 1200
		s.PG.Exec(fmt.Sprintf(`INSERT INTO outbox (id, aggregate_type, payload) SELECT n, 'no topic', ''
			FROM generate_series(5, %d) n; UPDATE outbox SET aggregate_type = 'good', payload = 'p' || id WHERE id > 4`, bulk))
		want := "p1 p2 - {}"
		for id := 5; id <= bulk; id++ {
			want += fmt.Sprint(" p", id)
		}
		s.SQL("ALTER TABLE outbox RENAME payload TO body; ALTER TABLE outbox ADD secret text DEFAULT 'secret'")
		s.config = strings.Replace(s.config, "after: mark", "after: keep", 1)
		s.command(0, "run --until-caught-up")
		s.hasPayloads("good", want)
		s.PG.WaitValue("0", "SELECT count(*) FROM pg_stat_activity WHERE usename = '"+s.Role+"'") // their statistics are in
		s.PG.WaitValue("t", fmt.Sprintf("SELECT xact_commit < %d FROM pg_stat_database WHERE datname = current_database()", bulk))
	})
}

func TestAnOutboxWhoseRowsChangeInTheirTransactionIsAlwaysRead(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream", func(s *eventShop) {
		s.PG.Exec(fillLater(1, "'draft'") + fillLater(2, "'draft'"))
		s.command(0, "run --until-caught-up")
		// The first row after the restart shows nothing.
		s.emit(3, "good")
		s.PG.Exec(fillLater(4, "'draft'"))
		s.emit(5, "good")
		s.PG.Exec("UPDATE outbox SET payload = 'later' WHERE id = 5")
		s.command(0, "run --until-caught-up")
		s.hasPayloads("good", "p1 p2 x p4 x")
	})
}

//test:extended
func TestARecoverySendsAPayloadThatWasFilledLater(t *testing.T) {
	t.Parallel()
	c := newLostKafka(t, "mark", nil)
	lagging := c.mirrorEvents()
	c.pg.Exec("INSERT INTO outbox (aggregate_id, payload) VALUES ('a', '{}'); UPDATE outbox SET payload = '3' WHERE id = 3")
	c.catchUp()
	lagging()
	c.accept(1)
	c.wantEvents(1, 2, 3)
}

func TestEventsWithOnlyAUUIDAreReplayedByTransactionID(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "backlog", func(s *eventShop) {
		s.SQL("ALTER TABLE outbox ALTER id TYPE uuid USING gen_random_uuid(), ALTER id SET DEFAULT gen_random_uuid()")
		s.config = strings.Replace(s.config, "after: mark", "after: mark, snapshot: none", 1)
		var want []string
		for n := range 20 {
			s.PG.Exec(fmt.Sprintf("INSERT INTO outbox (aggregate_type, payload) VALUES ('good', 'p%d')", n))
			want = append(want, fmt.Sprint("p", n))
		}
		s.command(0, "run --until-caught-up")
		s.command(0, replayInPlace)
		s.hasPayloads("good", strings.Join(want, " "))
	})
}

//test:extended
func TestEventsWithOnlyAUUIDAreRepairedByTransactionID(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, `CREATE TABLE outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(),
		aggregate_id text DEFAULT 'a', event_type text DEFAULT 'e', payload jsonb)`)
	b.set("outbox", []map[string]any{{"table": "public.outbox", "topic": b.topic("outbox")}})
	p := b.stream()
	const events = 12
	b.pg.Exec(fmt.Sprintf("INSERT INTO outbox (payload) SELECT to_jsonb(n) FROM generate_series(1, %d) n", events))
	b.kafka.WaitCommitted(t, b.topic("outbox"), events)
	for n := events; n > 0; n-- { // under its new id, the row lacks an event
		b.pg.Exec(fmt.Sprintf("UPDATE outbox SET id = gen_random_uuid() WHERE payload = '%d'", n))
	}
	b.expectVerified(p, "--repair", "--table", "outbox")
	for i, r := range b.kafka.WaitCommitted(t, b.topic("outbox"), 2*events)[events:] {
		if string(r.Value) != fmt.Sprint(events-i) {
			t.Errorf("repair %d has the payload %s, want %d", i, r.Value, events-i)
		}
	}
}
