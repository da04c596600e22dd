package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

const faultTable = `CREATE TABLE t (id int PRIMARY KEY)`

//test:real-kafka
func TestACrashAfterTheKafkaCommitAndBeforeTheConfirmRepeatsNothing(t *testing.T) {
	t.Parallel()
	b := newFixture(t, faultTable)
	proxy := harness.StartProxy(t, b.pg.Server.Addr())
	b.set("source.dsn", b.pg.ProxyDSN(proxy.Addr()))
	p := b.stream()
	// Only the stream loses its status updates, because a delivery may need a query on another connection.
	if proxy.ForgetSome(harness.ToServer, "replication\x00database") == 0 {
		t.Fatal("the proxy has no replication connection")
	}
	before := b.lsn(`SELECT pg_current_wal_insert_lsn()`)
	b.pg.Exec(`INSERT INTO t SELECT generate_series(1, 100)`)
	b.wantIDs("t", idRange(1, 100))
	p.Kill()
	if at := b.confirmed(); at > before {
		t.Fatalf("confirmed %s is past %s: the status updates were not held back", at, before)
	}
	proxy.Cut()
	b.set("source.dsn", b.pg.DSN())
	p = b.stream()
	b.pg.Exec(`INSERT INTO t VALUES (101)`)
	b.wantIDs("t", idRange(1, 101))
	b.stop(p)
}

//test:real-kafka
func TestNothingIsConfirmedBeforeItIsCommitted(t *testing.T) {
	t.Parallel()
	b, w := newKafkaGateFixture(t, faultTable)
	p := b.stream()
	b.holdCommit(w, 1, 10)
	samples := 0
	for until := time.Now().Add(4 * time.Second); samples < 10 || time.Now().Before(until); samples++ {
		<-time.After(sampleInterval)
		b.expectDurable(b.confirmed())
		if m := p.Admin().Metrics(); m["walrelay_confirmed_position"] > m["walrelay_checkpoint_position"] {
			t.Fatalf("metrics: confirmed %f is past the checkpoint %f", m["walrelay_confirmed_position"], m["walrelay_checkpoint_position"])
		}
	}
	if w.heldNow() == 0 {
		t.Fatalf("no request is held any more after %d samples", samples)
	}
	p.Kill()
	w.discard()
	p = b.stream()
	b.wantIDs("t", idRange(1, 10))
	b.stop(p)
}

//test:real-kafka
func TestALostEndTxnReplyOrRequestDeliversOnce(t *testing.T) {
	t.Parallel()
	for _, fault := range []struct {
		name string
		act  kafkaAction
	}{{"reply", faultDropReply}, {"request", faultDropRequest}} {
		t.Run("the "+fault.name+" is lost once", func(t *testing.T) {
			t.Parallel()
			b, w := newKafkaGateFixture(t, faultTable)
			p := b.stream()
			w.on(faultKeyEndTxn, func(n int) kafkaAction {
				if n == 1 {
					return fault.act
				}
				return faultPass
			})
			b.pg.Exec(`INSERT INTO t SELECT generate_series(1, 10)`)
			b.wantIDs("t", idRange(1, 10))
			harness.WaitFor(t, "the fault", longTimeout, func() (bool, error) { return w.ruleCalls(faultKeyEndTxn) > 0, nil })
			b.pg.Exec(`INSERT INTO t VALUES (11)`)
			b.wantIDs("t", idRange(1, 11))
			b.stop(p)
		})
		t.Run("the "+fault.name+" is lost with every repeat", func(t *testing.T) {
			t.Parallel()
			b, w := newKafkaGateFixture(t, faultTable)
			b.set("kafka.transaction-timeout", "15s") // the repeats end then
			p := b.stream()
			fences := w.count(faultKeyInitPID)
			w.on(faultKeyEndTxn, func(int) kafkaAction { return fault.act })
			b.pg.Exec(`INSERT INTO t SELECT generate_series(1, 10)`)
			line := p.WaitLog(2*longTimeout, exactMessage(logmsg.SessionRestart))
			t.Logf("gave up after %d tries: %s", w.ruleCalls(faultKeyEndTxn), line.Raw)
			w.off(faultKeyEndTxn)
			waitRecovered(t, p, 0)
			b.wantIDs("t", idRange(1, 10))
			if w.count(faultKeyInitPID) <= fences {
				t.Error("the transactional id was not initialised again")
			}
			if n := sumMetric(p.Admin().Metrics(), "walrelay_restarts_total", ""); n == 0 {
				t.Error("walrelay_restarts_total did not grow")
			}
			if n := sumMetric(p.Admin().Metrics(), "walrelay_kafka_connects_total", ""); n == 0 {
				t.Error("there are no metrics of the Kafka clients")
			}
			b.pg.Exec(`INSERT INTO t VALUES (11)`)
			b.wantIDs("t", idRange(1, 11))
			b.stop(p)
		})
	}
}

