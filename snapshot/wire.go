package snapshot

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/memlimit"
)

// wireBuffer is the size of a socket read. The frontend alone would read 8 KiB, one system call per 40 rows.
const wireBuffer = 128 << 10

const (
	headerSize = 5 // message type and length; the length includes itself
	lengthSize = 4
	dataRow    = 'D'
	ready      = 'Z' // ReadyForQuery
)

// maxReadAhead limits the temporary file of readAhead.
const maxReadAhead = 1 << 30

// wire sits between the socket and pgconn. While a sink is set, it diverts DataRow messages into the chunk's arena,
// which has the same layout. pgconn sees a result without rows. Its state machine, contexts and errors work as
// usual, but it allocates and copies nothing per row.
type wire struct {
	socket *bufio.Reader
	ahead  memlimit.Spool // see readAhead
	r      *bufio.Reader  // of ahead, and at its end socket again
	pass   int            // bytes of the current message still to pass to pgconn
	sink   *sink          // nil: pass everything to pgconn
}

func newWire(r io.Reader) *wire {
	socket := bufio.NewReaderSize(r, wireBuffer)
	return &wire{socket: socket, r: socket}
}

// readAhead moves the rest of the current result to a temporary file, so that the server is not blocked in sending it.
// Only sink.full may call it. It does nothing until the earlier file has been read.
func (w *wire) readAhead() error {
	if w.r != w.socket {
		return nil
	}
	for limit, kind := memlimit.SpoolLimit(maxReadAhead), byte(0); kind != ready && w.ahead.Size() < limit; {
		head, err := w.socket.Peek(headerSize)
		if err != nil {
			return err
		}
		kind = head[0]
		for left := 1 + int(binary.BigEndian.Uint32(head[1:])); left > 0; {
			part, err := w.socket.Peek(min(left, wireBuffer))
			if err == nil {
				err = w.ahead.Append(part)
			}
			if err != nil {
				return err
			}
			n, _ := w.socket.Discard(len(part)) // it is buffered
			left -= n
		}
	}
	w.r = bufio.NewReaderSize(w.ahead.Reader(), wireBuffer)
	return nil
}

// Read returns the bytes that are not diverted to the sink.
func (w *wire) Read(p []byte) (int, error) {
	for w.pass == 0 {
		head, err := w.r.Peek(headerSize)
		if errors.Is(err, io.EOF) && w.r != w.socket {
			w.ahead.Close()
			w.r = w.socket
			continue
		}
		if err != nil {
			return 0, err
		}
		n := int(int32(binary.BigEndian.Uint32(head[1:])))
		if n < lengthSize {
			return 0, fmt.Errorf("message %q of length %d from the server", head[0], n)
		}
		if w.sink == nil || head[0] != dataRow {
			w.pass = 1 + n
			break
		}
		if err := w.readRow(n - lengthSize); err != nil {
			return 0, err
		}
	}
	n, err := w.r.Read(p[:min(len(p), w.pass)])
	w.pass -= n
	return n, err
}

// readRow passes a row with n bytes after its header to the sink.
func (w *wire) readRow(n int) error {
	s := w.sink
	if s.done {
		_, err := w.r.Discard(headerSize + n)
		return err
	}
	if headerSize+n <= w.r.Size() {
		message, err := w.r.Peek(headerSize + n)
		if err != nil {
			return err
		}
		_, _ = w.r.Discard(len(message)) // it is buffered, and stays valid until the next read
		return s.add(message[headerSize:])
	}
	if _, err := w.r.Discard(headerSize); err != nil {
		return err
	}
	// Read a row that is larger than the buffer directly into the arena.
	at := len(s.rows.arena)
	s.rows.grow(n, s.limit)
	row := s.rows.arena[at : at+n]
	if _, err := io.ReadFull(w.r, row); err != nil {
		return err
	}
	return s.addInPlace(row)
}

// sink collects the rows of one query.
type sink struct {
	rows    *Rows
	columns int  // of a row, ctid, xmin and test not counted
	ctid    bool // the first column is ctid
	places  []uint64
	xmin    bool // the next column is xmin
	next    checkpoint.XID
	xmins   []checkpoint.XID
	test    bool // the next column is the result of Order.Test
	passed  []bool
	// lastSize is the size of the last row.
	lastSize int64

	limit int64 // bytes; 0: none
	count int   // rows; 0: none
	// full is called when a limit is reached; it empties the sink, or sets done.
	full func() error
	done bool // discard further rows
	cut  bool // done was set by a limit in bytes
}

