package lookup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// The code in toast*.go reads the large values that an update leaves unchanged, and that the stream therefore lacks.

const (
	// toastPause is how long a table is not read after a failure, so that it does not delay the other tables.
	toastPause = 30 * time.Second
	// gatherTime is how long a batch waits for more changes in a backlog.
	gatherTime = 10 * time.Millisecond

	// The stream gets briefWait to reach the WAL position of a read. A quiet server may not flush that WAL for seconds.
	briefWait = 25 * time.Millisecond
	// longWait applies for longWaitPeriod after a wait has failed, if the stream has moved since. Rows are then not read
	// again without end. An asynchronous commit is flushed within three times wal_writer_delay, by default 600 ms.
	longWait       = 700 * time.Millisecond
	longWaitPeriod = 10 * time.Second
	// While the stream still brings commits from before the read, a wait lasts until they pause for backlogPause, or for
	// backlogWait in all. The stream's queue may grow by proofBuffer meanwhile.
	backlogPause, backlogWait = 100 * time.Millisecond, 2 * time.Second
	proofBuffer               = 8 << 20
)

var errNotVisible = errors.New("the transaction is not visible yet; it may be waiting for a synchronous standby")

// ToastReader reads unchanged TOAST values from their tables. DESIGN.md has the argument.
type ToastReader struct {
	// Remembers, if not nil, reports whether a coming change will probably need no read.
	Remembers func(rel *replication.Relation, row replication.Tuple) bool

	base       context.Context
	conn       *replication.Conn
	log        zerolog.Logger
	catchingUp func() bool
	window     window
	statements rowStatements
	versions   laterVersions

	paused     map[uint32]time.Time // until when, by table; 0 stands for all tables
	walEnd     checkpoint.LSN       // at the last read
	snapshot   string               // that belongs to walEnd
	batchTime  time.Duration        // maxBatchTime, except in tests
	wait       time.Duration        // briefWait, except in tests
	waitFailed time.Time
	stoodAt    checkpoint.LSN // window.reached at that time
}

// NewToastReader returns a ToastReader for the changes of a stream. It uses l's connection.
func NewToastReader(l *Lookup, stream *replication.Stream, log zerolog.Logger) *ToastReader {
	base, conn := l.Session()
	return &ToastReader{
		base: base, conn: conn, log: log, catchingUp: stream.CatchingUp, window: newWindow(stream.Previewer()),
		statements: newRowStatements(conn), versions: newLaterVersions(),
		paused: map[uint32]time.Time{}, wait: briefWait, batchTime: maxBatchTime,
	}
}

// Read implements router.ToastOptions.Read for the stream's current change. If the server refuses, the record names the
// values as missing.
func (t *ToastReader) Read(c *replication.Change, columns []int, moved bool) (replication.Tuple, error) {
	q, oid := t.window.current(c), c.Relation.OID
	defer t.window.setAnswer(q, nil) // it has no size limit, and the next call may be days away
	if c.Relation.Identity == replication.IdentityFull && !slices.Equal(q.shape.identity, c.Relation.PrimaryKey) {
		return nil, nil // under FULL, a new primary key makes no new shape
	}
	if q.superseded {
		return replication.Tuple{}, nil
	}
	if now := time.Now(); now.Before(t.paused[oid]) || now.Before(t.paused[0]) {
		return nil, nil
	}
	if q.xid < q.shape.outdatedBelow {
		return nil, nil
	}
	err := t.answer(q, columns)
	failedBefore := q.shape.failed
	q.shape.failed = err != nil
	if err == nil {
		return t.judge(q, moved), nil
	}
	table := c.Relation.Schema + "." + c.Relation.Name
	switch {
	case errors.Is(err, errNotVisible):
		oid = 0
	case errors.Is(err, errAltered):
		return nil, nil
	case !replication.IsServer(err), t.conn.IsClosed(), errors.Is(err, errBatch):
		return nil, fmt.Errorf("read unchanged values of %s: %w", table, err)
	case replication.DefinitionChanged(err):
		return nil, t.skipShape(q.shape, err, failedBefore)
	}
	t.paused[oid] = time.Now().Add(toastPause)
	t.log.Warn().Err(err).Str("table", table).Float64("retry_seconds", toastPause.Seconds()).
		Msg("cannot read unchanged TOAST values; records name them in the header toast-missing; " +
			"fix the error, or use REPLICA IDENTITY FULL")
	return nil, nil
}

