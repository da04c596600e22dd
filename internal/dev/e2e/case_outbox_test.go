package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/cdctest"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// outboxSchema is the outbox table of most cases.
const outboxSchema = `CREATE TABLE outbox (
  id bigserial PRIMARY KEY, event_id uuid NOT NULL UNIQUE,
  aggregate_id text NOT NULL, aggregate_seq bigint NOT NULL,
  event_type text NOT NULL, payload jsonb NOT NULL,
  created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz,
  UNIQUE (aggregate_id, aggregate_seq))`

// newOutboxScenario creates a scenario with an outbox table.
func newOutboxScenario(t *testing.T, table, schema string, options ...harness.PGOption) *scenario {
	t.Helper()
	c := newScenario(t, options...)
	c.pg.Exec(schema)
	return c.set(yamlMap{"outbox": []yamlMap{{"table": table}}})
}

// insertEvent returns the SQL that inserts one event. Its type is the connector's name, so its topic is unique.
func (c *scenario) insertEvent(aggregate string, seq int) string {
	return fmt.Sprintf("INSERT INTO outbox (event_id, aggregate_id, aggregate_seq, event_type, payload) VALUES (gen_random_uuid(), '%s', %d, '%s', '{\"n\":%d}');",
		aggregate, seq, c.name, seq)
}

// eventTopic returns the topic of the events from insertEvent.
func (c *scenario) eventTopic() string { return "outbox.event." + c.name }

// expectEvent checks a record, including all headers except the position.
func (c *scenario) expectEvent(r cdctest.Record, partition int32, key, value string, headers map[string]string) {
	c.t.Helper()
	if r.Partition != partition || string(r.Key) != key || string(r.Value) != value {
		c.t.Errorf("partition %d, key %s, value %s; want %d, %s, %s", r.Partition, r.Key, r.Value, partition, key, value)
	}
	if _, err := r.Position(); err != nil {
		c.t.Errorf("header position: %v", err)
	}
	got := maps.Clone(r.Headers)
	delete(got, "position")
	if !maps.Equal(got, headers) {
		c.t.Errorf("headers %v, want %v", got, headers)
	}
}

// expectOnly checks that a topic has one record and returns it.
func (c *scenario) expectOnly(log *cdctest.Log, topic string) cdctest.Record {
	c.t.Helper()
	records := c.topic(log, topic)
	if len(records) != 1 {
		c.t.Fatalf("%d records in %s, want 1", len(records), topic)
	}
	return records[0]
}

// expectNoTopic checks that a topic does not even exist.
func (c *scenario) expectNoTopic(log *cdctest.Log, topic string) {
	c.t.Helper()
	if _, exists := log.Partitions[topic]; exists {
		c.t.Errorf("there is a topic %s", topic)
	}
}

// A JSON converter would quote the payload once more, or take the id from the bigserial.
//
//test:real-kafka
//test:quick
func TestAnOutboxRowIsExactlyThisRecord(t *testing.T) {
	t.Parallel()
	c := newOutboxScenario(t, "public.outbox", outboxSchema)
	c.start()
	c.pg.Exec(`INSERT INTO outbox (event_id, aggregate_id, aggregate_seq, event_type, payload, created_at)
		VALUES ('3fa85f64-5717-4562-b3fc-2c963f66afa6','order-8891',7,'payment.charged',
			'{"order_id":"order-8891","amount_cents":12800,"currency":"CNY"}','2026-10-19 09:31:02.114+00')`)
	log := c.deliveredLog()
	c.expectEvent(c.expectOnly(log, "outbox.event.payment.charged"), 5, "order-8891",
		`{"currency": "CNY", "order_id": "order-8891", "amount_cents": 12800}`, map[string]string{
			"id": "3fa85f64-5717-4562-b3fc-2c963f66afa6", "type": "payment.charged", "aggregate_id": "order-8891",
			"aggregate_seq": "7", "occurred_at": "2026-10-19T09:31:02.114Z"})
	c.expectNoTopic(log, c.name+".public.outbox")
	c.expectNoWarnings()
}

