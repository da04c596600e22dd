package e2e

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// withTables sets the shop up again, with the guard and a list for source.tables.
func (s *eventShop) withTables(list string) {
	s.config = strings.Replace(s.config, "tables: []", "tables: "+list, 1)
	s.SetUp(s.config)
	fix := harness.Start(s.t, s.config, "check", "--fix=sql", "--new-tables=function")
	fix.Wait(longTimeout)
	s.PG.Exec(fix.Stdout()) // only a superuser may create event triggers
}

func TestAPatternSelectsNoTableOfARotatedOutbox(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream", func(s *eventShop) {
		s.withTables("[public.*]")
		s.start()
		s.emit(1, "good")
		s.PG.WaitValue("1", "SELECT count(published_at) FROM outbox")
		s.SQL(`CREATE TABLE next (LIKE outbox INCLUDING ALL) PARTITION BY RANGE (id);
			CREATE TABLE part PARTITION OF next DEFAULT;` + copyToNext)
		s.shows("public.next is not captured, because it looks like a copy of the outbox public.outbox", true)
		s.SQL(swapInNext)
		s.emit(2, "good")
		s.PG.WaitValue("2", "SELECT count(published_at) FROM outbox")
		s.shows("public.retired is not captured, because it was the outbox public.outbox", true)
		s.command(4, "snapshot --table public.retired", "public.retired is not captured", "add its exact name")
		s.command(0, "verify --repair")
		s.running.Kill()
		s.command(0, "run --until-caught-up", "it was the outbox")

		s.config = strings.Replace(s.config, "[public.*]", "[public.*, public.retired]", 1)
		s.SetUp(s.config)
		s.command(0, "run --until-caught-up")
		s.has("public.retired", `{"id":1}`)
		s.has("good", "1 2")
	})
}

func TestAFormerOutboxThatIsNamedAsATableSendsNoEvents(t *testing.T) {
	t.Parallel()
	c := newScenarioWithoutOutbox(t)
	c.startWithTwoEvents(yamlMap{"after": "mark"})
	c.stop()
	c.set(yamlMap{"source": yamlMap{"tables": []string{"public.*", "public.retired"}}}).start()
	c.pg.Exec(c.insertEvent("a", 3) + createNext + swapInNext)
	c.proc.WaitLog(harness.DefaultTimeout, harness.Message(logmsg.TableRead), harness.Field("table", "public.retired"))
	c.pg.Exec(inTable("retired", c.insertEvent("a", 9)) + c.insertEvent("a", 4))
	c.waitDelivered()
	c.expectCommand(0, "equal", "verify", "--table", "public.retired", "--repair")
	c.finishAfter(4)
}

// The session still takes the table for the outbox, and a comparison goes by its name.
func TestTheRepairOfARenamedOutboxAsATableSendsNoEvents(t *testing.T) {
	t.Parallel()
	c := newScenarioWithoutOutbox(t)
	c.useAllTables()
	c.startWithTwoEvents(yamlMap{"after": "mark"})
	c.stop()
	c.set(yamlMap{"source": yamlMap{"tables": []string{"public.*", "public.retired"}}}).start()
	c.kafka.CreateTopic(t, c.name+".public.retired", 1, "cleanup.policy", "compact")
	c.pg.Exec("ALTER TABLE outbox RENAME TO retired")
	c.waitMember("public.retired")
	c.expectCommand(3, "repaired 0", "verify", "--table", "public.retired", "--repair")
	c.waitDelivered()
	c.expectEachEventOnce(2)
}

//test:extended
func TestRotatingTheOutboxOfAnotherConnectorSetsNothingAside(t *testing.T) {
	t.Parallel()
	c := newScenarioWithoutOutbox(t)
	c.pg.Exec(outboxSchema + ";" + c.insertEvent("a", 1))
	c.set(yamlMap{"source": yamlMap{"tables": []string{"public.*", "!public.outbox"}}}).start()
	c.pg.Exec(createNext + copyToNext)
	wantLine(t, c.proc.WaitLog(harness.DefaultTimeout, hasCode(problem.Setup), mentions("public.next")),
		harness.Text("public.next is not captured, because"))
	c.pg.Exec(swapInNext)
	wantLine(t, c.proc.WaitLog(harness.DefaultTimeout, hasCode(problem.Setup), mentions("public.retired")),
		harness.Text("public.retired is not captured, because"))
	if c.logged(logmsg.TableSetAside) {
		t.Error("a table was set aside")
	}
	c.pg.WaitValue("other", "SELECT string_agg(tablename, ' ') FROM pg_publication_tables")
}

func TestEventsWaitOnlyForATableThatHasAChange(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream", func(s *eventShop) {
		s.SQL("CREATE TABLE idle (id int PRIMARY KEY); INSERT INTO idle VALUES (1)")
		s.withTables("[public.idle]")
		s.command(0, "run --until-caught-up")
		topic := s.Name + ".public.idle"
		deleteTopic := func() {
			if _, err := kadm.NewClient(s.Kafka.Client(s.t)).DeleteTopic(s.t.Context(), topic); err != nil {
				s.t.Fatal(err)
			}
		}
		deleteTopic()
		s.emit(1, "good")
		s.command(0, "run --until-caught-up")
		s.start()
		s.emit(2, "good")
		s.has("good", "1 2")
		s.shows("a change of public.idle makes the whole stream wait", true)
		s.Kafka.CreateTopic(s.t, topic, 1, "cleanup.policy", "compact")
		s.has("public.idle", `{"id":1}`)
		s.running.Kill()
		s.command(0, "run --until-caught-up")

		deleteTopic()
		s.SQL("DELETE FROM idle")
		s.emit(3, "good")
		s.start()
		s.shows("nothing is lost until", true)
		s.has("good", "1 2")
		s.Kafka.CreateTopic(s.t, topic, 1, "cleanup.policy", "compact")
		s.has("good", "1 2 3")
		s.contains(string(s.Kafka.Committed(s.t, topic)[0].Value), `"op":"d"`)
	})
}
