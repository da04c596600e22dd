package replication

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/memlimit"
)

// DefaultStatusInterval is the longest time between status updates. A second is cheap and far below any sensible
// wal_sender_timeout (60 s by default).
const DefaultStatusInterval = time.Second

// DefaultBuffer limits the bytes received and not yet consumed. It is large enough that the receiver never waits
// for the loop at full speed.
const DefaultBuffer = 1 << 20

// StreamOptions configures a stream.
type StreamOptions struct {
	Slot         string
	Publications []string
	// From is the start: the server sends the transactions that commit there or later. An LSN before the slot's
	// confirmed LSN, such as 0, means the confirmed LSN.
	From checkpoint.LSN
	// Near is a recent transaction id of the cluster with its epoch (NewDecoder).
	Near checkpoint.XID
	// Keys, if not nil, looks up primary keys that RELATION does not identify.
	Keys KeyLookup
	// Leaves, if not nil, looks up the possible identity columns of partitions.
	Leaves LeafLookup
	// LeadingPrefix, if set, names transactional messages that never follow a row that was written after them. The
	// server may swap the two, so each row then waits for the next change or the commit.
	LeadingPrefix string
	// Buffer bounds the bytes read ahead; DefaultBuffer if 0.
	Buffer int64
	// StatusInterval is the longest time between status updates; DefaultStatusInterval if 0.
	StatusInterval time.Duration
	// SpoolLimit, if not 0, has the server send large transactions while they run, instead of spilling them to its
	// disk. The stream keeps up to this many bytes in temporary files, and returns the same events as without it, or
	// ErrStreamed.
	SpoolLimit int64
	// Backlog, if not nil, may read ahead of the server. The receiver calls it after the transaction that ends at
	// from. If it returns nil, the stream continues, so it must not have sent anything but progress up to from.
	// Otherwise the stream ends with its error, after what it has sent. send takes pgoutput messages of protocol 1,
	// or nil for progress.
	Backlog func(ctx context.Context, from checkpoint.LSN, send func(lsn checkpoint.LSN, msg []byte) error) error
}

// System is the result of IDENTIFY_SYSTEM.
type System struct {
	checkpoint.Source
	FlushLSN checkpoint.LSN // where the WAL flushed to disk ends
}

// Stream is a logical replication connection. Call Open, Start, then Next (or TryNext with Ready) from one
// goroutine. Confirm may be called from any goroutine.
//
// It owns two goroutines: the receiver and the sender of status updates. They keep running while no events are
// consumed, so the walsender stays connected while Kafka is stalled (DESIGN, invariant 8).
type Stream struct {
	conn *pgconn.PgConn // until Start
	cfg  *pgconn.Config

	wire    net.Conn
	front   *pgproto3.Frontend
	buf     *bufferedConn
	queue   *queue
	decoder *Decoder
	current *slab
	leading leading
	event   Event
	failed  error // the final error of TryNext

	confirmed atomic.Uint64  // LSN that status updates carry; 0 confirms nothing
	flushed   checkpoint.LSN // the last flush position that was sent; see appendUpdates
	kick      chan struct{}  // requests a status update now
	received  atomic.Uint64  // bytes of WAL messages received
	messages  atomic.Uint64
	progress  atomic.Uint64 // LSN of the last keepalive

	catchingUp atomic.Bool

	// These belong to the receiver.
	pace        pace
	assembler   assembler
	backlog     func(context.Context, checkpoint.LSN, func(checkpoint.LSN, []byte) error) error
	sendBacklog func(checkpoint.LSN, []byte) error

	stop     context.CancelCauseFunc
	draining context.Context
	wg       sync.WaitGroup
	mu       sync.Mutex    // guards the write deadline and the start of draining
	reported chan struct{} // closed when no more status updates will be written
	end      error         // how the connection ended; to be read after wg.Wait
}

// ErrSlotActive means that another connection streams from the slot: it holds the
// lease, and this instance is a standby.
var ErrSlotActive = errors.New("replication slot is active")

