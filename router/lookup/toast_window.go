package lookup

import (
	"bytes"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// maxWindowValues limits the questions to 4 MiB. A NULL takes one byte in the stream's queue, and 32 in a question.
const maxWindowValues = 128 << 10

// previewer shows the changes that a stream has received and not returned yet; see replication/preview.go.
type previewer interface {
	Offset() int64
	Restart()
	Preview(onRow func(*replication.Change, int64) bool, onRelation func(oid uint32)) checkpoint.LSN
	Await(deadline time.Time) bool
	ReadAhead(extra int64)
}

// shape is one definition of a table. Keys can be compared only within a shape.
type shape struct {
	rel      *replication.Relation
	identity []int
	latest   map[string]*question // by key, if no later change of that key is known

	failed        bool           // its last lookup has failed
	outdatedBelow checkpoint.XID // the table does not have this shape for the changes of earlier transactions
}

// question is a change that lacks a value.
type question struct {
	shape     *shape
	offset    int64
	xid       checkpoint.XID
	commit    checkpoint.LSN
	key       string
	row       replication.Tuple // its texts are in the stream's queue
	unchanged string            // a byte for each column: 1 if the row lacks it

	followed   bool // the window has a later change of the key
	superseded bool // a later change is certain, and the table does not have this version
	planned    bool // a batch has taken it, or found that it needs no read
	answer     *answer
}

// window holds the questions from the stream's current change to the last one that was previewed.
type window struct {
	stream    previewer
	shapes    map[uint32][]*shape
	questions []*question // in the stream's order
	values    int         // in their rows
	bytes     int         // in their answers

	offset    int64            // of the last change that was added
	reached   checkpoint.LSN   // every commit up to here was previewed
	described map[uint32]int64 // by table, the offset of the change before its last RELATION message
	scratch   []byte
}

func newWindow(stream previewer) window {
	return window{stream: stream, shapes: map[uint32][]*shape{}, described: map[uint32]int64{}}
}

// current drops the questions that the stream has passed, and returns the one for its current change.
func (w *window) current(c *replication.Change) *question {
	offset := w.stream.Offset()
	w.dropBefore(offset)
	if len(w.questions) == 0 || w.questions[0].offset != offset {
		w.dropBefore(w.offset + 1)
		w.stream.Restart()
		w.offset, w.reached = offset, 0
		clear(w.described)
		return w.ask(c)
	}
	q := w.questions[0]
	if len(c.Old) > 0 { // the router may have taken values from it
		q.row, q.unchanged = slices.Clone(c.New), unchangedColumns(c.New)
	}
	return q
}

func (w *window) dropBefore(offset int64) {
	for len(w.questions) > 0 && w.questions[0].offset < offset {
		q := w.questions[0]
		w.questions[0], w.questions = nil, w.questions[1:]
		w.values -= len(q.row)
		w.setAnswer(q, nil)
		if !q.followed {
			delete(q.shape.latest, q.key)
		}
		if len(q.shape.latest) == 0 {
			q.shape.latest = nil // a map does not shrink
		}
	}
}

func (w *window) setAnswer(q *question, a *answer) {
	w.bytes += a.size() - q.answer.size()
	q.answer = a
}

func (w *window) full() bool { return w.values >= maxWindowValues }

// extend adds the changes that have arrived.
func (w *window) extend() {
	if !w.full() {
		w.reached = w.stream.Preview(w.add, func(oid uint32) { w.described[oid] = w.offset })
	}
}

// describesAgain reports whether a RELATION message for its table follows q. Its key may have another meaning then.
func (w *window) describesAgain(q *question) bool { return w.described[q.shape.rel.OID] >= q.offset }

// add handles a previewed change, and reports whether there is room for more.
func (w *window) add(c *replication.Change, offset int64) bool {
	w.offset = offset
	s := w.findShape(c.Relation)
	if s != nil && len(s.latest) > 0 {
		w.follow(s, c, c.Old)
		w.follow(s, c, c.New)
	}
	mayAsk := true
	if c.Relation.Identity == replication.IdentityFull {
		// Only a partition with another identity lacks the old row. The key is known from the table's first lookup.
		mayAsk = s != nil && len(c.Old) == 0
	}
	if mayAsk && slices.ContainsFunc(c.New, isUnchanged) {
		w.ask(c)
	}
	return !w.full()
}

// follow records that c changes the key of row, which may be empty.
func (w *window) follow(s *shape, c *replication.Change, row replication.Tuple) {
	if len(row) == 0 {
		return
	}
	q := s.latest[string(w.keyOf(s, row, c.Old))]
	if q == nil {
		return
	}
	delete(s.latest, q.key)
	repeats := q.xid == c.Txn.XID && slices.EqualFunc(q.row, c.New, func(a, b replication.Value) bool {
		return a.Kind == b.Kind && bytes.Equal(a.Text, b.Text)
	})
	q.followed, q.superseded = true, q.superseded || !repeats
}

func (w *window) ask(c *replication.Change) *question {
	s := w.findShape(c.Relation)
	if s == nil {
		s = &shape{rel: c.Relation, identity: c.Relation.Key()}
		w.shapes[s.rel.OID] = append(w.shapes[s.rel.OID], s)
	}
	q := &question{
		shape: s, offset: w.offset, xid: c.Txn.XID, commit: c.Txn.CommitLSN, key: string(w.keyOf(s, c.New, c.Old)),
		row: slices.Clone(c.New), unchanged: unchangedColumns(c.New),
	}
	if s.latest == nil {
		s.latest = map[string]*question{}
	}
	s.latest[q.key] = q
	w.questions, w.values = append(w.questions, q), w.values+len(q.row)
	return q
}

func (w *window) findShape(rel *replication.Relation) *shape {
	for _, s := range slices.Backward(w.shapes[rel.OID]) {
		sameTable := s.rel.Schema == rel.Schema && s.rel.Name == rel.Name && s.rel.Identity == rel.Identity
		if sameTable && slices.Equal(s.rel.Columns, rel.Columns) {
			return s
		}
	}
	return nil
}

// keyOf returns the key of row, valid until the next call. PostgreSQL sends a TOASTed key only in the old row.
func (w *window) keyOf(s *shape, row, old replication.Tuple) []byte {
	w.scratch = w.scratch[:0]
	for _, i := range s.identity {
		v := row[i]
		if isUnchanged(v) && len(old) > 0 {
			v = old[i]
		}
		w.scratch = append(append(w.scratch, v.Text...), 0) // text has no zero bytes
	}
	return w.scratch
}

func isUnchanged(v replication.Value) bool { return v.Kind == replication.ValueUnchanged }

func unchangedColumns(row replication.Tuple) string {
	flags := make([]byte, len(row))
	for i, v := range row {
		if isUnchanged(v) {
			flags[i] = 1
		}
	}
	return string(flags)
}
