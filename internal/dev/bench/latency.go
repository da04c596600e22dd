package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/walrelay/walrelay/internal/base/connect"
)

func (b *bench) latency(ctx context.Context) error {
	if err := b.db.reset(ctx); err != nil {
		return err
	}
	var subjects []peer
	for _, r := range b.relays() {
		subjects = append(subjects, r)
	}
	bare := &bareProducer{kafka: b.kafka}
	eager := relay{"walrelay, max-delay 2ms", b.binary, settings{"batch.max-delay": "2ms"}}
	subjects = append(append(subjects, eager, bare), b.peers...)
	for range b.runs {
		for i, subject := range subjects {
			v, sample, err := b.latencyOf(ctx, subject, b.window)
			if err != nil {
				return fmt.Errorf("%s: %w", subject, err)
			}
			if i == 0 {
				bare.like = sample
			}
			b.record("one-row transactions", subject.String(), v)
		}
	}
	return nil
}

// withTicks calls f with a job that has its slot and topic, and a probe for it.
func (b *bench) withTicks(ctx context.Context, f func(*job, *probe) error) error {
	return b.withJob(ctx, ticksTable, func(j *job) error {
		if err := errors.Join(b.db.exec(ctx, `TRUNCATE ticks`, createSlot(j.name)),
			b.kafka.createTopics(ctx, defaultPartitions, j.topic())); err != nil {
			return err
		}
		return f(j, &probe{insert: insertTick, topic: j.topic()})
	})
}

// latencyOf measures one subject for d, and also returns one of its records.
func (b *bench) latencyOf(ctx context.Context, subject peer, d time.Duration) (v values, r *kgo.Record, err error) {
	err = b.withTicks(ctx, func(j *job, p *probe) error {
		if bare, ok := subject.(*bareProducer); ok {
			bare.rows = make(chan int, 1<<16)
			p.onCommit = bare.rows
		}
		defer func() { r = p.sample }()
		return subject.run(ctx, j, func(ctx context.Context, _ int) error {
			return b.withProbe(ctx, p, func(ctx context.Context) (err error) {
				addCores := watchCores()
				if v, err = p.measure(ctx, d); err == nil {
					addCores(v)
				}
				return err
			})
		})
	})
	return v, r, err
}

// warmUpBroker loads the broker with large and small transactions, until the JVM has compiled their code.
func (b *bench) warmUpBroker(ctx context.Context) error {
	if b.embedded || b.warmUp <= 0 {
		return nil
	}
	b.logf("warming up Kafka for %s", b.warmUp)
	l := b.newBacklog(b.rows/4, false)
	if err := b.write(ctx, l); err != nil {
		return err
	}
	for began := time.Now(); time.Since(began) < b.warmUp; {
		if _, err := b.catchUp(ctx, l, b.relay()); err != nil {
			return err
		}
		if _, _, err := b.latencyOf(ctx, b.relay(), b.warmUp/4); err != nil {
			return err
		}
	}
	return nil
}

// barePause separates two transactions of one transactional id. With less, the broker often delays the second.
const barePause = 3 * time.Millisecond

// bareProducer is the floor for latency. It gets its rows straight from the writer, and commits them with a checkpoint.
type bareProducer struct {
	kafka *broker
	like  *kgo.Record // supplies the value and headers
	rows  chan int
}

func (p *bareProducer) String() string { return "bare producer" }

func (p *bareProducer) run(ctx context.Context, j *job, observe observer) error {
	if err := p.kafka.createTopics(ctx, 1, j.name); err != nil {
		return err
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(p.kafka.addr), kgo.TransactionalID(j.name),
		kgo.ProducerLinger(time.Second), kgo.MetadataMinAge(50*time.Millisecond),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ConcurrentTransactionsBackoff(2*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond }))
	if err != nil {
		return err
	}
	defer client.Close()
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		defer close(p.rows)
		return observe(ctx, 0)
	})
	group.Go(func() error {
		var ended time.Time
		for id := range p.rows {
			err := connect.Sleep(ctx, barePause-time.Since(ended))
			if err = errors.Join(err, p.commit(ctx, client, j, id)); err != nil {
				return err
			}
			ended = time.Now()
		}
		return nil
	})
	return group.Wait()
}

// commit writes the row id and all that are waiting.
func (p *bareProducer) commit(ctx context.Context, client *kgo.Client, j *job, id int) error {
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	results := kgo.AbortingFirstErrPromise(client)
	produce := func(topic string, id int) {
		client.Produce(ctx, &kgo.Record{
			Topic: topic, Key: fmt.Appendf(nil, `{"id":%d}`, id), Value: p.like.Value, Headers: p.like.Headers,
		}, results.Promise())
	}
	produce(j.topic(), id)
	for range len(p.rows) {
		produce(j.topic(), <-p.rows)
	}
	produce(j.name, 0) // the checkpoint
	return errors.Join(client.Flush(ctx), results.Err(), client.EndTransaction(ctx, kgo.TryCommit))
}