// ErrPublicationTooNew means that the server skipped a change because a publication did not exist when it was
// written. Servers before PostgreSQL 18 end the stream instead. Earlier events are valid; later ones must not be
// delivered.
var ErrPublicationTooNew = errors.New("a publication is newer than the WAL that the slot reads")

// ErrStreamClosed means that the stream was closed by this side.
var ErrStreamClosed = errors.New("stream closed")

// Open connects in replication mode. cfg comes from WalsenderConfig; the stream
// changes nothing in it.
func Open(ctx context.Context, cfg *pgconn.Config) (*Stream, error) {
	s := &Stream{cfg: cfg.Copy(), kick: make(chan struct{}, 1)}
	s.cfg.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := cfg.DialFunc(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return newBufferedConn(c), nil
	}
	s.cfg.BuildFrontend = func(r io.Reader, w io.Writer) *pgproto3.Frontend {
		rows := memlimit.NewRowReader(r, memlimit.RowLimit)
		rows.InBlock = func() bool { return s.assembler.block != nil }
		return pgproto3.NewFrontend(rows, w)
	}
	conn, err := ConnectReplication(ctx, s.cfg)
	if err != nil {
		return nil, err
	}
	s.conn = conn
	return s, nil
}

// Identify returns the server's cluster, database and timeline.
func (s *Stream) Identify(ctx context.Context) (System, error) {
	r, err := pglogrepl.IdentifySystem(ctx, s.conn)
	if err != nil {
		return System{}, fmt.Errorf("identify system: %w", err)
	}
	return System{
		Source:   checkpoint.Source{SystemID: r.SystemID, Timeline: r.Timeline, Database: r.DBName},
		FlushLSN: checkpoint.LSN(r.XLogPos),
	}, nil
}

// TimelineHistory reads a timeline's history file; timeline 1 has none.
func (s *Stream) TimelineHistory(ctx context.Context, timeline int32) ([]byte, error) {
	r, err := pglogrepl.TimelineHistory(ctx, s.conn, timeline)
	if err != nil {
		return nil, fmt.Errorf("read history of timeline %d: %w", timeline, err)
	}
	return r.Content, nil
}

// History reads the switches to a timeline, which must be above 1.
func (s *Stream) History(ctx context.Context, timeline int32) ([]TimelineSwitch, error) {
	content, err := s.TimelineHistory(ctx, timeline)
	if err != nil {
		return nil, err
	}
	return ParseTimelineHistory(content)
}

// SameServer reports whether conn reaches the server that the stream comes from.
func (s *Stream) SameServer(conn *Conn) bool { return sameServer(s.netConn(), conn.PgConn().Conn()) }

// SameServerAs is SameServer for another stream.
func (s *Stream) SameServerAs(other *Stream) bool { return sameServer(s.netConn(), other.netConn()) }

func (s *Stream) netConn() net.Conn {
	if s.wire != nil {
		return s.wire
	}
	return s.conn.Conn()
}

// PID is the walsender's process id.
func (s *Stream) PID() uint32 { return s.conn.PID() }

