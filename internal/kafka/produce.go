package kafka

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/router"
)

// refreshTopics refreshes the partition counts of the batch's topics and records them for the checkpoint.
func (p *Producer) refreshTopics(ctx context.Context, b *router.Batch, cp *checkpoint.Checkpoint) error {
	clear(p.topics)
	p.names = p.names[:0]
	var last *router.Topic
	for i := range b.Prefix() {
		t := b.Prefix()[i].Topic()
		if t == last {
			continue
		}
		last = t
		if _, seen := p.topics[t]; !seen {
			p.topics[t] = 0
			p.names = append(p.names, t.Name)
		}
	}
	grown, err := p.watch.refresh(ctx, p.names)
	if err != nil {
		return fmt.Errorf("refresh partition counts: %w", err)
	}
	for _, g := range grown {
		if err := awaitPartition(ctx, p.client, g.Topic, g.New-1); err != nil {
			return err
		}
	}
	p.catalog.SetKeyPartitions(cp.NewKeyPartitions)
	for topic, n := range cp.NewKeyPartitions {
		p.log.SetKeyPartitions(topic, n)
	}
	for t := range p.topics {
		if err := p.catalog.placeKeys(ctx, t, cp.Replay == nil); err != nil { // no connector reads a replay's checkpoint
			return err
		}
		p.log.SetPartitions(t.Name, t.Partitions)
		p.log.SetKeyPartitions(t.Name, t.KeyPartitions)
	}
	return nil
}

