package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/memlimit"
	"github.com/walrelay/walrelay/replication"
)

const (
	// lockTimeout limits one wait for a table lock. Between attempts the reader can log the wait or be closed.
	lockTimeout = "5s"
	// cancelTimeout limits a cancel request. If that fails, the connection is closed.
	cancelTimeout = 5 * time.Second
	// disconnectTimeout limits closing a connection.
	disconnectTimeout = time.Second
	// flushPoll is how often the WAL flush position is polled. The WAL writer flushes every 200 ms by default.
	flushPoll = 20 * time.Millisecond

	minSample   = 10      // minimum sampled rows per range
	samplePages = 40      // per range
	minSplit    = 4 << 20 // minimum bytes per range for a table to be split
	pageSize    = 8 << 10 // PostgreSQL's default; only the sample's size depends on it
	percentAll  = 100.0   // of a table's pages
	suffix      = " snapshot"
)

// reader executes orders on one connection.
type reader struct {
	r    *Readers
	ctx  context.Context
	conn *pgx.Conn
	wire *wire
	role string
	// primary and walsender are open beside conn if that leads to a replica.
	primary, walsender *pgx.Conn
	primaryTimeline    string // empty until it is known
	// headSent means that the first chunk of an OrderWhole has been sent.
	headSent bool
	// stalled means that an OrderWhole was given up; see stalledError.
	stalled bool
	// unanswered counts the Sync messages of an OrderWhole whose answer has not been read. lastSync is when the last
	// one was sent, or the read began.
	unanswered int
	lastSync   time.Time
	// prepared means that the statements of prepareSQL exist on conn.
	prepared bool
	// outdated has, by OID, the entries of source.rows that no longer fit their tables; see readFiltered.
	outdated map[uint32]string
}

// fatalError is an error that a retry cannot fix.
type fatalError struct{ err error }

func (e *fatalError) Error() string { return e.err.Error() }
func (e *fatalError) Unwrap() error { return e.err }

var (
	// errMoved means that a table was renamed, dropped or changed its kind between the name lookup and the lock.
	errMoved = errors.New("table was renamed or dropped concurrently")
	errCut   = errors.New("chunk size limit reached")
	errStop  = errors.New("read order cancelled")
)

func (w *reader) connect() error {
	if w.conn != nil && !w.conn.IsClosed() {
		return nil
	}
	w.disconnect()
	open := w.r.o.Connect
	if w.onReplica() {
		open = w.r.o.Replica
	}
	conn, err := open(w.ctx, nameReader, func(c *pgconn.Config) {
		c.BuildFrontend = func(r io.Reader, out io.Writer) *pgproto3.Frontend {
			w.wire = newWire(memlimit.NewRowReader(r, memlimit.RowLimit))
			return pgproto3.NewFrontend(w.wire, out)
		}
		// Limit the load on the source to one process per chunk. JIT compilation would take longer than the read.
		c.RuntimeParams["max_parallel_workers_per_gather"] = "0"
		c.RuntimeParams["jit"] = "off"
	})
	if err != nil {
		return err
	}
	w.conn, w.role = conn, conn.Config().User
	if conn.PgConn().ParameterStatus("server_encoding") == "SQL_ASCII" {
		// As in the stream: otherwise the server rejects bytes that are not UTF-8.
		if _, err := w.simple("SET client_encoding = 'SQL_ASCII'"); err != nil {
			return err
		}
	}
	if w.onReplica() {
		return w.connectWalsender()
	}
	return nil
}

func nameReader(c *pgconn.Config) {
	if name := c.RuntimeParams["application_name"]; name != "" {
		c.RuntimeParams["application_name"] = name + suffix
	}
}

func (w *reader) disconnect() {
	if w.unanswered > 0 && !w.conn.IsClosed() {
		// A query notices a closed connection only when it sends a row.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(w.ctx), disconnectTimeout)
		defer cancel()
		_ = w.conn.PgConn().CancelRequest(ctx) // best effort
	}
	if w.wire != nil {
		w.wire.ahead.Close()
	}
	w.close(w.conn, w.primary, w.walsender)
	w.conn, w.primary, w.walsender, w.wire, w.prepared, w.unanswered = nil, nil, nil, nil, false, 0
}

func (w *reader) close(conns ...*pgx.Conn) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(w.ctx), disconnectTimeout)
	defer cancel()
	for _, conn := range conns {
		if conn != nil {
			_ = conn.Close(ctx) // its work is done
		}
	}
}

