package relay

import (
	"context"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// This file has the two ways in which rows leave the database: the stream, and the readers.

// simStream is the walsender and the receiver's queue. It implements source.
type simStream struct {
	s     *sim
	ready chan struct{}
	queue []replication.Event

	txn, event int            // the next to send; event 0 is BEGIN
	sent       checkpoint.LSN // everything that ends up to here
}

func newSimStream(s *sim) *simStream {
	return &simStream{s: s, ready: make(chan struct{}, 1), txn: s.db.after(s.db.slot), sent: s.db.slot}
}

// behind reports whether the server has more to send, and the queue has room for it.
func (w *simStream) behind() bool { return w.sent < w.s.db.end && len(w.queue) < 8 }

// send sends up to n events. A transaction without published changes shows only in a keepalive.
func (w *simStream) send(n int) {
	for ; n > 0 && w.behind(); n-- {
		txn := &w.s.db.wal[w.txn]
		ev := replication.Event{Kind: replication.KindBegin, Txn: &txn.Transaction}
		switch {
		case len(txn.changes) == 0:
			ev = replication.Event{Kind: replication.KindProgress, LSN: txn.EndLSN}
		case w.event > len(txn.changes):
			ev.Kind = replication.KindCommit
		case w.event > 0:
			c := txn.changes[w.event-1]
			c.Txn, c.Seq, c.LSN = ev.Txn, uint64(w.event-1), txn.CommitLSN-10+checkpoint.LSN(w.event)
			c.New = slices.Clone(c.New) // a lookup fills it in
			ev.Kind, ev.Change = replication.KindChange, &c
		}
		w.event++
		if ev.Kind == replication.KindProgress || ev.Kind == replication.KindCommit {
			w.txn, w.event, w.sent = w.txn+1, 0, txn.EndLSN
		}
		w.queue = append(w.queue, ev)
	}
	if len(w.ready) == 0 {
		w.ready <- struct{}{}
	}
}

func (w *simStream) TryNext() (*replication.Event, error) {
	w.s.synchronize()
	if len(w.queue) == 0 {
		return nil, nil
	}
	ev := &w.queue[0]
	w.queue = w.queue[1:]
	return ev, nil
}

func (w *simStream) Confirm(lsn checkpoint.LSN) {
	if lsn > w.s.kafka.position.LSN {
		w.s.fail("%d is confirmed, but Kafka has committed only %d", lsn, w.s.kafka.position.LSN)
	}
	w.s.db.slot = max(w.s.db.slot, lsn)
}

func (w *simStream) Ready() <-chan struct{}      { return w.ready }
func (w *simStream) Buffered() int64             { return 0 }
func (w *simStream) CatchingUp() bool            { return false }
func (w *simStream) Close(context.Context) error { return nil }

// simReaders executes an order at some later step, and hands over each of its chunks at a still later one.
type simReaders struct {
	s      *sim
	order  int // of its steps
	chunks chan *snapshot.Chunk
}

func (s *sim) newReaders(order int) *simReaders {
	return &simReaders{s, order, make(chan *snapshot.Chunk, 64)}
}

func (r *simReaders) Do(o *snapshot.Order) {
	r.s.later(r.order, func() { r.handOver(r.s.db.read(o)) })
}

func (r *simReaders) handOver(chunks []*snapshot.Chunk) {
	if len(chunks) > 0 {
		r.s.later(r.order, func() {
			r.chunks <- chunks[0]
			r.handOver(chunks[1:])
		})
	}
}

func (r *simReaders) Chunks() <-chan *snapshot.Chunk { return r.chunks }
func (r *simReaders) Recycle(*snapshot.Chunk)        {}
func (r *simReaders) Close()                         {}

// simCondition is the only condition that a read can have.
const simCondition = "id < '5'"

// read executes an order.
func (d *simDatabase) read(o *snapshot.Order) (chunks []*snapshot.Chunk) {
	t := d.byOID(o.Table.OID)
	add := func() *snapshot.Chunk {
		c := &snapshot.Chunk{Order: o, Snapshot: d.mvcc(), LSN: d.end, Time: time.Now().UTC(), Gone: t == nil}
		if t != nil {
			c.Shape = snapshot.Shape{Relation: t.rel, Key: t.rel.Key(), Whole: t.key == nil, Estimate: -1}
			c.Rows.Reset(len(t.rel.Columns))
		}
		chunks = append(chunks, c)
		return c
	}
	c := add()
	if t == nil || o.Kind == snapshot.OrderPlan || o.Kind == snapshot.OrderSnapshot {
		c.Last = true
		return chunks
	}
	if o.Kind == snapshot.OrderWhole {
		c = add() // the first has no rows
	}
	for _, r := range t.rows {
		asked := slices.ContainsFunc(o.Keys, func(key []string) bool { return key[0] == r.word })
		if o.Kind == snapshot.OrderKeys && !asked || o.After != nil && r.word <= o.After[0] ||
			o.Where == simCondition && r.word >= "5" {
			continue
		}
		if full := o.Rows > 0 && c.Rows.Len() == o.Rows; full && o.Kind == snapshot.OrderRange {
			return chunks
		} else if full && o.Kind == snapshot.OrderWhole {
			c = add()
		}
		row := make([][]byte, len(t.rel.Columns))
		for i, value := range d.tuple(t, r) {
			row[i] = value.Text
		}
		c.Rows.Add(row)
	}
	c.Last = true
	return chunks
}
