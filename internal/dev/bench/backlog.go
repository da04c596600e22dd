package main

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

// backlog describes rows of one table that are written before a new connector adopts a slot.
type backlog struct {
	rows, perTxn int
	after        string        // if set, the table is an outbox with this setting
	stall        time.Duration // how long Kafka is suspended
}

func newBacklog(rows int) *backlog { return &backlog{rows: rows, perTxn: 1000} }

// write resets the database and writes the backlog.
func (b *bench) write(ctx context.Context, l *backlog) error {
	b.logf("writing %d rows", l.rows)
	fill := fmt.Sprintf(`CALL fill_orders(%d, %d, %d, 0)`, l.rows, l.perTxn, b.seed)
	if l.after != "" {
		fill = fmt.Sprintf(`CALL fill_outbox(%d, %d, %d)`, l.rows, l.perTxn, b.seed)
	}
	if l.rows >= 100_000 {
		defer syscall.Sync() // or the kernel would write the files during a measurement
	}
	return b.db.reset(ctx, `ANALYZE pg_class, pg_attribute`, createSlot(backlogSlot), fill)
}

// withBacklog calls f with a job that has its slot and topic. Then it checks that the topic has every row once.
func (b *bench) withBacklog(ctx context.Context, l *backlog, f func(*job) error) error {
	return b.withJob(ctx, "orders", func(j *job) error {
		if l.after != "" {
			j.settings["source.tables"] = []string{"public.outbox"}
			j.settings["outbox"] = []settings{{"table": "public.outbox", "topic": j.topic(), "after": l.after}}
		}
		if err := errors.Join(b.db.exec(ctx, copySlot(backlogSlot, j.name)),
			b.kafka.createTopics(ctx, defaultPartitions, j.topic())); err != nil {
			return err
		}
		if err := f(j); err != nil {
			return err
		}
		return b.kafka.checkCount(ctx, l.rows, j.topic())
	})
}

// catchUp times walrelay from its start until its exit.
func (b *bench) catchUp(ctx context.Context, l *backlog) (u usage, err error) {
	err = b.withBacklog(ctx, l, func(j *job) error {
		before := cpuOf(b.kafka.pid)
		defer func() { u.brokerCPU = cpuOf(b.kafka.pid) - before }()
		group, ctx := errgroup.WithContext(ctx)
		if l.stall > 0 {
			group.Go(func() error { return b.kafka.stall(ctx, j.topic(), l.stall) })
		}
		group.Go(func() (err error) {
			u, err = b.command(ctx, j, b.binary, "run", "--until-caught-up")
			return err
		})
		return group.Wait()
	})
	if err == nil && u.wall < l.stall {
		err = errors.New("walrelay finished before Kafka was stalled; increase -rows")
	}
	return u, err
}

// deliverOnce writes a backlog and measures walrelay alone.
func (b *bench) deliverOnce(ctx context.Context, variant string, l *backlog) error {
	if err := b.write(ctx, l); err != nil {
		return err
	}
	u, err := b.catchUp(ctx, l)
	if err == nil {
		b.record(variant, "walrelay", u.per(l.rows))
	}
	return err
}

func (b *bench) memory(ctx context.Context) error {
	stalled, large := newBacklog(b.rows), newBacklog(10*b.rows)
	stalled.stall, large.perTxn = b.window, large.rows
	if err := b.deliverOnce(ctx, fmt.Sprint("Kafka stalls for ", b.window), stalled); err != nil {
		return err
	}
	return b.deliverOnce(ctx, fmt.Sprintf("one transaction of %d rows", large.rows), large)
}

func (b *bench) marks(ctx context.Context) error {
	for range b.minorRuns() {
		for _, mode := range []struct{ after, wrong string }{
			{"keep", "published_at IS NOT NULL"}, {"mark", "published_at IS NULL"}, {"delete", "true"},
		} {
			l := newBacklog(b.rows / 20)
			l.after = mode.after
			if err := b.deliverOnce(ctx, "after: "+mode.after, l); err != nil {
				return err
			}
			if err := b.db.exec(ctx, `DO $$ BEGIN ASSERT NOT EXISTS (SELECT FROM outbox WHERE `+mode.wrong+
				`), 'walrelay did not `+mode.after+` every row'; END $$`); err != nil {
				return err
			}
		}
	}
	return nil
}
