package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/tables/survey"
)

// withSecondOutbox creates the table second, and returns the file with its entry.
func (s *eventShop) withSecondOutbox() string {
	s.SQL("CREATE TABLE second (LIKE outbox INCLUDING ALL)")
	return strings.Replace(s.config, "outbox: [", "outbox: [{table: public.second, topic: '{prefix}.good'}, ", 1)
}

// emitSecond writes an event to the table second, and deletes its row in the same transaction unless it is kept.
func (s *eventShop) emitSecond(id int, kept bool) {
	s.SQL(fmt.Sprintf(`BEGIN; INSERT INTO second (id, payload) VALUES (%d, 'x');
		DELETE FROM second WHERE id = %[1]d AND NOT %t; COMMIT`, id, kept))
}

func TestAnInstanceWithAnOlderFilePassesNoEvent(t *testing.T) {
	t.Parallel()
	for _, tables := range []string{"[]", "[public.second]"} {
		eachEventSource(t, "stream", func(s *eventShop) {
			s.config = strings.Replace(s.config, "tables: []", "tables: "+tables, 1)
			older, newer := s.config, s.withSecondOutbox()
			s.SetUp(older)
			s.start()
			s.running.WaitLog(longTimeout, harness.Message(logmsg.Streaming))
			s.SetUp(newer)
			if tables != "[]" { // only a catalog poll shows that a plain table is in the other publication too
				s.shows("published like an outbox", true)
			}
			s.emitSecond(1, false)
			s.shows("its rows cannot be read later", true)
			leader := harness.Start(s.t, newer)
			s.has("good", "1")
			leader.Kill()
			s.emitSecond(2, false)
			s.shows("restart with the newer file", true)
			s.running.Kill()

			refused := harness.Start(s.t, older)
			if code := refused.Wait(longTimeout); code != 4 {
				s.t.Fatalf("exit code %d, want a refusal: %s", code, refused.Stderr())
			}
			s.config = newer
			s.command(0, "run --until-caught-up")
			s.has("good", "1 2")
			s.PG.Exec(regexp.MustCompile(`ALTER PUBLICATION .*`).FindString(refused.Stderr()))
			s.config = older
			s.SetUp(older)
			s.command(0, "run --until-caught-up")
		})
	}
}

//test:extended
func TestAnOlderStandbyLeavesANewOutboxAloneWithTheFirstDefaults(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream", func(s *eventShop) {
		s.useDeadLetters()
		newer := s.withSecondOutbox()
		s.SetUp(newer)
		first := harness.Start(s.t, s.config)
		s.emitSecond(2, true) // it is streamed past, and later sent from its row
		s.emit(1, "good")
		s.has("good", "1")
		s.start()
		s.running.WaitLog(longTimeout, harness.Message(logmsg.SlotStandby))
		s.running.Pause()
		first.Kill()
		leader := harness.Start(s.t, newer)
		s.has("good", "1 2")
		leader.Kill()
		s.emitSecond(3, false)
		s.running.Resume()
		s.shows("restart with the newer file", true)
		leader = harness.Start(s.t, newer)
		s.has("good", "1 2 3")
		leader.Kill()
		s.running.Kill()

		s.command(0, "run --until-caught-up", "published like an outbox")
		s.emitSecond(4, false)
		s.config = newer
		s.start()
		s.has("good", "1 2 3 4")
	})
}

func TestEventsWaitForALostMarkColumnAndAnUnreadableOutbox(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream polling", func(s *eventShop) {
		const unmarked = "SELECT count(*) FROM outbox WHERE published_at IS NULL"
		s.start()
		s.emit(1, "good")
		s.PG.WaitValue("0", unmarked)
		s.SQL("DELETE FROM outbox; ALTER TABLE outbox DROP published_at")
		s.emit(2, "good")
		s.shows("published_at", true)
		if s.source == "polling" {
			s.shows("polling waits", true)
			s.shows(`"refused"`, true)
		}
		if s.source == "stream" {
			s.running.Kill()
			s.start()
			s.shows("the stream waits", true)
		}
		s.SQL("ALTER TABLE outbox ADD published_at timestamptz")
		if s.source == "stream" { // its grant was for the old column
			s.shows("GRANT SELECT, UPDATE", true)
			s.shows(`"right-missing"`, true)
		}
		s.SetUp(s.config)
		s.PG.WaitValue("0", unmarked)
		s.has("good", "1 2")
		if s.source == "polling" {
			return
		}
		s.running.Kill()
		s.config = s.withSecondOutbox()
		s.emitSecond(3, true)
		s.PG.Exec("ALTER PUBLICATION walrelay_" + s.Name + "_insert ADD TABLE second")
		s.emitSecond(4, false)
		s.start()
		s.shows("its events wait", true)
		s.shows(`"right-missing"`, true)
		s.SetUp(s.config)
		s.has("good", "1 2 3 4")
	})
}

//test:extended
func TestADeadLetterIsSentAfterItsColumnsWereRenamed(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream", func(s *eventShop) {
		s.useDeadLetters()
		s.emit(1, "late", "late")
		s.command(0, "run --until-caught-up")
		s.SQL(`DELETE FROM outbox WHERE id = 1; UPDATE outbox SET payload = 'corrected';
			ALTER TABLE outbox RENAME id TO n; ALTER TABLE outbox RENAME aggregate_type TO kind;
			ALTER TABLE outbox RENAME payload TO body; ALTER TABLE outbox ADD payload text`)
		s.Kafka.CreateTopic(s.t, s.Name+".late", 1)
		s.start()
		s.shows("dead letters: 2", true)
		s.command(0, "verify --repair")
		s.has("late", "1 2")
		if r := s.Kafka.Committed(s.t, s.Name+".late"); string(r[0].Value) != "x" || string(r[1].Value) != "corrected" {
			s.t.Errorf("the payloads are %q and %q", r[0].Value, r[1].Value)
		}
	})
}

//test:extended
func TestPendingRowsThatAMigrationCopiesAreNotSentTwice(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream", func(s *eventShop) {
		s.emit(1, "good")
		s.SQL(`BEGIN; ALTER TABLE outbox RENAME TO old; CREATE TABLE outbox (LIKE old INCLUDING ALL);
			INSERT INTO outbox TABLE old; DROP TABLE old; GRANT SELECT, UPDATE ON outbox TO PUBLIC;
			INSERT INTO outbox VALUES (2, 'good', 'made', 'x');
			ALTER PUBLICATION walrelay_` + s.Name + `_insert ADD TABLE outbox;
			INSERT INTO outbox VALUES (3, 'good', 'made', 'x'); COMMIT`)
		s.start()
		wait := s.running.WaitLog(longTimeout, harness.Text(survey.ErrHeld.Error()))
		wantLine(s.t, wait, harness.Text("copies would be sent twice"))
		_, query, _ := strings.Cut(wait.Field("error"), "lists them: ")
		s.PG.WaitValue("1 2", "SELECT string_agg(id::text, ' ' ORDER BY id) FROM ("+query+") listed")
		s.SQL("DELETE FROM outbox WHERE id = 1; UPDATE outbox SET payload = payload WHERE id = 2")
		s.PG.WaitValue("0", "SELECT count(*) FROM outbox WHERE published_at IS NULL")
		s.has("good", "1 2 3")
	})
}
