package replication

import (
	"encoding/binary"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
)

// Previewer decodes the messages in a Stream's queue without consuming them. Only the goroutine that calls Next may use
// it, while it handles a change.
//
// An offset identifies a message: it is the number of bytes that have passed through the queue, up to its end.
type Previewer struct {
	s       *Stream
	decoder Decoder // has no callbacks, so it has no effect on the stream
	offset  int64   // of the last message that was previewed
	reached checkpoint.LSN
}

// Previewer returns a new Previewer of the stream.
func (s *Stream) Previewer() *Previewer { return &Previewer{s: s} }

// Offset returns the offset of the current change.
func (p *Previewer) Offset() int64 { return p.s.queue.consumed + int64(p.s.current.read) }

// Restart makes the next Preview begin after the current change.
func (p *Previewer) Restart() {
	d := p.s.decoder
	p.decoder = Decoder{relations: map[uint32]*Relation{}, near: d.near, open: d.open, txn: d.txn}
	p.offset, p.reached = p.Offset(), 0
}

// Preview continues through the queue, until that ends or onRow returns false. It returns the LSN up to which every
// commit has been previewed. onRelation is called for each RELATION message. Neither function may use the Stream.
//
// A change is valid during the call, and its texts until the stream has passed it. It has no Seq and no primary key.
func (p *Previewer) Preview(onRow func(c *Change, offset int64) bool, onRelation func(oid uint32)) checkpoint.LSN {
	p.decoder.onRelation = onRelation
	q := p.s.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	start := q.consumed
	for _, s := range append([]*slab{p.s.current}, q.slabs...) {
		if !p.scan(*s, start, onRow) {
			break
		}
		start += int64(len(s.buf))
	}
	return p.reached
}

// scan previews the rest of the slab that begins at the offset start, and reports whether to continue.
func (p *Previewer) scan(s slab, start int64, onRow func(*Change, int64) bool) bool {
	s.read = int(min(max(p.offset-start, 0), int64(len(s.buf))))
	for e, ok := s.next(); ok; e, ok = s.next() {
		if e.keepalive { // the next keepalive may overwrite it, so p.offset stays before it
			if !p.decoder.open {
				p.reached = max(p.reached, e.lsn)
			}
			continue
		}
		ev, err := p.decode(e)
		if err != nil {
			return false // Next returns the error when it gets there
		}
		p.offset = start + int64(s.read)
		switch {
		case ev == nil:
		case ev.Kind == KindCommit:
			p.reached = max(p.reached, ev.LSN)
		case ev.Kind == KindChange && !onRow(ev.Change, p.offset):
			return false
		}
	}
	return true
}

func (p *Previewer) decode(e entry) (*Event, error) {
	const head = 5 // the type, and the OID of a table
	if len(e.msg) >= head {
		switch e.msg[0] {
		case 'M', 'T', 'Y':
			return nil, nil
		case 'I', 'U', 'D':
			if oid := binary.BigEndian.Uint32(e.msg[1:]); p.decoder.relations[oid] == nil {
				p.decoder.relations[oid] = p.s.decoder.relations[oid]
			}
		}
	}
	return p.decoder.Decode(e.lsn, e.msg)
}

// ReadAhead lets the queue exceed its limit by some bytes, until the next call.
func (p *Previewer) ReadAhead(bytes int64) {
	q := p.s.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	q.extra = bytes
	signal(q.space)
}

// Await waits until more may have arrived. It returns false at the deadline, or if the queue is closed or nearly full.
func (p *Previewer) Await(deadline time.Time) bool {
	q := p.s.queue
	q.mu.Lock()
	open := q.err == nil && q.bytes < q.limit/4*3+q.extra
	q.mu.Unlock()
	if !open || !time.Now().Before(deadline) {
		return false
	}
	select {
	case <-q.ready: // the consumer misses nothing: it waits for Ready only after TryNext has returned nil
		return true
	case <-time.After(time.Until(deadline)):
		return false
	}
}
