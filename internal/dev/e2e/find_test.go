package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/command/find"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// findAnswer is the JSON of walrelay find, and all that it has printed.
type findAnswer struct {
	find.Answer
	t      *testing.T
	output string
}

// runFind requires a result, with its exit code.
func runFind(t *testing.T, file string, want find.Result, args string) findAnswer {
	t.Helper()
	p := harness.StartProgram(t, harness.Binary(t), nil, strings.Fields("find -o json -c "+file+" "+args)...)
	code := p.Wait(longTimeout)
	a := findAnswer{t: t, output: p.Stdout() + p.Stderr()}
	if err := json.Unmarshal([]byte(p.Stdout()), &a.Answer); err != nil {
		t.Fatalf("find %s: exit code %d, %v\n%s", args, code, err, a.output)
	}
	t.Logf("find %s: %s: %s; %s", args, a.Result, a.Reason, a.Remedy)
	codes := map[find.Result]int{find.Missing: 3, find.Different: 3, find.DeadLetter: 3, find.Waiting: 4, find.Unknown: 4}
	if a.Result != want || code != codes[want] {
		t.Fatalf("find %s: exit code %d, want %s\n%s", args, code, want, a.output)
	}
	return a
}

func (c *scenario) find(want find.Result, args string) findAnswer {
	c.t.Helper()
	return runFind(c.t, c.configFile(), want, args)
}

func (a findAnswer) says(texts ...string) findAnswer {
	a.t.Helper()
	for _, text := range texts {
		if !strings.Contains(a.output, text) {
			a.t.Errorf("the answer lacks %q:\n%s", text, a.output)
		}
	}
	return a
}

func (a findAnswer) hides(texts ...string) findAnswer {
	a.t.Helper()
	for _, text := range texts {
		if strings.Contains(a.output, text) {
			a.t.Errorf("the answer shows %q:\n%s", text, a.output)
		}
	}
	return a
}

// has requires the operations of the records.
func (a findAnswer) has(ops string) findAnswer {
	a.t.Helper()
	var got []string
	for _, r := range a.Records {
		got = append(got, r.Op)
	}
	if strings.Join(got, " ") != ops {
		a.t.Errorf("the records are %q, want %q:\n%s", got, ops, a.output)
	}
	return a
}

// reads requires the number of partitions that were read.
func (a findAnswer) reads(partitions int) findAnswer {
	a.t.Helper()
	if a.Searched.Partitions != partitions {
		a.t.Errorf("%d partitions were read, want %d:\n%s", a.Searched.Partitions, partitions, a.output)
	}
	return a
}

// apply runs the command with which the remedy ends.
func (a findAnswer) apply(flags string) {
	a.t.Helper()
	_, command, found := strings.Cut(a.Remedy, ": walrelay ")
	if !found {
		a.t.Fatalf("the remedy has no command: %s", a.Remedy)
	}
	(&newUser{t: a.t, dir: a.t.TempDir()}).sh(0, "walrelay "+command+flags)
}

// newFindScenario has six partitions for each topic, and nothing that repairs them unasked.
func newFindScenario(t *testing.T, sql string, settings yamlMap) *scenario {
	c := newScenario(t).set(yamlMap{"topics": yamlMap{"partitions": 6}, "audit": yamlMap{"enabled": false}}).set(settings)
	c.pg.Exec(sql)
	return c
}

// loses runs statements whose changes the stopped connector passes without sending them.
func (c *scenario) loses(sql string) {
	c.t.Helper()
	c.pg.Exec(sql)
	c.set(yamlMap{"source": yamlMap{"skip": []string{"insert", "update", "delete"}}}).catchUp()
	delete(c.config["source"].(yamlMap), "skip")
}

