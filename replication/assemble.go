package replication

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/memlimit"
)

// ErrStreamed ends a stream that cannot return a streamed transaction exactly. A stream without SpoolLimit can.
var ErrStreamed = errors.New("a large transaction must be read again, after its commit")

// The reasons for ErrStreamed. DESIGN.md explains why each is outside the shape that is known to be exact.
var (
	errSpoolLimit = fmt.Errorf("its changes exceed source.spool-limit, or %d MiB if TMPDIR is in memory",
		memlimit.SpoolMemory>>20)
	errSavepoint      = errors.New("it has savepoints")
	errMessage        = errors.New("it has logical messages")
	errBeforeStart    = errors.New("it began before this session")
	errDescribedTwice = errors.New("one of its tables or types was altered while it ran")
)

// output receives protocol 1 messages, and the LSNs up to which everything has been sent.
type output interface {
	add(lsn checkpoint.LSN, msg []byte) error
	addProgress(lsn checkpoint.LSN)
}

// assembler turns pgoutput's protocol 2 into protocol 1. It keeps the blocks of a transaction in progress until that
// commits, and then passes on what protocol 1 would have sent. So nothing after it knows of streaming.
//
// It fails with ErrStreamed as soon as a transaction leaves the shape for which both protocols are known to agree.
type assembler struct {
	out        output
	limit      int64          // of all spools together
	from       checkpoint.LSN // where the stream starts
	sendsEmpty bool           // PostgreSQL 14 sends transactions without published changes

	open    map[uint32]*streamed
	block   *streamed // whose block is being received
	spooled int64
}

// streamed is a transaction in progress.
type streamed struct {
	xid       uint32
	early     bool           // it may have begun before the stream's start
	first     checkpoint.LSN // of its first change, or the stream's start
	spool     memlimit.Spool
	described map[string]string // the last RELATION and TYPE messages, by their kind and OID
}

// spoolHeader is a spooled message's LSN and length.
const spoolHeader = 8 + 4

// accept handles one message from the server.
func (a *assembler) accept(lsn checkpoint.LSN, msg []byte) error {
	if len(msg) == 0 {
		return a.out.add(lsn, msg) // the decoder rejects it
	}
	kind, r := msg[0], reader{buf: msg[1:]}
	var err error
	switch {
	case a.block != nil && kind == 'E':
		a.block = nil
	case a.block != nil && kind == 'O': // the decoder would ignore it
	case a.block != nil:
		if xid := r.uint32(); !r.short {
			err = a.keep(a.block, xid, lsn, kind, r.buf)
		}
	case kind == 'S':
		err = a.start(lsn, r.uint32(), r.uint8() == 1)
	case kind == 'A':
		err = a.abort(r.uint32(), r.uint32())
	case kind == 'c':
		if xid := r.uint32(); r.len() == 1+3*8 {
			return a.commit(lsn, xid, r.buf)
		}
		r.short = true
	default:
		if err := a.noteDescription(nil, kind, r.buf); err != nil {
			return err
		}
		return a.out.add(lsn, msg)
	}
	if r.short {
		return &ProtocolError{LSN: lsn, Message: kind, Reason: "the message has a wrong length"}
	}
	return err
}

func (a *assembler) start(lsn checkpoint.LSN, xid uint32, first bool) error {
	if first == (a.open[xid] != nil) {
		return &ProtocolError{LSN: lsn, Message: 'S', Reason: "the first block of a transaction is missing or repeated"}
	}
	if first {
		if a.open == nil {
			a.open = map[uint32]*streamed{}
		}
		a.open[xid] = &streamed{xid: xid, early: lsn < a.from, first: max(lsn, a.from), described: map[string]string{}}
	}
	a.block = a.open[xid]
	return nil
}

func (a *assembler) keep(t *streamed, xid uint32, lsn checkpoint.LSN, kind byte, body []byte) error {
	switch {
	case xid != t.xid:
		return t.refuse(errSavepoint)
	case kind == 'M':
		return t.refuse(errMessage)
	case t.early:
		return t.refuse(errBeforeStart)
	case a.spooled+int64(len(body)) > a.limit:
		return t.refuse(errSpoolLimit)
	}
	var head [spoolHeader + 1]byte
	binary.BigEndian.PutUint64(head[:], uint64(lsn))
	binary.BigEndian.PutUint32(head[8:], uint32(1+len(body)))
	head[spoolHeader] = kind
	a.spooled += int64(len(head) + len(body))
	if err := t.spool.Append(head[:]); err != nil {
		return t.refuse(err)
	}
	if err := t.spool.Append(body); err != nil {
		return t.refuse(err)
	}
	return a.noteDescription(t, kind, body)
}

