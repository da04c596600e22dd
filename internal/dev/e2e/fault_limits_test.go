package e2e

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

const faultOversize = `BEGIN; INSERT INTO t VALUES (1,'a'); INSERT INTO t VALUES (2, (SELECT string_agg(md5(g::text),'') FROM generate_series(1,65536) g)); INSERT INTO t VALUES (3,'c'); COMMIT`

//test:real-kafka
func TestAnOversizeRowGoesToTheDeadLetters(t *testing.T) {
	t.Parallel()
	b := newFixture(t, `CREATE TABLE t (id int PRIMARY KEY, v text)`)
	b.set("kafka.compression", "none")
	b.set("topics.config", map[string]string{"max.message.bytes": "1048588"})
	b.set("format.oversize", "dead-letter")
	p := b.stream()
	b.pg.Exec(faultOversize)
	for _, r := range b.wantIDs("t", []int{1, 3}) {
		v := decodeValue(t, r)
		if seq := int(v.After["id"].(float64)) - 1; v.Source.Seq != seq {
			t.Errorf("id %v has seq %d", v.After["id"], v.Source.Seq)
		}
	}
	letters := b.kafka.WaitCommitted(t, b.name+".dead-letter", 1)
	if len(letters) != 1 || string(letters[0].Key) != `{"id":2}` {
		t.Fatalf("%d dead letters, key %s", len(letters), letters[0].Key)
	}
	headers := map[string]string{}
	for _, h := range letters[0].Headers {
		headers[h.Key] = string(h.Value)
	}
	if headers["reason"] != "oversize" || headers["source-topic"] != b.topic("t") {
		t.Errorf("headers %v", headers)
	}
	for _, text := range []string{`"reason":"oversize"`, `"error":"`, `"table":"public.t"`, `"position":"`, `"truncated":true`, `"size":2097152`, `"sha256":"`} {
		if !bytes.Contains(letters[0].Value, []byte(text)) {
			t.Errorf("the dead letter lacks %s: %.300s", text, letters[0].Value)
		}
	}
	harness.WaitFor(t, "the count of dead letters", longTimeout, func() (bool, error) {
		return sumMetric(p.Admin().Metrics(), "walrelay_records_total", `outcome="dead_lettered"`) == 1, nil
	})
	b.stop(p)
}

//test:real-kafka
func TestAnOversizeRowStopsTheConnectorIfConfigured(t *testing.T) {
	t.Parallel()
	b := newFixture(t, `CREATE TABLE t (id int PRIMARY KEY, v text)`)
	b.set("kafka.compression", "none")
	b.set("topics.config", map[string]string{"max.message.bytes": "1048588"})
	b.set("dead-letter.on-error", "stop")
	p := b.stream()
	b.pg.Exec(faultOversize)
	says := []string{"public.t", `{"id":2}`, "1048588", "209", "-0000000001"}
	b.expectExit(p, 1, says...)
	if n := len(b.kafka.Committed(t, b.topic("t"))); n != 0 {
		t.Errorf("%d records of the transaction are visible", n)
	}
	// Neither the checkpoint nor the slot is past the row, so the next start fails too.
	b.expectExit(b.start(), 1, says...)
	if n := len(b.kafka.Committed(t, b.topic("t"))); n != 0 {
		t.Errorf("%d records of the transaction are visible after another start", n)
	}
}

//test:real-kafka
func TestMemoryIsBoundedWhileKafkaIsPaused(t *testing.T) {
	t.Parallel()
	k := harness.Kafka(t, harness.OwnKafka())
	b := newFixtureOn(t, harness.Postgres(t, shortSenderTimeout()), k)
	b.pg.Exec(`CREATE TABLE t (id int PRIMARY KEY, v text)`)
	b.useProductionGC()
	began := time.Now()
	p := b.stream()
	b.pg.Exec(`INSERT INTO t VALUES (1, '')`)
	b.wantIDs("t", []int{1})
	sender := b.walsender()
	k.Pause(0)
	paused := time.Now()
	before := b.lsn(`SELECT pg_current_wal_insert_lsn()`)
	const rows = 40000
	b.pg.Exec(fmt.Sprintf(`DO $$ BEGIN FOR i IN 1..%d LOOP INSERT INTO t SELECT g, repeat(md5(g::text), 32) FROM generate_series(2 + (i-1)*100, 1 + i*100) g; COMMIT; END LOOP; END $$`, rows/100))
	notReady, most, lag := false, 0.0, 0.0
	for time.Since(paused) < 20*time.Second || lag < 12 && time.Since(paused) < longTimeout {
		<-time.After(sampleInterval)
		m := p.Admin().Metrics()
		lag = m["walrelay_lag_seconds"]
		most = max(most, m["walrelay_buffer_bytes"])
		if code, _ := p.Admin().Get("/readyz"); code == 503 {
			notReady = true
		}
		if at := b.confirmed(); at > before {
			t.Fatalf("confirmed %s, but Kafka has been paused since %s", at, before)
		}
	}
	if now := b.walsender(); now != sender {
		t.Errorf("walsender %s, it was %s", now, sender)
	}
	if most > 2*8<<20 || most < 1<<20 {
		t.Errorf("walrelay_buffer_bytes reached %.0f, want some and at most %d", most, 2*8<<20)
	}
	if !notReady {
		t.Error("/readyz was ready all the time")
	}
	if lag < 12 || lag > time.Since(began).Seconds() {
		t.Errorf("walrelay_lag_seconds is %.1f after %s", lag, time.Since(paused))
	}
	k.Resume(0)
	b.wantIDs("t", idRange(1, rows+1))
	if m := peakMemory(t, p.PID()); m > 256<<20 {
		t.Errorf("%d MiB of memory", m>>20)
	}
	b.stop(p)
}

