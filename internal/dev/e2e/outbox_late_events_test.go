package e2e

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/command/find"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/replication"
)

// holdAtDeadLetters makes kfake hold the next lookup of the dead-letter topic's offsets, until release is called.
func (s *eventShop) holdAtDeadLetters() (isHeld func() (bool, error), release func()) {
	var held atomic.Bool
	ctx, release := context.WithCancel(s.t.Context())
	isLetters := func(t kmsg.ListOffsetsRequestTopic) bool { return t.Topic == s.Name+".dead-letter" }
	s.Kafka.Fake().ControlKey(kmsg.ListOffsets.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		if slices.ContainsFunc(r.(*kmsg.ListOffsetsRequest).Topics, isLetters) && !held.Swap(true) {
			s.Kafka.Fake().SleepControl(func() { <-ctx.Done() })
		}
		return nil, nil, false
	})
	return func() (bool, error) { return held.Load(), nil }, release
}

// The request is that of a verify --repair which was interrupted, and so holds no lock.
//
//test:extended
func TestADeadLetterThatIsSentDuringASearchIsNotSentAgain(t *testing.T) {
	t.Parallel()
	for name, command := range map[string]string{"replay": replayInPlace, "recover": "recover --accept-kafka --yes"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			eachEventSource(t, "stream", func(s *eventShop) {
				s.useDeadLetters()
				s.config += "audit: {enabled: false}\n" // it reads the dead letters too
				s.emit(1, "good", "large")
				s.command(0, "run --until-caught-up")
				if _, err := kadm.NewClient(s.Kafka.Client(s.t)).DeleteTopic(s.t.Context(), s.Name+".good"); err != nil {
					s.t.Fatal(err)
				}
				s.Kafka.CreateTopic(s.t, s.Name+".good", 1)
				s.start()
				s.shows("event-topic-deleted", true)

				isHeld, release := s.holdAtDeadLetters()
				searching := harness.Start(s.t, s.config, strings.Fields(command)...)
				harness.WaitFor(s.t, "the read of the dead letters", longTimeout, isHeld)
				store := kafka.NewStore(s.Kafka.Client(s.t), kafka.StoreOptions{Topic: "_walrelay." + s.Name})
				request := checkpoint.NewControl(undelivered.Send, []string{"public.outbox"}, time.Now())
				if _, err := store.Request(s.t.Context(), request); err != nil {
					s.t.Fatal(err)
				}
				s.has("good", "2")
				release()
				if code := searching.Wait(longTimeout); code != 0 {
					s.t.Fatalf("exit code %d\n%s", code, searching.Stderr())
				}
				s.has("good", "2 1")
			})
		})
	}
}

// waitsForOtherSender runs a repair while another sender has the lock, and requires that topic stays empty meanwhile.
func (s *eventShop) waitsForOtherSender(topic string) {
	s.t.Helper()
	connect := func(ctx context.Context, _ ...replication.ConnOption) (*pgx.Conn, error) {
		return pgx.Connect(ctx, s.PG.DSN())
	}
	unlock, err := absent.Lock(s.t.Context(), connect, "walrelay_"+s.Name, func() {})
	if err != nil {
		s.t.Fatal(err)
	}
	repair := harness.Start(s.t, s.config, "verify", "--repair", "--table", "outbox")
	harness.WaitFor(s.t, "the repair to wait or to send", longTimeout, func() (bool, error) {
		senders := s.PG.Value(`SELECT count(*) FROM pg_stat_activity
			WHERE datname = current_database() AND query LIKE 'SELECT pg_catalog.pg_try_advisory_lock(pg_catalog.hash%'`)
		return senders == "2" || len(s.Kafka.Committed(s.t, s.Name+"."+topic)) > 0, nil
	})
	s.has(topic, "")
	unlock()
	if code := repair.Wait(longTimeout); code != 0 {
		s.t.Fatalf("exit code %d\n%s", code, repair.Stderr())
	}
	s.has(topic, "1")
}

//test:extended
func TestARepairOfDeadLettersWaitsOnThePrimary(t *testing.T) {
	t.Parallel()
	s := &eventShop{World: harness.Restricted(t, harness.Dedicated(), harness.Major(max(16, harness.DefaultMajor(t)))), t: t}
	s.SQL(`CREATE TABLE outbox (id int PRIMARY KEY, aggregate_type text, event_type text DEFAULT 'made', payload text);
		CREATE PUBLICATION own FOR TABLE outbox`)
	s.config = s.Config("  tables: []\n  publication: own\n  publication-mode: existing\n" +
		"topics: {create: false, partitions: 1}\nreplay: {retain-wal: 0}\n" +
		"outbox: [{table: public.outbox, after: keep, topic: '{prefix}.{aggregate_type}'}]\n")
	s.useDeadLetters()
	s.SetUp(s.config)
	standby := s.PG.Standby(map[string]string{"hot_standby_feedback": "on"})
	standbyDSN := strings.Replace(s.DSN(), s.PG.Server.Addr(), standby.Server.Addr(), 1)
	s.config = strings.Replace(s.config, s.DSN(), fmt.Sprintf("%s\n  primary-dsn: %s", standbyDSN, s.DSN()), 1)
	s.start()
	harness.WaitFor(t, "the slot on the standby", longTimeout, func() (bool, error) {
		s.PG.Exec("SELECT pg_log_standby_snapshot()") // which the creation of a slot waits for
		return standby.Value("SELECT count(confirmed_flush_lsn) FROM pg_replication_slots WHERE active") == "1", nil
	})
	waitStreaming(s.running)
	s.emit(1, "late")
	s.shows("dead letters: 1", true)
	s.Kafka.CreateTopic(t, s.Name+".late", 1)
	s.waitsForOtherSender("late")
}

