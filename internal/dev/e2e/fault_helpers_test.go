package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// API keys of the requests that the tests break.
const (
	faultKeyProduce  = int16(kmsg.Produce)
	faultKeyInitPID  = int16(kmsg.InitProducerID)
	faultKeyEndTxn   = int16(kmsg.EndTxn)
	faultKeyTopics   = int16(kmsg.CreateTopics)
	faultKeyMetadata = int16(kmsg.Metadata)
)

const longTimeout = 60 * time.Second // for conditions that hold only after another timeout

// sampleInterval paces loops whose rounds are expensive, such as reading a topic or all metrics.
const sampleInterval = 250 * time.Millisecond

// senderTimeout is a wal_sender_timeout that a test can wait out, but that a stalled machine does not reach.
const senderTimeout = 8 * time.Second

func shortSenderTimeout() harness.PGOption {
	return harness.Setting("wal_sender_timeout", senderTimeout.String())
}

// fixture is a connector with an admin server. Unlike with scenario, the test keeps track of the processes.
type fixture struct{ testConnector }

// newFixtureOn creates a fixture. The connector's name is unique, and so are its topics.
func newFixtureOn(t *testing.T, pg *harness.PG, k *harness.Cluster) *fixture {
	t.Helper()
	b := &fixture{newTestConnector(t, pg, k)}
	b.set("topics.replication-factor", 1)
	b.set("admin.listen", "127.0.0.1:0")
	return b
}

// newFixture creates a fixture on default servers and runs sql.
func newFixture(t *testing.T, sql string) *fixture {
	t.Helper()
	b := newFixtureOn(t, harness.Postgres(t), harness.Kafka(t))
	b.pg.Exec(sql)
	return b
}

// newKafkaGateFixture is a fixture whose Kafka requests go through a kafkaGate.
func newKafkaGateFixture(t *testing.T, sql string, options ...harness.PGOption) (*fixture, *kafkaGate) {
	t.Helper()
	k := harness.Kafka(t, harness.WithProxy())
	w := newKafkaGate(t, k)
	b := newFixtureOn(t, harness.Postgres(t, options...), k)
	b.pg.Exec(sql)
	return b, w
}

// set sets a configuration key, given as a dotted path.
func (b *fixture) set(path string, value any) {
	at := b.config
	keys := strings.Split(path, ".")
	for _, key := range keys[:len(keys)-1] {
		next, ok := at[key].(map[string]any)
		if !ok {
			next = map[string]any{}
			at[key] = next
		}
		at = next
	}
	at[keys[len(keys)-1]] = value
}

// start starts the connector with further arguments to run, and waits for nothing. It is for refusals, standbys and
// runs that end by themselves; other tests use stream.
func (b *fixture) start(args ...string) *harness.Proc {
	b.t.Helper()
	return b.startInstance(nil, args...)
}

// stream starts the connector and waits until it is settled.
func (b *fixture) stream() *harness.Proc {
	b.t.Helper()
	p := b.start()
	b.waitSettled(p)
	return p
}

// streamUnsettled is stream for a test of the first moments. It waits only until the connector streams.
func (b *fixture) streamUnsettled(why string) *harness.Proc {
	b.t.Helper()
	b.t.Logf("the connector is not settled, because %s", why)
	p := b.start()
	b.waitBegun(p)
	return p
}

func waitStreaming(p *harness.Proc) { p.WaitLog(longTimeout, exactMessage(logmsg.Streaming)) }

// exactMessage matches a line whose message is exactly this.
func exactMessage(text string) harness.Match { return harness.Field("message", text) }

// topic returns the topic of a table in schema public.
func (b *fixture) topic(table string) string { return b.name + ".public." + table }

// positionRecord is the newest committed position record.
func (b *fixture) positionRecord() checkpoint.Checkpoint {
	b.t.Helper()
	var newest checkpoint.Checkpoint
	for _, r := range b.kafka.Committed(b.t, b.checkpointTopic()) {
		if string(r.Key) != checkpoint.KeyPosition {
			continue
		}
		c, _, _, err := checkpoint.DecodePosition(r.Value)
		if err != nil {
			b.t.Fatal(err)
		}
		newest = c
	}
	return newest
}

// expectDurable checks that confirmed is not past the latest committed checkpoint (DESIGN, invariant 1). It waits,
// because a real broker makes a commit visible shortly after it answers. Call it only while nothing commits;
// otherwise a later commit could hide an early confirm.
func (b *fixture) expectDurable(confirmed checkpoint.LSN) {
	b.t.Helper()
	harness.WaitFor(b.t, fmt.Sprintf("a committed checkpoint at or past %s, which is confirmed", confirmed), 15*time.Second,
		func() (bool, error) { return b.positionRecord().Position.LSN >= confirmed, nil })
}

// wantIDs waits for as many records as there are ids and expects exactly these, in any order across partitions.
func (b *fixture) wantIDs(table string, ids []int) []*kgo.Record {
	b.t.Helper()
	records := b.kafka.WaitCommitted(b.t, b.topic(table), len(ids))
	got := rowIDs(b.t, records)
	slices.Sort(got)
	if !slices.Equal(got, ids) {
		b.t.Errorf("ids in %s: %s, want %s", b.topic(table), summarizeIDs(got), summarizeIDs(ids))
	}
	return records
}

