package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/walrelay/walrelay/internal/dev/pgsetup"
)

// backlog describes rows that are written before a connector starts, and how they are delivered.
type backlog struct {
	rows, perTxn int
	padding      int    // bytes added to a table's row
	tables       int    // more than one share a topic, unless spread is set
	spread       string // one of spreads: each table has its own topic
	outbox       bool
	topics       int    // of the outbox
	after        string // the outbox's setting
	partitions   int
	usedTopics   bool // see useTopics
	dsn          string
	settings     settings
	stall        time.Duration // how long Kafka is suspended
	mayRepeat    bool          // the connector delivers at least once
	end          string        // the LSN after it, once it is written
}

func (b *bench) newBacklog(rows int, outbox bool) *backlog {
	return &backlog{
		rows: rows, outbox: outbox, perTxn: 1000, tables: 1, topics: 1, after: "keep", partitions: defaultPartitions,
		dsn: b.db.dsn,
	}
}

// setRowBytes writes fewer rows if they are large, but enough that walrelay's start hardly counts.
func (l *backlog) setRowBytes(n int) { l.padding, l.rows = n-200, min(l.rows, l.rows*2000/n) }

// setTopics makes the rows events for this many topics, with one partition each.
func (l *backlog) setTopics(n int) { l.outbox, l.partitions, l.topics = true, 1, n }

func (l *backlog) setUsedTopics(n int) {
	l.setTopics(n)
	l.usedTopics = true
}

// setRetainedWAL writes more rows, so that the anchor slot has time to advance.
func (l *backlog) setRetainedWAL(mib int) {
	l.rows, l.settings = 3*l.rows, settings{"replay.retain-wal": fmt.Sprint(mib, "MiB")}
}

// prepare resets the database, and returns the statement that writes the backlog.
func (b *bench) prepare(ctx context.Context, l *backlog) (fill string, err error) {
	create := ""
	switch {
	case l.spread != "":
		fill = fmt.Sprintf(`CALL fill_spread(%d, %d, %d, %d, '%s')`, l.rows, l.perTxn, b.seed, l.tables, l.spread)
		return fill, b.createSpread(ctx, l.tables)
	case l.outbox:
		fill = fmt.Sprintf(`CALL fill_outbox(%d, %d, %d, %d)`, l.rows, l.perTxn, b.seed, l.topics)
	case l.tables > 1:
		create = fmt.Sprintf(`CALL create_tables(%d)`, l.tables)
		fill = fmt.Sprintf(`CALL fill_tables(%d, %d, %d)`, l.rows, b.seed, l.tables)
	default:
		fill = fmt.Sprintf(`CALL fill_orders(%d, %d, %d, %d)`, l.rows, l.perTxn, b.seed, l.padding)
	}
	return fill, b.db.reset(ctx, create, `ANALYZE pg_class, pg_attribute`)
}

// write resets the database and writes the backlog.
func (b *bench) write(ctx context.Context, l *backlog) error {
	b.logf("writing %d rows", l.rows)
	fill, err := b.prepare(ctx, l)
	if err != nil {
		return err
	}
	if err := b.db.exec(ctx, createSlot(backlogSlot), fill); err != nil {
		return err
	}
	if err := b.db.conn.QueryRow(ctx, `SELECT pg_current_wal_insert_lsn()::text`).Scan(&l.end); err != nil {
		return fmt.Errorf("read the end of the WAL: %w", err)
	}
	if l.rows >= 100_000 {
		defer syscall.Sync() // or the kernel would write the files during a measurement
	}
	// pg_recvlogical notices the end only at the next change.
	return b.db.exec(ctx, `CREATE TABLE finished AS SELECT true`)
}

// withBacklog calls f with a job that has its slot and topics. Then it checks that the topics have every row
// once, unless they may repeat.
func (b *bench) withBacklog(ctx context.Context, l *backlog, f func(j *job, topics []string) error) error {
	return b.withJob(ctx, "orders", func(j *job) error {
		topics := []string{j.topic()}
		if l.outbox {
			j.setOutbox(l.after)
			j.settings["source.tables"], topics = []string{"public.outbox"}, j.eventTopics(l.topics)
		} else if l.spread != "" {
			j.useSpread(l.dsn, l.tables)
			topics = j.topics(l.tables)
		} else if l.tables > 1 {
			j.settings["source.tables"], j.settings["topics.table"] = []string{"public.orders*"}, j.topic()
		}
		j.settings["source.dsn"] = l.dsn
		maps.Copy(j.settings, l.settings)
		err := errors.Join(b.db.exec(ctx, copyBacklogSlot(j.name)), b.kafka.createTopics(ctx, l.partitions, topics...))
		if err == nil && l.usedTopics {
			err = b.kafka.useTopics(ctx, l.partitions, topics...)
		}
		if err != nil {
			return err
		}
		if err := f(j, topics); err != nil || l.mayRepeat {
			return err
		}
		return b.kafka.checkCount(ctx, l.rows, topics...)
	})
}