// Start acquires the slot and starts streaming. A connector requests position 0/0, so the server starts at the
// slot's confirmed LSN. The caller skips what the checkpoint covers (DESIGN, invariant 3). Nothing is confirmed
// before the first Confirm. Start returns ErrSlotActive if another connection holds the slot.
func (s *Stream) Start(ctx context.Context, o StreamOptions) error {
	args := []string{
		"publication_names " + QuoteLiteral(quoteNames(o.Publications)),
		// Always request messages. seq counts them, captured or not, so a change has the same identity whatever is
		// captured.
		"messages 'true'",
	}
	s.assembler = assembler{
		limit: memlimit.SpoolLimit(o.SpoolLimit), sendsEmpty: sendsEmptyTransactions(s.conn.ParameterStatus("server_version")),
	}
	if o.SpoolLimit > 0 {
		confirmed, err := s.slotConfirmed(ctx, o.Slot)
		if err != nil {
			return err
		}
		s.assembler.from = max(o.From, confirmed)
		args = append(args, "proto_version '2'", "streaming 'on'")
	} else {
		args = append(args, "proto_version '1'")
	}
	s.backlog = o.Backlog
	slot := `"` + strings.ReplaceAll(o.Slot, `"`, `""`) + `"`
	if err := pglogrepl.StartReplication(ctx, s.conn, slot, pglogrepl.LSN(o.From),
		pglogrepl.StartReplicationOptions{PluginArgs: args}); err != nil {
		if IsSlotActive(err) {
			return fmt.Errorf("%w: %w", ErrSlotActive, err)
		}
		if refusal := refusePlugin(err); refusal != nil {
			return refusal
		}
		return fmt.Errorf("start replication from slot %s: %w", o.Slot, err)
	}
	hijacked, err := s.conn.Hijack()
	if err != nil {
		return fmt.Errorf("start replication: take over the connection: %w", err)
	}
	if o.Buffer == 0 {
		o.Buffer = DefaultBuffer
	}
	if o.StatusInterval == 0 {
		o.StatusInterval = DefaultStatusInterval
	}
	s.wire, s.front, s.buf = hijacked.Conn, hijacked.Frontend, findLayer[*bufferedConn](hijacked.Conn)
	s.queue = newQueue(o.Buffer)
	s.decoder = NewDecoder(o.Near, o.Keys)
	s.decoder.leaves = o.Leaves
	if o.LeadingPrefix != "" {
		s.leading.prefix = []byte(o.LeadingPrefix + "\x00")
	}
	s.draining, s.stop = context.WithCancelCause(context.WithoutCancel(ctx))
	s.reported = make(chan struct{})
	s.wg.Add(2)
	go s.receive()
	go s.report(o.StatusInterval)
	return nil
}

// slotConfirmed returns a slot's confirmed LSN, or 0 if it has none. A replication connection takes no parameters.
func (s *Stream) slotConfirmed(ctx context.Context, slot string) (checkpoint.LSN, error) {
	results, err := s.conn.Exec(ctx, `SELECT confirmed_flush_lsn FROM pg_catalog.pg_replication_slots
 WHERE confirmed_flush_lsn IS NOT NULL AND slot_name = `+QuoteLiteral(slot)).ReadAll()
	if err != nil {
		return 0, fmt.Errorf("read the position of slot %s: %w", slot, err)
	}
	if len(results) == 0 || len(results[0].Rows) == 0 {
		return 0, nil // START_REPLICATION reports it
	}
	return checkpoint.ParseLSN(string(results[0].Rows[0][0]))
}

// Ready is signalled when TryNext may have something again.
func (s *Stream) Ready() <-chan struct{} { return s.queue.ready }

// TryNext returns the next event, or nil if none has arrived. Ready signals when to call it again. All received
// events are returned before a connection error. An error is final and returned by every later call, because a
// later event would hide the gap.
func (s *Stream) TryNext() (*Event, error) {
	if s.failed != nil {
		return nil, s.failed
	}
	ev, err := s.tryNext()
	s.failed = err
	return ev, err
}

// OnRelation calls f for each RELATION message. The server sends one before a table's first change after any DDL on
// it or its publications, even if the columns are the same. Call it after Start.
func (s *Stream) OnRelation(f func(oid uint32)) { s.decoder.onRelation = f }

// TypeName returns the stream's name for the type with this OID (see Decoder.TypeName).
func (s *Stream) TypeName(oid uint32) (name TypeName, ok bool) { return s.decoder.TypeName(oid) }