func TestFindExplainsEachRowAndShowsNothingHidden(t *testing.T) {
	t.Parallel()
	c := newFindScenario(t, `CREATE TABLE orders (id int PRIMARY KEY, state text, card text, email text, big text);
		ALTER TABLE orders REPLICA IDENTITY FULL;
		INSERT INTO orders SELECT g, 'paid-' || g, 'card-' || g, 'mail-' || g FROM generate_series(1, 500) g;
		CREATE TABLE lines (shop uuid, code varchar(4), price numeric(6,2), v text, PRIMARY KEY (shop, code, price));
		INSERT INTO lines VALUES ('a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', 'a''=b', 1.5, 'one');
		CREATE TABLE users (email text PRIMARY KEY); INSERT INTO users VALUES ('ann@example.com');
		CREATE TABLE keyless (a int); ALTER TABLE keyless REPLICA IDENTITY FULL;
		CREATE TABLE private (id int PRIMARY KEY, v text); INSERT INTO private VALUES (1, 'classified')`,
		yamlMap{
			"source": yamlMap{
				"tables": []string{"public.*", "!public.private"}, "rows": yamlMap{"public.orders": "id < 490 -- not the tests"},
				"columns": yamlMap{"public.users": yamlMap{"mask": yamlMap{"email": "sha256"}}},
			},
			"format": yamlMap{"oversize": "dead-letter"},
		})
	c.start()
	c.pg.Exec(`UPDATE orders SET state = 'sent' WHERE id = 1; DELETE FROM orders WHERE id = 2; DELETE FROM lines;
		UPDATE orders SET big = repeat('x', 2000000) WHERE id = 3`)
	c.waitDelivered()
	c.find(find.Delivered, "orders 1").has("update").reads(1).says(`"sent"`, "card-1", c.name+".public.orders")
	c.expectOutput("find orders id=1 -n 2", 0, `public.orders {"id":1}: delivered`, `state="paid-1"→"sent"`, "record  read, ")
	c.find(find.Delivered, "orders 2 -n 5").has("delete read").says("no such row")
	c.find(find.DeadLetter, "orders 3").has("read").says("oversize", "max.message.bytes")
	c.find(find.Excluded, "orders 495").says("source.rows").hides("paid-495")
	c.find(find.Unknown, "orders 9999").says(`"complete": true`)
	c.find(find.Excluded, "private 1").says("source.tables").hides("classified")
	c.find(find.Delivered, "users ann@example.com").hides("ann@")
	c.pg.Exec("CREATE TABLE orders_copy (LIKE orders INCLUDING ALL); INSERT INTO orders_copy SELECT * FROM orders WHERE id = 495")
	c.find(find.Waiting, "orders_copy 495").says("set aside").hides("paid-495")
	const line = "lines price=1.5 shop=A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11"
	c.find(find.Delivered, line+" code=a'=b").has("delete")

	for args, text := range map[string]string{
		"":                      "give a table and a key",
		"orders 1 --event 1":    "not both",
		"orders 1 -n 0":         "at least 1",
		"orders 1 --max-read 0": "--max-read",
		"orders 1 --since noon": "is not a time",
		"ordres 1":              "does not exist",
		"orders one":            "does not fit its type, integer",
		"orders card=card-1":    "not in the key",
		"orders --event 1":      "is no outbox",
		"keyless 1":             "has no key",
		line:                    "also has column code",
		line + " code=a'=bc":    "character varying(4)",
	} {
		c.expectOutput("find "+args, 2, text)
	}

	// The topic still has the values that are hidden from now on, one of them under a former name.
	c.stop()
	c.pg.Exec("ALTER TABLE orders RENAME card TO pan")
	mergeYAML(c.config, yamlMap{"source": yamlMap{"columns": yamlMap{
		"public.orders": yamlMap{"exclude": []string{"pan"}, "mask": yamlMap{"email": "sha256"}},
	}}})
	for _, args := range []string{"orders 2 -n 9", "orders 2 -n 9 -o json"} {
		out := (&newUser{t: t, dir: t.TempDir()}).sh(0, "walrelay find -c "+c.configFile()+" "+args, "paid-2", "card", "email")
		findAnswer{t: t, output: out}.hides("card-2", "mail-2")
	}
	c.find(find.DeadLetter, "orders 3").hides("card-3", "mail-3", "max.message.bytes")

	// Another column takes that name: a new one, an older one, and one of a table that replaces this one.
	for _, sql := range []string{
		"ALTER TABLE orders ADD card text",
		"ALTER TABLE orders DROP card; ALTER TABLE orders RENAME big TO card",
		`CREATE TABLE next (LIKE orders INCLUDING ALL); DROP TABLE orders; ALTER TABLE next RENAME TO orders;
		ALTER PUBLICATION walrelay_` + c.name + " ADD TABLE orders",
	} {
		c.pg.Exec(sql)
		p := harness.StartProgram(t, harness.Binary(t), nil, "find", "-c", c.configFile(), "orders", "2", "-n", "9")
		p.Wait(longTimeout)
		findAnswer{t: t, output: p.Stdout() + p.Stderr()}.says("paid-2").hides("card-2")
	}
}