// awaitPartition waits until a producer's client has metadata for a new partition.
func awaitPartition(ctx context.Context, client *kgo.Client, topic string, partition int32) error {
	for known := false; ; {
		// The client has not used this topic yet. It loads all partitions with the first record.
		if leader, _, _ := client.PartitionLeader(topic, 0); leader == -1 && !known {
			return nil
		}
		known = true
		if leader, _, _ := client.PartitionLeader(topic, partition); leader != -1 {
			return nil
		}
		client.ForceMetadataRefresh()
		if err := connect.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
}

// awaitListed waits until the client lists every partition of the transaction.
//
// The client sends a topic's first records just before it lists their partitions. A commit in between would not reset
// their sequence numbers, and the broker would reject the next transaction.
func (p *Producer) awaitListed(ctx context.Context) error {
	began := time.Now()
	for tp := range p.unproved {
		for {
			// A listed partition keeps its leader through load errors. An unlisted one may have its topic's old error.
			if leader, _, _ := p.client.PartitionLeader(tp.topic, tp.partition); leader != -1 {
				break
			}
			if time.Since(began) > requestTimeout {
				return fmt.Errorf("commit Kafka transaction: the client does not list %s", tp)
			}
			if err := pause(ctx, began); err != nil {
				return err
			}
		}
	}
	return nil
}

const (
	// ManyPartitions is where a transaction's costs per partition begin to rival those of a default batch's records.
	ManyPartitions = 200
	// MaxBatchFactor is how many times the configured limits a batch may have. Memory limits it: with default
	// settings, the process then needs about 256 MiB.
	MaxBatchFactor = 4
	// portionBytes of a batch over many partitions are sent together.
	portionBytes = 1 << 20
)

// produce passes the prefix's records to the client and returns their number.
func (p *Producer) produce(ctx context.Context, b *router.Batch, now time.Time) int {
	p.layout.plan(b)
	p.records = grow(p.records, p.layout.records)
	p.headers = grow(p.headers, b.Headers())
	for i := range p.headers {
		p.headers[i].Key, p.headers[i].Value = b.Header(i)
	}
	promise := p.results.promise // the method value allocates
	byPartition := p.layout.partitions >= ManyPartitions
	for i, in := range p.layout.targets {
		r := &b.Prefix()[i]
		from, to := r.Headers()
		for partition := in.first; partition < in.end; partition++ {
			out := &p.records[p.layout.take(in.topic, partition)]
			*out = kgo.Record{
				Topic:     r.Topic().Name,
				Partition: partition,
				Key:       b.Key(r),
				Value:     b.Value(r),
				Headers:   p.headers[from:to:to],
				Timestamp: now,
			}
			if byPartition {
				continue
			}
			p.client.Produce(ctx, out, promise)
			if i == 0 && partition == in.first {
				testhook.KillAt(testhook.FirstProduced)
			}
		}
	}
	if byPartition {
		p.produceByPartition(ctx, promise)
	}
	return len(p.records)
}

// produceByPartition sends p.records in portions, so that the broker stores one while the next is compressed. In the
// batch's own order, each request would carry a few records for every partition, or a single request would carry all.
func (p *Producer) produceByPartition(ctx context.Context, promise func(*kgo.Record, error)) {
	noWait, cancel := context.WithCancel(ctx)
	cancel()
	bytes := 0
	for i := range p.records {
		bytes += len(p.records[i].Key) + len(p.records[i].Value)
		p.client.Produce(ctx, &p.records[i], promise)
		if i == 0 {
			testhook.KillAt(testhook.FirstProduced)
		}
		if bytes >= portionBytes {
			_ = p.client.Flush(noWait) // only ends the lingering; its one error is that of the context
			bytes = 0
		}
	}
}

func grow[T any](s []T, n int) []T {
	if cap(s) < n {
		return make([]T, n, n+n/4)
	}
	return s[:n]
}

func (p *Producer) checkpointPromise(key []byte) func(*kgo.Record, error) {
	if string(key) != checkpoint.KeyState {
		return p.results.promise
	}
	return func(r *kgo.Record, err error) {
		p.results.stateOffset = r.Offset
		if errors.Is(err, kerr.MessageTooLarge) {
			err = p.refuseLargeState(len(r.Value), err)
		}
		p.results.promise(r, err)
	}
}

// refuseLargeState explains how to raise the size limit for the state record.
func (p *Producer) refuseLargeState(size int, err error) error {
	limit := int32(0)
	if t := p.catalog.Lookup(p.o.CheckpointTopic); t != nil {
		limit = t.MaxMessageBytes
	}
	return &checkpoint.Refusal{
		What: fmt.Sprintf("the state record (all tables and topics) has %d bytes, "+
			"but checkpoint topic %s allows %d (max.message.bytes)", size, p.o.CheckpointTopic, limit),
		Risk: "nothing can be delivered, because every delivery includes the checkpoint",
		Remedy: fmt.Sprintf("run: kafka-configs.sh --bootstrap-server HOST:PORT --alter --entity-type topics "+
			"--entity-name %s --add-config max.message.bytes=%d", p.o.CheckpointTopic, max(16<<20, 2*size)),
		Err: err,
	}
}

// count updates the metrics. They cover committed work only.
func (p *Producer) count(b *router.Batch) {
	var last *router.Topic
	n := 0
	flush := func(next *router.Topic) {
		if last != next && n > 0 {
			p.topics[last] += n
			n = 0
		}
		last = next
	}
	for i := range b.Prefix() {
		r := &b.Prefix()[i]
		if r.Dead() {
			continue // counted as a dead letter of its topic, below
		}
		flush(r.Topic())
		n += r.Copies()
	}
	flush(nil)
	for t, n := range p.topics {
		if n > 0 {
			p.metrics.addRecords(t.Name, outcomeDelivered, n)
		}
	}
	b.Counts(p.metrics.addRecords)
	p.metrics.Transactions.Add(float64(b.Transactions()))
	if !b.Oldest().IsZero() {
		p.metrics.Delivery.Observe(time.Since(b.Oldest()).Seconds())
	}
}

// explicitPartitioner uses the partition set in the record. That partition is computed from the counts in the
// checkpoint, not from the client's metadata, which can change during a transaction.
type explicitPartitioner struct{}

// ForTopic returns the same partitioner for every topic.
func (explicitPartitioner) ForTopic(string) kgo.TopicPartitioner { return explicitPartitioner{} }

// RequiresConsistency keeps a record on its partition while the partition has no leader.
func (explicitPartitioner) RequiresConsistency(*kgo.Record) bool { return true }

// Partition returns the record's partition. If the client does not know it, the record and its transaction fail.
func (explicitPartitioner) Partition(r *kgo.Record, n int) int {
	if int(r.Partition) >= n {
		return -1
	}
	return int(r.Partition)
}

// retryBackoff is the client's delay after failed requests. Its default begins at 250 ms, and also applies to a
// produce request that is answered with CONCURRENT_TRANSACTIONS.
func retryBackoff(failures int) time.Duration {
	if failures <= 1 {
		return 10 * time.Millisecond
	}
	d := min(250*time.Millisecond<<min(failures-2, 6), 5*time.Second)
	return d - rand.N(d/5) // so that many connectors do not retry together
}
