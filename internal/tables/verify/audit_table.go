package verify

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

const (
	// A range takes a few milliseconds. After a timeout it shrinks, because a row filter may make it scan much more.
	maxRangeRows, minRangeRows = 4000, 16
	// The ranges of a search grow up to searchRangeFactor times as large while each takes less than quickRange. Beside
	// the read of the topic, every round trip to the server waits for a core.
	searchRangeFactor, quickRange = 4, 500 * time.Millisecond
	// rangeTimeout is how long a reader may retry one range, and rangeAttempts how often that may happen in a row.
	rangeTimeout, rangeAttempts = audit.LongestStep, 6
	// runningTimeout is how long a recheck of records without an xid waits for the transactions that are running.
	runningTimeout = 5 * time.Minute
	// spilledRowSize is about what a row with a short key and one record take in the first pass.
	spilledRowSize = 70
)

// auditTable spills the table's rows, in short transactions.
func (c *tablePass) auditTable(ctx context.Context) error {
	c.audit.ctx = ctx
	if c.audit.result.Began.IsZero() {
		c.audit.result.Began = time.Now()
	}
	if err := c.audit.pace(); err != nil {
		return err
	}
	if err := c.checkRoom(); err != nil {
		return err
	}
	if err := c.beginSearch(ctx); err != nil {
		return err
	}
	if c.table.Outbox {
		return c.readOutbox(ctx)
	}
	if c.format().Bare && !c.digests {
		if err := c.awaitVisible(ctx); err != nil {
			return err
		}
	}
	if c.table.Whole {
		return c.readWhole(ctx, "")
	}
	return c.readRanges(ctx, nil)
}

// checkRoom fails before a pass reads a table whose files would not fit.
func (c *tablePass) checkRoom() error {
	task := &c.audit.task
	if c.table.Outbox && task.Search == nil { // an audit usually reads only the new rows
		return nil
	}
	rows := max(c.table.Estimate, 0) * int64(task.To-task.From) / tablestate.AuditSlots
	return fold.CheckRoom(c.o.TempDir, rows*spilledRowSize-c.o.Memory/4)
}

// awaitVisible waits until every record that is older than the pass is certain. A change that waits for a synchronous
// standby is in the topic before it is in the table, and without an xid its key would look extra.
func (c *tablePass) awaitVisible(ctx context.Context) error {
	visible, err := c.awaitSnapshot(ctx, runningTimeout, c.before.visibleIn)
	if err == nil && !visible {
		err = &checkpoint.Refusal{
			What:   fmt.Sprintf("a transaction has been running for %s, and records have no xid", runningTimeout),
			Remedy: "the audit tries again; look at pg_stat_activity and pg_prepared_xacts",
		}
	}
	return err
}

// awaitSnapshot reports whether the server's snapshot meets a condition in time.
func (c *tablePass) awaitSnapshot(ctx context.Context, timeout time.Duration, ok func(snapshot.MVCC) bool) (bool, error) {
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline); {
		if s, err := c.Database.Visible(ctx); err != nil || ok(s) {
			return err == nil, err
		}
		if err := c.pause(ctx); err != nil {
			return false, err
		}
	}
	return false, nil
}

// auditOrder executes an order. It returns context.DeadlineExceeded if the server did not answer in time.
func (c *tablePass) auditOrder(ctx context.Context, o *snapshot.Order) error {
	if err := c.audit.pace(); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, rangeTimeout)
	defer cancel()
	before := c.report.Rows
	if err := c.readOrder(limited, o, func() {}); err != nil {
		return err
	}
	if limit := c.audit.task.Limit; limit > 0 && c.report.Rows > limit { // the table has no estimate, or a wrong one
		return errTooLarge
	}
	if c.audit.search() == nil {
		return nil
	}
	return c.audit.search().Progress.Add(ctx, c.report.Rows-before)
}

// connectReader opens the connection that reads rows.
func (v *run) connectReader(ctx context.Context, more ...replication.ConnOption) (*replication.Conn, error) {
	if v.rounds != nil {
		more = append(more, withTimeout(readTimeout))
	}
	return v.o.ConnectPrimary(ctx, more...)
}

// timedOut reports whether err comes from a limit of the audit.
func timedOut(ctx context.Context, err error) bool {
	return ctx.Err() == nil &&
		(errors.Is(err, context.DeadlineExceeded) || replication.HasCode(err, replication.CodeQueryCanceled))
}

