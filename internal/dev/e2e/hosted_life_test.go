package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/kafka"
)

// life is a connector in the restricted world. It gets no right but those that walrelay prints.
type life struct {
	*renter
	t       *testing.T
	typed   []string // every command line so far
	running *harness.Proc
	orders  string // the topic
}

//test:real-kafka
func TestAConnectorsWholeLifeOnRentedServers(t *testing.T) {
	t.Parallel()
	l := &life{renter: startRenter(t), t: t}
	l.orders = l.Name + ".public.orders"
	l.setUp()
	l.migrate()
	l.snapshots()
	l.repair()
	l.replayAndRewind()
	l.replayEvents()
	l.loseTopics()
	l.clean()
	l.skipAnEvent()
	l.startOver()
	l.pollInstead()
	l.takeOverFromDebezium()
	l.requireEveryCommand("")
}

// do runs a command that must succeed.
func (l *life) do(command string, texts ...string) string {
	l.t.Helper()
	return l.exit(0, command, texts...)
}

func (l *life) exit(code int, command string, texts ...string) string {
	l.t.Helper()
	l.typed = append(l.typed, command+" ")
	return l.sh(code, "walrelay "+command, texts...)
}

func (l *life) start() {
	l.running = harness.Start(l.t, l.sh(0, "cat walrelay.yaml"))
	l.running.WaitLog(harness.DefaultTimeout, harness.Field("message", logmsg.Streaming))
}

func (l *life) stop() {
	l.running.Term()
	if code := l.running.Wait(harness.DefaultTimeout); code != 0 {
		l.t.Fatalf("run exited with %d", code)
	}
}

// sends requires that f leads to n more records of the table orders.
func (l *life) sends(n int, f func()) {
	l.t.Helper()
	before := len(l.Kafka.Committed(l.t, l.orders))
	f()
	l.Kafka.WaitCommitted(l.t, l.orders, before+n)
}

// eventually repeats a command that fails until the connector has stored a state.
func (l *life) eventually(command string) {
	l.t.Helper()
	l.typed = append(l.typed, command+" ")
	harness.WaitFor(l.t, command+" to succeed", harness.DefaultTimeout, func() (bool, error) {
		return strings.HasSuffix(l.sh(0, "walrelay "+command+" && echo succeeded; true"), "succeeded\n"), nil
	})
}

func (l *life) setUp() {
	l.asApp("INSERT INTO orders SELECT generate_series(2, 20); ANALYZE orders")
	l.exit(3, fmt.Sprintf("init --yes --dsn %s --brokers %s --name %s", l.DSN(), l.Kafka.Brokers()[0], l.Name))
	l.use(strings.NewReplacer(
		"\ntopics:\n", "\nsnapshot:\n  reread-limit: 10\ntopics:\n",
		"  # tls:", "  sasl: "+l.SASL()+"\n  # tls:",
		"after: keep", "after: mark",
		`"{prefix}.events"`, `"{prefix}.events.{event_type}"`, // so that an event can name an invalid topic
	).Replace(l.sh(0, "cat walrelay.yaml", `client-id: "walrelay-`+l.Name)) +
		"admin: {listen: '127.0.0.1:0'}\n")
	l.SQL(l.exit(3, "check --fix=sql"))
	l.KafkaScript(l.exit(3, "check --fix=kafka"))
	l.do("check")
	l.start()
	l.Kafka.WaitCommitted(l.t, l.orders, 20)
	l.PG.WaitValue("1", "SELECT count(published_at) FROM outbox")
	admin := l.running.Admin().Addr
	l.do("status --addr http://"+admin, "streaming")
	l.exit(4, "dev --dsn "+l.DSN()+" -- true", "another connector")
	l.do("dev -c walrelay.yaml --servers-only -- true")
	for _, command := range []string{
		"config print", "config schema", "version", "completion bash", "slot show", "checkpoint show",
	} {
		l.do(command + " >/dev/null")
	}
}

func (l *life) migrate() {
	const migration = "ALTER TABLE orders ADD paid bool; CREATE TABLE items (id int PRIMARY KEY)"
	l.write("migration.sql", migration)
	l.exit(3, "check --migration migration.sql --migration-timeout 1m --migration-dsn "+l.AdminDSN(), "public.items")
	l.asApp(migration + "; INSERT INTO items VALUES (1)")
	l.SQL(l.exit(3, "check --fix=sql"))
	l.Kafka.WaitCommitted(l.t, l.Name+".public.items", 1)
}