func TestFindSaysThatAValueWasTrimmed(t *testing.T) {
	t.Parallel()
	c := newFindScenario(t, `CREATE TABLE t (id int PRIMARY KEY, big text);
		INSERT INTO t VALUES (1, repeat('x', 2000000)), (2, 'small')`, yamlMap{"format": yamlMap{"oversize": "trim"}})
	c.catchUp()
	c.find(find.Delivered, "t 1").says("format.oversize")
	c.find(find.Delivered, "t 2").hides("format.oversize")
}

func TestFindSaysMissingOnlyWithProof(t *testing.T) {
	t.Parallel()
	c := newFindScenario(t, `CREATE TABLE t (id int PRIMARY KEY, v text);
		INSERT INTO t SELECT g, 'first' FROM generate_series(1, 300) g`, yamlMap{"topics": yamlMap{"partitions": 1}})
	topic := c.name + ".public.t"
	c.catchUp()
	c.loses("INSERT INTO t VALUES (1000, 'lost'); UPDATE t SET v = 'lost' WHERE id = 1; DELETE FROM t WHERE id = 2")
	c.start()

	// A consumer never sees this record.
	producer := c.kafka.Client(t, kgo.TransactionalID(c.name+"-aborts"))
	failOn(t, producer.BeginTransaction())
	aborted := &kgo.Record{Topic: topic, Key: []byte(`{"id":1000}`),
		Value: []byte(`{"op":"c","after":{"id":1000,"v":"lost"},"source":{}}`)}
	failOn(t, producer.ProduceSync(t.Context(), aborted).FirstErr())
	failOn(t, producer.EndTransaction(t.Context(), kgo.TryAbort))

	missing := c.find(find.Missing, "t 1000").has("").says(`"complete": true`)
	c.find(find.Different, "t 1").has("read").says("differ from the row in v")
	c.find(find.Different, "t 2").says("no delete")
	if a := c.find(find.Unknown, "t 1000 --max-read 8KiB").says("--max-read"); a.Searched.Complete || a.Searched.Bytes > 8<<10 {
		t.Errorf("searched %+v", a.Searched)
	}
	c.find(find.Unknown, "t 1000 --since 2999-01-01").says("--since", `"complete": false`)
	c.find(find.Delivered, "t 300 --since 1h --max-read 64KiB")
	missing.apply("")
	c.find(find.Delivered, "t 1000")
	c.find(find.Delivered, "t 2")

	// The old keys stay in the first partition.
	c.stop()
	added, err := kadm.NewClient(c.kafka.Client(t)).UpdatePartitions(t.Context(), 7, topic)
	failOn(t, err)
	failOn(t, added.Error())
	for id := 10; id < 13; id++ {
		c.find(find.Delivered, fmt.Sprint("t ", id)).has("read")
	}
}

