package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"time"
)

// anchorSteps is the number of steps in which the connector advances its anchor slot over one window.
const anchorSteps = 16

// replay delivers a backlog and replays it, first alone and then beside a live stream.
func (b *bench) replay(ctx context.Context) error {
	l := b.newBacklog(b.rows/2, true)
	l.settings = settings{"replay.retain-wal": "1TiB", "source.tables": []string{"public.outbox", "public.ticks"}}
	if err := b.write(ctx, l); err != nil {
		return err
	}
	var from string
	const start = `SELECT confirmed_flush_lsn::text FROM pg_replication_slots WHERE slot_name = $1`
	if err := b.db.conn.QueryRow(ctx, start, backlogSlot).Scan(&from); err != nil {
		return err
	}
	if err := b.advanceAnchor(ctx, from, l.end); err != nil {
		return err
	}
	return b.withBacklog(ctx, l, func(j *job, topics []string) error {
		topic := topics[0]
		_, err := b.command(ctx, j, b.binary, "run", "--until-caught-up")
		anchor := j.name + "_anchor"
		if err = errors.Join(err, b.db.dropSlots(ctx, anchor), b.db.exec(ctx, copyBacklogSlot(anchor))); err != nil {
			return err
		}
		replayTo := func(prefix string) (usage, error) {
			return b.command(ctx, j, b.binary, "replay", "--from-lsn", from, "--topic-prefix", prefix)
		}
		for i := range b.minorRuns() {
			prefix := fmt.Sprint("again", i)
			floor, floorErr := b.readFloor(ctx, l)
			u, err := replayTo(prefix)
			if err = errors.Join(floorErr, err, b.kafka.checkCount(ctx, l.rows, prefix+"."+topic)); err != nil {
				return err
			}
			b.record("replay alone", "walrelay", u.against(floor, l.rows))
		}
		return b.replayBesideStream(ctx, j, func() error {
			_, err := replayTo("beside")
			return err
		})
	})
}

// replayBesideStream measures the live stream's latency. It fails if the replay makes the connector restart.
func (b *bench) replayBesideStream(ctx context.Context, j *job, replay func() error) error {
	addr, err := freeAddress()
	if err != nil {
		return err
	}
	j.settings["admin.listen"] = addr
	p := &probe{insert: insertTick, topic: j.name + ".public.ticks"}
	return b.relay().run(ctx, j, func(ctx context.Context, _ int) error {
		return b.withProbe(ctx, p, func(ctx context.Context) error {
			alone, aloneErr := p.measure(ctx, b.window)
			beside, besideErr := p.during(ctx, replay)
			text, err := request(ctx, http.MethodGet, "http://"+addr+"/metrics", nil)
			if err = errors.Join(aloneErr, besideErr, err); err != nil {
				return err
			}
			if restarts := regexp.MustCompile(`(?m)^walrelay_restarts_total.* [1-9].*`).Find(text); restarts != nil {
				return fmt.Errorf("the connector restarted during the replay: %s", restarts)
			}
			b.record("stream alone", "walrelay", alone)
			b.record("stream during a replay", "walrelay", beside)
			return nil
		})
	})
}

// advanceAnchor measures what it costs the server to advance a slot over the backlog.
func (b *bench) advanceAnchor(ctx context.Context, from, to string) error {
	if err := b.db.exec(ctx, copyBacklogSlot("anchor")); err != nil {
		return err
	}
	pid := int(b.db.conn.PgConn().PID())
	cpu, began, gib := cpuOf(pid), time.Now(), 0.0
	if err := b.db.conn.QueryRow(ctx, `
		SELECT (max((pg_replication_slot_advance('anchor', first + (last - first) * step / $3::int)).end_lsn)
			- min(first)) / 2 ^ 30
		FROM CAST($1::text AS pg_lsn) first, CAST($2::text AS pg_lsn) last, generate_series(1, $3::int) step`,
		from, to, anchorSteps).Scan(&gib); err != nil {
		return fmt.Errorf("advance a slot: %w", err)
	}
	b.record("advance the anchor slot, per GiB", "PostgreSQL",
		values{seconds: time.Since(began).Seconds() / gib, serverCPU: (cpuOf(pid) - cpu).Seconds() / gib})
	return nil
}
