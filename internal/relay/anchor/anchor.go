package anchor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// Options configures a Keeper.
type Options struct {
	Retention
	Slot     string        // the connector's slot
	Interval time.Duration // between two polls
	// NeverWaits is for a run that ends with its backlog. The anchor slot would never move if it waited for that end.
	NeverWaits bool
	// Delivering reports whether Kafka answers, and takes what it is sent. Retention.Time runs only while it does.
	Delivering func() bool

	// DSN, AppName and ConnOptions are for the replication connections that move the slot and search the WAL.
	DSN         string
	AppName     string
	ConnOptions []replication.ConnOption

	Registerer prometheus.Registerer // may be nil
	Logger     zerolog.Logger
}

// Retention sets how far the anchor slot trails the stream. If WAL or Time is 0, there is no anchor slot.
type Retention struct {
	WAL         int64
	Time        time.Duration
	MaxRetained int64 // the anchor slot is recreated if it retains more bytes; 0 means no limit
}

// Enabled reports whether there is an anchor slot.
func (o Retention) Enabled() bool { return o.WAL > 0 && o.Time > 0 }

// Keeper maintains the anchor slot on its own connection. The stream never waits for it and is not affected by its
// errors.
type Keeper struct {
	o            Options
	name         string
	log          zerolog.Logger
	conn         *replication.Conn
	publications []string
	// connect reaches the server that streams.
	connect replication.Connector

	trail
	backlog backlogWait
	stored  checkpoint.Anchor // the anchor slot's position according to the checkpoint at the start
	existed bool              // the anchor slot has existed
	touched time.Time
	polled  time.Time // the server's time at the last poll, or when the stream was last known to run
	resumes bool      // no poll has run since the stream began
	outage  connect.Outage
	logged  struct{ overMaxRetained, noWalsender bool }

	status   atomic.Pointer[Status]
	mu       sync.Mutex
	position checkpoint.Anchor
}

// queryTimeout limits catalog queries. Reading WAL has no timeout. A step reads from the start of the oldest
// transaction that was open at the anchor slot's position, and a cancelled step would have to start over.
const queryTimeout = 2 * time.Minute

// New returns a Keeper. It keeps its state from one call of Run to the next.
func New(o Options) *Keeper {
	k := &Keeper{o: o, name: replication.AnchorName(o.Slot), log: o.Logger.With().Str("part", "anchor").Logger()}
	if o.Registerer != nil {
		k.register(o.Registerer)
	}
	return k
}

// Run maintains the anchor slot until ctx ends. Call it only after the first checkpoint is written: an anchor slot
// is taken as proof that the connector has run. named lists the publications of the stream. lastActive is when any
// instance was last known to stream, or zero.
func (k *Keeper) Run(ctx context.Context, source replication.Connector, named []string, lastActive time.Time) {
	k.connect, k.publications, k.resumes = source, named, true
	if lastActive.After(k.polled) {
		k.polled = lastActive
	}
	k.stored = k.Position()
	tick := time.NewTicker(k.o.Interval)
	defer tick.Stop()
	defer k.disconnect(ctx)
	for {
		err := k.poll(ctx)
		if err != nil && ctx.Err() == nil {
			if k.outage.Fail(time.Now(), err.Error()) {
				k.log.Warn().Err(err).Str("slot", k.name).
					Msg("cannot maintain the anchor slot; retrying; streaming is not affected")
			}
			k.disconnect(ctx)
		} else if err == nil && k.outage.Active() {
			k.outage.End()
			k.log.Info().Str("slot", k.name).Msg("anchor slot maintenance recovered")
		}
		if _, ok := postgres.Idle(ctx, k.conn, k.disconnect, tick.C); !ok {
			return
		}
	}
}

func (k *Keeper) disconnect(ctx context.Context) {
	if k.conn == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_ = k.conn.Close(ctx) // its work is done
	k.conn = nil
}

