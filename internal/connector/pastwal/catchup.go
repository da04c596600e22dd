package pastwal

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// The code in catchup*.go reads a backlog through SQL, on temporary copies of the slot. A walsender spends two thirds
// of its time on sending each message by itself; pg_logical_slot_get_binary_changes sends the same messages in bulk.
//
// A pass begins after a transaction that the stream has received, and ends where the WAL ended then. Meanwhile the
// walsender is not read, but keeps the slot, which is the lease, and receives the confirmed LSNs. It cannot skip what
// the pass has sent, so a pass that has sent anything ends the stream. See replication/DESIGN.md.

// ErrPassEnded ends a stream after a pass. A new stream continues from what was delivered.
var ErrPassEnded = errors.New("a backlog was read; starting a new walsender")

// CatchUpTestEnv sets the size of a range in bytes, a multiple of 8192. A pass then begins whenever two ranges are
// unread.
const CatchUpTestEnv = "WALRELAY_TEST_CATCH_UP"

const (
	// maxRange is the WAL of one call. Each call reads the range before it again, or more, so smaller ones would cost
	// more than they save.
	maxRange = 256 << 20
	// The server stores a call's whole result in a temporary file. A range is sized for fileTarget bytes there, with
	// fileOverhead for each message. That is an estimate, so the server must also enforce fileLimit.
	fileTarget   = 256 << 20
	fileLimit    = 400 << 20
	fileOverhead = 32
	// minBacklog is the WAL from which a pass saves more than a new session costs. Each table adds perTable.
	minBacklog = 64 << 20
	perTable   = 64 << 10
	// A pass saves time per message, and minBacklog assumes usualSpacing bytes of WAL for each. It shrinks in proportion
	// down to leastSpacing, as for small transactions of narrow rows.
	usualSpacing, leastSpacing = 256, 64
	// maxPass bounds the WAL that the slot retains needlessly: its restart_lsn stands still during a pass.
	maxPass = 16 * maxRange

	// The stream is watched for this long before the server is asked, and then not again for askEvery.
	watchFor = 200 * time.Millisecond
	askEvery = 10 * time.Second
	// minDensity is the least number of received bytes per byte of WAL. With fewer, the walsender mostly decodes, and
	// a pass would only do that twice.
	minDensity = 0.2
	// maxAverage is the size of a message, in bytes, up to which a pass is faster. It saves a fixed time per message,
	// but the server writes each byte to a file and reads it again.
	maxAverage = 600
)

// Stream is what a CatchUp needs to know of the stream.
type Stream interface {
	CatchingUp() bool
	Received() uint64
	Messages() uint64
}

// Source describes a stream's slot.
type Source struct {
	Stream       Stream
	Config       func() (*pgconn.Config, error) // of a walsender
	Server       *replication.Conn              // any connection to the stream's server, which Config may no longer reach
	Slot         string
	Publications []string
	// Streams means that the stream has the server send large transactions instead of spilling them. A pass then
	// leaves them to it.
	Streams bool
	Tables  int            // that a new session must load
	Until   checkpoint.LSN // where a pass ends at the latest; 0 for the end of the WAL
	Wanted  func() bool    // if not nil, reports whether the stream may be ended for a pass now
	// ReadsWait, if not nil, reports whether tables may be waiting to be read. Each pass makes their reads begin again.
	ReadsWait func() bool
}

// CatchUp decides when a pass is worthwhile, and runs it. It outlives a stream, but serves one at a time.
type CatchUp struct {
	readers int
	log     zerolog.Logger

	maxRange, minBacklog, perTable checkpoint.LSN

	eager     bool           // see CatchUpTestEnv
	expansion float64        // bytes of temporary file per byte of WAL, as the stream suggests
	spacing   checkpoint.LSN // bytes of WAL per message, likewise
	// notBefore is the end of the last pass. If the slot is held back, the next stream sends that WAL again, and another
	// pass through it would end that stream too.
	notBefore checkpoint.LSN
	next      time.Time // of the next question to the server
	// readsFrom is where the WAL ended when a pass first delayed the waiting reads; 0 if none has.
	readsFrom checkpoint.LSN
	passed    *Source // of a stream that a pass has ended, until MoveRestart

	// The stream's state when it was first seen catching up.
	since              time.Time
	sinceLSN           checkpoint.LSN
	received, messages uint64
}

// NewCatchUp returns a CatchUp that uses up to this many copies of the slot.
func NewCatchUp(readers int, log zerolog.Logger) *CatchUp {
	r := &CatchUp{
		readers: readers, log: log, maxRange: maxRange, minBacklog: minBacklog, perTable: perTable, spacing: usualSpacing,
	}
	if size, err := strconv.ParseUint(os.Getenv(CatchUpTestEnv), 10, 32); err == nil && size > 0 {
		r.maxRange, r.minBacklog, r.perTable, r.eager = checkpoint.LSN(size), checkpoint.LSN(2*size), 0, true
	}
	return r
}