// Without an aggregate there is no natural key, and a null key would scatter an event's
// copies.
func TestAnOutboxWithoutAnAggregateIsKeyedByTheEvent(t *testing.T) {
	t.Parallel()
	c := newOutboxScenario(t, "public.outbox", `CREATE TABLE outbox (id uuid PRIMARY KEY, event_type text, payload jsonb, created_at timestamptz, status text DEFAULT 'pending')`)
	c.start()
	c.pg.Exec(`INSERT INTO outbox (id, event_type, payload) VALUES ('3fa85f64-5717-4562-b3fc-2c963f66afa6', 'order.created', '{}')`)
	c.pg.Exec(`UPDATE outbox SET status='processing'`)
	c.pg.Exec(`UPDATE outbox SET status='processed'`)
	const id = "3fa85f64-5717-4562-b3fc-2c963f66afa6"
	c.expectEvent(c.expectOnly(c.deliveredLog(), "outbox.event.order.created"), 1, id, `{}`, map[string]string{"id": id, "type": "order.created"})
	c.expectNoWarnings()
}

// newScenarioWithOwnKafka creates a scenario whose broker may be restarted.
func newScenarioWithOwnKafka(t *testing.T) *scenario {
	t.Helper()
	return newScenarioOn(t, harness.Postgres(t), harness.Kafka(t, harness.OwnKafka()))
}

// Redelivery from an older point would put event 1 after event 2. Their ids differ, so a consumer that deduplicates
// by id would not notice.
func TestAStaleEventNeverFollowsANewerOne(t *testing.T) {
	t.Parallel()
	const aggregates, writers = 100, 10
	c := newScenarioWithOwnKafka(t).set(yamlMap{"outbox": []yamlMap{{"table": "public.outbox"}}, "topics": yamlMap{"partitions": 6}})
	c.pg.Exec(outboxSchema)
	c.start()
	kill := func() {
		c.proc.Kill()
		c.start()
	}
	takeover := func() {
		old := c.proc
		next := c.launch()
		next.WaitLog(harness.DefaultTimeout, harness.Message(logmsg.SlotStandby))
		old.Kill()
		c.waitStreaming()
	}
	restartBroker := func() {
		if c.kafka.IsReal() {
			// Stop the broker cleanly, because this test is about the connector. A single broker killed between a
			// commit decision and its markers has been seen to lose the markers permanently.
			c.kafka.Restart(0)
			// That can also happen if the instance is killed in a transaction that spans the restart, so wait for a
			// new one.
			end := c.lsn("SELECT pg_current_wal_lsn()")
			harness.WaitFor(c.t, "the outbox to be delivered again", 3*harness.DefaultTimeout, func() (bool, error) { return c.confirmed() > end, nil })
			return
		}
		c.kafka.Kill(0)
		c.kafka.Restart(0)
	}
	seq := 0
	for _, disturb := range []func(){kill, kill, restartBroker, kill, takeover, kill, kill} {
		first, last := seq+1, min(seq+15, 100)
		seq = last
		before := c.pg.Value("SELECT count(*) FROM outbox")
		c.pg.Exec("SELECT pg_advisory_lock(1)") // the writers cannot finish before the fault
		group, ctx := errgroup.WithContext(t.Context())
		for w := range writers {
			group.Go(func() error { return c.writeEvents(ctx, w, aggregates/writers, first, last) })
		}
		// Midway: some have arrived and more are pending.
		c.pg.WaitValue("t", "SELECT count(*) > $1::int8 + 100 FROM outbox", before)
		disturb()
		c.pg.Exec("SELECT pg_advisory_unlock(1)")
		if err := group.Wait(); err != nil {
			t.Fatal(err)
		}
	}
	if seq != 100 {
		t.Fatalf("%d events per aggregate, want 100", seq)
	}
	log := c.deliveredLog()
	lastSeq, where, total := map[string]int{}, map[string]int32{}, 0
	records := c.topic(log, c.eventTopic())
	slices.SortStableFunc(records, func(a, b cdctest.Record) int { return int(a.Offset - b.Offset) })
	for _, r := range records {
		key := string(r.Key)
		n, err := strconv.Atoi(r.Headers["aggregate_seq"])
		if err != nil || n != lastSeq[key]+1 {
			t.Fatalf("%s: aggregate_seq %s of %s follows %d", r.Where(), r.Headers["aggregate_seq"], key, lastSeq[key])
		}
		lastSeq[key] = n
		if p, seen := where[key]; seen && p != r.Partition {
			t.Fatalf("key %s is in the partitions %d and %d", key, p, r.Partition)
		}
		where[key] = r.Partition
		total++
	}
	if total != aggregates*100 || len(lastSeq) != aggregates {
		t.Errorf("%d events of %d aggregates, want %d of %d", total, len(lastSeq), aggregates*100, aggregates)
	}
	c.check(cdctest.Partition(log))
}