// attempt executes an order once. No transaction is open when it returns.
func (w *reader) attempt(o *Order) error {
	w.headSent, w.stalled = false, false
	if err := w.connect(); err != nil {
		w.disconnect()
		return err
	}
	err := w.execute(o)
	if w.stalled {
		w.disconnect() // the server may be blocked in sending rows
		return &fatalError{stalledError{}}
	}
	if w.conn == nil { // the order was given up in the middle of its query
		return err
	}
	w.wire.sink = nil
	if isUnfitServer(err) {
		w.disconnect() // the address may lead to a better server next time
	} else if err != nil {
		w.rollback()
	}
	return err
}

// rollback rolls back an open transaction, and disconnects if that fails.
func (w *reader) rollback() {
	switch {
	case w.unanswered > 0, w.conn.IsClosed(),
		w.primary != nil && w.primary.IsClosed(), w.walsender != nil && w.walsender.IsClosed():
		w.disconnect()
	case w.conn.PgConn().TxStatus() != 'I':
		if _, err := w.simple("ROLLBACK"); err != nil || w.conn.PgConn().TxStatus() != 'I' {
			w.disconnect()
		}
	}
}

// simple runs statements in one round trip.
func (w *reader) simple(sql string) ([]*pgconn.Result, error) {
	return w.conn.PgConn().Exec(w.ctx, sql).ReadAll()
}

func (w *reader) execute(o *Order) error {
	if err := w.readXmin(o); err != nil {
		return err
	}
	if err := w.awaitReplay(o); err != nil {
		return err
	}
	if o.Kind == OrderSnapshot {
		return w.snapshot(o, false)
	}
	at, ok := w.r.cachedRef(o.Table.OID)
	if !ok {
		var err error
		if at, ok, err = w.find(o.Table.OID); err != nil {
			return w.classify(err, o, tableRef{o.Table.Schema, o.Table.Name, false}, false)
		}
		if !ok {
			return w.snapshot(o, true)
		}
	}
	d, err := w.begin(o, at)
	if err != nil {
		return err
	}
	if d.gone {
		w.r.forget(o.Table.OID)
		if err := w.commit(); err != nil {
			return err
		}
		c := d.chunk(o)
		c.Gone, c.Shape = true, Shape{}
		w.send(c)
		return nil
	}
	if err := w.checkCondition(o, at); err != nil {
		return err
	}
	w.r.cacheShape(d)
	if omits := o.Omits; omits != nil {
		d.omitted = slices.DeleteFunc(slices.Clone(omits(d.shape.Relation)),
			func(i int) bool { return slices.Contains(d.shape.Key, i) })
	}
	if err := w.readCompression(d); err != nil {
		return w.classify(err, o, at, false)
	}
	d.unbroken = !o.Since.IsZero() && !d.compressed && unbroken(d.history, o.Since, d.snapshot.Xmax)
	d.xmin = o.Xmin && (o.Since.IsZero() || d.unbroken)
	return w.readFiltered(o, d)
}

func (w *reader) read(o *Order, d *description) error {
	switch o.Kind {
	case OrderPlan:
		return w.plan(o, d)
	case OrderRange, OrderKeys:
		return w.rows(o, d)
	case OrderWhole:
		return w.whole(o, d)
	}
	return &fatalError{fmt.Errorf("read %s: unknown read order kind %d", o.Table, o.Kind)}
}

// snapshot sends a chunk with only the MVCC snapshot.
func (w *reader) snapshot(o *Order, gone bool) error {
	results, err := w.simple(w.beforeSQL() + "SELECT " + nowSQL(w.onReplica()))
	if err != nil {
		return w.classify(err, o, tableRef{}, false)
	}
	d, err := parseNow(results[len(results)-1].Rows[0])
	if err != nil {
		return &fatalError{fmt.Errorf("read MVCC snapshot: %w", err)}
	}
	if err := w.bracket(&d, results); err != nil {
		return err
	}
	c := d.chunk(o)
	c.Gone, c.Last = gone, true
	return w.sendFlushed(c)
}

// find looks up a table's name, which LOCK needs. Inside the transaction, this query would take the snapshot before
// the lock.
func (w *reader) find(oid uint32) (p tableRef, ok bool, err error) {
	results, err := w.simple(`SELECT n.nspname, c.relname, c.relkind FROM pg_catalog.pg_class c
  JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
  WHERE c.relkind IN ('r', 'p') AND c.oid = ` + strconv.FormatUint(uint64(oid), 10))
	if err != nil || len(results[0].Rows) == 0 {
		return tableRef{}, false, err
	}
	row := results[0].Rows[0]
	return tableRef{schema: string(row[0]), name: string(row[1]), partitioned: string(row[2]) == "p"}, true, nil
}