func (k *Keeper) poll(runCtx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(runCtx, queryTimeout)
	defer cancel()
	if k.conn == nil {
		if k.conn, err = k.connect(ctx); err != nil {
			return err
		}
	}
	live, found, err := replication.ReadSlot(ctx, k.conn, k.o.Slot)
	if err != nil || !found || live.ConfirmedFlush == 0 {
		return err
	}
	slot, found, err := replication.ReadSlot(ctx, k.conn, k.name)
	if err != nil {
		return err
	}
	wal, err := replication.ReadWALRetention(ctx, k.conn)
	if err != nil {
		return err
	}
	k.warn(int64(wal.WALEnd - live.RestartLSN))
	if !k.o.Enabled() {
		if found && !slot.Active {
			k.log.Info().Str("slot", k.name).Msg("replay.retain-wal or retain-time is 0: dropping the anchor slot")
			return replication.DropSlot(ctx, k.conn, k.name)
		}
		k.status.Store(nil)
		k.SetPosition(checkpoint.Anchor{})
		return nil
	}
	stream := point{live.ConfirmedFlush, live.RestartLSN, wal.Now}
	k.noteOutage(wal.Now)
	k.add(stream, k.window(wal))
	if why := k.recreateReason(slot, found, live, wal); why != "" {
		return k.recreate(ctx, found, why)
	}
	k.existed = true
	bloat, bloatErr := ReadBloat(ctx, k.conn, k.o.Slot, k.oldest.at) // a failure must not keep the slot from moving
	if err := k.loadOldest(runCtx, slot, live, wal.Now); err != nil {
		return err
	}
	k.oldest.restart = slot.RestartLSN
	k.report(wal, bloat)
	if !slot.Active {
		err = k.advance(runCtx, stream, wal)
		k.report(wal, bloat)
	}
	return errors.Join(err, bloatErr)
}

// noteOutage records the time since the last poll as an outage, unless Kafka has got deliveries in it.
func (k *Keeper) noteOutage(now time.Time) {
	k.outages.forget(k.oldest.at)
	if k.resumes || !k.o.Delivering() {
		k.outages.add(k.polled, now)
	}
	k.polled, k.resumes = now, false
}

// warn logs once when the live slot starts to retain more than max-retained-wal.
func (k *Keeper) warn(retained int64) {
	over := k.o.MaxRetained > 0 && retained > k.o.MaxRetained
	if over && !k.logged.overMaxRetained {
		k.log.Warn().Str("slot", k.o.Slot).Int64("bytes", retained).
			Msg("the slot retains more WAL than source.max-retained-wal; check the lag and the server's disk space")
	}
	k.logged.overMaxRetained = over
}

func (k *Keeper) window(wal replication.WALRetention) window {
	n, _ := k.o.Bytes(wal)
	return window{n, k.o.Time}
}

// recreateReason returns a log message if the anchor slot is missing, is lost or retains too much WAL. Recreating
// it at the live slot's position reads no WAL and retains no extra WAL.
func (k *Keeper) recreateReason(
	slot replication.Slot, found bool, live replication.Slot, wal replication.WALRetention,
) string {
	kept := int64(wal.WALEnd - slot.RestartLSN)
	switch {
	case !found && !k.existed:
		return logmsg.AnchorCreated
	case !found:
		return logmsg.AnchorDropped
	case slot.Invalidation != "" || slot.WALStatus == "lost":
		return logmsg.AnchorLost
	case slot.Active || slot.RestartLSN >= live.RestartLSN:
		return "" // recreating it would free nothing
	case wal.MaxKeep >= 0 && (kept > wal.MaxKeep*3/4 || slot.WALStatus == "unreserved"):
		return logmsg.AnchorNearKeepSize
	case k.o.MaxRetained > 0 && kept > k.o.MaxRetained:
		return logmsg.AnchorOverMaxRetained
	}
	return ""
}

