package snapshot

import (
	"math"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// sampleRows is the size of the first fetch, which shows how large the rows are.
const sampleRows = 100

// whole executes an OrderWhole in pieces. At most two pieces are in use at a time. Meanwhile the server waits, with
// its transaction open, unless delivery stalls.
//
// The server cannot tell a reader that leaves a result unread from a frozen one. So the rows are fetched from a portal,
// and a piece ends between two fetches, unless its rows are much larger than expected.
func (w *reader) whole(o *Order, d *description) error {
	if o.Flushed {
		if err := w.waitForFlush(o, d.lsn); err != nil {
			return err
		}
	}
	slots := make(chan struct{}, 2)
	s := &sink{columns: len(d.shape.Relation.Columns), xmin: d.xmin, next: d.snapshot.Xmax, limit: o.Bytes,
		count: o.Rows, test: o.Test != ""}
	var rows Rows
	next := func() error {
		if o.Cancelled() {
			return errStop
		}
		if err := sendInTransaction(w, slots, struct{}{}); err != nil {
			return err
		}
		rows = w.r.getRows(s.columns)
		s.rows, s.xmins, s.passed = &rows, nil, nil
		return nil
	}
	sendPiece := func(last bool) error {
		c := d.chunk(o)
		c.Rows, c.Xmins, c.Passed, c.Last, c.slot = rows, s.xmins, s.passed, last, slots
		rows = Rows{}
		if !last {
			return sendInTransaction(w, w.r.chunks, c)
		}
		w.send(c)
		return w.ctx.Err()
	}
	s.full = func() error {
		if err := sendPiece(false); err != nil {
			return err
		}
		return next()
	}
	w.lastSync = time.Now()
	if err := sendInTransaction(w, w.r.chunks, d.chunk(o)); err != nil {
		return err
	}
	w.headSent = true
	if err := next(); err != nil {
		return w.stopped(o, err)
	}
	if err := w.fetchAll(o, d.selectSQL(o, "", ""), s); err != nil {
		return w.stopped(o, w.classify(err, o, d.table.ref(), true))
	}
	return sendPiece(true)
}

// fetchAll passes the rows of a query to s, and commits.
func (w *reader) fetchAll(o *Order, sql string, s *sink) error {
	front := w.conn.PgConn().Frontend()
	// The comment explains the idle transaction to somebody who finds it in pg_stat_activity.
	front.SendParse(&pgproto3.Parse{Query: sql + " /* fetched in pieces */"})
	front.SendBind(&pgproto3.Bind{})
	for rowSize := int64(0); ; {
		more, err := w.fetch(fetchSize(o, s.rows, rowSize), s)
		if err != nil {
			return err
		}
		if !more {
			return w.commit()
		}
		used := int64(len(s.rows.arena))
		rowSize = max(s.lastSize, used/int64(max(s.rows.Len(), 1)), 1)
		if o.Bytes > 0 && used >= o.Bytes/2 {
			if err := s.full(); err != nil {
				return err
			}
		}
	}
}

// fetchSize returns how many more rows fill three quarters of a piece, or 0 for all. rowSize is 0 if it is not known.
func fetchSize(o *Order, piece *Rows, rowSize int64) uint32 {
	n := int64(math.MaxInt32)
	switch {
	case o.OneStatement:
		return 0
	case rowSize == 0:
		n = sampleRows
	case o.Bytes > 0:
		n = min(n, (o.Bytes/4*3-int64(len(piece.arena)))/rowSize)
	}
	if o.Rows > 0 {
		n = min(n, int64(o.Rows-piece.Len()))
	}
	return uint32(max(n, 1))
}

// fetch passes the next rows of the portal to s, and reports whether more may follow. FETCH would make the server store
// them first, in a file if they exceed work_mem.
func (w *reader) fetch(rows uint32, s *sink) (more bool, err error) {
	pg, wire := w.conn.PgConn(), w.wire
	wire.sink = s
	defer func() { wire.sink = nil }()
	pg.Frontend().SendExecute(&pgproto3.Execute{MaxRows: rows})
	if err := w.sync(); err != nil {
		return false, err
	}
	var failure error
	for w.unanswered > 0 {
		msg, err := pg.ReceiveMessage(w.ctx)
		if err != nil {
			return false, err
		}
		switch msg := msg.(type) {
		case *pgproto3.PortalSuspended:
			more = true
		case *pgproto3.ErrorResponse:
			failure = pgconn.ErrorResponseToPgError(msg)
		case *pgproto3.ReadyForQuery:
			w.unanswered--
		}
	}
	return more, failure
}

// sync sends what is buffered, and a Sync. That leaves the transaction and the portal open, and restarts the server's
// timer for an idle transaction. The current or next fetch reads the answer.
func (w *reader) sync() error {
	front := w.conn.PgConn().Frontend()
	front.SendSync(&pgproto3.Sync{})
	w.unanswered, w.lastSync = w.unanswered+1, time.Now()
	return front.Flush()
}

// stopped sends the final chunk of a cancelled order. If the order is not cancelled, it returns err.
func (w *reader) stopped(o *Order, err error) error {
	if !o.Cancelled() || w.stalled {
		return err
	}
	w.rollback()
	w.send(&Chunk{Order: o, Last: true})
	return nil
}
