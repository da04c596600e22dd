package main

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"
)

const (
	lightLoad = 10 // rows per second
	// A subject is live once liveRows in succession have each arrived within liveLimit. One row would not do: the last
	// row before a pause can be a recent one.
	liveLimit = 500 * time.Millisecond
	liveRows  = 10
)

// recovery has the times from a subject's start until the backlog's last row has arrived, and until it is live.
type recovery struct{ lastRecord, live time.Duration }

func (r recovery) values(u usage, changes int) values {
	u.wall = r.live
	v := u.per(changes)
	v[untilLastRecord], v[untilLive] = r.lastRecord.Seconds(), r.live.Seconds()
	return v
}

// untilLive writes rows until a subject that has just started is live, and waits for them all. The probe's first row
// must be the last of the backlog. watch notes the arrivals until its context ends.
func (p *probe) untilLive(
	ctx context.Context, dsn string, limit time.Duration, watch func(context.Context) error,
) (recovery, error) {
	p.arrived = map[int]time.Time{}
	began, first := time.Now(), p.count()
	var live time.Time
	write := func(ctx context.Context) error { return p.write(ctx, dsn, p.rate) }
	awaitLive := func(ctx context.Context) error {
		return waitFor(ctx, "the end of the backlog", func() (bool, error) {
			live = p.liveSince(first, limit)
			return !live.IsZero(), nil
		})
	}
	err := beside(ctx, watch, func(ctx context.Context) error {
		if err := beside(ctx, write, awaitLive); err != nil {
			return err
		}
		return p.waitForArrival(ctx, p.count())
	})
	return recovery{lastRecord: p.arrived[0].Sub(began), live: live.Sub(began)}, err
}

// liveSince returns when the first of liveRows rows arrived that each took at most limit, or the zero time. It ignores
// the rows before first.
func (p *probe) liveSince(first int, limit time.Duration) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	for n := first; n < len(p.committed) && !p.arrived[n].IsZero(); n++ {
		if p.arrived[n].Sub(p.committed[n]) > limit {
			first = n + 1
		}
		if n+1-first == liveRows {
			return p.arrived[first]
		}
	}
	return time.Time{}
}

// watchWalsender lets a row count as arrived once a slot's walsender has sent it. Reading the output of pg_recvlogical
// instead would slow that program down.
func (p *probe) watchWalsender(ctx context.Context, dsn, slot string) error {
	conn, err := pgx.Connect(ctx, dsn)
	if err != nil {
		return err
	}
	defer conn.Close(context.WithoutCancel(ctx))
	var ends []int64 // for each row, a position in the WAL that is not before its commit
	next := 0
	return waitFor(ctx, "the walsender", func() (bool, error) {
		committed := p.count()
		var flushed, sent int64
		if err := conn.QueryRow(ctx, `SELECT (pg_current_wal_flush_lsn() - '0/0')::bigint,
			coalesce((SELECT sent_lsn - '0/0' FROM `+walsenderOfSlot+`), 0)::bigint`, slot).Scan(&flushed, &sent); err != nil {
			return false, err
		}
		for len(ends) < committed {
			ends = append(ends, flushed)
		}
		for ; next < len(ends) && ends[next] <= sent; next++ {
			p.noteArrival(next, time.Now())
		}
		return false, nil
	})
}

// beside runs background for as long as f takes. An error of either cancels the other.
func beside(ctx context.Context, background, f func(context.Context) error) error {
	done := errors.New("done")
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return background(ctx) })
	group.Go(func() error {
		if err := f(ctx); err != nil {
			return err
		}
		return done
	})
	if err := group.Wait(); !errors.Is(err, done) {
		return err
	}
	return nil
}