func (k *Keeper) recreate(ctx context.Context, found bool, why string) error {
	if found {
		if err := replication.DropSlot(ctx, k.conn, k.name); err != nil {
			return err
		}
	}
	lsn, err := replication.CopySlot(ctx, k.conn, k.o.Slot, k.name)
	if err != nil {
		return err
	}
	// Read the time after the copy. Everything before the anchor slot has committed by then, so a replay from that
	// time misses nothing.
	wal, err := replication.ReadWALRetention(ctx, k.conn)
	if err != nil {
		return err
	}
	now := wal.Now
	e := k.log.Info()
	if found || k.existed {
		e = k.log.Warn()
	}
	e.Str("slot", k.name).Stringer("lsn", lsn).Msg(why)
	k.existed, k.oldest, k.touched = true, point{lsn, lsn, now}, now
	k.report(wal, Bloat{})
	return nil
}

// loadOldest determines the time of the anchor slot's position after a start.
func (k *Keeper) loadOldest(ctx context.Context, slot, live replication.Slot, now time.Time) error {
	if k.oldest.lsn == slot.ConfirmedFlush {
		return nil
	}
	if k.stored.LSN == slot.ConfirmedFlush {
		k.oldest = point{lsn: k.stored.LSN, at: k.stored.At}
		return nil
	}
	m, err := k.firstCommit(ctx, slot.ConfirmedFlush, live.ConfirmedFlush, now)
	if err != nil {
		return err
	}
	k.oldest = point{lsn: slot.ConfirmedFlush, at: m.at}
	return nil
}

// firstCommit returns the LSN and time of the first commit at or after lsn.
func (k *Keeper) firstCommit(ctx context.Context, lsn, live checkpoint.LSN, now time.Time) (point, error) {
	cfg, err := k.walsenderConfig()
	if err != nil {
		return point{}, err
	}
	t, err := replication.FirstCommit(ctx, cfg, k.name, replication.StreamOptions{
		Slot: replication.ReplaySlot(k.o.Slot, "lookback"), Publications: k.publications, From: lsn,
	}, live)
	switch {
	case errors.Is(err, replication.ErrNoCommit):
		return point{lsn: live, at: now}, nil
	case err != nil:
		return point{}, fmt.Errorf("find the oldest commit available for replay: %w", err)
	}
	return point{lsn: t.CommitLSN, at: t.CommitTime}, nil
}

// advance moves the anchor slot if a step is due, and otherwise keeps it from becoming idle.
func (k *Keeper) advance(ctx context.Context, live point, wal replication.WALRetention) (err error) {
	var to point
	if !k.waitsForStream(live.lsn, wal) {
		to, err = k.nextPoint(ctx, live, k.window(wal))
	}
	switch {
	case err != nil:
		return err
	case to.lsn != 0:
		err = k.step(ctx, to)
	case wal.IdleTimeout > 0 && wal.Now.Sub(k.touched) > wal.IdleTimeout/4:
		err = replication.AdvanceSlot(ctx, k.conn, k.name, k.oldest.lsn)
	default:
		return nil
	}
	if err == nil {
		k.touched = wal.Now
	}
	return err
}

// nextPoint returns the target of a step, or zero. It is never beyond a running replay. If no point is known, as after
// a start, it searches the WAL for one.
func (k *Keeper) nextPoint(ctx context.Context, live point, w window) (point, error) {
	if byWAL, byTime := k.exceeds(live, w); !byWAL && !byTime {
		return point{}, nil
	}
	queryCtx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	floor, err := replication.ReplayFloor(queryCtx, k.conn, k.o.Slot)
	if err != nil {
		return point{}, err
	}
	limit := min(live.lsn, cmp.Or(floor, live.lsn))
	to, from := k.target(live, limit, w), k.searchFrom(live, limit, w)
	if to.lsn != 0 || from == 0 {
		return to, nil
	}
	commit, err := k.firstCommit(ctx, from, live.lsn, live.at)
	if err != nil {
		return point{}, err
	}
	k.found(commit)
	return k.target(live, limit, w), nil
}

// Position returns the anchor slot's position for the next checkpoint, or zero if it is unknown.
// It is safe for concurrent use.
func (k *Keeper) Position() checkpoint.Anchor {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.position
}

// SetPosition sets what Position returns. Call it before Run with the position that the checkpoint holds.
func (k *Keeper) SetPosition(at checkpoint.Anchor) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.position = at
}
