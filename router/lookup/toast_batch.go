package lookup

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

const (
	maxBatchRows = 1024
	// maxBatchTime is what a batch is planned to take. It is far below Timeout, which ends the session.
	maxBatchTime = 2 * time.Second
	// maxAnswerBytes limits the rows that are held for coming changes. A batch is planned for half of it.
	maxAnswerBytes = 8 << 20
	// assumedRowBytes stands for the size of a statement's rows until one was read.
	assumedRowBytes = 16 << 10
	// A row above this many times the expected size is left to a batch that begins with it.
	sizeTolerance = 8
	// maxProofDistance is how much WAL the window may plausibly span. Further behind, only xmin can prove a version.
	maxProofDistance = 16 << 20
	valueOverhead    = 32
)

// answer is the row that a table had for a question.
type answer struct {
	statement *rowStatement
	row       replication.Tuple // nil if there was none
	xmin      checkpoint.XID
	first     bool // the first statement of its transaction wrote it
	whole     bool // the row has its large values, and its columns are those of the change
	at        time.Time
	walEnd    checkpoint.LSN // after every commit that the read saw
}

func (a *answer) size() (n int) {
	if a == nil {
		return 0
	}
	for _, v := range a.row {
		n += valueOverhead + len(v.Text)
	}
	return n
}

// rowRead is one execution of a rowStatement.
type rowRead struct {
	q       *question
	current bool // q is the stream's current change
	answer  *answer
	rows    int
	tooBig  bool
}

// tableRead is the part of a batch that uses one statement.
type tableRead struct {
	statement *rowStatement
	reads     []rowRead
	outcome   // its error may also be errAltered
}

// planBatch returns the reads for the current change, which comes first, and for the coming changes that need one.
func (t *ToastReader) planBatch(s *rowStatement, current *question) []*tableRead {
	batch := []*tableRead{{statement: s, reads: []rowRead{{q: current, current: true}}}}
	byStatement := map[*rowStatement]*tableRead{s: batch[0]}
	rows, size, took := 1, t.window.bytes, s.rowTime
	for _, q := range t.window.questions[1:] {
		if q.planned || q.superseded {
			continue
		}
		s := t.statements.last(q)
		if s == nil || s.failed || s.rowTime == 0 {
			continue
		}
		if q.superseded = t.versions.supersede(s, q); q.superseded {
			continue
		}
		if q.planned = t.Remembers != nil && t.Remembers(q.shape.rel, q.row); q.planned {
			continue
		}
		rows, size, took = rows+1, size+cmp.Or(s.rowBytes, assumedRowBytes), took+s.rowTime
		if rows > maxBatchRows || size > maxAnswerBytes/2 || took > t.batchTime {
			break
		}
		if byStatement[s] == nil {
			byStatement[s] = &tableRead{statement: s}
			batch = append(batch, byStatement[s])
		}
		q.planned, byStatement[s].reads = true, append(byStatement[s].reads, rowRead{q: q})
	}
	return batch
}

// readBatch answers the questions of a batch. It returns an error if the first gets no answer. Any other is asked again
// when its change is the current one.
func (t *ToastReader) readBatch(ctx context.Context, batch []*tableRead) error {
	state, err := t.exchange(ctx, batch)
	if err != nil {
		return fmt.Errorf("%w: %w", errBatch, err)
	}
	t.walEnd, t.snapshot = state.walEnd, state.snapshot
	for _, table := range batch {
		table.statement.failed = table.err != nil
		table.statement.rowTime = max(1, table.took/time.Duration(len(table.reads)))
		for _, r := range table.reads {
			if table.err != nil || slices.Contains(state.running, r.q.xid) {
				r.q.planned = false
			} else if !r.tooBig {
				t.accept(r, state)
			}
		}
	}
	if slices.Contains(state.running, batch[0].reads[0].q.xid) {
		return errNotVisible
	}
	return batch[0].err
}

// accept compares a row with its change.
func (t *ToastReader) accept(r rowRead, state serverState) {
	q, a, s := r.q, r.answer, r.answer.statement
	a.at, a.walEnd = time.Now(), state.walEnd
	differs := func(i int) bool { return contradicts(q.row[i], a.row[i].Text) }
	switch {
	case r.rows > 1, !s.sameColumns(state.oldest):
		a.row, a.whole = nil, false
	case r.rows == 0, slices.ContainsFunc(s.compared, differs):
		t.versions.add(s, q.key, a.row, state.horizon)
		q.superseded, a.row = true, nil
	}
	t.window.setAnswer(q, a)
}

// contradicts reports whether a streamed value differs from a stored one, which is nil for NULL.
func contradicts(sent replication.Value, stored []byte) bool {
	return (sent.Kind == replication.ValueNull) != (stored == nil) || !bytes.Equal(sent.Text, stored)
}

// parameters returns those of rowStatement.sql.
func (r *rowRead) parameters(s *rowStatement, walEnd checkpoint.LSN) [][]byte {
	values := make([][]byte, 0, len(s.shape.identity)+2)
	for _, i := range s.shape.identity {
		values = append(values, r.q.row[i].Text)
	}
	var xmin, limit []byte
	if walEnd > r.q.commit+maxProofDistance {
		xmin = strconv.AppendUint(nil, uint64(uint32(r.q.xid)), 10)
	}
	if !r.current {
		limit = strconv.AppendInt(nil, sizeTolerance*int64(max(s.rowBytes, assumedRowBytes)), 10)
	}
	return append(values, xmin, limit)
}

// addRow copies a row of the result, and subtracts its size from room.
func (r *rowRead) addRow(fields [][]byte, room *int) error {
	if r.rows++; r.rows > 1 {
		return nil
	}
	a, s := r.answer, r.answer.statement
	xmin, err := strconv.ParseUint(string(fields[fieldXmin]), 10, 32)
	if err != nil {
		return fmt.Errorf("parse xmin: %w", err)
	}
	a.xmin = r.q.xid + checkpoint.XID(int32(uint32(xmin)-uint32(r.q.xid)))
	a.first, a.row = string(fields[fieldFirst]) == "t", make(replication.Tuple, len(r.q.row))
	for n, i := range slices.Concat(s.compared, s.large) {
		a.row[i].Text = fields[fieldColumns+n]
	}
	size := a.size()
	if a.whole = !slices.ContainsFunc(s.large, func(i int) bool { return a.row[i].Text == nil }); a.whole {
		s.rowBytes = max(size, s.rowBytes-s.rowBytes/8)
	}
	fits := string(fields[fieldFits]) == "t" && size <= *room
	if r.tooBig = !fits && !r.current; r.tooBig {
		a.row = nil
		return nil
	}
	*room -= size
	for i := range a.row {
		a.row[i].Text = bytes.Clone(a.row[i].Text)
	}
	return nil
}