// An idle server does not flush the WAL of an open transaction, so the stream cannot reach the end of the WAL.
func TestFindDoesNotWaitForAnOpenTransaction(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Dedicated()).set(yamlMap{"audit": yamlMap{"enabled": false}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
	c.start()
	open := c.session()
	c.pg.Exec("ALTER SYSTEM SET bgwriter_delay = '10s'") // it flushes the WAL now and then
	c.pg.Exec("SELECT pg_reload_conf()")
	c.exec(open, "BEGIN; INSERT INTO t VALUES (2)")
	c.find(find.Unknown, "t 2").says("no such row")
}

// The server flushes the full pages of an open transaction's WAL, which end inside a record.
//
//test:extended
func TestFindWaitsForTheRestOfAPartlyFlushedRecord(t *testing.T) {
	t.Parallel()
	c := newScenario(t, harness.Dedicated()).set(yamlMap{"audit": yamlMap{"enabled": false}})
	c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
	c.start()
	const write = "SELECT pg_logical_emit_message(true, 'padding', repeat('x', 20000))"
	open := c.session()
	c.exec(open, "BEGIN;"+write)
	harness.WaitFor(t, "a flush, after which the next one takes longest", harness.DefaultTimeout, func() (bool, error) {
		return c.pg.Value("SELECT (pg_current_wal_flush_lsn() >= pg_current_wal_insert_lsn())::int") == "1", nil
	})
	c.exec(open, write)
	c.find(find.Unknown, "t 2").says("no such row")
}

//test:extended
func TestFindTellsAChangeInTheWALFromOneThatMayHaveExpired(t *testing.T) {
	t.Parallel()
	c := newFindScenario(t, "CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'a'), (2, 'a')",
		yamlMap{"topics": yamlMap{"partitions": 1}})
	c.catchUp()
	c.pg.Exec("UPDATE t SET v = 'b' WHERE id = 2")
	c.find(find.Delivered, "t 1")
	c.find(find.Waiting, "t 2").has("read").says("not running", "walrelay run")
	c.start()
	c.find(find.Delivered, "t 2").has("update")
	c.pg.Exec("TRUNCATE t; INSERT INTO t VALUES (3, 'c')")
	c.find(find.Delivered, "t 3")
	c.find(find.Delivered, "t 1").has("truncate")
	c.expireAll(c.name + ".public.t")
	c.find(find.Unknown, "t 3").says("retention may have")
}

//test:extended
func TestFindReadsThePartitionOfTheKeyInEachFormat(t *testing.T) {
	t.Parallel()
	formats := map[string]yamlMap{
		"debezium": {"types": "debezium", "debezium": yamlMap{"schemas-enable": true}},
		"bare":     {"envelope": false},
	}
	for name, format := range registryFormats {
		formats[name] = format
	}
	for name, format := range formats {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newFindScenario(t, `CREATE TABLE t (id int PRIMARY KEY, f float8, big text);
				ALTER TABLE t ALTER big SET STORAGE EXTERNAL;
				INSERT INTO t SELECT g, 6.09e-5, repeat('x', 3000) FROM generate_series(1, 60) g;
				CREATE TABLE ev (id int PRIMARY KEY, event_type text, payload jsonb)`,
				yamlMap{"outbox": []yamlMap{{"table": "public.ev", "topic": "{prefix}.ev", "format": "cloudevents"}}})
			c.set(yamlMap{"format": yamlMap{}}).set(yamlMap{"format": format})
			var registered atomic.Int32
			if registryFormats[name] != nil {
				fake := fakeRegistry(t)
				fake.Intercept(func(_ http.ResponseWriter, r *http.Request) bool {
					if r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, "/versions") {
						registered.Add(1)
					}
					return false
				})
				c.setRegistry(yamlMap{"url": fake.URL()})
			}
			c.catchUp()
			c.pg.Exec(`UPDATE t SET f = 2 WHERE id = 1; DELETE FROM t WHERE id = 2;
				INSERT INTO ev SELECT g, 'paid', '{"a": 1}' FROM generate_series(1, 60) g`)
			c.catchUp()
			before := registered.Load()
			for _, args := range []string{"t 1", "t 2", "t 3", "ev --event 7"} {
				c.find(find.Delivered, args).reads(1)
			}
			c.pg.Exec("ALTER TABLE t ADD later int")
			c.find(find.Delivered, "t 4")
			if registered.Load() != before {
				t.Error("find has registered a schema")
			}
		})
	}
}

func TestFindFollowsPartitionsAndSharedTopics(t *testing.T) {
	t.Parallel()
	c := newFindScenario(t, `CREATE TABLE p (tenant int, id int, PRIMARY KEY (tenant, id)) PARTITION BY RANGE (id);
		CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (0) TO (50); CREATE TABLE p2 PARTITION OF p DEFAULT;
		INSERT INTO p SELECT g % 20, g FROM generate_series(1, 100) g;
		CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child (PRIMARY KEY (id)) INHERITS (parent);
		INSERT INTO parent VALUES (1); INSERT INTO child VALUES (2), (3);
		CREATE TABLE s_a (id int PRIMARY KEY, v text); CREATE TABLE s_b (LIKE s_a INCLUDING ALL);
		INSERT INTO s_a VALUES (1, 'of a'); INSERT INTO s_b VALUES (2, 'of b')`,
		yamlMap{
			"source": yamlMap{"children": "follow"},
			"topics": yamlMap{
				"overrides": yamlMap{"public.p": yamlMap{"partition-by": []string{"tenant"}}},
				"routes":    []yamlMap{{"match": `public\.s_.*`, "topic": "{prefix}.shared", "shared": "unique-keys"}},
			},
		})
	c.start()
	c.pg.Exec("DELETE FROM child WHERE id = 3")
	c.waitDelivered()
	c.find(find.Delivered, "p tenant=7 id=67").reads(1)
	c.find(find.Delivered, "p1 id=7 tenant=7").says(`"table": "public.p"`)
	c.find(find.Delivered, "parent 2").says(`"table": "public.child"`)
	c.find(find.Delivered, "parent 3").has("delete")
	c.find(find.Delivered, "s_a 1").says("of a")
	c.find(find.Unknown, "s_a 2").has("").hides("of b")
}