// skipShape ends the lookups for the changes of a shape that are written by now, because each would fail like the last.
// A later change has that shape only if the table has it again.
func (t *ToastReader) skipShape(s *shape, cause error, failedBefore bool) error {
	if !replication.HasCode(cause,
		replication.CodeUndefinedColumn, replication.CodeUndefinedTable, replication.CodeInvalidSchemaName) {
		if !failedBefore { // it may concern a single row
			return nil
		}
		cause = errors.New("the server cannot convert a key or a value") // its message may quote a masked key
	}
	t.log.Warn().Err(cause).Str("table", s.rel.Schema+"."+s.rel.Name).
		Msg("cannot look up the large values of updates that precede a change of their table; " +
			"records name them in the header toast-missing")
	ctx, cancel := context.WithTimeout(t.base, Timeout)
	defer cancel()
	const nextXID = "SELECT pg_catalog.pg_snapshot_xmax(pg_catalog.pg_current_snapshot())::text::int8"
	if err := t.conn.QueryRow(ctx, nextXID).Scan(&s.outdatedBelow); err != nil {
		return fmt.Errorf("read the next transaction id: %w", err)
	}
	return nil
}

// answer sets q.answer or q.superseded, unless an earlier batch has done so.
func (t *ToastReader) answer(q *question, columns []int) error {
	s := t.statements.find(q, columns)
	if s != nil && q.answer != nil && q.answer.statement == s {
		return nil
	}
	t.window.extend()
	if q.superseded = q.superseded || t.versions.supersede(s, q); q.superseded {
		return nil
	}
	ctx, cancel := context.WithTimeout(t.base, Timeout)
	defer cancel()
	if s != nil {
		if err := t.readVisible(ctx, s, q); !mayBeOutdated(err) {
			return err
		}
	}
	s, err := t.statements.prepare(ctx, q, columns)
	if err != nil {
		return err
	}
	return t.readVisible(ctx, s, q)
}

// readVisible reads a batch that begins with q, once queries see its transaction. The stream sends that earlier; see
// replication.DDLPending.
func (t *ToastReader) readVisible(ctx context.Context, s *rowStatement, q *question) error {
	start := time.Now()
	for t.catchingUp() && t.window.stream.Await(start.Add(gatherTime)) {
		t.window.extend()
	}
	for {
		err := t.readBatch(ctx, t.planBatch(s, q))
		if !errors.Is(err, errNotVisible) || time.Since(start) > DDLTimeout {
			return err
		}
		time.Sleep(min(time.Since(start), DDLPoll))
	}
}

// judge returns the result of Read.
func (t *ToastReader) judge(q *question, moved bool) replication.Tuple {
	a := q.answer
	switch {
	case q.superseded:
		return replication.Tuple{}
	case !a.whole:
		return nil
	case a.xmin == q.xid && !moved:
		return a.row
	case a.xmin == q.xid && a.first: // several rows can pass through a key, but not before the first statement's row
		return a.row
	case t.isLastChange(q):
		return a.row
	case q.followed:
		return replication.Tuple{}
	}
	return nil
}

// isLastChange reports whether the stream proves that nothing wrote the row between q's change and the read. Its xmin
// cannot: the stream lacks the ids of savepoints, and no query tells them from those of later transactions.
func (t *ToastReader) isLastChange(q *question) bool {
	a, w := q.answer, &t.window
	if a.xmin < q.xid || a.xmin <= a.statement.altered { // ALTER TABLE … USING writes rows that are not in the stream
		return false
	}
	w.extend()
	if w.reached < a.walEnd {
		t.awaitStream(q)
	}
	return w.reached >= a.walEnd && !q.followed && !w.describesAgain(q)
}

// awaitStream extends the window to the WAL position of q's read, unless that takes too long, or can prove nothing.
func (t *ToastReader) awaitStream(q *question) {
	a, w := q.answer, &t.window
	deadline := a.at.Add(t.wait)
	if w.reached > t.stoodAt && t.waitFailed.Before(a.at) && a.at.Sub(t.waitFailed) < longWaitPeriod {
		deadline = a.at.Add(max(t.wait, longWait))
	}
	w.stream.ReadAhead(proofBuffer)
	defer w.stream.ReadAhead(0)
	for more := true; w.reached < a.walEnd && !q.followed && !w.describesAgain(q); {
		if !more {
			t.waitFailed, t.stoodAt = time.Now(), w.reached
			return
		}
		before := w.reached
		more = !w.full() && w.stream.Await(deadline)
		w.extend()
		if sinceRead := time.Since(a.at); w.reached > before {
			deadline = a.at.Add(max(deadline.Sub(a.at), min(sinceRead+backlogPause, backlogWait)))
		}
	}
}