// What a start reads depends on the last records of the topic, and not on how many precede them.
//
//test:real-kafka
func TestAStartReadsOnlyTheEndOfALongCheckpointTopic(t *testing.T) {
	t.Parallel()
	k := harness.Kafka(t, harness.WithProxy())
	b := newFixtureOn(t, harness.Postgres(t), k)
	b.streamOnly("the test appends checkpoints without the progress of tables")
	b.pg.Exec(faultTable)
	p := b.stream()
	b.pg.Exec(`INSERT INTO t VALUES (1)`)
	b.wantIDs("t", []int{1})
	b.stop(p)
	short := b.bytesOfAStart(1, 2)
	long := b.bytesOfAStart(9, 3)
	t.Logf("a start has read %d bytes, and %d from a topic of ten times the length", short, long)
	if long > 2*short { // records and batches differ in size
		t.Error("a start reads more of a longer topic")
	}
}

// bytesOfAStart appends committed transactions of 20,000 records and an aborted one to the checkpoint topic. It then
// runs the connector until it has delivered a new row, and returns how much Kafka sent before it streamed.
func (b *fixture) bytesOfAStart(transactions, id int) int64 {
	const size = 20000
	t, k := b.t, b.kafka
	harness.WaitFor(t, "the last checkpoint to be visible", longTimeout, func() (bool, error) {
		return !b.openTransaction(b.checkpointTopic()), nil
	})
	var position, state []byte
	var end int64
	for _, r := range k.Committed(t, b.checkpointTopic()) {
		end = r.Offset
		switch string(r.Key) {
		case checkpoint.KeyPosition:
			position = r.Value
		case checkpoint.KeyState:
			state = r.Value
		}
	}
	newest, _, _, err := checkpoint.DecodePosition(position)
	if err != nil || state == nil {
		t.Fatal(err, state)
	}
	newest.Requests = end + int64(transactions*size) - 1000 // a running connector keeps this near the end of the topic
	beside := checkpoint.EncodePosition(nil, &newest, checkpoint.StateInSameTxn, nil)
	wrong := newest
	wrong.Position.LSN += 1 << 30
	aborted := checkpoint.EncodePosition(nil, &wrong, checkpoint.StateInSameTxn, nil)
	writer := k.Client(t, kgo.TransactionalID("walrelay-"+b.name), kgo.DefaultProduceTopic(b.checkpointTopic()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(64<<10), kgo.MaxBufferedRecords(50000))
	write := func(end kgo.TransactionEndTry, n int, value []byte) {
		t.Helper()
		if err := writer.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		for range n {
			writer.Produce(t.Context(), &kgo.Record{Key: []byte(checkpoint.KeyState), Value: state}, nil)
			writer.Produce(t.Context(), &kgo.Record{Key: []byte(checkpoint.KeyPosition), Value: value}, nil)
		}
		if err := writer.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := writer.EndTransaction(t.Context(), end); err != nil {
			t.Fatal(err)
		}
	}
	for range transactions {
		write(kgo.TryCommit, size/2, beside)
	}
	write(kgo.TryAbort, 100, aborted)
	writer.Close()
	before := k.Proxies[0].Bytes(harness.ToClient)
	p := b.streamUnsettled(startIsMeasured)
	read := k.Proxies[0].Bytes(harness.ToClient) - before
	if at := p.WaitLog(longTimeout, exactMessage(logmsg.Streaming)).Field("lsn"); at != newest.Position.LSN.String() {
		t.Errorf("goes on at %s, the last committed checkpoint is at %s", at, newest.Position.LSN)
	}
	b.pg.Exec(fmt.Sprintf(`INSERT INTO t VALUES (%d)`, id))
	b.wantIDs("t", idRange(1, id))
	b.stop(p)
	return read
}
