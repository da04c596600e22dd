package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/walrelay/walrelay/internal/dev/pgsetup"
)

// distance is what the workload snapshot-ways adds to each round trip to the broker.
const distance = 20 * time.Millisecond

// snapshotWays reads one table in each format, with a distant broker, and beside a stream with each priority.
func (b *bench) snapshotWays(ctx context.Context) error {
	l := b.newBacklog(2*b.rows, false)
	if err := b.fillTable(ctx, l); err != nil {
		return err
	}
	registry := srfake.New()
	defer registry.Close()
	with := func(s settings) relay { return relay{"walrelay", b.binary, s} }
	inFormat := func(format string) relay {
		return with(settings{
			"format.key": format, "format.value": format, "format.schema-registry": settings{"url": registry.URL()},
		})
	}
	return b.kafka.withDistance(distance, func(distant string) error {
		type way struct {
			name string
			relay
		}
		var ways []way
		for _, r := range b.relays() {
			ways = append(ways, way{"JSON", r})
		}
		ways = append(ways, way{"Avro", inFormat("avro")}, way{"Protobuf", inFormat("protobuf")},
			way{fmt.Sprint(distance, " to the broker"), with(settings{"kafka.brokers": []string{distant}})})
		prioritized := relay{"walrelay, priority snapshot", b.binary, settings{"snapshot.priority": "snapshot"}}
		for range b.minorRuns() {
			for _, w := range ways {
				u, err := b.peerSnapshot(ctx, w.relay, l.rows)
				if err != nil {
					return fmt.Errorf("%s: %w", w.name, err)
				}
				b.record(w.name, w.relay.name, u.per(l.rows))
			}
			if err := b.snapshotBesideStream(ctx, prioritized, l.rows); err != nil {
				return err
			}
			if err := b.snapshotBesideStream(ctx, b.relay(), l.rows/3); err != nil {
				return err
			}
		}
		return nil
	})
}

// peerSnapshot times a first snapshot from its first record to its last.
func (b *bench) peerSnapshot(ctx context.Context, p peer, rows int) (u usage, err error) {
	err = b.withJob(ctx, "orders", func(j *job) error {
		j.settings["snapshot.mode"] = "initial"
		if err := b.kafka.createTopics(ctx, defaultPartitions, j.topic()); err != nil {
			return err
		}
		return p.run(ctx, j, b.timeDelivery(rows, &u, j.topic()))
	})
	return u, err
}

// snapshotPeers reads one table with walrelay and, with -debezium, with a tuned Debezium's parallel snapshot.
func (b *bench) snapshotPeers(ctx context.Context) error {
	l := b.newBacklog(b.rows, false)
	if err := b.fillTable(ctx, l); err != nil {
		return err
	}
	subjects := []peer{b.relay()}
	for _, p := range b.peers {
		if d, ok := p.(*debezium); ok && d.tuned {
			subjects = append(subjects, d)
		}
	}
	for run := range 1 + b.minorRuns() {
		for _, p := range subjects {
			u, err := b.peerSnapshot(ctx, p, l.rows)
			if err != nil {
				return fmt.Errorf("%s: %w", p, err)
			}
			if run > 0 { // the first warms the JVM up
				b.record(fmt.Sprint(l.rows, " rows"), p.String(), u.per(l.rows))
			}
		}
	}
	return nil
}

// snapshotScale reads a table, and one of ten times its size.
func (b *bench) snapshotScale(ctx context.Context) error {
	for _, rows := range []int{b.rows, 10 * b.rows} {
		if err := b.fillTable(ctx, b.newBacklog(rows, false)); err != nil {
			return err
		}
		if err := b.withSnapshot(ctx, b.relay(), rows, func(_ *job, u usage, v values) error {
			maps.Copy(v, u.per(rows))
			v[seconds] = u.wall.Seconds()
			b.record(fmt.Sprint(rows, " rows"), "walrelay", v)
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// snapshotUUID reads a table whose keys do not follow its pages. By default it has five times the size of
// shared_buffers, but the kernel still caches it: so the page reads count, not the time.
func (b *bench) snapshotUUID(ctx context.Context) (err error) {
	l := b.newBacklog(b.rows/2, false)
	if err := b.write(ctx, l); err != nil {
		return err
	}
	if err := b.db.exec(ctx, `ALTER TABLE orders ALTER id TYPE uuid USING md5(id::text)::uuid`,
		`VACUUM ANALYZE orders`); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.db.restart(ctx, sharedBuffers)) }()
	const reads = `SELECT heap_blks_read::float8 / relpages FROM pg_statio_user_tables JOIN pg_class ON oid = relid
 WHERE relid = 'orders'::regclass`
	for _, r := range b.relays() {
		if err := b.db.restart(ctx, "16MB"); err != nil { // each subject begins with an empty cache
			return err
		}
		if err := b.countedSnapshot(ctx, "UUID keys", r, l.rows, readsPerPage, reads); err != nil {
			return err
		}
	}
	return nil
}

// snapshotReplica reads a table from the primary and from a replica, and counts the rows that the primary scans.
func (b *bench) snapshotReplica(ctx context.Context) (err error) {
	l := b.newBacklog(b.rows, false)
	if err := errors.Join(b.fillTable(ctx, l), b.db.dropSlots(ctx, "%")); err != nil {
		return err
	}
	replica, err := pgsetup.Standby(ctx, b.db.server, nil)
	if err != nil {
		return fmt.Errorf("start the replica: %w", err)
	}
	defer func() { err = errors.Join(err, replica.Close()) }()
	if err := b.db.reconnect(ctx); err != nil {
		return err
	}
	const scanned = `SELECT (seq_tup_read + idx_tup_fetch)::float8 FROM pg_stat_user_tables WHERE relname = 'orders'`
	remote := relay{"walrelay", b.binary, settings{"snapshot.dsn": replica.Database("bench")}}
	for range b.minorRuns() {
		if err := b.countedSnapshot(ctx, "from the primary", b.relay(), l.rows, primaryRows, scanned); err != nil {
			return err
		}
		if err := b.countedSnapshot(ctx, "from the replica", remote, l.rows, primaryRows, scanned); err != nil {
			return err
		}
	}
	return nil
}

// countedSnapshot records a first snapshot, with the growth of one of the primary's statistics.
func (b *bench) countedSnapshot(ctx context.Context, variant string, r relay, rows int, m metric, sql string) error {
	before, err := b.db.statistic(ctx, sql)
	if err != nil {
		return err
	}
	return b.withSnapshot(ctx, r, rows, func(_ *job, u usage, v values) error {
		after, err := b.db.statistic(ctx, sql)
		if err != nil {
			return err
		}
		maps.Copy(v, u.per(rows))
		v[m] = after - before
		b.record(variant, r.name, v)
		return nil
	})
}