// begin opens the transaction and locks the table, which takes no snapshot. The first query then takes the snapshot
// and describes the table. The order matters: after a rewriting ALTER TABLE or a TRUNCATE, an older snapshot sees
// an empty table.
func (w *reader) begin(o *Order, at tableRef) (*description, error) {
	sort := "on"
	if o.Kind == OrderRange && o.Pages == nil && o.pinned == nil && o.Table.Identity == nil {
		// Force the use of the key's index. With stale statistics the planner might sort the table for every chunk.
		sort = "off"
	}
	describe := fmt.Sprintf("EXECUTE %s(%d)", describeName(!o.Since.IsZero()), o.Table.OID)
	if !w.prepared {
		describe = w.prepareSQL() + describe // PREPARE takes the snapshot too, so it must follow the lock
	}
	results, err := w.simple(w.beforeSQL() + "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; " +
		"SET LOCAL row_security = off; SET LOCAL lock_timeout = '" + lockTimeout + "'; " +
		"SET LOCAL plan_cache_mode = force_generic_plan; " +
		"SET LOCAL enable_sort = " + sort + "; SET LOCAL enable_incremental_sort = " + sort + "; LOCK TABLE " +
		at.from() + " IN ACCESS SHARE MODE; " + describe)
	w.prepared = err == nil // unknown after an error
	if err != nil {
		switch {
		case replication.HasCode(err,
			replication.CodeUndefinedTable, replication.CodeWrongObjectType, replication.CodeInvalidSchemaName):
			w.r.forget(o.Table.OID)
			return nil, errMoved
		case replication.HasCode(err, replication.CodeInsufficientPrivilege):
			if _, cached := w.r.cachedRef(o.Table.OID); cached {
				w.r.forget(o.Table.OID) // the name may now belong to another table
				return nil, errMoved
			}
		}
		return nil, w.classify(err, o, at, false)
	}
	last := results[len(results)-1]
	if len(last.Rows) != 1 {
		return nil, &fatalError{fmt.Errorf("describe %s: %d rows, want 1", at, len(last.Rows))}
	}
	d, err := parseDescription(last.Rows[0], o.Table)
	if err != nil {
		return nil, &fatalError{fmt.Errorf("describe %s: %w", at, err)}
	}
	if !d.gone && d.table.ref() != at {
		// A different table was locked.
		w.r.forget(o.Table.OID)
		return nil, errMoved
	}
	if err := w.bracket(&d, results); err != nil {
		return nil, err
	}
	return &d, w.awaitDDL(o.Table.OID)
}

// prepareSQL prepares both forms of describeSQL. Planning takes longer than reading a chunk, so all tables share the
// plans.
func (w *reader) prepareSQL() string {
	sql := "DEALLOCATE ALL; "
	for _, since := range []bool{false, true} {
		sql += "PREPARE " + describeName(since) + "(pg_catalog.oid) AS " +
			describeSQL(replication.ServerMajor(w.conn.PgConn()), w.r.o.Publications, since, w.onReplica()) + "; "
	}
	return sql
}

func describeName(since bool) string {
	if since {
		return "describe_history"
	}
	return "describe_table"
}

func (w *reader) commit() error {
	_, err := w.simple("COMMIT")
	return err
}

// chunk returns a Chunk without rows.
func (d *description) chunk(o *Order) *Chunk {
	c := &Chunk{Order: o, Snapshot: d.snapshot, own: d.snapshot, LSN: d.lsn, Time: d.time, Shape: d.shape,
		Unbroken: d.unbroken, omitted: d.omitted}
	if !o.Table.Outbox { // its read cannot start over
		c.keyOrder = listOf(d.keys, func(k keyColumn) string { return k.Sorting })
	}
	if d.replayed > 0 {
		c.Snapshot = committedBefore(d.replayed)
	}
	return c
}