// readFloor lets pg_recvlogical read the backlog and discard it.
func (b *bench) readFloor(ctx context.Context, l *backlog) (usage, error) {
	program, err := pgsetup.ClientTool("pg_recvlogical")
	if err = errors.Join(err, b.db.exec(ctx, copyBacklogSlot("floor"))); err != nil {
		return usage{}, err
	}
	u, err := b.runTimed(ctx, program, "--start", "--slot", "floor", "--dbname", l.dsn, "--file", os.DevNull,
		"--option", "proto_version=1", "--option", "publication_names=bench", "--endpos", l.end, "--no-loop")
	u.peakBytes = 0 // too small to tell from this program's own
	return u, errors.Join(err, b.db.dropSlots(ctx, "floor"))
}

// catchUp times walrelay from its start until its exit.
func (b *bench) catchUp(ctx context.Context, l *backlog, r relay) (u usage, err error) {
	err = b.withBacklog(ctx, l, func(j *job, topics []string) error {
		maps.Copy(j.settings, r.settings)
		before := cpuOf(b.kafka.pid)
		defer func() { u.brokerCPU = cpuOf(b.kafka.pid) - before }()
		group, ctx := errgroup.WithContext(ctx)
		if l.stall > 0 {
			group.Go(func() error { return b.kafka.stall(ctx, topics[0], l.stall) })
		}
		group.Go(func() (err error) {
			u, err = b.command(ctx, j, r.binary, "run", "--until-caught-up")
			return err
		})
		return group.Wait()
	})
	if err == nil && u.wall < l.stall {
		err = errors.New("walrelay finished before Kafka was stalled; increase -rows")
	}
	return u, err
}

// compare writes a backlog, and lets the floor, the relays and the peers read it in turn.
func (b *bench) compare(ctx context.Context, variant string, l *backlog, runs int, rs []relay, ps ...peer) error {
	if err := b.write(ctx, l); err != nil {
		return err
	}
	for run := range runs {
		floor, err := b.readFloor(ctx, l)
		if err != nil {
			return err
		}
		b.record(variant, "pg_recvlogical", floor.per(l.rows))
		for _, r := range inTurn(run, rs) {
			u, err := b.catchUp(ctx, l, r)
			if err != nil {
				return fmt.Errorf("%s: %w", r, err)
			}
			b.record(variant, r.name, u.against(floor, l.rows))
		}
		for _, p := range ps {
			u, err := b.peerCatchUp(ctx, l, p)
			if err != nil {
				return fmt.Errorf("%s: %w", p, err)
			}
			b.record(variant, p.String(), u.against(floor, l.rows))
		}
	}
	return nil
}

// inTurn reverses the subjects in every second run, so that none always meets the coldest broker.
func inTurn[T any](run int, subjects []T) []T {
	subjects = slices.Clone(subjects)
	if run%2 == 1 {
		slices.Reverse(subjects)
	}
	return subjects
}

func (u usage) against(floor usage, rows int) values {
	v := u.per(rows)
	v[timesFloor] = floor.wall.Seconds() / u.wall.Seconds()
	return v
}

func (b *bench) outbox(ctx context.Context) error {
	return b.compare(ctx, "TCP", b.newBacklog(b.rows, true), b.runs, b.relays())
}

func (b *bench) table(ctx context.Context) error {
	relays := b.relays()
	if b.debezium {
		relays = append(relays, relay{"walrelay, Debezium's format", b.binary, settings{"format.types": "debezium"}})
	}
	return b.compare(ctx, "TCP", b.newBacklog(b.rows/2, false), b.runs, relays, b.peers...)
}

func (b *bench) tls(ctx context.Context) error {
	l := b.newBacklog(b.rows, true)
	l.dsn = strings.Replace(l.dsn, "sslmode=disable", "sslmode=require", 1)
	return b.compare(ctx, "outbox", l, b.runs, append(b.relays(), b.withReaders(2)))
}

func (b *bench) socket(ctx context.Context) error {
	for _, variant := range []string{"outbox", "table"} {
		l := b.newBacklog(b.rows, variant == "outbox")
		l.dsn = pgsetup.SocketDSN(b.db.server) + " dbname=bench"
		if err := b.compare(ctx, variant, l, b.runs, append(b.relays(), b.withReaders(2))); err != nil {
			return err
		}
	}
	return nil
}

// sweep returns a workload that varies one property of a backlog.
func sweep(set func(*backlog, int), steps ...int) func(*bench, context.Context) error {
	return func(b *bench, ctx context.Context) error {
		for _, n := range steps {
			l := b.newBacklog(b.rows/4, false)
			set(l, n)
			if err := b.compare(ctx, strconv.Itoa(n), l, b.minorRuns(), b.relays()); err != nil {
				return err
			}
		}
		return nil
	}
}

// deliverOnce writes a backlog and measures walrelay alone.
func (b *bench) deliverOnce(ctx context.Context, variant string, l *backlog) error {
	if err := b.write(ctx, l); err != nil {
		return err
	}
	u, err := b.catchUp(ctx, l, b.relay())
	if err == nil {
		b.record(variant, "walrelay", u.per(l.rows))
	}
	return err
}

func (b *bench) memory(ctx context.Context) error {
	stalled, large := b.newBacklog(b.rows, false), b.newBacklog(10*b.rows, false)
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
			l := b.newBacklog(b.rows/4, true)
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
