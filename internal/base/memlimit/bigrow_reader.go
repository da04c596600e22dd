package memlimit

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"runtime/debug"
	"slices"
	"unicode/utf8"
)

// The frame of a message: its type, and a length that includes itself.
const (
	headerSize = 5
	dataRow    = 'D'
	copyData   = 'd'
)

// RowReader passes on what a server sends, and shortens the rows above its limit. That covers query results and
// pgoutput.
type RowReader struct {
	// InBlock, if not nil, reports whether the messages read so far have left a block of a streamed transaction open.
	// Changes have a transaction id there.
	InBlock func() bool

	r     io.Reader
	limit int64

	pass   int64  // bytes up to the next header
	unread []byte // input that was held back; it begins at a header, or is covered by pass
	out    []byte // the rest of a shortened message
	err    error  // ends the input in the middle of a shortened message
}

// NewRowReader returns a RowReader for a connection from its first message on. limit is RowLimit, except in tests.
func NewRowReader(r io.Reader, limit int) *RowReader { return &RowReader{r: r, limit: int64(limit)} }

// Read does not copy ordinary messages. It only follows their headers, and stops before one that needs a look.
func (r *RowReader) Read(p []byte) (int, error) {
	for r.err == nil {
		if len(r.out) > 0 {
			n := copy(p, r.out)
			if r.out = r.out[n:]; len(r.out) == 0 {
				r.out = nil // frees it
			}
			return n, nil
		}
		if r.pass == 0 && len(r.unread) > 0 {
			if err := r.resume(); err != nil {
				return 0, err
			}
			continue
		}
		n, err := r.read(p)
		at := r.pass
		for at+headerSize <= int64(n) && !isRowAbove(p[at:], min(r.limit, LargeRow)) {
			at += messageSize(p[at:])
		}
		if at < int64(n) {
			r.unread, n = slices.Insert(r.unread, 0, p[at:n]...), int(at)
		}
		r.pass = at - int64(n)
		if n > 0 || err != nil || len(p) == 0 {
			return n, err
		}
	}
	return 0, r.err
}

func messageSize(header []byte) int64 { return 1 + int64(binary.BigEndian.Uint32(header[1:])) }

func isRowAbove(header []byte, size int64) bool {
	return messageSize(header) > size && (header[0] == dataRow || header[0] == copyData)
}

func (r *RowReader) read(p []byte) (int, error) {
	if len(r.unread) == 0 {
		return r.r.Read(p)
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

type readFunc func([]byte) (int, error)

// Read calls f.
func (f readFunc) Read(p []byte) (int, error) { return f(p) }

// resume handles the header that Read has held back. After an error it may be called again.
func (r *RowReader) resume() error {
	if have := len(r.unread); have < headerSize {
		r.unread = slices.Grow(r.unread, headerSize)
		n, err := io.ReadFull(r.r, r.unread[have:headerSize])
		if r.unread = r.unread[:have+n]; err != nil {
			return err
		}
	}
	size := messageSize(r.unread)
	if size > LargeRow {
		debug.FreeOSMemory()
	}
	if !isRowAbove(r.unread, r.limit) {
		r.pass = size
		return nil
	}
	s := shortener{in: &io.LimitedReader{R: readFunc(r.read), N: size}, budget: r.limit / 3}
	if r.InBlock != nil && r.InBlock() {
		s.xidSize = 4
	}
	if r.out = s.message(); s.err != nil {
		// Not wrapped: the driver would continue after a timeout, but the bytes are gone.
		r.err = fmt.Errorf("read a row of %d bytes: %s: %w", size, s.err.Error(), io.ErrUnexpectedEOF)
	}
	return nil
}

// shortener copies one message. After an error its methods do nothing.
type shortener struct {
	in      *io.LimitedReader
	out     bytes.Buffer
	budget  int64 // for the values that are kept whole
	xidSize int64
	err     error
}

// copy copies n bytes, and returns the last eight of the output as a big-endian number.
func (s *shortener) copy(n int64) (last uint64) {
	if s.err == nil {
		_, s.err = io.CopyN(&s.out, s.in, n)
	}
	if s.err != nil {
		return 0
	}
	for _, b := range s.out.Bytes()[max(0, s.out.Len()-8):] {
		last = last<<8 | uint64(b)
	}
	return last
}

// message follows the PostgreSQL documentation: "Message Formats", and "Logical Replication Message Formats".
func (s *shortener) message() []byte {
	const xlogHeader = 1 + 3*8
	kind := byte(s.copy(1))
	s.copy(4)
	if kind == dataRow {
		for range uint16(s.copy(2)) {
			s.value()
		}
	} else {
		s.change(byte(s.copy(xlogHeader + 1)))
	}
	if s.copy(s.in.N); s.err != nil {
		return nil
	}
	binary.BigEndian.PutUint32(s.out.Bytes()[1:], uint32(s.out.Len()-1))
	return s.out.Bytes()
}

func (s *shortener) change(kind byte) {
	switch kind {
	case 'I', 'U', 'D':
		s.copy(s.xidSize + 4) // the relation
		for s.in.N > 0 && s.err == nil {
			for range uint16(s.copy(1 + 2)) { // which tuple it is, and its columns
				if byte(s.copy(1)) == 't' {
					s.value()
				}
			}
		}
	case 'M':
		s.copy(s.xidSize + 1 + 8) // flags and LSN
		for last := byte(1); last != 0; {
			last = byte(s.copy(1)) // the prefix
		}
		s.value()
	}
}

// value copies a length and its bytes, or cuts them.
func (s *shortener) value() {
	size := int64(int32(s.copy(4))) // -1 is null
	if size <= prefixSize+int64(trailerSize) || size <= s.budget {
		s.budget -= size
		s.copy(max(size, 0))
		return
	}
	hash, prefix := sha256.New(), make([]byte, prefixSize+1)
	if _, s.err = io.ReadFull(io.TeeReader(s.in, hash), prefix); s.err == nil {
		_, s.err = io.CopyN(hash, s.in, size-int64(len(prefix)))
	}
	end := prefixSize
	for end > prefixSize-utf8.UTFMax && !utf8.RuneStart(prefix[end]) {
		end--
	}
	value := Cut{prefix[:end], int(size), [sha256.Size]byte(hash.Sum(nil))}.Value()
	binary.BigEndian.PutUint32(s.out.Bytes()[s.out.Len()-4:], uint32(len(value)))
	s.out.Write(value)
}
