package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// The bounds of outbox replay.
const (
	minReplaySpeed = 0.5 // relative to the first read
	maxReplayMiB   = 256
)

// outboxReplay measures outbox replay beside the first read of the same outbox.
func (b *bench) outboxReplay(ctx context.Context) error {
	sizes := b.sizes
	if sizes == nil {
		sizes = []int{b.rows / 5, 2 * b.rows}
	}
	for _, rows := range sizes {
		b.logf("writing %d rows", rows)
		if err := b.db.reset(ctx, keptOutboxSQL+keptEvents(1, rows), "VACUUM ANALYZE kept"); err != nil {
			return err
		}
		if err := b.withJob(ctx, "kept", func(j *job) error { return b.measureOutboxReplay(ctx, j, rows) }); err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) measureOutboxReplay(ctx context.Context, j *job, rows int) (err error) {
	maps.Copy(j.settings, settings{
		"snapshot.mode": "initial", "source.publication": j.name, "source.publication-mode": "managed",
		"audit.enabled": false, "outbox": []settings{{"table": "public.kept", "after": "keep", "topic": j.topic()}},
	})
	config, err := j.writeConfig()
	if err != nil {
		return err
	}
	name := fmt.Sprintf("an outbox of %d rows", rows)
	first, err := b.runSampled(ctx, exec.Command(b.binary, "run", "--until-caught-up", "-c", config))
	if err != nil {
		return err
	}
	first[rowsPerSecond] = float64(rows) / first[seconds]
	b.record(name, "first read", first)
	connector, err := startDaemon(exec.Command(b.binary, "run", "-c", config))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, connector.stop()) }()
	if err := b.db.awaitStream(ctx, j.name); err != nil {
		return err
	}

	// replay requires that the command adds want records to the topics with a prefix.
	replay := func(subject, prefix string, want int, flags ...string) error {
		before, err := b.kafka.ends(ctx, prefix)
		if err != nil {
			return err
		}
		args := append([]string{"outbox", "replay", "-c", config, "--table", "kept", "--all"}, flags...)
		v, err := b.runSampled(ctx, exec.Command(b.binary, args...))
		if err != nil {
			return fmt.Errorf("%s: %w", subject, err)
		}
		v[rowsPerSecond], v[timesFirstRead], v[rowsSent] = float64(rows)/v[seconds], first[seconds]/v[seconds], float64(want)
		b.record(name, subject, v)
		if v[timesFirstRead] < minReplaySpeed || v[peakMiB] > maxReplayMiB {
			b.fail(name+", "+subject, fmt.Errorf("want %v × the speed of the first read within %d MiB",
				minReplaySpeed, maxReplayMiB))
		}
		return b.kafka.checkAdded(ctx, prefix, before, want)
	}
	if err := replay("to new topics", "again.", rows, "--topic-prefix", "again"); err != nil {
		return err
	}
	if err := replay("in place, nothing is absent", j.topic(), 0, "--in-place", "--yes"); err != nil {
		return err
	}
	if err := b.kafka.expireAll(ctx, j.topic()); err != nil {
		return err
	}
	return replay("in place, all has expired", j.topic(), rows, "--in-place", "--yes")
}

// expireAll removes the records of a topic, as retention does.
func (k *broker) expireAll(ctx context.Context, topic string) error {
	ends, err := k.ends(ctx, topic)
	if err != nil {
		return err
	}
	return k.withClient(func(client *kgo.Client) error {
		deleted, err := kadm.NewClient(client).DeleteRecords(ctx, ends.Offsets())
		return errors.Join(err, deleted.Error())
	})
}