// noteDescription compares a RELATION or TYPE message with those of the other open transactions. from is nil outside
// a block.
func (a *assembler) noteDescription(from *streamed, kind byte, body []byte) error {
	if kind != 'R' && kind != 'Y' || len(body) < 4 {
		return nil
	}
	object := string(kind) + string(body[:4])
	for _, t := range a.open {
		if t == from {
			t.described[object] = string(body)
		} else if known, ok := t.described[object]; ok && known != string(body) {
			return t.refuse(errDescribedTwice)
		}
	}
	return nil
}

// remove frees a transaction that has ended.
func (a *assembler) remove(t *streamed) {
	a.spooled -= t.spool.Size()
	t.spool.Close()
	delete(a.open, t.xid)
}

func (a *assembler) abort(xid, sub uint32) error {
	switch t := a.open[xid]; {
	case t == nil: // PostgreSQL 18 also reports rollbacks in transactions that it has not streamed
	case sub == xid:
		a.remove(t)
	default:
		return t.refuse(errSavepoint)
	}
	return nil
}

// commit passes on a transaction. body has the fields of a COMMIT: flags, commit LSN, end LSN and time.
func (a *assembler) commit(lsn checkpoint.LSN, xid uint32, body []byte) error {
	t := a.open[xid]
	if t == nil {
		return &ProtocolError{LSN: lsn, Message: 'c', Reason: "the transaction was not streamed"}
	}
	defer a.remove(t)
	commit, end := checkpoint.LSN(binary.BigEndian.Uint64(body[1:])), checkpoint.LSN(binary.BigEndian.Uint64(body[9:]))
	begin := binary.BigEndian.AppendUint32(append(append([]byte{'B'}, body[1:9]...), body[17:]...), xid)
	sent, err := a.sendChanges(t, commit, begin)
	switch {
	case err != nil:
		return err
	case !sent && !a.sendsEmpty:
		a.out.addProgress(end)
		return nil
	case !sent:
		if err := a.out.add(commit, begin); err != nil {
			return err
		}
	}
	return a.out.add(end, append([]byte{'C'}, body...))
}

// sendChanges passes on the spooled messages, and begin before the first.
func (a *assembler) sendChanges(t *streamed, commit checkpoint.LSN, begin []byte) (sent bool, err error) {
	r, head := t.spool.Reader(), make([]byte, spoolHeader)
	var msg []byte
	for left := t.spool.Size(); left > 0; {
		if _, err = io.ReadFull(r, head); err == nil {
			if n := int(binary.BigEndian.Uint32(head[8:])); n <= cap(msg) {
				msg = msg[:n]
			} else {
				msg = make([]byte, n)
			}
			_, err = io.ReadFull(r, msg)
		}
		if err != nil {
			return sent, t.refuse(fmt.Errorf("read a temporary file: %w", err))
		}
		left -= int64(spoolHeader + len(msg))
		if !sent {
			if sent, err = true, a.out.add(commit, begin); err != nil {
				return sent, err
			}
		}
		if err := a.out.add(checkpoint.LSN(binary.BigEndian.Uint64(head)), msg); err != nil {
			return sent, err
		}
		if len(msg) > slabSize {
			msg = nil // see hugeMessage
		}
	}
	return sent, nil
}

// close frees the spools, and returns the error that ends the stream. The server decodes a streamed transaction before
// others that commit earlier, and even if it rolls back. So its failure to do that says nothing about protocol 1.
func (a *assembler) close(err error) error {
	var newest *streamed
	for _, t := range a.open {
		a.remove(t)
		if newest == nil || t.first > newest.first {
			newest = t
		}
	}
	if newest != nil && (DecodingFailed(err) || PublicationTooNew(err)) {
		return newest.refuse(err)
	}
	return err
}

// streamedError is ErrStreamed. It does not wrap its cause, which must not decide what happens next.
type streamedError struct {
	cause  string
	openAt checkpoint.LSN
}

func (t *streamed) refuse(cause error) error { return &streamedError{cause.Error(), t.first} }

func (e *streamedError) Error() string { return ErrStreamed.Error() + ": " + e.cause }
func (e *streamedError) Unwrap() error { return ErrStreamed }

// OpenAt returns an LSN at which the transaction was open.
func (e *streamedError) OpenAt() checkpoint.LSN { return e.openAt }

// sendsEmptyTransactions reports whether a server with this server_version sends transactions without changes.
func sendsEmptyTransactions(version string) bool { return strings.HasPrefix(version, "14") }
