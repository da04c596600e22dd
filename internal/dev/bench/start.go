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

// topics returns the topics of the tables of withTables.
func (j *job) topics(tables int) []string {
	topics := []string{j.topic()}
	for i := 1; i < tables; i++ {
		topics = append(topics, fmt.Sprint(j.topic(), i))
	}
	return topics
}

// withTables calls f with a job for new tables. Each has an existing topic with one partition, and all but the first
// have one row.
func (b *bench) withTables(ctx context.Context, tables int, f func(*job) error) error {
	return b.withJob(ctx, "orders", func(j *job) error {
		j.useDefaults()
		j.settings["source.tables"] = []string{"public.orders*"}
		b.logf("creating %d tables and topics", tables)
		if err := errors.Join(b.kafka.createTopics(ctx, 1, j.topics(tables)...),
			b.db.reset(ctx, `DROP PUBLICATION bench`, fmt.Sprintf(`CALL create_tables(%d)`, tables-1),
				fmt.Sprintf(`CALL fill_tables(%d, %d, %[1]d)`, tables-1, b.seed), `ANALYZE`),
		); err != nil {
			return err
		}
		return f(j)
	})
}

// manyTables measures the first snapshot of a growing number of tables, and the starts with the largest.
func (b *bench) manyTables(ctx context.Context) error {
	most := b.rows / 100
	for _, tables := range []int{max(most/10, 2), most * 3 / 10, most} {
		if err := b.withTables(ctx, tables, func(j *job) error {
			if err := b.firstSnapshot(ctx, j, tables); err != nil || tables < most {
				return err
			}
			return b.restarts(ctx, fmt.Sprintf("restart with %d tables", tables), j)
		}); err != nil {
			return err
		}
	}
	return nil
}

// manyTopics measures only the restart with many topics, all of which the checkpoint lists. Their rows are streamed,
// which takes less time than a snapshot.
func (b *bench) manyTopics(ctx context.Context) error {
	tables := b.rows / 100
	return b.withTables(ctx, tables, func(j *job) error {
		j.settings["snapshot.mode"] = "never"
		catchUp := func() error {
			_, err := b.command(ctx, j, b.binary, "run", "--until-caught-up")
			return err
		}
		if err := catchUp(); err != nil {
			return err
		}
		for i := 1; i < tables; i++ {
			if err := b.db.exec(ctx, fmt.Sprintf(`UPDATE orders%d SET note = note`, i)); err != nil {
				return err
			}
		}
		if err := errors.Join(catchUp(), b.kafka.checkCount(ctx, tables-1, j.topics(tables)...)); err != nil {
			return err
		}
		return b.restarts(ctx, fmt.Sprintf("restart with %d topics", tables), j)
	})
}

func (b *bench) firstSnapshot(ctx context.Context, j *job, tables int) error {
	if err := b.firstRecord(ctx, b.relay(), fmt.Sprintf("first start with %d tables", tables), j); err != nil {
		return err
	}
	before, err := b.db.backendCPU(ctx)
	if err != nil {
		return err
	}
	broker := cpuOf(b.kafka.pid)
	u, err := b.command(ctx, j, b.binary, "run", "--until-caught-up")
	if err != nil {
		return err
	}
	after, err := b.db.backendCPU(ctx)
	if err != nil {
		return err
	}
	b.record(fmt.Sprintf("the rest of the snapshot of %d tables", tables), "walrelay", values{
		seconds: u.wall.Seconds(), peakMiB: float64(u.peakBytes) / (1 << 20), cpuSeconds: u.cpu.Seconds(),
		serverCPU: (after - before).Seconds(), brokerCPU: (cpuOf(b.kafka.pid) - broker).Seconds(),
	})
	return b.kafka.checkCount(ctx, tables, j.topics(tables)...)
}
