package anchor

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/pgsession"
	"github.com/walrelay/walrelay/replication"
)

// Options configures a Keeper.
type Options struct {
	Retention
	Slot     string        // the connector's slot
	Interval time.Duration // between two polls

	// DSN, AppName and ConnOptions are for the replication connections that search the WAL for a commit.
	DSN         string
	AppName     string
	ConnOptions []replication.ConnOption

	Logger zerolog.Logger
}

// Retention sets how far the anchor slot trails the stream. If WAL or Time is 0, there is no anchor slot.
type Retention struct {
	WAL         int64
	Time        time.Duration
	MaxRetained int64 // the anchor slot is recreated if it retains more bytes; 0 means no limit
}

// Enabled reports whether there is an anchor slot.
func (o Retention) Enabled() bool { return o.WAL > 0 && o.Time > 0 }

// Status is how far back replay reaches.
type Status struct {
	Slot string `json:"slot"`
	// OldestLSN is the lowest valid --from-lsn. OldestTime is the time of the first commit after it, or when the
	// stream was there. It is null while unknown.
	OldestLSN  string     `json:"oldest_lsn"`
	OldestTime *time.Time `json:"oldest_time"`
	Retained   int64      `json:"retained_wal_bytes"`
}

// point is a position that the anchor slot may advance to. The live slot was there, so it is a record boundary.
type point struct {
	lsn checkpoint.LSN
	at  time.Time
}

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

	points     []point           // ascending
	oldest     point             // the anchor slot's position
	stored     checkpoint.Anchor // its position according to the checkpoint at the start
	existed    bool              // the anchor slot has existed
	touched    time.Time
	pauseUntil time.Time // earliest time of the next advance
	outage     connect.Outage
	warned     bool // about max-retained-wal

	mu       sync.Mutex
	status   *Status
	position checkpoint.Anchor
}

const (
	// queryTimeout limits catalog queries. Reading WAL has no timeout. A step reads from the start of the oldest
	// transaction that was open at the anchor slot's position, and a cancelled step would have to start over.
	queryTimeout = 2 * time.Minute
	// pauseFactor times the duration of a step is the pause after it, which limits the load on the server.
	pauseFactor = 4
	// steps is the number of steps per window. Each advance reads one step of WAL.
	steps = 16
)

// New returns a Keeper. It keeps its state from one call of Run to the next.
func New(o Options) *Keeper {
	return &Keeper{o: o, name: replication.AnchorName(o.Slot), log: o.Logger.With().Str("part", "anchor").Logger()}
}

// Run maintains the anchor slot until ctx ends. Call it only after the first checkpoint is written: an anchor slot
// is taken as proof that the connector has run. named lists the publications of the stream.
func (k *Keeper) Run(ctx context.Context, source replication.Connector, named []string) {
	k.connect, k.publications = source, named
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
		if _, ok := pgsession.Idle(ctx, k.conn, k.disconnect, tick.C); !ok {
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
		k.setStatus(nil)
		k.SetPosition(checkpoint.Anchor{})
		return nil
	}
	k.addPoint(live.ConfirmedFlush, wal.Now)
	if why := k.recreateReason(slot, found, live, wal); why != "" {
		return k.recreate(ctx, found, why)
	}
	k.existed = true
	if err := k.loadOldest(runCtx, slot, live, wal.Now); err != nil {
		return err
	}
	k.report(int64(wal.WALEnd - slot.RestartLSN))
	if slot.Active || time.Now().Before(k.pauseUntil) {
		return nil
	}
	floor, err := replication.ReplayFloor(ctx, k.conn, k.o.Slot)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := k.advance(runCtx, live, floor, wal); err != nil {
		return err
	}
	k.pauseUntil = time.Now().Add(pauseFactor * time.Since(began))
	k.report(int64(wal.WALEnd - slot.RestartLSN))
	return nil
}

// report publishes how far back replay reaches.
func (k *Keeper) report(retained int64) {
	at := k.oldest.at
	k.setStatus(&Status{Slot: k.name, OldestLSN: k.oldest.lsn.String(), OldestTime: &at, Retained: retained})
	k.SetPosition(checkpoint.Anchor{LSN: k.oldest.lsn, At: at})
}

// warn logs once when the live slot starts to retain more than max-retained-wal.
func (k *Keeper) warn(retained int64) {
	over := k.o.MaxRetained > 0 && retained > k.o.MaxRetained
	if over && !k.warned {
		k.log.Warn().Str("slot", k.o.Slot).Int64("bytes", retained).
			Msg("the slot retains more WAL than source.max-retained-wal; check the lag and the server's disk space")
	}
	k.warned = over
}

// addPoint records the stream's position, at most four times per step.
func (k *Keeper) addPoint(lsn checkpoint.LSN, now time.Time) {
	if n := len(k.points); n > 0 {
		last := k.points[n-1]
		if lsn <= last.lsn || int64(lsn-last.lsn) < k.o.WAL/(4*steps) && now.Sub(last.at) < k.o.Time/(4*steps) {
			return
		}
	}
	k.points = append(k.points, point{lsn, now})
}

