package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
)

// shows waits until the status has a text, or until it no longer has it.
func (s *eventShop) shows(text string, want bool) {
	s.t.Helper()
	harness.WaitFor(s.t, "a change of the status about "+text, longTimeout, func() (bool, error) {
		return strings.Contains(s.get("/status"), text) == want, nil
	})
}

// expire removes all records of a topic.
func (s *eventShop) expire(topic string) {
	s.t.Helper()
	admin := kadm.NewClient(s.Kafka.Client(s.t))
	ends, err := admin.ListEndOffsets(s.t.Context(), s.Name+"."+topic)
	if err == nil {
		_, err = admin.DeleteRecords(s.t.Context(), ends.Offsets())
	}
	if err != nil {
		s.t.Fatal(err)
	}
	s.has(topic, "")
}

// useDeadLetters makes events dead letters without a wait.
func (s *eventShop) useDeadLetters() {
	s.config += "dead-letter: {events: on-error}\n"
}

func TestAnUndeliveredEventStaysVisibleUntilItIsSentOnceOrDismissed(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream backlog messages polling", func(s *eventShop) {
		s.useDeadLetters()
		s.emit(1, "late", "not valid", "late", "large", "late", "good")
		s.command(0, "run --until-caught-up")
		s.PG.Exec("DELETE FROM outbox WHERE id IN (3, 5, 6)")
		s.expire("good")
		s.start()
		s.shows("dead letters: 5", true)
		s.command(3, "verify --repair", `event "1"`, s.Name+".late does not exist")

		s.Kafka.CreateTopic(s.t, s.Name+".late", 1)
		s.KafkaScript("kafka-configs.sh --bootstrap-server HOST:PORT --alter --entity-type topics --entity-name " +
			s.Name + ".good --add-config max.message.bytes=9000")
		s.emit(5, "late") // by hand
		s.has("late", "5")
		s.command(3, "verify --repair", "4 undelivered events are in their topics now; they come late", "not valid")
		s.has("late", "5 1 3")
		s.has("good", "4")
		s.PG.WaitValue("0", "SELECT count(*) FROM outbox WHERE published_at IS NULL AND id <> 2")

		s.expire("late")
		s.command(3, "verify --repair")
		s.has("late", "")
		s.shows("dead letters: 1", true)
		s.contains(s.get("/metrics"), "walrelay_undelivered_events{")
		s.command(2, "dismiss events-undelivered", "1 events are dead letters", "not confirmed")
		s.command(0, "dismiss", "to end it: walrelay dismiss -c")
		s.command(0, "dismiss events-undelivered --yes", "1 events are dead letters")
		s.shows("undelivered", false)
		s.PG.WaitValue("0", "SELECT count(*) FROM outbox WHERE published_at IS NULL")
		s.command(0, "verify --repair")
		s.command(1, "dismiss events-undelivered --yes", "no stored warning has the id")
	})
}

//test:extended
func TestASkippedEventOutlivesItsDeadLetter(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "messages", func(s *eventShop) {
		s.emit(1, "late")
		s.start()
		s.waitsAt("1")
		s.config = strings.Replace(s.config, "127.0.0.1:0", s.admin, 1)
		s.command(4, "verify --timeout 1s", `the connector waits, because event (hidden)`)
		s.command(0, "outbox skip --yes")
		s.shows("dead letters: 1", true)
		s.expire("dead-letter")
		s.command(3, "verify --repair", "have expired")
		s.command(0, "dismiss events-undelivered --yes")
		s.command(0, "verify")
	})
}

func TestARepairSendsTheEventsOfAGapAndNoExpiredOnes(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream", func(s *eventShop) {
		s.config = strings.Replace(s.config, "after: mark", "after: keep", 1)
		s.SQL("ALTER TABLE outbox ADD created_at timestamptz DEFAULT now()")
		s.emit(1, "good", "good")
		s.command(0, "run --until-caught-up")
		s.expire("good")
		publication := "ALTER PUBLICATION walrelay_" + s.Name + "_insert "
		s.PG.Exec(publication + "DROP TABLE outbox")
		s.emit(3, "good", "good")
		s.PG.Exec(publication + "ADD TABLE outbox")
		s.start()
		s.shows("may be missing", true)
		s.command(4, "verify --repair --table outbox", "repaired 2 of 2", "come late", "2 rows have no event")
		s.has("good", "3 4")
		s.shows("may be missing", false)
		s.expire("good")
		s.command(4, "verify --repair --table outbox", "4 rows have no event")
		s.has("good", "")
	})
}

func TestAKilledRepairDoublesNoEvent(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "messages polling", func(s *eventShop) {
		const events = 30
		s.useDeadLetters()
		s.emit(1, slices.Repeat([]string{"late"}, events)...)
		s.command(0, "run --until-caught-up")
		s.Kafka.CreateTopic(s.t, s.Name+".late", 1)
		store := kafka.NewStore(s.Kafka.Client(s.t), kafka.StoreOptions{Topic: "_walrelay." + s.Name})
		file := filepath.Join(s.t.TempDir(), "small-batches.yaml")
		if err := os.WriteFile(file, []byte(s.config+"batch: {max-records: 2}"), 0o600); err != nil {
			s.t.Fatal(err)
		}
		sent := 0
		for batches := 3; sent == 0; batches += 2 { // a start delivers some checkpoints first
			command := []string{testhook.KillEnv + "=" + testhook.KillSpec(testhook.Committed, batches), harness.Binary(s.t)}
			if s.source == "polling" {
				command = append(command, "verify", "--repair")
			} else {
				command = append(command, "run")
				request := checkpoint.NewControl(undelivered.Send, []string{`message "outbox"`}, time.Now())
				if _, err := store.Request(s.t.Context(), request); err != nil {
					s.t.Fatal(err)
				}
			}
			p := harness.StartProgram(s.t, "env", nil, append(command, "-c", file)...)
			if code := p.Wait(longTimeout); code != -1 {
				s.t.Fatalf("exit code %d, want a kill", code)
			}
			sent = len(s.Kafka.Committed(s.t, s.Name+".late"))
		}
		if sent >= events {
			s.t.Fatalf("the kill came after %d events", sent)
		}
		s.start()
		harness.WaitFor(s.t, "the repair to succeed", longTimeout, func() (bool, error) {
			return harness.Start(s.t, s.config, "verify", "--repair").Wait(longTimeout) == 0, nil
		})
		var ids []string
		for i := range events {
			ids = append(ids, fmt.Sprint(i+1))
		}
		s.has("late", strings.Join(ids, " "))
	})
}
