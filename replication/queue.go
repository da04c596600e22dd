package replication

import (
	"context"
	"encoding/binary"
	"sync"

	"github.com/walrelay/walrelay/checkpoint"
)

// queue passes messages from the receiver to the loop. It uses slabs, so it locks once per slab instead of once per
// message. It is bounded in bytes: push blocks while it is full, and this back-pressure reaches the walsender
// (DESIGN, invariant 8). One goroutine pushes and one takes.
type queue struct {
	limit    int64
	consumed int64 // bytes of the slabs that were passed back; belongs to the goroutine that takes

	mu    sync.Mutex
	slabs []*slab
	bytes int64
	err   error // why the receiver ended; returned after the last slab
	free  []*slab
	// starved admits one slab beyond the limit, because peek has found nothing in the others.
	starved bool
	extra   int64 // bytes beyond the limit; see preview.ReadAhead

	ready chan struct{} // capacity 1: something was pushed, or err was set
	space chan struct{} // capacity 1: something was taken
}

func newQueue(limit int64) *queue {
	return &queue{limit: limit, ready: make(chan struct{}, 1), space: make(chan struct{}, 1)}
}

const (
	// slabSize is the size of one socket read at full speed, about 300 small rows.
	slabSize = 64 << 10
	// freeSlabs is the number of slabs kept for reuse. More would not fit within the limit.
	freeSlabs = 16
)

// slab is a sequence of entries. Each has an 8-byte LSN, a 4-byte length (or keepalive bits) and the payload.
type slab struct {
	buf  []byte
	read int
	// progress is the offset of the last entry if that is a keepalive, otherwise -1. The next keepalive overwrites
	// it.
	progress int
}

const entryHeader = 12

// add appends a pgoutput message.
func (s *slab) add(lsn checkpoint.LSN, msg []byte) {
	s.buf = binary.LittleEndian.AppendUint64(s.buf, uint64(lsn))
	s.buf = binary.LittleEndian.AppendUint32(s.buf, uint32(len(msg)))
	s.buf = append(s.buf, msg...)
	s.progress = -1
}

// The bits of an entry's length that mark a keepalive; no message is that long.
const (
	keepaliveBit = 1 << 31
	urgentBit    = 1 << 30 // the server asked for a reply
)

// addProgress appends a keepalive's WAL end. Consecutive keepalives are merged.
func (s *slab) addProgress(end checkpoint.LSN, urgent bool) {
	n := uint32(keepaliveBit)
	if urgent {
		n |= urgentBit
	}
	if s.progress >= 0 {
		b := s.buf[s.progress:]
		n |= binary.LittleEndian.Uint32(b[8:])
		binary.LittleEndian.PutUint64(b, uint64(end))
		binary.LittleEndian.PutUint32(b[8:], n)
		return
	}
	s.progress = len(s.buf)
	s.buf = binary.LittleEndian.AppendUint64(s.buf, uint64(end))
	s.buf = binary.LittleEndian.AppendUint32(s.buf, n)
}

// merge appends the entries of o. A keepalive at the start of o replaces one at the end of s. Both slabs must be
// unread.
func (s *slab) merge(o *slab) {
	if s.progress >= 0 && len(o.buf) > 0 {
		const bits = 8 // where an entry's length or bits begin
		if first := binary.LittleEndian.Uint32(o.buf[bits:]); first&keepaliveBit != 0 {
			first |= binary.LittleEndian.Uint32(s.buf[s.progress+bits:])
			binary.LittleEndian.PutUint32(o.buf[bits:], first)
			s.buf = s.buf[:s.progress]
		}
	}
	s.progress = -1
	if o.progress >= 0 {
		s.progress = len(s.buf) + o.progress
	}
	s.buf = append(s.buf, o.buf...)
}

// entry is one message, or one keepalive.
type entry struct {
	lsn       checkpoint.LSN
	msg       []byte
	keepalive bool
	urgent    bool
}