//test:real-kafka
func TestAZombieIsFencedAndConfirmsNothing(t *testing.T) {
	t.Parallel()
	b, w := newKafkaGateFixture(t, faultTable, shortSenderTimeout())
	a := b.stream()
	other := b.start()
	other.WaitLog(longTimeout, harness.Message(logmsg.SlotStandby))
	load := b.load(20 * time.Millisecond)
	harness.WaitFor(t, "some rows", longTimeout, func() (bool, error) { return load.written() > 50, nil })
	w.on(faultKeyEndTxn, func(int) kafkaAction { return faultHold })
	harness.WaitFor(t, "the EndTxn of some rows to be held", longTimeout, func() (bool, error) {
		if w.heldNow() == 0 {
			return false, nil
		}
		open := b.openTransaction(b.topic("t"))
		if !open {
			w.step() // it commits only a position
		}
		return open, nil
	})
	a.Pause()
	w.off(faultKeyEndTxn)
	waitStreaming(other)
	first := load.written()
	harness.WaitFor(t, "the new instance to go on", longTimeout, func() (bool, error) { return load.written() > first+50, nil })
	w.release() // what the broker gets now is the zombie's EndTxn, after it was fenced
	seen := len(a.Lines())
	a.Resume()
	a.WaitLogAfter(seen, longTimeout, harness.Message(logmsg.SessionRestart))
	a.WaitLogAfter(seen, longTimeout, harness.Message(logmsg.SlotStandby))
	last, err := load.end()
	if err != nil {
		t.Fatal(err)
	}
	b.wantIDs("t", idRange(1, last))
	b.expectDurable(b.confirmed())
	b.stop(a)
	b.stop(other)
}

//test:real-kafka
func TestAStandbyDoesNotDisturbTheHolder(t *testing.T) {
	t.Parallel()
	b, w := newKafkaGateFixture(t, faultTable)
	a := b.stream()
	load := b.load(20 * time.Millisecond)
	fences := w.count(faultKeyInitPID)
	other := b.start()
	other.WaitLog(longTimeout, harness.Message(logmsg.SlotStandby))
	b.waitPhase(other, "standby")
	for page, want := range map[string]int{"/readyz": 200, "/readyz?role=standby": 200, "/readyz?role=leader": 503, "/healthz": 200} {
		if code, body := other.Admin().Get(page); code != want {
			t.Errorf("a standby's %s: %d %s, want %d", page, code, body, want)
		}
	}
	if code, body := a.Admin().Get("/readyz?role=leader"); code != 200 || !strings.Contains(body, `"role":"leader"`) {
		t.Errorf("the leader's /readyz: %d %s", code, body)
	}
	first := load.written()
	for until := time.Now().Add(5 * time.Second); time.Now().Before(until); {
		harness.WaitFor(t, "rows", longTimeout, func() (bool, error) { return load.written() > first+50, nil })
		first = load.written()
	}
	if n := w.count(faultKeyInitPID); n != fences {
		t.Errorf("%d InitProducerId beside a healthy holder", n-fences)
	}
	if n := sumMetric(a.Admin().Metrics(), "walrelay_restarts_total", ""); n != 0 {
		t.Errorf("the holder restarted %f times", n)
	}
	b.stop(a)
	other.WaitLog(30*time.Second, exactMessage(logmsg.Streaming)) // sooner than the walsender would time out
	last, err := load.end()
	if err != nil {
		t.Fatal(err)
	}
	b.wantIDs("t", idRange(1, last))
	b.stop(other)
}

//test:real-kafka
func TestAnOpenTransactionIsAbortedBeforeTheCheckpointIsRead(t *testing.T) {
	t.Parallel()
	b, w := newKafkaGateFixture(t, faultTable)
	a := b.stream()
	b.holdCommit(w, 1, 50)
	a.Kill()
	w.discard()
	if n := len(b.kafka.Consume(t, b.topic("t"), kgo.ReadUncommitted())); n != 50 {
		t.Fatalf("the open transaction has %d records, want 50", n)
	}
	if !b.openTransaction(b.checkpointTopic()) || len(b.kafka.Committed(t, b.topic("t"))) != 0 {
		t.Fatal("no transaction is open with a checkpoint in it")
	}
	p := b.stream()
	b.wantIDs("t", idRange(1, 50))
	harness.WaitFor(t, "nothing above the last stable offset", longTimeout,
		func() (bool, error) { return !b.openTransaction(b.checkpointTopic()), nil })
	b.stop(p)
}