// writeEvents writes events first to last of a writer's aggregates, one transaction each,
// at a pace that leaves time for a fault.
func (c *scenario) writeEvents(ctx context.Context, writer, aggregates, first, last int) error {
	conn, err := pgx.Connect(ctx, c.pg.DSN())
	if err != nil {
		return err
	}
	sql := fmt.Sprintf(`DO $$ BEGIN FOR s IN %d..%d LOOP FOR a IN 1..%d LOOP
		IF s = %d THEN PERFORM pg_advisory_xact_lock_shared(1); END IF;
		INSERT INTO outbox (event_id, aggregate_id, aggregate_seq, event_type, payload)
			VALUES (gen_random_uuid(), 'agg-%d-' || a, s, '%s', '{}');
		COMMIT;
		PERFORM pg_sleep(0.002);
	END LOOP; END LOOP; END $$`, first, last, aggregates, last, writer, c.name)
	_, err = conn.PgConn().Exec(ctx, sql).ReadAll()
	return errors.Join(err, conn.Close(context.WithoutCancel(ctx)))
}

// Applications routinely mark and delete outbox rows.
func TestUpdatesDeletesAndTruncateOfAnOutboxAreNotEvents(t *testing.T) {
	t.Parallel()
	mark := []string{"UPDATE outbox SET published_at = now()", "DELETE FROM outbox WHERE aggregate_seq = 1", "TRUNCATE outbox"}
	prepare := func(c *scenario) {
		c.start()
		c.pg.Exec(c.insertEvent("a", 1) + c.insertEvent("a", 2) + c.insertEvent("a", 3))
		c.waitDelivered()
		for _, sql := range mark {
			c.pg.Exec(sql)
		}
		log := c.deliveredLog()
		if n := len(c.topic(log, c.eventTopic())); n != 3 {
			c.t.Errorf("%d events, want 3", n)
		}
		c.expectNoTopic(log, c.name+".public.outbox")
	}
	admin := yamlMap{"admin": yamlMap{"listen": "127.0.0.1:0"}}
	t.Run("a managed publication does not ask for them", func(t *testing.T) {
		c := newOutboxScenario(t, "public.outbox", outboxSchema).set(admin)
		prepare(c)
		got := c.pg.Query("SELECT pubinsert, pubupdate, pubdelete, pubtruncate FROM pg_publication WHERE pubname = $1", "walrelay_"+c.name+"_insert")
		if len(got) != 1 || !slices.Equal(got[0], []string{"t", "f", "f", "f"}) {
			t.Errorf("the second publication publishes %v, want inserts alone", got)
		}
		in := c.pg.Query("SELECT pubname FROM pg_publication_tables WHERE tablename = 'outbox'")
		if len(in) != 1 || in[0][0] != "walrelay_"+c.name+"_insert" {
			t.Errorf("the outbox table is in the publications %v", in)
		}
		if n := c.metric("walrelay_records_total", `outcome="excluded"`, "outbox"); n != 0 {
			t.Errorf("%v changes of the outbox table were sent", n)
		}
	})
	t.Run("of an existing one they are excluded and counted", func(t *testing.T) {
		c := newOutboxScenario(t, "public.outbox", outboxSchema).set(admin)
		c.set(yamlMap{"source": yamlMap{"publication-mode": "existing", "publication": "walrelay_case"}})
		c.pg.Exec("CREATE PUBLICATION walrelay_case FOR TABLE outbox")
		prepare(c)
		// 3 updates, 1 delete, 1 truncate
		harness.WaitFor(t, "5 changes to count as excluded", harness.DefaultTimeout, func() (bool, error) {
			return c.metric("walrelay_records_total", `outcome="excluded"`, "outbox") == 5, nil
		})
	})
}