func (l *life) snapshots() {
	const snapshot = "snapshot --table public.orders"
	l.sends(20, func() { l.do(snapshot) })
	l.sends(2, func() { l.do(snapshot + " --where 'id < 3'") })
	l.interruptASnapshot()
	for _, decision := range []string{"dismiss repair-pending --yes", snapshot + " --approve"} {
		done := logmsg.StaleDismissed
		if strings.HasSuffix(decision, "--approve") {
			done = logmsg.TableRead
		}
		from := len(l.running.Lines())
		l.asApp("ALTER TABLE orders ALTER note TYPE text USING '" + decision + "'; ANALYZE orders")
		l.running.WaitLogAfter(from, harness.DefaultTimeout, mentions("--approve"))
		l.eventually(decision)
		l.running.WaitLogAfter(from, harness.DefaultTimeout, harness.Message(done))
	}
	l.eventually("verify --table public.orders")
	l.sends(21, func() { l.do(snapshot + " --replace") })
	l.eventually("verify --table public.orders")

	usage := regexp.MustCompile(`(?m)^  walrelay snapshot \[.*`).FindString(l.sh(0, "walrelay snapshot --help"))
	for _, flag := range regexp.MustCompile(`--[a-z-]+`).FindAllString(usage, -1) {
		if !regexp.MustCompile(`(?m)^snapshot.* ` + flag + " ").MatchString(strings.Join(l.typed, "\n")) {
			l.t.Errorf("add snapshot %s to this test", flag)
		}
	}
}

func (l *life) interruptASnapshot() {
	l.stop()
	usual := l.sh(0, "cat walrelay.yaml")
	l.use(strings.Replace(usual, "reread-limit: 10", "max-rate: 1\n  chunk-rows: 1", 1))
	l.start()
	l.asApp("INSERT INTO items SELECT generate_series(2, 500)")
	l.do("snapshot --table public.items")
	l.Kafka.WaitCommitted(l.t, l.Name+".public.items", 501)
	for _, flag := range []string{"--pause", "--resume", "--cancel"} {
		l.eventually("snapshot --table public.items " + flag)
	}
	l.stop()
	l.use(usual)
	l.start()
}

func (l *life) repair() {
	tombstone := &kgo.Record{Topic: l.orders, Key: []byte(`{"id":1}`)}
	l.sends(2, func() {
		l.must(l.Kafka.Client(l.t).ProduceSync(l.t.Context(), tombstone).FirstErr())
		l.do("verify --table public.orders --repair")
	})
	l.do("verify")
	l.do("tail orders -n 100", `{"id":1}`)
	l.do("tail")
	l.do("find orders 1", "delivered")
	l.exit(4, "find orders 404", "all that Kafka has")
	l.do("find outbox --event 1", "delivered")
}

func (l *life) replayAndRewind() {
	from := l.PG.Value("SELECT pg_current_wal_insert_lsn()")
	l.sends(1, func() { l.asApp("INSERT INTO orders VALUES (21, 'again')") })
	l.do("replay --dry-run --from-lsn " + from)
	topic := regexp.MustCompile(`replay\.([\w-]+\.[\w-]+)\.public\.orders`).FindStringSubmatch(l.do("replay --from-lsn " + from))
	if topic == nil {
		l.t.Fatal("replay does not name its topic")
	}
	l.do("tail "+topic[0], "again")
	l.do("replay --yes --clean " + topic[1])
	l.stop()
	l.do("checkpoint set --yes --lsn " + from)
	l.sends(1, func() { l.do("run --until-caught-up") })
}

func (l *life) replayEvents() {
	const replay = "outbox replay --table outbox --all"
	topic := regexp.MustCompile(`replay\.([\w-]+\.[\w-]+)\.events\.paid`).FindStringSubmatch(l.do(replay))
	if topic == nil {
		l.t.Fatal("outbox replay does not name its topic")
	}
	l.do("tail "+topic[0], "paid")
	l.do("replay --yes --clean " + topic[1])
	l.start()
	l.do(replay+" --in-place --yes", "1 events are in the live topics already")
	l.stop()
}