// The row gets another id, which stands for an event that compaction has removed.
//
//test:extended
func TestAbsenceProvesNothingInATopicThatWasCompacted(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "backlog", func(s *eventShop) {
		setPolicy := func(policy string) {
			s.KafkaScript("kafka-configs.sh --bootstrap-server HOST:PORT --alter --entity-type topics --entity-name " +
				s.Name + ".good --add-config cleanup.policy=" + policy)
		}
		s.SQL("ALTER TABLE outbox ADD aggregate_id text DEFAULT 'a'")
		s.emit(2, "good")
		s.command(0, "run --until-caught-up")
		s.PG.Exec("UPDATE outbox SET id = 1")
		setPolicy("compact")
		s.command(0, "run --until-caught-up")
		setPolicy("delete")
		s.start()
		s.command(4, "verify --repair --table outbox", "compaction may have removed")
		s.command(4, replayInPlace, "sent 0 events", "compaction")
		runFind(s.t, harness.WriteConfig(s.t, s.config), find.Unknown, "outbox --event 1").says("compaction may have removed")
		s.has("good", "a")
	})
}

// Another tenant takes the former name, and with it the member that the checkpoint had for it.
//
//test:extended
func TestTheEventsOfARenamedTenantAreNotSentAgain(t *testing.T) {
	t.Parallel()
	s := &eventShop{World: harness.Restricted(t), t: t}
	const tenant = `CREATE SCHEMA a; CREATE TABLE a.outbox (id int PRIMARY KEY, event_type text DEFAULT 'made', payload text)`
	s.SQL(tenant + "; INSERT INTO a.outbox (id, payload) VALUES (1, 'x')")
	s.config = s.Config("  tables: []\ntopics: {partitions: 1}\n" +
		"outbox: [{table: '*.outbox', snapshot: all, after: keep, topic: '{prefix}.{schema}'}]")
	s.SetUp(s.config)
	s.command(0, "run --until-caught-up")
	s.SQL("ALTER SCHEMA a RENAME TO b; " + tenant)
	s.SetUp(s.config)
	s.command(0, "run --until-caught-up")

	s.start()
	s.command(4, "verify --repair --table b.outbox", "former topic")
	s.command(4, "outbox replay --table b.outbox --all --in-place --yes", "sent 0 events", "former topic")
	runFind(t, harness.WriteConfig(t, s.config), find.Delivered, "b.outbox --event 1")
	s.has("a", "1")
}

// The outbox has no time, so only their xmin tells the rows of the gap from the one whose event has expired.
//
//test:extended
func TestARepairLeavesAGuessFromXminsToThePrintedReplay(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "backlog", func(s *eventShop) {
		s.config = strings.Replace(s.config, "after: mark", "after: keep", 1)
		s.command(0, "run --until-caught-up")
		s.emit(1, "good")
		s.command(0, "run --until-caught-up")
		s.expire("good")
		publication := "ALTER PUBLICATION walrelay_" + s.Name + "_insert "
		s.PG.Exec(publication + "DROP TABLE outbox")
		s.emit(2, "good")
		s.PG.Exec(publication + "ADD TABLE outbox")
		s.start()
		s.shows("may be missing", true)
		repair := harness.Start(s.t, s.config, "verify", "--repair", "--table", "outbox")
		code := repair.Wait(longTimeout)
		printed := regexp.MustCompile(`walrelay (outbox replay) -c \S+ (.* --in-place)`).FindStringSubmatch(repair.Stdout())
		if code != 4 || printed == nil {
			s.t.Fatalf("exit code %d\n%s", code, repair.Stdout())
		}
		s.has("good", "")
		script := fmt.Sprintf("%s %s -c %s %s --yes", harness.Binary(s.t), printed[1], harness.WriteConfig(s.t, s.config), printed[2])
		if out, err := exec.CommandContext(s.t.Context(), "sh", "-c", script).CombinedOutput(); err != nil {
			s.t.Fatalf("%s: %v\n%s", script, err, out)
		}
		s.has("good", "2")
	})
}