func TestFindExplainsEachEvent(t *testing.T) {
	t.Parallel()
	c := newFindScenario(t, `CREATE TABLE outbox (id uuid PRIMARY KEY, aggregatetype text, aggregateid text, type text,
			payload jsonb);
		CREATE TABLE kept (id int PRIMARY KEY, aggregate_id text, event_type text DEFAULT 'made', payload text,
			created_at timestamptz DEFAULT now())`,
		yamlMap{"outbox": []yamlMap{
			{"table": "public.outbox", "topic": "{prefix}.ev.{aggregate_type}"},
			{"table": "public.kept", "topic": "{prefix}.kept", "where": yamlMap{"event_type": []string{"made"}}},
			{"message-prefix": "notes", "topic": "{prefix}.notes"},
		}, "source": yamlMap{"tables": []string{}}})
	const id = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a1"
	c.start()
	c.pg.Exec(`INSERT INTO outbox VALUES ('` + id + `1', 'order', '1', 'made', '{"n": 1}'), ('` + id + `2', 'user', '1', 'made', '{"n": 2}');
		DELETE FROM outbox;
		INSERT INTO kept (id, aggregate_id, payload) SELECT g, g, 'first' FROM generate_series(1, 50) g;
		INSERT INTO kept (id, aggregate_id, event_type, payload) VALUES (51, 'a', 'internal', 'classified');
		SELECT pg_logical_emit_message(true, 'notes', '{"event_id": "n1", "event_type": "made", "payload": "note"}')`)
	c.pg.Exec("UPDATE kept SET payload = 'changed' WHERE id = 2; UPDATE kept SET id = 1000 WHERE id = 3")
	c.waitDelivered()
	c.find(find.Delivered, "outbox --event "+strings.ToUpper(id)+"2").has("event").says(c.name+".ev.user", `"n": 2`)
	c.find(find.Unknown, "outbox --event "+id+"3").reads(12)
	c.find(find.Delivered, "notes --event n1").says("note")
	c.find(find.Delivered, "kept --event 1").reads(1)
	c.find(find.Different, "kept --event 2").says("first", "changed")
	c.find(find.Excluded, "kept --event 51").hides("classified")
	c.expectOutput("find kept 1", 2, "--event")
	c.expectOutput("find outbox --event 1", 2, "uuid")

	c.find(find.Missing, "kept --event 1000").apply(" --yes")
	c.find(find.Delivered, "kept --event 1000")
	c.expireAll(c.name + ".kept")
	c.find(find.Unknown, "kept --event 1").says("may have expired").apply(" --yes")
	c.find(find.Delivered, "kept --event 1")
}

//test:extended
func TestFindNeitherShowsAFilteredEventNorMissesOneWhoseTopicWasUpdated(t *testing.T) {
	t.Parallel()
	w := harness.Restricted(t, harness.Major(max(15, harness.DefaultMajor(t))))
	s := &eventShop{World: w, t: t}
	s.SQL(`CREATE TABLE outbox (id int PRIMARY KEY, aggregate_type text, event_type text DEFAULT 'made', payload text);
		CREATE PUBLICATION own FOR TABLE outbox WHERE (id <> 1)`)
	s.config = s.Config("  tables: []\n  publication: own\n  publication-mode: existing\n" +
		"topics: {partitions: 1}\nreplay: {retain-wal: 0}\n" +
		"outbox: [{table: public.outbox, topic: '{prefix}.ev.{aggregate_type}'}]")
	s.SetUp(s.config)
	s.command(0, "run --until-caught-up")
	s.SQL(`INSERT INTO outbox (id, aggregate_type, payload) VALUES (1, 'old', 'classified'), (2, 'old', 'two');
		UPDATE outbox SET aggregate_type = 'new'`)
	s.command(0, "run --until-caught-up")
	s.start()

	file := harness.WriteConfig(t, s.config)
	runFind(t, file, find.Excluded, "outbox --event 1").hides("classified")
	runFind(t, file, find.Different, "outbox --event 2").has("event").says(s.Name + ".ev.old")
	s.command(4, replayInPlace, "sent 0 events", "not sent: 1 rows may be in Kafka")
}