// next returns the next entry; ok is false at the end.
func (s *slab) next() (e entry, ok bool) {
	if s.read == len(s.buf) {
		return entry{}, false
	}
	b := s.buf[s.read:]
	e.lsn = checkpoint.LSN(binary.LittleEndian.Uint64(b))
	n := binary.LittleEndian.Uint32(b[8:])
	s.read += entryHeader
	if n&keepaliveBit != 0 {
		e.keepalive, e.urgent = true, n&urgentBit != 0
		return e, true
	}
	e.msg = b[entryHeader : entryHeader+n : entryHeader+n]
	s.read += int(n)
	return e, true
}

func (q *queue) newSlab() *slab {
	q.mu.Lock()
	defer q.mu.Unlock()
	if n := len(q.free); n > 0 {
		s := q.free[n-1]
		q.free[n-1] = nil // or the array would keep a huge message that s takes
		q.free = q.free[:n-1]
		return s
	}
	return &slab{buf: make([]byte, 0, slabSize), progress: -1}
}

// push adds a slab, and blocks while the queue is full. An empty queue accepts a slab larger than the limit, so no
// row is too large.
//
// A slab that fits into the last one is copied there. On an idle stream each keepalive is 12 bytes in a 64 KiB
// buffer. Without the copy, a limit of 1 MiB would let gigabytes pile up while no events are consumed.
func (q *queue) push(ctx context.Context, s *slab) error {
	if err := q.awaitRoom(ctx, int64(len(s.buf))); err != nil {
		return err
	}
	q.mu.Lock()
	q.starved = false
	q.pushLocked(s)
	q.mu.Unlock()
	signal(q.ready)
	return nil
}

// awaitRoom blocks until push would accept n bytes.
func (q *queue) awaitRoom(ctx context.Context, n int64) error {
	for {
		q.mu.Lock()
		hasRoom := q.bytes == 0 || q.bytes+n <= q.limit+q.extra || q.starved
		q.mu.Unlock()
		if hasRoom {
			return nil
		}
		select {
		case <-q.space:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (q *queue) pushLocked(s *slab) {
	if n := len(q.slabs); n > 0 {
		if last := q.slabs[n-1]; len(last.buf)+len(s.buf) <= slabSize {
			before := len(last.buf)
			last.merge(s)
			q.bytes += int64(len(last.buf) - before)
			q.recycleLocked(s)
			return
		}
	}
	q.slabs = append(q.slabs, s)
	q.bytes += int64(len(s.buf))
}

// recycleLocked keeps a consumed slab for newSlab, unless a large message made it grow.
func (q *queue) recycleLocked(s *slab) {
	if cap(s.buf) == slabSize && len(q.free) < freeSlabs {
		s.buf, s.read, s.progress = s.buf[:0], 0, -1
		q.free = append(q.free, s)
	}
}

// close records that nothing more will be pushed, and why.
func (q *queue) close(err error) {
	q.mu.Lock()
	q.err = err
	q.mu.Unlock()
	signal(q.ready)
}

// take returns the oldest slab, or nil if the queue is empty. If it is also closed, take returns the reason. done
// is the previous slab, for reuse. Its bytes count as buffered until it is passed back.
func (q *queue) take(done *slab) (*slab, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if done != nil {
		q.bytes -= int64(len(done.buf))
		q.consumed += int64(len(done.buf))
		signal(q.space)
		q.recycleLocked(done)
	}
	if len(q.slabs) == 0 {
		return nil, q.err
	}
	s := q.slabs[0]
	q.slabs[0] = nil
	q.slabs = q.slabs[1:]
	return s, nil
}

// peek passes the unread entries of current, and then those in the queue, to wanted until that returns true. It
// consumes nothing. If none is wanted, it makes room for more, or returns why the queue is closed.
func (q *queue) peek(current slab, wanted func(entry) bool) (found bool, err error) {
	search := func(s slab) bool {
		for e, ok := s.next(); ok; e, ok = s.next() {
			if wanted(e) {
				return true
			}
		}
		return false
	}
	if search(current) {
		return true, nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, s := range q.slabs {
		if search(*s) {
			return true, nil
		}
	}
	q.starved = true
	signal(q.space)
	return false, q.err
}

// buffered is the number of bytes in the queue, the slab being read included.
func (q *queue) buffered() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes
}

// signal notifies c without blocking.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