// rows executes an OrderRange or OrderKeys.
func (w *reader) rows(o *Order, d *description) error {
	c := d.chunk(o)
	if err := w.readEnd(c, d); err != nil {
		return err
	}
	columns := d.keys
	if o.Kind == OrderKeys {
		columns = d.identity
	}
	var sql string
	var err error
	limit := 0
	switch {
	case !matchesKey(columns, o.Key), !sortsAlike(o.keyOrder, c.keyOrder):
	case o.Kind == OrderKeys:
		limit = len(o.Keys)
		sql = d.keysSQL(o)
	case o.pins:
		return w.pin(c, d)
	case o.pinned != nil && !o.pinned.file.fits(d.shape):
		return w.sendUnpinned(c, errAltered)
	case o.Pages != nil:
		limit = int(w.r.shrunk(o, int64(w.r.rowLimit(o))))
		if sql, err = w.pagesSQL(c, d, limit); err != nil {
			return w.classify(err, o, d.table.ref(), true)
		}
	default:
		limit = int(w.r.shrunk(o, int64(w.r.rowLimit(o))))
		sql = d.rangeSQL(o, limit)
	}
	if sql == "" { // the key or the file has changed, so return no rows
		if err := w.commit(); err != nil {
			return err
		}
		return w.sendFlushed(c)
	}
	s := &sink{columns: len(d.shape.Relation.Columns), xmin: d.xmin, next: d.snapshot.Xmax, test: o.Test != "",
		ctid: o.Pages != nil}
	if o.stopsAtBytes() {
		s.limit, s.full = w.r.shrunk(o, o.Bytes), func() error { return w.cut(s, limit) }
	}
	rows := w.r.getRows(s.columns)
	s.rows = &rows
	err = w.query(sql+"; COMMIT", s)
	w.r.recordOutcome(o, err)
	if err != nil {
		w.r.putRows(rows, o.Bytes)
		if o.pinned != nil && !isTransient(err) { // as after ALTER TYPE … RENAME VALUE
			return w.sendUnpinned(c, err)
		}
		return w.classify(err, o, d.table.ref(), true)
	}
	c.Rows, c.Xmins, c.Passed, c.places = rows, s.xmins, s.passed, s.places
	c.Last = !s.cut
	if o.Kind == OrderRange {
		w.r.recordRowSize(o, &rows)
		if limit > 0 && rows.Len() >= limit {
			c.Last = false
		}
	}
	if o.pinned != nil {
		c.advancePinned()
	}
	return w.sendFlushed(c)
}

// sendFlushed sends a chunk, once what it sees is on disk if its order asks for that.
func (w *reader) sendFlushed(c *Chunk) error {
	if c.Order.Flushed {
		if err := w.waitForFlush(c.Order, c.LSN); err != nil {
			return err
		}
	}
	w.send(c)
	return nil
}

// matchesKey reports whether columns are exactly the columns of a non-empty key.
func matchesKey(columns []keyColumn, key []string) bool {
	return len(key) > 0 && slices.EqualFunc(columns, key, func(k keyColumn, name string) bool { return k.Name == name })
}

// query runs a query whose rows go to the sink. If the sink cut it short, query and connection errors are ignored.
func (w *reader) query(sql string, s *sink) error {
	w.wire.sink = s
	results := w.conn.PgConn().Exec(w.ctx, sql)
	for results.NextResult() {
		_, err := results.ResultReader().Close()
		if err != nil {
			break
		}
	}
	err := results.Close()
	w.wire.sink = nil
	if err == nil || w.ctx.Err() != nil {
		return err
	}
	if s.cut {
		w.rollback()
		return nil
	}
	return err
}

// cut cancels a query at its byte limit. The chunk ends at the current row, and later rows are discarded. The
// cancel request completes before the query returns, so it cannot hit the next statement.
func (w *reader) cut(s *sink, limit int) error {
	s.done = true
	if limit > 0 && s.rows.Len() >= limit {
		return nil // it was the last one anyway
	}
	s.cut = true
	ctx, cancel := context.WithTimeout(w.ctx, cancelTimeout)
	defer cancel()
	if err := w.conn.PgConn().CancelRequest(ctx); err != nil {
		return errCut // ends the connection
	}
	return nil
}

// waitForFlush waits until the WAL up to lsn is on disk. Only an OrderWhole has a transaction open meanwhile. A
// lost connection means that the server may have crashed and lost what was read.
func (w *reader) waitForFlush(o *Order, lsn checkpoint.LSN) error {
	tick := time.NewTicker(flushPoll)
	defer tick.Stop()
	for !o.Cancelled() {
		results, err := w.simple("SELECT pg_catalog.pg_current_wal_flush_lsn()::text")
		if err != nil {
			return w.classify(err, o, tableRef{}, false)
		}
		end, err := checkpoint.ParseLSN(string(results[0].Rows[0][0]))
		if err != nil {
			return &fatalError{fmt.Errorf("read WAL flush position: %w", err)}
		}
		if end >= lsn {
			return nil
		}
		select {
		case <-tick.C:
		case <-w.ctx.Done():
			return w.ctx.Err()
		}
	}
	return nil
}

// classify returns a transient error unchanged, and any other as a *fatalError.
func (w *reader) classify(err error, o *Order, at tableRef, rows bool) error {
	// A condition can name an object that stays unusable, such as a materialized view without data.
	inCondition := rows && o.Where != "" && replication.CauseOf(err) == replication.CauseState
	if w.ctx.Err() != nil || isTransient(err) && !inCondition {
		return err
	}
	return &fatalError{refuse(err, at, w.role, rows && (o.Where != "" || o.Table.Where != ""))}
}