var errRow = errors.New("the server returned a row without the requested columns")

// add copies a DataRow's content.
func (s *sink) add(row []byte) error {
	row, err := s.parse(row)
	if err != nil {
		return err
	}
	at := len(s.rows.arena)
	s.rows.grow(len(row), s.limit)
	s.rows.arena = append(s.rows.arena, row...)
	return s.added(at)
}

// addInPlace adds a DataRow's content that was read into the arena's spare capacity.
func (s *sink) addInPlace(row []byte) error {
	at := len(s.rows.arena)
	values, err := s.parse(row)
	if err != nil {
		return err
	}
	s.rows.arena = append(s.rows.arena, values...) // moves it over the column count
	return s.added(at)
}

func (s *sink) added(at int) error {
	s.rows.at, s.lastSize = append(s.rows.at, at), int64(len(s.rows.arena)-at)
	if s.limit > 0 && int64(len(s.rows.arena)) >= s.limit || s.count > 0 && len(s.rows.at) >= s.count {
		if s.full != nil {
			return s.full()
		}
	}
	return nil
}

// parse validates a DataRow and strips the column count, ctid, xmin and the test.
func (s *sink) parse(row []byte) ([]byte, error) {
	columns := s.columns
	if s.ctid {
		columns++
	}
	if s.xmin {
		columns++
	}
	if s.test {
		columns++
	}
	if len(row) < 2 || int(binary.BigEndian.Uint16(row)) != columns {
		return nil, errRow
	}
	row = row[2:]
	if s.ctid {
		text, rest, _ := cutValue(row)
		place, ok := parsePlace(text)
		if !ok {
			return nil, errRow
		}
		s.places, row = append(s.places, place), rest
	}
	if s.xmin {
		text, rest, ok := cutValue(row)
		if !ok {
			return nil, errRow
		}
		x, err := strconv.ParseUint(string(text), 10, 32)
		if err != nil {
			return nil, errRow
		}
		s.xmins = append(s.xmins, widenXmin(uint32(x), s.next))
		row = rest
	}
	if s.test {
		text, rest, ok := cutValue(row)
		if !ok {
			return nil, errRow
		}
		s.passed, row = append(s.passed, string(text) == "t"), rest
	}
	rest := row
	for range s.columns {
		_, after, ok := cutValue(rest)
		if !ok {
			return nil, errRow
		}
		rest = after
	}
	if len(rest) != 0 {
		return nil, errRow
	}
	return row, nil
}

// cutValue splits off the first value of a DataRow. The value is nil for null.
func cutValue(row []byte) (value, rest []byte, ok bool) {
	if len(row) < lengthSize {
		return nil, nil, false
	}
	n := int(int32(binary.BigEndian.Uint32(row)))
	row = row[lengthSize:]
	if n == -1 {
		return nil, row, true
	}
	if n < 0 || n > len(row) {
		return nil, nil, false
	}
	return row[:n], row[n:], true
}

// widenXmin returns the largest 64-bit xid below next whose low 32 bits are x. next is the first unassigned xid.
// The special ids below 3 are returned unchanged: such rows are older than every transaction.
func widenXmin(x uint32, next checkpoint.XID) checkpoint.XID {
	const firstNormal = 3
	if x < firstNormal || next == 0 {
		return checkpoint.XID(x)
	}
	wide := (next-1)&^0xFFFFFFFF | checkpoint.XID(x)
	if wide >= next && wide >= 1<<32 {
		wide -= 1 << 32
	}
	return wide
}

// grow ensures capacity for n more bytes. It doubles the arena, but only exceeds limit if necessary.
func (r *Rows) grow(n int, limit int64) {
	need := len(r.arena) + n
	if need <= cap(r.arena) {
		return
	}
	size := max(2*cap(r.arena), 64<<10)
	if limit > 0 && int64(size) > limit {
		size = int(limit)
	}
	arena := make([]byte, len(r.arena), max(size, need))
	copy(arena, r.arena)
	r.arena = arena
}