// Send takes a pgoutput message, or nil for progress.
type Send = func(lsn checkpoint.LSN, msg []byte) error

// Backlog returns the value for replication.StreamOptions.Backlog, which is nil without readers.
func (r *CatchUp) Backlog(s Source) func(context.Context, checkpoint.LSN, Send) error {
	if r.readers == 0 {
		return nil
	}
	r.since = time.Time{}
	return func(ctx context.Context, from checkpoint.LSN, send Send) error {
		if r.yieldsToReads(s, from) || from < r.notBefore || !r.due(s.Stream, from, time.Now) {
			return nil
		}
		if s.Wanted != nil && !s.Wanted() {
			r.next = time.Time{} // the server was not asked
			return nil
		}
		return r.pass(ctx, s, from, send)
	}
}

func (s Source) readsWait() bool { return s.ReadsWait != nil && s.ReadsWait() }

// yieldsToReads reports whether the waiting reads have been delayed for one whole backlog. A busy application writes
// the next backlog during each pass, so they would otherwise never send a row.
func (r *CatchUp) yieldsToReads(s Source, at checkpoint.LSN) bool {
	if r.readsFrom != 0 && !s.readsWait() {
		r.readsFrom = 0
	}
	return r.readsFrom != 0 && at >= r.readsFrom
}

// due reports whether the walsender's sending has been the limit for a while.
func (r *CatchUp) due(s Stream, at checkpoint.LSN, clock func() time.Time) bool {
	if r.since.IsZero() && !r.eager && !s.CatchingUp() {
		return false
	}
	now := clock()
	switch {
	case now.Before(r.next):
		return false
	case r.eager:
		r.next = now.Add(watchFor)
		return true
	case r.since.IsZero():
		r.since, r.sinceLSN, r.received, r.messages = now, at, s.Received(), s.Messages()
		return false
	case now.Sub(r.since) < watchFor:
		return false
	}
	r.since = time.Time{}
	bytes, messages, wal := s.Received()-r.received, s.Messages()-r.messages, float64(max(at-r.sinceLSN, 1))
	if !s.CatchingUp() || float64(bytes) < minDensity*wal || bytes > maxAverage*messages {
		return false
	}
	r.expansion = float64(bytes+fileOverhead*messages) / wal
	r.spacing = checkpoint.LSN(wal / float64(max(messages, 1)))
	r.next = now.Add(askEvery)
	return true
}

// threshold returns the least WAL for which a pass is worthwhile.
func (r *CatchUp) threshold(tables int) checkpoint.LSN {
	spacing := min(max(r.spacing, leastSpacing), usualSpacing)
	return r.minBacklog*spacing/usualSpacing + r.perTable*checkpoint.LSN(tables)
}

// rangeSize returns the WAL whose changes are expected to fill fileTarget.
func (r *CatchUp) rangeSize() checkpoint.LSN {
	if r.expansion <= 0 {
		return r.maxRange
	}
	return min(r.maxRange, max(checkpoint.LSN(fileTarget/r.expansion), pageBoundary))
}

// pass reads the backlog after from, if it is large enough. A failure costs only time: the stream has every change.
func (r *CatchUp) pass(ctx context.Context, s Source, from checkpoint.LSN, send Send) error {
	if err := send(from, nil); err != nil { // the loop need not wait for the answer
		return err
	}
	began, p := time.Now(), &pass{Source: s, from: from, send: send, anyReread: r.eager}
	defer p.close()
	err := p.plan(ctx, r.readers, r.threshold(s.Tables), r.rangeSize())
	if err == nil && p.to == 0 {
		return nil
	}
	if err == nil {
		r.log.Info().Stringer("from", from).Stringer("to", p.to).Int("readers", len(p.conns)).
			Msg("reading a backlog through temporary copies of the slot")
		err = p.run(ctx)
		endsSession := err == nil || p.sent
		if endsSession {
			r.passed = &s
		}
		if endsSession && r.readsFrom == 0 && s.readsWait() {
			r.readsFrom = p.walEnd
		}
	}
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err == nil:
		r.next, r.notBefore = time.Time{}, p.to
		r.log.Info().Stringer("to", p.to).Dur("took_seconds", time.Since(began)).Msg("backlog read")
		return ErrPassEnded
	}
	r.notBefore = max(p.to, from+r.maxRange)
	r.log.Info().AnErr("cause", err).Msg("cannot read the backlog faster; the stream delivers it")
	if !p.sent {
		return nil
	}
	return fmt.Errorf("%w: %s", ErrPassEnded, err.Error()) // the cause must not decide what happens to the session
}