// loseTopics has an administrator delete a topic of events, and then the checkpoint topic.
func (l *life) loseTopics() {
	const accept = "recover --accept-kafka --yes 2>&1"
	remove := func(topic string) { l.must(kafka.DeleteTopic(l.t.Context(), l.Kafka.Client(l.t), topic)) }
	l.do(accept, "needs no recovery")
	l.start()
	remove(l.Name + ".events.paid")
	l.do(accept, "keeps running")
	l.stop()
	remove("_walrelay." + l.Name)
	l.do(accept, "No event is sent again")
	l.do("run --until-caught-up")
}

func (l *life) clean() {
	refusal := l.exit(4, "outbox clean --older-than 0s 2>&1")
	l.SQL(regexp.MustCompile(`GRANT [^;\n]*`).FindString(refusal))
	l.do("outbox clean --older-than 0s")
	l.PG.WaitValue("0", "SELECT count(*) FROM outbox")
}

func (l *life) skipAnEvent() {
	l.start()
	l.asApp("INSERT INTO outbox (aggregate_id, event_type, payload) VALUES ('2', 'no topic', '{}')")
	cause := l.running.WaitLog(harness.DefaultTimeout, harness.Field("code", "event-waits")).Field("cause")
	l.do("outbox skip --yes " + regexp.MustCompile(`--event \S+`).FindString(cause))
	l.Kafka.WaitCommitted(l.t, l.Name+".dead-letter", 1)
	l.eventually("dismiss events-undelivered --yes")
	l.stop()
	l.asApp("DELETE FROM outbox")
}

func (l *life) startOver() {
	l.PG.CleanupSlots()
	l.asApp("UPDATE orders SET note = 'in the gap' WHERE id = 1")
	l.do("recover --yes")
	l.sends(1, func() { l.do("run --until-caught-up") })
	l.do("reset --yes")
	l.do("check")
	l.sends(21, func() { l.do("run --until-caught-up") })
	l.do("slot drop --yes")
	l.PG.WaitValue("0", "SELECT count(*) FROM pg_replication_slots WHERE database = current_database()")
	l.do("reset --yes")
}

func (l *life) pollInstead() {
	l.SetUp(l.use(strings.Replace(l.Config("  mode: polling\n"+markedOutbox), l.DSN(), l.PooledDSN("transaction"), 1)))
	l.asApp("INSERT INTO outbox (aggregate_id, event_type, payload) VALUES ('2', 'polled', '{}')")
	l.do("run --until-caught-up")
	l.do("tail "+l.Name+".events", "polled")
	l.do("find outbox --event "+l.PG.Value("SELECT max(id) FROM outbox"), "delivered")
}

func (l *life) takeOverFromDebezium() {
	l.SQL("CREATE PUBLICATION dbz_publication FOR TABLE items; SELECT pg_create_logical_replication_slot('debezium', 'pgoutput')")
	l.write("connector.properties", fmt.Sprintf(`connector.class=io.debezium.connector.postgresql.PostgresConnector
topic.prefix=%s
table.include.list=public.items
key.converter=org.apache.kafka.connect.json.JsonConverter
value.converter=org.apache.kafka.connect.json.JsonConverter
producer.override.security.protocol=SASL_PLAINTEXT
producer.override.sasl.mechanism=SCRAM-SHA-256
producer.override.sasl.jaas.config=ScramLoginModule required username="%[1]s" password="%s";
`, l.Name, harness.RestrictedPassword))
	l.do(fmt.Sprintf("migrate debezium --connector connector.properties --out taken.yaml --dsn %s --brokers %s",
		l.DSN(), l.Kafka.Brokers()[0]))
}

// listedCommand matches a command among the completions for a shell.
var listedCommand = regexp.MustCompile(`(?m)^([a-z][a-z-]*)\t`)

// requireEveryCommand fails for each command below parent that the life has not used.
func (l *life) requireEveryCommand(parent string) {
	if parent == "demo " || parent == "help " { // the demo brings its own servers
		return
	}
	if !slices.ContainsFunc(l.typed, func(line string) bool { return strings.HasPrefix(line, parent) }) {
		l.t.Errorf("add walrelay %sto this test", parent)
	}
	commands := listedCommand.FindAllStringSubmatch(l.sh(0, "walrelay __complete "+parent+"''"), -1)
	if parent == "" && commands == nil {
		l.t.Error("no commands are listed")
	}
	for _, command := range commands {
		l.requireEveryCommand(parent + command[1] + " ")
	}
}