func (c *tablePass) tooSlow() error {
	what := "is locked, or too slow to read in a short transaction"
	if c.table.Whole && !c.table.Outbox {
		what = "has no unique key to read it in ranges, and cannot be read whole in a short transaction"
	}
	return &checkpoint.Refusal{What: c.table.String() + " " + what, Remedy: "walrelay verify has no such limit"}
}

// readWhole reads the rows that meet a condition in one transaction.
func (c *tablePass) readWhole(ctx context.Context, where string) error {
	err := c.auditOrder(ctx, &snapshot.Order{Kind: snapshot.OrderWhole, Where: where, OneStatement: true})
	if timedOut(ctx, err) {
		return c.tooSlow()
	}
	return err
}

// readRanges reads the rows after a key, or all of them.
func (c *tablePass) readRanges(ctx context.Context, after []string) error {
	for rows, failures := maxRangeRows, 0; ; {
		began := time.Now()
		err := c.auditOrder(ctx, &snapshot.Order{Kind: snapshot.OrderRange, Key: c.table.Key, After: after, Rows: rows})
		switch {
		case timedOut(ctx, err) && c.audit.lastKey == nil && failures < rangeAttempts:
			rows, failures = max(rows/8, minRangeRows), failures+1
			continue
		case timedOut(ctx, err):
			return c.tooSlow()
		case err != nil, c.audit.lastKey == nil:
			return err
		}
		c.beginOverlap()
		after, c.audit.lastKey = c.audit.lastKey, nil
		rows, failures = c.audit.nextRangeRows(rows, time.Since(began)), 0
	}
}

// nextRangeRows returns the size of the range after one that has succeeded.
func (p *auditPass) nextRangeRows(rows int, took time.Duration) int {
	limit := maxRangeRows
	if p.search() != nil && took < quickRange {
		limit *= searchRangeFactor
	}
	return min(rows+rows/4, limit)
}

// auditChunk checks that a chunk has the shape of the first, and notes where the next begins. The pass must be open.
func (c *tablePass) auditChunk(chunk *snapshot.Chunk) error {
	if c.audit == nil {
		return nil
	}
	shape := &chunk.Shape
	var names []string
	for _, i := range shape.Key {
		names = append(names, shape.Relation.Columns[i].Name)
	}
	if !slices.Equal(names, c.table.Key) || shape.Whole != c.table.Whole ||
		shape.Relation != c.rel && fmt.Sprint(*shape.Relation) != c.shape {
		return errAltered
	}
	// The topic must have everything that any chunk sees.
	c.audit.key, c.lsn = shape.Key, max(c.lsn, chunk.LSN)
	n := chunk.Rows.Len()
	if n == 0 {
		return nil
	}
	last := chunk.Rows.Tuple(n-1, nil)
	if !chunk.Last && chunk.Order.Kind == snapshot.OrderRange {
		c.audit.lastKey = splitID(c.audit.appendID(nil, last))
	}
	if c.audit.sampleKey == nil && !c.table.Outbox && !c.keyless {
		if key, err := c.form.AppendKey(nil, last); err == nil { // otherwise the row is a dead letter
			c.audit.sampleKey = key
		}
	}
	return nil
}

// appendID appends the text of the row's key columns. Hashes need none.
func (p *auditPass) appendID(dst []byte, row replication.Tuple) []byte {
	for _, i := range p.key {
		dst = fold.AppendBytes(dst, row[i].Text)
	}
	return dst
}

// rowID returns the row.id with which a repair can read the row again, or nil. It is valid until the next call.
func (c *tablePass) rowID(row replication.Tuple) []byte {
	if c.audit == nil || !c.audit.task.Repair || c.table.Whole {
		return nil
	}
	if c.digests && c.audit.search() == nil {
		return nil
	}
	c.audit.id = c.audit.appendID(c.audit.id[:0], row)
	return c.audit.id
}

func splitID(id []byte) (key []string) {
	for len(id) > 0 {
		var text []byte
		text, id = fold.CutBytes(id)
		key = append(key, string(text))
	}
	return key
}

// outside reports whether a key belongs to another part of the round. Unlike the pass's hash, this one is the same in
// every process.
func (p *auditPass) outside(key []byte) bool {
	if p == nil || !p.partial {
		return false
	}
	slot := int(crc32.Checksum(key, crc32.MakeTable(crc32.Castagnoli)) % tablestate.AuditSlots)
	return slot < p.task.From || slot >= p.task.To
}