// window returns how much WAL the anchor slot may retain. max_slot_wal_keep_size and max-retained-wal can lower it.
func (k *Keeper) window(wal replication.WALRetention) int64 {
	w := k.o.WAL
	if wal.MaxKeep >= 0 {
		w = min(w, wal.MaxKeep/2)
	}
	if k.o.MaxRetained > 0 {
		w = min(w, k.o.MaxRetained/2)
	}
	return w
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
	k.existed, k.oldest, k.touched = true, point{lsn, now}, now
	k.report(0)
	return nil
}

// loadOldest determines the time of the anchor slot's position after a start.
func (k *Keeper) loadOldest(ctx context.Context, slot, live replication.Slot, now time.Time) error {
	if k.oldest.lsn == slot.ConfirmedFlush {
		return nil
	}
	if k.stored.LSN == slot.ConfirmedFlush {
		k.oldest = point{k.stored.LSN, k.stored.At}
		return nil
	}
	m, err := k.firstCommit(ctx, slot.ConfirmedFlush, live.ConfirmedFlush, now)
	if err != nil {
		return err
	}
	k.oldest = point{slot.ConfirmedFlush, m.at}
	return nil
}

// firstCommit returns the LSN and time of the first commit at or after lsn.
func (k *Keeper) firstCommit(ctx context.Context, lsn, live checkpoint.LSN, now time.Time) (point, error) {
	cfg, err := replication.WalsenderConfig(k.o.DSN, k.o.AppName, k.o.ConnOptions...)
	if err != nil {
		return point{}, err
	}
	replication.PinServer(cfg, k.conn)
	t, err := replication.FirstCommit(ctx, cfg, k.name, replication.StreamOptions{
		Slot: replication.ReplaySlot(k.o.Slot, "lookback"), Publications: k.publications, From: lsn,
	}, live)
	switch {
	case errors.Is(err, replication.ErrNoCommit):
		return point{live, now}, nil
	case err != nil:
		return point{}, fmt.Errorf("find the oldest commit available for replay: %w", err)
	}
	return point{t.CommitLSN, t.CommitTime}, nil
}

// advance moves the anchor slot by a step if it is outside the window. If no point is known, as after a start, it
// searches the WAL for one.
func (k *Keeper) advance(
	ctx context.Context, live replication.Slot, floor checkpoint.LSN, wal replication.WALRetention,
) error {
	to, searchFrom := k.target(live.ConfirmedFlush, floor, k.window(wal), wal.Now)
	if searchFrom > 0 {
		m, err := k.firstCommit(ctx, searchFrom, live.ConfirmedFlush, wal.Now)
		if err != nil {
			return err
		}
		k.insert(m)
		to, _ = k.target(live.ConfirmedFlush, floor, k.window(wal), wal.Now)
	}
	switch {
	case to.lsn > k.oldest.lsn:
		if err := replication.AdvanceSlot(ctx, k.conn, k.name, to.lsn); err != nil {
			return err
		}
		k.oldest, k.touched = to, wal.Now
	case wal.IdleTimeout > 0 && wal.Now.Sub(k.touched) > wal.IdleTimeout/4:
		if err := replication.AdvanceSlot(ctx, k.conn, k.name, k.oldest.lsn); err != nil {
			return err
		}
		k.touched = wal.Now
	}
	return nil
}

// target returns the point to advance to or, if a point is missing, an LSN at which to search for a commit. Both
// are zero if the anchor slot may stay. Neither is beyond live or floor, the position of the slowest replay (0 for
// none).
func (k *Keeper) target(live, floor checkpoint.LSN, window int64, now time.Time) (to point, searchFrom checkpoint.LSN) {
	overWAL := int64(live-k.oldest.lsn) > window
	overTime := now.Sub(k.oldest.at) > k.o.Time
	if !overWAL && !overTime {
		return to, 0
	}
	limit := live
	if floor > 0 {
		limit = min(limit, floor)
	}
	step := window / steps
	next := point{} // the first point after the anchor slot
	for _, m := range k.points {
		if m.lsn <= k.oldest.lsn || m.lsn > limit {
			continue
		}
		if next.lsn == 0 {
			next = m
		}
		// Go one step further than necessary, so that the slot does not move on every poll.
		byWAL := overWAL && int64(live-m.lsn) >= window-step
		byTime := overTime && now.Sub(m.at) >= k.o.Time-k.o.Time/steps
		if byWAL || byTime {
			to = m
		}
	}
	for len(k.points) > 0 && k.points[0].lsn <= k.oldest.lsn {
		k.points = k.points[1:]
	}
	if to.lsn == 0 && next.lsn > 0 && int64(next.lsn-k.oldest.lsn) > step && step > 0 {
		return to, min(k.oldest.lsn+checkpoint.LSN(step), limit)
	}
	return to, 0
}

// insert adds a point in LSN order.
func (k *Keeper) insert(m point) {
	i := 0
	for i < len(k.points) && k.points[i].lsn < m.lsn {
		i++
	}
	if i < len(k.points) && k.points[i].lsn == m.lsn {
		return
	}
	k.points = append(k.points[:i], append([]point{m}, k.points[i:]...)...)
}

// Status returns how far back replay reaches, or nil if there is no anchor slot. It is safe for concurrent use.
func (k *Keeper) Status() *Status {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.status
}

func (k *Keeper) setStatus(s *Status) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.status = s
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