//test:extended
func TestFindSearchesAnIDInsideAColumnAndKnowsCompaction(t *testing.T) {
	t.Parallel()
	c := newFindScenario(t, "CREATE TABLE jobs (n int PRIMARY KEY, body jsonb)", yamlMap{
		"source": yamlMap{"tables": []string{}},
		"outbox": []yamlMap{{"table": "public.jobs", "topic": "{prefix}.jobs",
			"columns": yamlMap{"id": "body->id", "type": "body->type", "payload": "body"}}},
	})
	c.kafka.CreateTopic(t, c.name+".jobs", 2, "cleanup.policy", "compact")
	c.start()
	c.pg.Exec(`INSERT INTO jobs VALUES (1, '{"id": "j10", "type": "t"}'), (2, '{"id": "j1", "type": "t"}')`)
	c.pg.Exec(`UPDATE jobs SET body = '{"id": "j2", "type": "t"}' WHERE n = 1`)
	c.waitDelivered()
	c.find(find.Delivered, "jobs --event j1").says(`"row": {`).hides("j10")
	c.find(find.Unknown, "jobs --event j2").says("compaction", `\"n\" = 1`).apply("")
}

func TestFindNamesTheEventThatWaits(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream polling", func(s *eventShop) {
		s.emit(1, "good", "large", "good")
		s.start()
		event := s.waitsAt("2")
		s.has("good", "1")
		file := harness.WriteConfig(s.t, strings.Replace(s.config, "127.0.0.1:0", s.admin, 1))
		runFind(s.t, file, find.Delivered, "outbox --event 1")
		runFind(s.t, file, find.Waiting, "outbox --event 2").says("oversize", "outbox skip").hides("behind")
		runFind(s.t, file, find.Waiting, "outbox --event 3").says(`behind another event: event (hidden)`)
		s.command(0, "outbox skip --yes --addr "+s.admin+" --event "+event.Token)
		s.has("good", "1 3")
		runFind(s.t, file, find.DeadLetter, "outbox --event 2").says("oversize", "--repair")

		deny := kadm.NewACLs().Deny("User:" + s.Name).DenyHosts("*").ResourcePatternType(kadm.ACLPatternLiteral).
			Topics(s.Name + ".good").Operations(kadm.OpRead)
		_, err := kadm.NewClient(s.Kafka.Client(s.t)).CreateACLs(s.t.Context(), deny)
		failOn(s.t, err)
		runFind(s.t, file, find.Unknown, "outbox --event 3").says(`"complete": false`, "kafka-acls.sh")
	})
}

//test:extended
func TestFindNamesTheOtherConnectorAndATableThatIsSetAside(t *testing.T) {
	t.Parallel()
	c := newFindScenario(t, `CREATE TABLE orders (id int PRIMARY KEY);
		CREATE TABLE outbox (id int PRIMARY KEY, event_type text, payload text)`,
		yamlMap{"source": yamlMap{"tables": []string{"public.*", "!public.outbox"}}})
	events := newScenarioOn(t, c.pg, c.kafka).set(yamlMap{
		"source": yamlMap{"tables": []string{}}, "outbox": []yamlMap{{"table": "public.outbox", "topic": "{prefix}.ev"}},
	})
	events.name += "_events"
	events.config["name"] = events.name
	c.find(find.Unknown, "orders 1").says("has not run yet")
	events.catchUp()
	c.catchUp()
	c.find(find.Excluded, "outbox --event 1").says("connector " + events.name + " sends it")
	events.find(find.Excluded, "orders 1").says("connector " + c.name + " sends it")
	c.pg.Exec("CREATE UNLOGGED TABLE scratch (id int PRIMARY KEY, v text); INSERT INTO scratch VALUES (1, 'classified')")
	c.find(find.Waiting, "scratch 1").says("set aside", "walrelay check").hides("classified")
}