//test:real-kafka
func TestATransactionThatACrashLeftOpenHoldsConsumersBackOnlyUntilTheNextStart(t *testing.T) {
	t.Parallel()
	b, w := newKafkaGateFixture(t, faultTable)
	b.set("topics.partitions", 1)
	a := b.stream()
	b.holdCommit(w, 1, 1)
	a.Kill()
	w.discard()
	other := b.kafka.Client(t)
	foreign := []byte(`{"op":"c","after":{"id":2}}`)
	if err := other.ProduceSync(t.Context(), &kgo.Record{Topic: b.topic("t"), Key: []byte(`{"id":2}`), Value: foreign}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if n := len(b.kafka.Committed(t, b.topic("t"))); n != 0 || !b.openTransaction(b.topic("t")) {
		t.Fatalf("%d records are visible behind an open transaction", n)
	}
	began := time.Now()
	p := b.stream()
	b.wantIDs("t", []int{1, 2})
	if took := time.Since(began); took > 40*time.Second {
		t.Errorf("released after %s: that was the transaction's timeout and not the fence", took)
	}
	b.stop(p)
}

//test:real-kafka
func TestNoTransactionStaysOpenWhilePostgresIsSilentInTheMiddleOfALargeOne(t *testing.T) {
	t.Parallel()
	b := newFixture(t, faultTable)
	proxy := harness.StartProxy(t, b.pg.Server.Addr())
	b.set("source.dsn", b.pg.ProxyDSN(proxy.Addr()))
	b.set("topics.partitions", 1)
	b.set("batch.max-records", 500)
	p := b.stream()
	const rows = 30000 // about 1.3 MB in the stream
	proxy.HoldAfter(harness.ToClient, 384<<10)
	b.pg.Exec(fmt.Sprintf(`INSERT INTO t SELECT generate_series(1, %d)`, rows))
	b.kafka.WaitCommitted(t, b.topic("t"), 500)
	// Everything received is delivered. After that, nothing may be open.
	stable, last := 0, 0
	harness.WaitFor(t, "deliveries to end with no transaction open", longTimeout, func() (bool, error) {
		<-time.After(sampleInterval)
		n := len(b.kafka.Committed(t, b.topic("t")))
		stable++
		if n != last || b.openTransaction(b.topic("t")) || b.openTransaction(b.checkpointTopic()) {
			last, stable = n, 0
		}
		return stable == 5, nil
	})
	if last >= rows {
		t.Fatal("all rows had arrived before the silence")
	}
	if sumMetric(p.Admin().Metrics(), "walrelay_restarts_total", "") != 0 {
		t.Errorf("a Kafka transaction stayed open until the session ended, after %d of %d rows", last, rows)
	}
	proxy.Release()
	b.wantIDs("t", idRange(1, rows))
	b.stop(p)
}

//test:real-kafka
func TestRetriesDoNotReorder(t *testing.T) {
	t.Parallel()
	b, w := newKafkaGateFixture(t, `CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)`)
	b.streamOnly(rowsStayUnsent)
	b.set("topics.partitions", 1)
	p := b.stream()
	w.on(faultKeyProduce, func(n int) kafkaAction {
		if n%3 == 0 {
			return faultDropReply
		}
		return faultPass
	})
	var notLeader *kfake.FaultHandle
	if fake := b.kafka.Fake(); fake != nil {
		n := 0
		notLeader = fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Topic: b.topic("t"), Err: kerr.NotLeaderForPartition, Count: -1,
			When: func(kmsg.Request) bool { n++; return n%4 == 0 }})
	}
	// Write in parts. A busy machine could otherwise deliver all updates in one request.
	var records []*kgo.Record
	for part := 1; part <= 10; part++ {
		b.pg.Exec(`DO $$ BEGIN FOR i IN 1..100 LOOP UPDATE t SET n = n + 1; COMMIT; END LOOP; END $$`)
		records = b.kafka.WaitCommitted(t, b.topic("t"), 100*part)
	}
	for i, r := range records {
		if got := int(decodeValue(t, r).After["n"].(float64)); got != i+1 {
			t.Fatalf("offset %d has n %d, want %d", r.Offset, got, i+1)
		}
	}
	if len(records) != 1000 {
		t.Errorf("%d records", len(records))
	}
	if w.ruleCalls(faultKeyProduce) < 3 {
		t.Error("no reply was dropped")
	}
	if notLeader != nil && notLeader.Hits() == 0 {
		t.Error("no produce request was refused")
	}
	w.off(faultKeyProduce)
	b.stop(p)
}

