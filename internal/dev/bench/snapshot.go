package main

import (
	"context"
	"fmt"
	"maps"
	"time"
)

// snapshot reads a table while the stream is idle, and while it is busy.
func (b *bench) snapshot(ctx context.Context) error {
	l := b.newBacklog(2*b.rows, false)
	if err := b.fillTable(ctx, l); err != nil {
		return err
	}
	for range b.runs {
		floor, err := b.copyToDevNull(ctx)
		if err != nil {
			return err
		}
		b.record("snapshot alone", "COPY", floor.per(l.rows))
		for _, r := range b.relays() {
			if err := b.withSnapshot(ctx, r, l.rows, func(_ *job, u usage, v values) error {
				maps.Copy(v, u.against(floor, l.rows))
				b.record("snapshot alone", r.name, v)
				return nil
			}); err != nil {
				return err
			}
			if err := b.snapshotBesideStream(ctx, r, l.rows/3); err != nil {
				return err
			}
		}
	}
	return nil
}

func (b *bench) fillTable(ctx context.Context, l *backlog) error {
	if err := b.write(ctx, l); err != nil {
		return err
	}
	return b.db.exec(ctx, `VACUUM ANALYZE orders`, `CHECKPOINT`)
}

// copyToDevNull is the floor for reading a table: the server formats the rows, but sends them nowhere.
func (b *bench) copyToDevNull(ctx context.Context) (usage, error) {
	pid := int(b.db.conn.PgConn().PID())
	cpu, began := cpuOf(pid), time.Now()
	err := b.db.exec(ctx, `COPY orders TO '/dev/null'`)
	return usage{wall: time.Since(began), cpu: cpuOf(pid) - cpu}, err
}

// withSnapshot lets a new connector read the table, and then calls f with its usage and that of the machine.
func (b *bench) withSnapshot(ctx context.Context, r relay, rows int, f func(*job, usage, values) error) error {
	return b.withJob(ctx, "orders", func(j *job) error {
		j.settings["snapshot.mode"] = "initial"
		maps.Copy(j.settings, r.settings)
		addCores := watchCores()
		u, err := b.command(ctx, j, r.binary, "run", "--until-caught-up")
		if err != nil {
			return err
		}
		machine := addCores(values{})
		if err := b.kafka.checkCount(ctx, rows, j.topic()); err != nil {
			return err
		}
		return f(j, u, machine)
	})
}

// snapshotBesideStream measures the stream's latency, first alone and then during a requested snapshot, until that
// has delivered the given number of rows.
func (b *bench) snapshotBesideStream(ctx context.Context, r relay, rows int) error {
	return b.withTicks(ctx, func(j *job, p *probe) error {
		j.settings["source.tables"] = []string{"public.ticks", "public.orders"}
		topic := j.name + ".public.orders"
		measure := func(ctx context.Context, pid int) error {
			addCores := watchCores()
			v, err := p.measure(ctx, b.window)
			if err != nil {
				return err
			}
			b.record("stream alone", r.name, addCores(v))
			if _, err := b.command(ctx, j, r.binary, "snapshot", "--table", "public.orders"); err != nil {
				return err
			}
			if err := b.kafka.waitForOffsets(ctx, 1, topic); err != nil {
				return err
			}
			began := time.Now()
			addCores = watchCores()
			if v, err = p.during(ctx, func() error { return b.kafka.waitForOffsets(ctx, rows, topic) }); err != nil {
				return err
			}
			maps.Copy(v, usage{wall: time.Since(began), peakBytes: peakOf(pid)}.per(rows))
			b.record("both", r.name, addCores(v))
			return nil
		}
		return r.run(ctx, j, func(ctx context.Context, pid int) error {
			return b.withProbe(ctx, p, func(ctx context.Context) error { return measure(ctx, pid) })
		})
	})
}

// reread reads a table, and then again with a sweep, because the stream has missed the delete of one row in 100.
func (b *bench) reread(ctx context.Context) error {
	l := b.newBacklog(10*b.rows, false)
	if err := b.fillTable(ctx, l); err != nil {
		return err
	}
	return b.withSnapshot(ctx, b.relay(), l.rows, func(j *job, first usage, _ values) error {
		b.record("read", "walrelay", first.per(l.rows))
		err := b.db.exec(ctx, `ALTER PUBLICATION bench SET (publish = 'insert')`, `DELETE FROM orders WHERE id % 100 = 0`,
			`ALTER PUBLICATION bench SET (publish = 'insert, update, delete, truncate')`)
		if err != nil {
			return err
		}
		u, err := b.command(ctx, j, b.binary, "run", "--until-caught-up")
		if err != nil {
			return err
		}
		b.record("read and sweep", "walrelay", u.per(l.rows))
		return b.kafka.checkCount(ctx, 2*l.rows+l.rows/100, j.topic()) // each delete has a tombstone
	})
}

// verify compares a table with its topic while the connector runs.
func (b *bench) verify(ctx context.Context) error {
	l := b.newBacklog(2*b.rows, false)
	if err := b.fillTable(ctx, l); err != nil {
		return err
	}
	return b.withSnapshot(ctx, b.relay(), l.rows, func(j *job, _ usage, _ values) error {
		return b.relay().run(ctx, j, func(ctx context.Context, _ int) error {
			const active = `SELECT active FROM pg_replication_slots WHERE slot_name = $1`
			if err := b.db.waitUntil(ctx, "the connector", active, j.name); err != nil {
				return err
			}
			for range b.minorRuns() {
				floor, err := b.copyToDevNull(ctx)
				if err != nil {
					return err
				}
				u, err := b.command(ctx, j, b.binary, "verify")
				if err != nil {
					return err
				}
				b.record(fmt.Sprint(l.rows, " rows"), "walrelay", u.against(floor, l.rows))
			}
			return nil
		})
	})
}