// Ids or timestamps generated during delivery would differ between deliveries.
//
//test:real-kafka
//test:quick
func TestAnEventDeliveredAgainAfterACrashIsTheSame(t *testing.T) {
	t.Parallel()
	c := newOutboxScenario(t, "public.outbox", outboxSchema).set(yamlMap{"batch": yamlMap{"max-records": 10}})
	c.start()
	c.stop()
	var sql strings.Builder
	for seq := 1; seq <= 100; seq++ {
		sql.WriteString(c.insertEvent("a", seq))
	}
	c.exec(c.session(), "BEGIN;"+sql.String()+"COMMIT")
	// The instance is killed after its records are acknowledged and before the commit. Transactions without records
	// also reach that step, so several attempts may be needed.
	twice := func(log *cdctest.Log) (pairs [][]cdctest.Record) {
		byID := map[string][]cdctest.Record{}
		for _, r := range c.topic(log, c.eventTopic()) {
			byID[r.Headers["id"]] = append(byID[r.Headers["id"]], r)
		}
		for _, copies := range byID {
			if len(copies) > 1 {
				pairs = append(pairs, copies)
			}
		}
		return pairs
	}
	for attempt := 1; len(twice(c.uncommitted())) == 0; attempt++ {
		if attempt > 8 {
			t.Fatal("no event was delivered twice")
		}
		c.launch(testhook.KillEnv + "=" + testhook.KillSpec(testhook.RecordsAcked, 2))
		c.waitKilled()
	}
	c.start()
	committed := c.topic(c.deliveredLog(), c.eventTopic())
	if len(committed) != 100 {
		t.Errorf("a read_committed consumer sees %d events, want 100", len(committed))
	}
	ids := map[string]bool{}
	for _, r := range committed {
		ids[r.Headers["id"]] = true
	}
	if len(ids) != 100 {
		t.Errorf("%d different events, want 100", len(ids))
	}
	for _, copies := range twice(c.uncommitted()) {
		for _, r := range copies[1:] {
			if string(r.Key) != string(copies[0].Key) || string(r.Value) != string(copies[0].Value) || !maps.Equal(r.Headers, copies[0].Headers) {
				t.Errorf("copies of one event differ: %s %s %v and %s %s %v", copies[0].Key, copies[0].Value, copies[0].Headers, r.Key, r.Value, r.Headers)
			}
		}
	}
}

// uncommitted reads what a read_uncommitted consumer sees.
func (c *scenario) uncommitted() *cdctest.Log {
	c.t.Helper()
	log, err := cdctest.ReadUncommitted(c.t.Context(), `outbox\.event\.`+c.name, kgo.SeedBrokers(c.kafka.Brokers()...))
	if err != nil {
		c.t.Fatal(err)
	}
	return log
}