//test:real-kafka
func TestTooFewInSyncReplicasAreWaitedOut(t *testing.T) {
	t.Parallel()
	nodes := 1
	if harness.KafkaIsReal() {
		nodes = 3
	}
	k := harness.Kafka(t, harness.Nodes(nodes))
	b := newFixtureOn(t, harness.Postgres(t), k)
	b.pg.Exec(faultTable)
	if nodes == 3 {
		b.set("topics.replication-factor", 3)
		b.set("topics.config", map[string]string{"min.insync.replicas": "2"})
	}
	p := b.stream()
	sender := b.walsender()
	b.pg.Exec(`INSERT INTO t SELECT generate_series(1, 10)`)
	b.wantIDs("t", idRange(1, 10))
	last := 10
	var refused *kfake.FaultHandle
	if nodes == 3 {
		k.Kill(2)
		// The controller notices only after its session timeout. Rows are delivered before and after that.
		harness.WaitFor(t, "walrelay_isr_short_partitions to rise", longTimeout, func() (bool, error) {
			<-time.After(sampleInterval)
			last++
			b.pg.Exec(`INSERT INTO t VALUES ($1)`, last)
			b.wantIDs("t", idRange(1, last))
			return p.Admin().Metrics()["walrelay_isr_short_partitions"] > 0, nil
		})
		k.Kill(1)
	} else { // kfake has no in-sync replica sets, so inject the leader's error
		refused = k.Fake().Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.NotEnoughReplicas, Count: -1})
	}
	b.pg.Exec(fmt.Sprintf(`INSERT INTO t SELECT generate_series(%d, %d)`, last+1, last+10))
	end := b.lsn(`SELECT pg_current_wal_insert_lsn()`)
	if refused != nil {
		ctx, cancel := context.WithTimeout(t.Context(), longTimeout)
		defer cancel()
		if err := refused.Wait(ctx, 20); err != nil {
			t.Fatalf("no produce request was refused: %v", err)
		}
	}
	for until := time.Now().Add(8 * time.Second); time.Now().Before(until); {
		<-time.After(sampleInterval)
		if at := b.confirmed(); at >= end {
			t.Fatalf("confirmed %s although ids up to %s are not in Kafka", at, end)
		}
	}
	if nodes == 1 {
		refused.Remove()
		if now := b.walsender(); now != sender {
			t.Errorf("walsender %s, it was %s", now, sender)
		}
	} else {
		k.Restart(1)
		k.Restart(2)
	}
	b.wantIDs("t", idRange(1, last+10))
	b.stop(p)
}

//test:real-kafka
func TestKeysLandInThePartitionsOfTheJavaClient(t *testing.T) {
	t.Parallel()
	b := newFixture(t, `CREATE TABLE t (id bigint PRIMARY KEY);
		CREATE TABLE outbox (id bigserial PRIMARY KEY, event_id uuid DEFAULT gen_random_uuid(), aggregate_id text, event_type text, payload jsonb)`)
	events := b.name + ".events"
	b.set("outbox", []any{map[string]any{"table": "public.outbox", "topic": events}})
	b.set("topics.partitions", 6)
	p := b.stream()
	b.pg.Exec(`INSERT INTO t VALUES (1),(2),(3),(4),(5),(6),(-1),(9223372036854775807)`)
	b.pg.Exec(`INSERT INTO outbox (aggregate_id, event_type, payload) VALUES ('order-8891','x','{}'),('order-1','x','{}'),('order-2','x','{}'),('é','x','{}')`)
	want := map[string]int32{`{"id":1}`: 0, `{"id":2}`: 4, `{"id":3}`: 3, `{"id":4}`: 2, `{"id":5}`: 5, `{"id":6}`: 1, `{"id":-1}`: 1, `{"id":9223372036854775807}`: 1,
		"order-8891": 5, "order-1": 4, "order-2": 3, "é": 3}
	for _, r := range append(b.kafka.WaitCommitted(t, b.topic("t"), 8), b.kafka.WaitCommitted(t, events, 4)...) {
		partition, known := want[string(r.Key)]
		if !known || partition != r.Partition {
			t.Errorf("key %s is in partition %d, want %d (a known key: %t)", r.Key, r.Partition, partition, known)
		}
		delete(want, string(r.Key))
	}
	if len(want) > 0 {
		t.Errorf("missing: %v", want)
	}
	b.stop(p)
}

func TestPositionsSortAsText(t *testing.T) {
	t.Parallel()
	var got []string
	for _, p := range []struct {
		lsn string
		seq uint64
	}{{"0/FFFFFFFF", 7}, {"1/0", 0}, {"9/FF000000", 0}, {"A/1", 0}, {"10/0", 12}} {
		lsn, err := checkpoint.ParseLSN(p.lsn)
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, string(checkpoint.AppendHeader(nil, lsn, p.seq)))
	}
	want := []string{"00000000FFFFFFFF-0000000007", "0000000100000000-0000000000", "00000009FF000000-0000000000", "0000000A00000001-0000000000", "0000001000000000-0000000012"}
	if !slices.Equal(got, want) || !slices.IsSorted(got) {
		t.Errorf("got %q, want %q", got, want)
	}
}