func summarizeIDs(ids []int) string {
	if len(ids) <= 40 {
		return fmt.Sprint(ids)
	}
	twice := 0
	for i := 1; i < len(ids); i++ {
		if ids[i] == ids[i-1] {
			twice++
		}
	}
	return fmt.Sprintf("%d from %d to %d, %d of them again", len(ids), ids[0], ids[len(ids)-1], twice)
}

// idRange returns the numbers from first to last.
func idRange(first, last int) []int {
	var ids []int
	for i := first; i <= last; i++ {
		ids = append(ids, i)
	}
	return ids
}

// recordValue is the part of a record's value that tests look at.
type recordValue struct {
	Op     string
	After  map[string]any
	Before map[string]any
	Source struct {
		CommitLSN string `json:"commit_lsn"`
		Seq       int
	}
}

func decodeValue(t *testing.T, r *kgo.Record) recordValue {
	t.Helper()
	var v recordValue
	if err := json.Unmarshal(r.Value, &v); err != nil {
		t.Fatalf("value %s: %v", r.Value, err)
	}
	return v
}

// rowIDs are the ids of the rows after the change.
func rowIDs(t *testing.T, records []*kgo.Record) []int {
	t.Helper()
	var ids []int
	for _, r := range records {
		id, ok := decodeValue(t, r).After["id"].(float64)
		if !ok {
			t.Fatalf("value %s has no after.id", r.Value)
		}
		ids = append(ids, int(id))
	}
	return ids
}

// sumMetric sums the series of a metric that contain a string, such as a label.
func sumMetric(metrics map[string]float64, name, holds string) float64 {
	sum := 0.0
	for _, series := range slices.Sorted(maps.Keys(metrics)) {
		if strings.HasPrefix(series, name) && strings.Contains(series, holds) {
			sum += metrics[series]
		}
	}
	return sum
}

// waitPhase waits until the connector is in this phase.
func (b *fixture) waitPhase(p *harness.Proc, want string) {
	b.t.Helper()
	harness.WaitFor(b.t, "phase "+want, harness.DefaultTimeout, func() (bool, error) {
		return p.Admin().Metrics()[`walrelay_state{phase="`+want+`"}`] == 1, nil
	})
}

// walsender is the process that streams from the slot, 0 for none.
func (b *fixture) walsender() string {
	b.t.Helper()
	return b.pg.Value(`SELECT coalesce(max(active_pid), 0) FROM pg_replication_slots WHERE slot_name = $1`, b.slot())
}

// openTransaction reports whether a partition of a topic has records above its last stable offset.
func (b *fixture) openTransaction(topic string) bool {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), harness.DefaultTimeout)
	defer cancel()
	admin := kadm.NewClient(b.kafka.Client(b.t))
	defer admin.Close()
	stable, err := admin.ListCommittedOffsets(ctx, topic)
	if err != nil {
		b.t.Fatal(err)
	}
	ends, err := admin.ListEndOffsets(ctx, topic)
	if err != nil {
		b.t.Fatal(err)
	}
	open := false
	ends.Each(func(end kadm.ListedOffset) {
		if at, _ := stable.Lookup(topic, end.Partition); at.Offset < end.Offset {
			open = true
		}
	})
	return open
}

// holdCommit inserts ids into t and holds the EndTxn of their Kafka transaction. Earlier transactions without records
// pass.
func (b *fixture) holdCommit(w *kafkaGate, first, last int) {
	b.t.Helper()
	w.on(faultKeyEndTxn, func(int) kafkaAction { return faultHold })
	b.pg.Exec(fmt.Sprintf(`INSERT INTO t SELECT generate_series(%d, %d)`, first, last))
	harness.WaitFor(b.t, "the EndTxn of the rows to be held", longTimeout, func() (bool, error) {
		if w.heldNow() == 0 {
			return false, nil
		}
		if len(b.kafka.Consume(b.t, b.topic("t"), kgo.ReadUncommitted())) > last-first {
			return true, nil
		}
		w.step()
		return false, nil
	})
}

// insertLoad inserts ids 1, 2, … into t, one transaction each, until it is ended.
type insertLoad struct {
	stop chan struct{}
	wg   sync.WaitGroup
	mu   sync.Mutex
	last int
	err  error
}

// load starts a writer with a pause between its transactions.
func (b *fixture) load(pause time.Duration) *insertLoad {
	l := &insertLoad{stop: make(chan struct{})}
	l.wg.Go(func() {
		tick := time.NewTicker(pause)
		defer tick.Stop()
		for {
			select {
			case <-l.stop:
				return
			case <-tick.C:
			}
			l.mu.Lock()
			next := l.last + 1
			l.mu.Unlock()
			_, err := b.pg.TryQuery(`INSERT INTO t VALUES ($1)`, next)
			l.mu.Lock()
			l.last, l.err = next, err
			l.mu.Unlock()
			if err != nil {
				return
			}
		}
	})
	b.t.Cleanup(func() { l.end() })
	return l
}

func (l *insertLoad) written() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last
}

// end stops the writer and returns the last id.
func (l *insertLoad) end() (int, error) {
	l.mu.Lock()
	select {
	case <-l.stop:
	default:
		close(l.stop)
	}
	l.mu.Unlock()
	l.wg.Wait()
	return l.last, l.err
}
