package replication

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"runtime/debug"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/memlimit"
)

// hugeMessage is the size from which a message's copies decide the peak memory. There are three: the driver's, the
// slab and the record. The driver drops its copy with the next read. Freeing it before the slab is pushed leaves two.
// The next such message gets its slab only when the queue has room for it, so a series of them needs one more.
const hugeMessage = memlimit.LargeRow

// holdsHugeRow reports whether s begins with a huge row. At least a commit follows it, so the next read will return.
func holdsHugeRow(s *slab) bool {
	return len(s.buf) >= hugeMessage && pglogrepl.MessageType(s.buf[entryHeader]) != pglogrepl.MessageTypeMessage
}

// slabWriter fills slabs and pushes them into the queue. It belongs to the receiver.
type slabWriter struct {
	ctx   context.Context
	queue *queue
	cur   *slab
}

func (w *slabWriter) add(lsn checkpoint.LSN, msg []byte) error {
	if len(w.cur.buf)+len(msg)+entryHeader > slabSize {
		if err := w.flush(); err != nil {
			return err
		}
		if len(msg) >= hugeMessage {
			if err := w.queue.awaitRoom(w.ctx, int64(len(msg))); err != nil {
				return err
			}
			debug.FreeOSMemory()
		}
	}
	w.cur.add(lsn, msg)
	return nil
}

func (w *slabWriter) addProgress(lsn checkpoint.LSN) { w.cur.addProgress(lsn, false) }

// flush blocks while the queue is full, which creates back-pressure.
func (w *slabWriter) flush() error {
	if len(w.cur.buf) == 0 {
		return nil
	}
	if len(w.cur.buf) >= hugeMessage {
		debug.FreeOSMemory()
	}
	if err := w.queue.push(w.ctx, w.cur); err != nil {
		return err
	}
	w.cur = w.queue.newSlab()
	return nil
}

// receive reads from the connection until it ends.
func (s *Stream) receive() {
	defer s.wg.Done()
	w := &slabWriter{ctx: s.draining, queue: s.queue, cur: s.queue.newSlab()}
	s.assembler.out = w
	err := s.assembler.close(s.receiveInto(w))
	if ferr := w.flush(); ferr != nil {
		err = ferr
	}
	s.drain(err)
}

func (s *Stream) receiveInto(w *slabWriter) error {
	_, s.pace.unix = s.wire.RemoteAddr().(*net.UnixAddr)
	var resumed time.Time
	for {
		// Push what has arrived before the next read can block.
		if s.front.ReadBufferLen() == 0 && !s.buf.pending.Load() && !holdsHugeRow(w.cur) {
			if err := w.flush(); err != nil {
				return err
			}
			if s.buf.emptied.Swap(false) { // once per read of the socket: TLS may still hold a few messages
				resumed = s.pause(resumed)
			}
		}
		msg, err := s.receiveMessage()
		if err != nil {
			return err
		}
		if err := s.accept(w, msg); err != nil {
			return err
		}
	}
}

// pause lets messages accumulate while the stream is busy. It takes and returns the time at which a pause ended.
func (s *Stream) pause(last time.Time) time.Time {
	d := s.pace.next(time.Since(last))
	s.catchingUp.Store(s.pace.catchingUp)
	if d > 0 && s.pace.unix {
		sleepBriefly(d)
	} else {
		time.Sleep(d)
	}
	return time.Now()
}

// CatchingUp reports whether the latest messages came at a high rate, and at least a second after their commit.
func (s *Stream) CatchingUp() bool { return s.catchingUp.Load() }

// receiveMessage returns the payload of the next CopyData, valid until the next call.
func (s *Stream) receiveMessage() ([]byte, error) {
	for {
		msg, err := s.front.Receive()
		if err != nil {
			return nil, fmt.Errorf("read replication stream: %w", err)
		}
		switch m := msg.(type) {
		case *pgproto3.CopyData:
			data := m.Data
			m.Data = nil // the driver reuses m, which would keep a huge message while the next one is read
			return data, nil
		case *pgproto3.ErrorResponse:
			return nil, fmt.Errorf("replication stream: %w", pgconn.ErrorResponseToPgError(m))
		case *pgproto3.CopyDone, *pgproto3.CommandComplete:
			return nil, fmt.Errorf("read replication stream: the server ended it: %w", io.EOF)
		case *pgproto3.NoticeResponse:
			notice := (*pgconn.Notice)(pgconn.ErrorResponseToPgError((*pgproto3.ErrorResponse)(m)))
			if NoticeTooNew(notice) {
				return nil, fmt.Errorf("replication stream: %w: %s", ErrPublicationTooNew, m.Message)
			}
			if s.cfg != nil && s.cfg.OnNotice != nil {
				s.cfg.OnNotice(s.conn, notice)
			}
		case *pgproto3.ParameterStatus:
		default:
			return nil, fmt.Errorf("read replication stream: unexpected message %T", m)
		}
	}
}

func (s *Stream) accept(w *slabWriter, msg []byte) error {
	switch {
	case len(msg) >= xlogDataHeader && msg[0] == pglogrepl.XLogDataByteID:
		s.pace.observe(msg)
		s.received.Add(uint64(len(msg)))
		s.messages.Add(1)
		lsn, data := checkpoint.LSN(binary.BigEndian.Uint64(msg[1:])), msg[xlogDataHeader:]
		if err := s.assembler.accept(lsn, data); err != nil {
			return err
		}
		if s.backlog != nil && len(data) == commitSize && data[0] == 'C' && len(s.assembler.open) == 0 {
			return s.offerBacklog(w, checkpoint.LSN(binary.BigEndian.Uint64(data[commitEnd:])))
		}
	case len(msg) == keepaliveSize && msg[0] == pglogrepl.PrimaryKeepaliveMessageByteID:
		lsn, urgent := binary.BigEndian.Uint64(msg[1:]), msg[17] != 0
		s.progress.Store(lsn)
		w.cur.addProgress(checkpoint.LSN(lsn), urgent)
		if urgent {
			signal(s.kick)
		}
	default:
		return &ProtocolError{Reason: fmt.Sprintf("CopyData of %d bytes that is neither WAL data nor a keepalive",
			len(msg))}
	}
	return nil
}

// offerBacklog calls StreamOptions.Backlog after the transaction that ends at from.
func (s *Stream) offerBacklog(w *slabWriter, from checkpoint.LSN) error {
	if s.sendBacklog == nil {
		s.sendBacklog = func(lsn checkpoint.LSN, msg []byte) error {
			if msg == nil {
				w.addProgress(lsn)
				return w.flush()
			}
			s.received.Add(uint64(len(msg)))
			return w.add(lsn, msg)
		}
	}
	return s.backlog(s.draining, from, s.sendBacklog)
}

// drain discards messages until the server closes the connection. Close waits for that.
func (s *Stream) drain(err error) {
	s.queue.close(err)
	for s.end == nil {
		_, s.end = s.front.Receive()
	}
}

// The size of a COMMIT message, and the offset of its end LSN.
const (
	commitSize = 1 + 1 + 8 + 8 + 8
	commitEnd  = 1 + 1 + 8
)

// Sizes of the two messages inside CopyData (PostgreSQL documentation, "Streaming
// Replication Protocol").
const (
	xlogDataHeader = 1 + 8 + 8 + 8
	keepaliveSize  = 1 + 8 + 8 + 1
)
