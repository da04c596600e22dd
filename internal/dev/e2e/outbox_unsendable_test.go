package e2e

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// reported returns the warning or note of the status that has a text.
func (s *eventShop) reported(text string) (found problem.Problem, ok bool) {
	s.t.Helper()
	var status problem.Report
	if err := json.Unmarshal([]byte(s.get("/status")), &status); err != nil {
		s.t.Fatal(err)
	}
	for _, p := range append(status.Details, status.Notes...) {
		if strings.Contains(p.Text, text) {
			return p, true
		}
	}
	return found, false
}

func (s *eventShop) awaitReported(text string) (found problem.Problem) {
	s.t.Helper()
	harness.WaitFor(s.t, "the status to have "+text, longTimeout, func() (ok bool, _ error) {
		found, ok = s.reported(text)
		return ok, nil
	})
	return found
}

func TestARowThatChangesAfterItsInsertIsReportedAndAMarkIsNot(t *testing.T) {
	t.Parallel()
	const warning = `column "payload" of a row of outbox public.outbox was changed`
	eachEventSource(t, "stream", func(s *eventShop) {
		// An earlier relay marks one row, and clears the payload of the next.
		for i, change := range []string{"published_at = now()", "published_at = now(), payload = NULL"} {
			s.emit(i+1, "good")
			s.PG.Exec(fmt.Sprintf("UPDATE outbox SET %s WHERE id = %d", change, i+1))
			s.start()
			s.Kafka.WaitCommitted(s.t, s.Name+".good", i+1)
			if p, ok := s.reported("was changed"); ok {
				s.t.Fatalf("after %s: %s", change, p.Text)
			}
			s.running.Kill()
		}
		s.PG.Exec("INSERT INTO outbox VALUES (3, 'good', 'made', 'paid'); COMMIT; INSERT INTO outbox VALUES (3, 'good', " +
			"'made', 'cancelled') ON CONFLICT (id) DO UPDATE SET payload = excluded.payload")
		s.start()
		s.awaitReported(warning)
		s.hasPayloads("good", "x x paid")
	})
}

func TestRowsThatSnapshotNoneHasSkippedAreNotPending(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "backlog", func(s *eventShop) {
		pending := s.config + "dead-letter: {events: on-error}\n"
		s.config = strings.Replace(pending, "after: mark", "after: mark, snapshot: none", 1)
		s.emit(1, "good", "good")
		s.command(0, "run --until-caught-up")
		s.emit(3, "not valid", "good")
		s.start()
		s.has("good", "4")
		s.pending(1)
		_, query, _ := strings.Cut(s.awaitReported("has skipped").Remedy, "lists them: ")
		s.PG.WaitValue("1 2", "SELECT string_agg(id::text, ' ' ORDER BY id) FROM ("+query+") listed")
		s.running.Kill()
		s.config = pending
		s.command(0, "run --until-caught-up")
		s.has("good", "4 1 2")
	})
}

func TestCheckNamesAnIndexForUpsertsAndASubscription(t *testing.T) {
	t.Parallel()
	const upserts, subscribed = "outbox-index-suggests-upserts", "outbox-written-by-subscription"
	u, k := startNewUser(t), harness.Kafka(t)
	u.dsn, u.broker = u.pg.DSN(), k.Brokers()[0]
	u.configure(k.Unique(), onlyEvents, "", "outbox: [{table: public.outbox, after: mark}]")
	u.pg.Exec(`ALTER TABLE outbox ADD aggregate_seq int, ADD request text UNIQUE, ADD UNIQUE (aggregate_id, aggregate_seq);
CREATE UNIQUE INDEX ON outbox (id) WHERE published_at IS NULL; CREATE INDEX ON outbox (aggregate_id)`)
	for _, index := range []string{"(aggregate_type, aggregate_id)", "(request) WHERE published_at IS NULL"} {
		u.pg.Exec("CREATE UNIQUE INDEX one_row ON outbox " + index)
		if f := u.findings(0, "-c c.yaml")[upserts]; !strings.Contains(f.Message, "one_row") {
			t.Errorf("%s: the finding is %q", index, f.Message)
		}
		u.pg.Exec("DROP INDEX one_row")
	}
	u.requireIDs(u.findings(0, "-c c.yaml"), "-"+upserts, "-"+subscribed)

	publisher := startNewUser(t)
	publisher.pg.Exec("CREATE PUBLICATION regions FOR TABLE orders, outbox")
	publisher.pg.Exec("SELECT pg_create_logical_replication_slot(current_database(), 'pgoutput')")
	u.pg.Exec("CREATE SUBSCRIPTION region CONNECTION '" + publisher.pg.DSN() + "' PUBLICATION regions " +
		"WITH (copy_data = false, create_slot = false, slot_name = '" + publisher.pg.Name + "')")
	t.Cleanup(func() { u.pg.Exec("DROP SUBSCRIPTION region") })
	remedy := u.findings(0, "-c c.yaml")[subscribed].Remedy
	publisher.pg.Exec("ALTER PUBLICATION regions DROP TABLE outbox")
	u.pg.Exec(regexp.MustCompile(`ALTER SUBSCRIPTION .* REFRESH PUBLICATION`).FindString(remedy))
	if remedy == "" {
		t.Error("the subscription is not named")
	}
	u.requireIDs(u.findings(0, "-c c.yaml"), "-"+subscribed)
}

func TestAMigrationThatSwapsAnOutboxColumnFailsUntilARemedyIsApplied(t *testing.T) {
	t.Parallel()
	u, k := startNewUser(t), harness.Kafka(t)
	u.dsn, u.broker = u.pg.DSN(), k.Brokers()[0]
	name := k.Unique()
	u.configure(name, onlyEvents, "", `outbox: [{table: public.outbox, after: mark, topic: "{prefix}.events"}]`)
	const (
		stops  = "no new event of outbox public.outbox can be delivered"
		swapID = `ALTER TABLE outbox ADD id_new bigint; UPDATE outbox SET id_new = id;
ALTER TABLE outbox DROP CONSTRAINT outbox_pkey; ALTER TABLE outbox ALTER id DROP NOT NULL;
ALTER TABLE outbox RENAME id TO id_old; ALTER TABLE outbox RENAME id_new TO id; ALTER TABLE outbox ADD PRIMARY KEY (id);`
		swapPayload = "ALTER TABLE outbox RENAME payload TO body; ALTER TABLE outbox ADD payload json;"
	)
	u.tryMigration(3, swapID, stops) // as in CI, without a checkpoint
	u.sh(0, "walrelay run -c c.yaml --until-caught-up")
	u.tryMigration(3, swapPayload+"ALTER TABLE outbox ALTER body SET DEFAULT '{}'", stops)
	u.tryMigration(0, swapPayload+"ALTER TABLE outbox ALTER body SET NOT NULL")
	u.tryMigration(0, swapPayload+`CREATE FUNCTION fill() RETURNS trigger LANGUAGE plpgsql
  AS 'BEGIN NEW.body := NEW.payload; RETURN NEW; END';
CREATE TRIGGER fill BEFORE INSERT ON outbox FOR EACH ROW EXECUTE FUNCTION fill()`)
	complete := swapID + regexp.MustCompile(`ALTER TABLE \S+ DROP COLUMN "\w+"`).FindString(u.tryMigration(3, swapID, stops))
	u.tryMigration(0, complete)
	u.pg.Exec(complete)
	u.pg.Exec("INSERT INTO outbox (id, aggregate_id, payload) VALUES (2, '1', '{}')")
	u.sh(0, "walrelay run -c c.yaml --until-caught-up")
	k.WaitCommitted(t, name+".events", 2)
}