// Topic names allow only letters, digits, ".", "_" and "-". A broker error would fail the whole batch, and
// replacing characters would merge topics.
func TestAnEventThatCannotBeRouted(t *testing.T) {
	t.Parallel()
	insert := func(c *scenario) {
		c.exec(c.session(), fmt.Sprintf(`BEGIN;
			INSERT INTO outbox (event_id, aggregate_id, aggregate_seq, event_type, payload) VALUES
			('00000000-0000-0000-0000-000000000001', 'k1', 1, 'a-%[1]s', '{}'),
			('00000000-0000-0000-0000-000000000002', 'k2', 2, 'bad type/ü', '{"x":1}'),
			('00000000-0000-0000-0000-000000000003', 'k3', 3, 'b-%[1]s', '{}');
			COMMIT`, c.name))
	}
	configured := func(t *testing.T) *scenario {
		c := newOutboxScenario(t, "public.outbox", outboxSchema)
		c.allowDeadEvents()
		return c.set(yamlMap{"outbox": []yamlMap{{"table": "public.outbox", "topic": "ev.{event_type}"}}, "admin": yamlMap{"listen": "127.0.0.1:0"}})
	}
	t.Run("goes to the dead-letter topic in the same Kafka transaction", func(t *testing.T) {
		c := configured(t)
		c.start()
		insert(c)
		log := c.deliveredLog()
		a, b := c.expectOnly(log, "ev.a-"+c.name), c.expectOnly(log, "ev.b-"+c.name)
		dead := c.expectOnly(log, c.name+".dead-letter")
		if string(a.Key) != "k1" || string(b.Key) != "k3" {
			t.Errorf("keys %s and %s", a.Key, b.Key)
		}
		var letter struct {
			Reason, Error, Table, Position string
			Row                            map[string]*string
		}
		if err := json.Unmarshal(dead.Value, &letter); err != nil {
			t.Fatalf("%v: %s", err, dead.Value)
		}
		if string(dead.Key) != "k2" || dead.Headers["reason"] != "route" || letter.Reason != "route" {
			t.Errorf("dead letter: key %s, headers %v, reason %s", dead.Key, dead.Headers, letter.Reason)
		}
		if dead.Headers["source-topic"] == "" || !strings.Contains(letter.Error, "ev.bad type/ü") {
			t.Errorf("dead letter: source-topic %q, error %q", dead.Headers["source-topic"], letter.Error)
		}
		if letter.Table != "public.outbox" || letter.Position != dead.Headers["position"] {
			t.Errorf("dead letter: table %s, position %s and %s", letter.Table, letter.Position, dead.Headers["position"])
		}
		if p := letter.Row["payload"]; p == nil || *p != `{"x": 1}` || letter.Row["published_at"] != nil || len(letter.Row) != 8 {
			t.Errorf("dead letter: row %s", dead.Value)
		}
		if dead.ProducerID != a.ProducerID || dead.ProducerEpoch != a.ProducerEpoch || dead.ProducerEpoch != b.ProducerEpoch {
			t.Errorf("dead letter and events were written by the producers %d/%d, %d/%d, %d/%d",
				dead.ProducerID, dead.ProducerEpoch, a.ProducerID, a.ProducerEpoch, b.ProducerID, b.ProducerEpoch)
		}
		// Records are counted only after their commit has made them visible.
		harness.WaitFor(t, "1 change to count as dead-lettered", harness.DefaultTimeout, func() (bool, error) {
			return c.metric("walrelay_records_total", `outcome="dead_lettered"`, `topic="public.outbox"`) == 1, nil
		})
	})
	t.Run("stops the connector where that is configured", func(t *testing.T) {
		c := configured(t).set(yamlMap{"dead-letter": yamlMap{"on-error": "stop"}})
		c.start()
		insert(c)
		if code := c.proc.Wait(harness.DefaultTimeout); code != 1 {
			t.Errorf("exit code %d, want 1", code)
		}
		if !strings.Contains(c.proc.Stderr(), "ev.bad type/ü") {
			t.Error("the last words do not name the topic")
		}
		for _, topic := range []string{"ev.a-" + c.name, "ev.b-" + c.name, c.name + ".dead-letter"} {
			if n := len(c.topic(c.log(), topic)); n != 0 {
				t.Errorf("%d records in %s, want none", n, topic)
			}
		}
	})
}