func (s *Stream) tryNext() (*Event, error) {
	if ev := s.decoder.More(); ev != nil {
		return ev, nil
	}
	for {
		if s.current == nil {
			next, err := s.queue.take(nil)
			if next == nil {
				return nil, err
			}
			s.current = next
		}
		at := s.current.read
		e, ok := s.current.next()
		if !ok {
			next, err := s.queue.take(s.current)
			s.current = next
			if next == nil {
				return nil, err
			}
			continue
		}
		if e.keepalive {
			if s.decoder.InTransaction() {
				continue // its WAL end is before the open transaction's commit
			}
			s.event = Event{Kind: KindProgress, LSN: e.lsn, Urgent: e.urgent}
			return &s.event, nil
		}
		switch l := &s.leading; {
		case l.prefix == nil:
		case l.returned(e):
			continue
		case l.mayFollow(e):
			msg, known, err := l.find(e.lsn, *s.current, s.queue)
			if known && msg == nil {
				break
			}
			s.current.read = at // the row comes again
			if !known {
				return nil, err
			}
			return s.decoder.decodeEarly(e.lsn, msg)
		}
		ev, err := s.decoder.Decode(e.lsn, e.msg)
		if ev != nil || err != nil {
			return ev, err
		}
	}
}

// Next waits for the next event.
func (s *Stream) Next(ctx context.Context) (*Event, error) {
	for {
		if ev, err := s.TryNext(); ev != nil || err != nil {
			return ev, err
		}
		select {
		case <-s.Ready():
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// Confirm lets PostgreSQL forget everything that ends at or before lsn.
//
// Invariant 1 (durable before confirmed): the caller has committed a checkpoint at
// or past lsn. Invariant 13: no commit up to lsn waits for a synchronous standby. A confirmed LSN never goes back.
func (s *Stream) Confirm(lsn checkpoint.LSN) {
	for {
		old := s.confirmed.Load()
		if uint64(lsn) <= old {
			return
		}
		if s.confirmed.CompareAndSwap(old, uint64(lsn)) {
			signal(s.kick)
			return
		}
	}
}

// Confirmed is the LSN that status updates carry.
func (s *Stream) Confirmed() checkpoint.LSN { return checkpoint.LSN(s.confirmed.Load()) }

// Txn returns the source transaction that is open after the last returned event. Do not call it concurrently with
// Next.
func (s *Stream) Txn() (t Transaction, open bool) { return s.decoder.txn, s.decoder.open }

// Silent is how long the server has been silent without a known reason, such as a large
// transaction that it decodes; 0 if it is not.
func (s *Stream) Silent() time.Duration {
	if w := watched(s.wire); w != nil {
		return w.suspicious()
	}
	return 0
}

// Buffered returns the number of bytes received and not yet consumed.
func (s *Stream) Buffered() int64 { return s.queue.buffered() }

// Received is the number of bytes of WAL messages received so far.
func (s *Stream) Received() uint64 { return s.received.Load() }

// Messages returns the number of WAL messages that the walsender has sent so far.
func (s *Stream) Messages() uint64 { return s.messages.Load() }

// report sends status updates: periodically, after Confirm, and when a keepalive requests a reply.
func (s *Stream) report(interval time.Duration) {
	defer s.wg.Done()
	defer close(s.reported)
	tick := time.NewTicker(interval)
	defer tick.Stop()
	var buf []byte
	hasAsked := false // the server's own first keepalive can have the confirmed LSN, however far back it reads
	for {
		wantsReply := false
		select {
		case <-tick.C:
			wantsReply, hasAsked = !hasAsked || s.mayReread(), true
		case <-s.kick:
		case <-s.draining.Done():
			return
		}
		if !s.mayReport(10*time.Second + interval) {
			return
		}
		if w := watched(s.wire); w != nil {
			silence, _ := w.silence()
			wantsReply = wantsReply || silence >= askAfter
		}
		buf = s.appendUpdates(buf[:0], wantsReply)
		if _, err := s.wire.Write(buf); err != nil {
			// The receiver also sees the connection end, and reports it.
			s.wire.Close()
			return
		}
	}
}

// mayReread reports whether the walsender may still be reading the WAL before the slot's confirmed LSN. It sends nothing
// meanwhile, but each reply has its progress. pg_stat_replication shows that only with pg_read_all_stats.
func (s *Stream) mayReread() bool {
	if s.messages.Load() > 0 {
		return false
	}
	confirmed := s.confirmed.Load()
	return confirmed == 0 || s.progress.Load() < confirmed
}

// mayReport sets the write deadline for the next status update. It returns false while the stream is closing,
// because Close then owns the deadline.
func (s *Stream) mayReport(budget time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.draining.Err() == nil && s.wire.SetWriteDeadline(time.Now().Add(budget)) == nil
}

// appendUpdates appends the status updates for one write. A walsender can count as a synchronous standby for as long as
// its last update had a flush position. So each flush position is sent once, and is withdrawn at once. The write
// position stays, because a shutdown then waits for that.
//
// Only the sender of status updates may call it, or Close after that has ended.
func (s *Stream) appendUpdates(dst []byte, reply bool) []byte {
	confirmed, now := s.Confirmed(), time.Now()
	if confirmed > s.flushed {
		s.flushed = confirmed
		dst = appendStatus(dst, confirmed, confirmed, now, false)
	}
	return appendStatus(dst, confirmed, 0, now, reply)
}

// appendStatus appends a standby status update in its CopyData frame. confirmed is the write and the apply position.
// A flush position of 0 confirms nothing. A library that replaces it with the write position would make the stream a
// candidate for synchronous standby.
func appendStatus(dst []byte, confirmed, flush checkpoint.LSN, now time.Time, reply bool) []byte {
	dst = append(dst, 'd')
	dst = binary.BigEndian.AppendUint32(dst, 4+1+4*8+1)
	dst = append(dst, pglogrepl.StandbyStatusUpdateByteID)
	for _, position := range [...]checkpoint.LSN{confirmed, flush, confirmed} {
		dst = binary.BigEndian.AppendUint64(dst, uint64(position))
	}
	dst = binary.BigEndian.AppendUint64(dst, uint64(now.UnixMicro()-pgEpoch))
	if reply {
		return append(dst, 1)
	}
	return append(dst, 0)
}

// Close sends the last confirmed LSN and waits until the server has read it and released the slot. It waits 5 s if
// ctx has no deadline. After an error, the slot may still be held, or be at an older LSN. The connection is always
// closed. A stream that was never started is just closed.
func (s *Stream) Close(ctx context.Context) error {
	if s.wire == nil {
		releaseWalsender(s)
		return nil
	}
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(5 * time.Second)
	}
	s.mu.Lock()
	s.stop(ErrStreamClosed) // the receiver drains from here on
	err := s.wire.SetDeadline(deadline)
	s.mu.Unlock()
	release := context.AfterFunc(ctx, func() { _ = s.wire.SetDeadline(time.Now()) })
	defer release()
	// An update sent after Terminate would hit a closed socket. The resulting reset could overtake the orderly
	// close.
	<-s.reported
	if err == nil {
		_, err = s.wire.Write(append(s.appendUpdates(nil, false), 'X', 0, 0, 0, 4))
	}
	// The server reads both messages even during a large transaction, and closes the connection after releasing the
	// slot. Waiting for that makes exit code 0 mean that the LSN was confirmed.
	if err != nil {
		s.wire.Close()
	}
	s.wg.Wait()
	if err == nil && !errors.Is(s.end, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("wait for the server to receive the last confirmed LSN: %w", s.end)
	}
	_ = s.wire.Close() // the server has closed its side, or err is set
	if err != nil {
		return fmt.Errorf("close replication stream: %w", err)
	}
	return nil
}

// Abort closes the connection at once, without a last status update.
func (s *Stream) Abort() {
	if s.wire == nil {
		s.conn.Conn().Close()
		return
	}
	s.stop(ErrStreamClosed)
	s.wire.Close()
	s.wg.Wait()
}

// quoteNames formats publication names for pgoutput: quoted identifiers, separated by commas.
func quoteNames(names []string) string {
	quoted := make([]string, len(names))
	for i, n := range names {
		quoted[i] = `"` + strings.ReplaceAll(n, `"`, `""`) + `"`
	}
	return strings.Join(quoted, ",")
}

// QuoteLiteral quotes s as a SQL literal, for statements that take no parameters.
func QuoteLiteral(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" }
