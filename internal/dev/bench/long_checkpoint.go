package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
)

const insertOrder = `INSERT INTO orders SELECT r.* FROM (SELECT count(*) n FROM orders) c, order_rows(n, n, 1, 0, 0) r`

// useDefaults lets walrelay manage its publications and take snapshots.
func (j *job) useDefaults() {
	for _, key := range []string{"source.publication", "source.publication-mode", "snapshot.mode"} {
		delete(j.settings, key)
	}
}

// firstRecord inserts a row, and measures the time from walrelay's start until that row is visible in its topic.
func (b *bench) firstRecord(ctx context.Context, r relay, variant string, j *job) error {
	before := 0
	if err := b.kafka.withClient(func(client *kgo.Client) (err error) {
		before, err = offsets(ctx, client, j.topic())
		return errors.Join(err, b.db.exec(ctx, insertOrder))
	}); err != nil {
		return err
	}
	began := time.Now()
	return r.run(ctx, j, func(ctx context.Context, pid int) error {
		if err := b.kafka.waitForOffsets(ctx, before+1, j.topic()); err != nil {
			return err
		}
		v := values{seconds: time.Since(began).Seconds(), peakMiB: float64(peakOf(pid)) / (1 << 20)}
		maps.DeleteFunc(v, func(_ metric, x float64) bool { return x == 0 })
		b.record(variant, r.name, v)
		return nil
	})
}

// restarts measures firstRecord repeatedly.
func (b *bench) restarts(ctx context.Context, variant string, j *job) error {
	for range b.runs {
		for _, r := range b.relays() {
			if err := b.firstRecord(ctx, r, variant, j); err != nil {
				return err
			}
		}
	}
	return nil
}

// longCheckpoint measures a start whose checkpoint topic was never compacted.
func (b *bench) longCheckpoint(ctx context.Context) error {
	return b.withJob(ctx, "orders", func(j *job) error {
		j.useDefaults()
		if err := errors.Join(b.db.reset(ctx), b.kafka.createTopics(ctx, defaultPartitions, j.topic())); err != nil {
			return err
		}
		if err := b.firstRecord(ctx, b.relay(), "first start", j); err != nil {
			return err
		}
		records := 10 * b.rows
		b.logf("writing %d checkpoints", records)
		if err := b.repeatCheckpoint(ctx, "_walrelay."+j.name, records); err != nil {
			return fmt.Errorf("fill the checkpoint topic: %w", err)
		}
		return b.restarts(ctx, fmt.Sprintf("restart after %d checkpoints", records), j)
	})
}

// repeatCheckpoint appends n checkpoints, as a connector that stays at its position would write them.
func (b *bench) repeatCheckpoint(ctx context.Context, topic string, n int) error {
	return b.kafka.withClient(func(client *kgo.Client) error {
		cp, _, err := kafka.NewStore(client, kafka.StoreOptions{Topic: topic}).Peek(ctx)
		if err != nil {
			return err
		}
		log, results := checkpoint.NewLog(cp), kgo.AbortingFirstErrPromise(client)
		next, err := offsets(ctx, client, topic)
		if err != nil {
			return err
		}
		for range n {
			cp.Requests = int64(next)
			records, err := log.Records(&cp)
			if err != nil {
				return err
			}
			state := int64(checkpoint.StateInSameTxn)
			for _, r := range records {
				if string(r.Key) == checkpoint.KeyState {
					state = int64(next)
				}
				client.Produce(ctx, &kgo.Record{Topic: topic, Key: r.Key, Value: bytes.Clone(r.Value)}, results.Promise())
				next++
			}
			log.Committed(state)
		}
		return errors.Join(client.Flush(ctx), results.Err())
	})
}
