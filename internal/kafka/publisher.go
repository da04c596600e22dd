package kafka

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/router"
)

// Publisher writes batches at least once, without a Kafka transaction. It is for records that have no position to
// commit with. The producer is idempotent, so retries within one Publish neither duplicate nor reorder records. It
// is not safe for concurrent use.
type Publisher struct {
	o       ProducerOptions
	client  *kgo.Client
	catalog *Topics
	metrics *Metrics
	records []kgo.Record // reused from batch to batch
	headers []kgo.RecordHeader
}

// NewPublisher returns a Publisher, which connects on first use. It ignores the options for transactions.
func NewPublisher(o ProducerOptions, catalog *Topics, m *Metrics) (*Publisher, error) {
	client, err := catalog.newProducerClient(o.Client, o.Compression, o.MaxRecords)
	if err != nil {
		return nil, err
	}
	return &Publisher{o: o, client: client, catalog: catalog, metrics: m}, nil
}

// Close closes the client. Buffered records are discarded; records in flight may still arrive.
func (p *Publisher) Close() { p.client.Close() }

// Publish writes the records of b. It waits until each is rejected or acknowledged by all in-sync replicas, or
// until ctx ends. acked has one entry per record, in routing order. Unacknowledged records may have been written
// too. After an error the Publisher is unusable.
func (p *Publisher) Publish(ctx context.Context, b *router.Batch) (acked []bool, err error) {
	if p.o.OnDelivery != nil {
		defer func(began time.Time) { p.o.OnDelivery(b, began, err) }(time.Now())
	}
	stopWatch := p.catalog.brokers.start(ctx)
	defer stopWatch()
	if err := p.refresh(ctx, b); err != nil {
		return nil, err
	}
	testhook.KillAt(testhook.BatchFilled)
	records := b.Prefix()
	p.records, p.headers = grow(p.records, len(records)), grow(p.headers, b.Headers())
	for i := range p.headers {
		p.headers[i].Key, p.headers[i].Value = b.Header(i)
	}
	var (
		mu    sync.Mutex // the client calls back from its own goroutines
		fault error
	)
	now := time.Now()
	results := make([]bool, len(records))
	for i := range records {
		r := &records[i]
		key := b.Key(r)
		from, to := r.Headers()
		partition, _ := r.Partitions(key) // polled rows always go to a single partition
		p.records[i] = kgo.Record{
			Topic: r.Topic().Name, Partition: partition, Key: key, Value: b.Value(r),
			Headers:   p.headers[from:to:to],
			Timestamp: now,
		}
		p.client.Produce(ctx, &p.records[i], func(r *kgo.Record, err error) {
			mu.Lock()
			defer mu.Unlock()
			results[i] = err == nil
			if err != nil && fault == nil {
				fault = fmt.Errorf("produce to topic %s: %w", r.Topic, err)
			}
		})
		if i == 0 {
			testhook.KillAt(testhook.FirstProduced)
		}
	}
	err = p.client.Flush(ctx)
	mu.Lock()
	defer mu.Unlock()
	// Copy, because the client may still call back after a failed flush.
	acked = append([]bool(nil), results...)
	p.count(b, acked)
	if err == nil {
		err = fault
	} else {
		err = fmt.Errorf("wait for Kafka's acknowledgements: %w", err)
	}
	return acked, err
}

// refresh refreshes the batch's topics. It decides where their keys go.
func (p *Publisher) refresh(ctx context.Context, b *router.Batch) error {
	var names []string
	seen := map[*router.Topic]bool{}
	for i := range b.Prefix() {
		if t := b.Prefix()[i].Topic(); !seen[t] {
			seen[t] = true
			names = append(names, t.Name)
		}
	}
	grown, err := p.catalog.Refresh(ctx, names, publisherRefreshAge)
	if err != nil {
		return fmt.Errorf("refresh partition counts: %w", err)
	}
	for _, g := range grown {
		if err := awaitPartition(ctx, p.client, g.Topic, g.New-1); err != nil {
			return err
		}
	}
	for t := range seen {
		if err := p.catalog.placeKeys(ctx, t, true); err != nil {
			return err
		}
	}
	return nil
}

// publisherRefreshAge is the maximum age of the partition counts used for a batch. The client refreshes its own
// metadata separately.
const publisherRefreshAge = 30 * time.Second

// count adds the acknowledged records to the metrics.
func (p *Publisher) count(b *router.Batch, acked []bool) {
	delivered := map[string]int{}
	complete := true
	for i, ok := range acked {
		switch r := &b.Prefix()[i]; {
		case !ok:
			complete = false
		case !r.Dead():
			delivered[r.Topic().Name]++
		}
	}
	for topic, n := range delivered {
		p.metrics.addRecords(topic, outcomeDelivered, n)
	}
	if !complete {
		return // dead letters are not tracked individually; they are sent again
	}
	b.Counts(p.metrics.addRecords)
}
