package verify

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/capture/fold"
	"github.com/walrelay/walrelay/internal/verify/audit"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

const (
	// A range takes a few milliseconds. After a timeout it shrinks, because a row filter may make it scan much more.
	maxRangeRows, minRangeRows = 4000, 16
	// rangeTimeout is how long a reader may retry one range, and rangeAttempts how often that may happen in a row.
	rangeTimeout, rangeAttempts = 12 * time.Second, 6
	// runningTimeout is how long a recheck of records without an xid waits for the transactions that are running.
	runningTimeout = 5 * time.Minute
)

// readTable spills the table's rows, in short transactions.
func (p *auditPass) readTable(ctx context.Context) error {
	c := p.c
	if p.ctx = ctx; p.result.Began.IsZero() {
		p.result.Began = time.Now()
	}
	if err := p.pace(); err != nil {
		return err
	}
	if c.table.Outbox {
		return p.readOutbox(ctx)
	}
	if c.format().Bare && !c.digests {
		if err := p.awaitVisible(ctx); err != nil {
			return err
		}
	}
	if c.table.Whole {
		return p.readWhole(ctx, "")
	}
	return p.readRanges(ctx, nil)
}

// awaitVisible waits until every record that is older than the pass is certain. A change that waits for a synchronous
// standby is in the topic before it is in the table, and without an xid its key would look extra.
func (p *auditPass) awaitVisible(ctx context.Context) error {
	visible, err := p.awaitSnapshot(ctx, runningTimeout, p.c.before.visibleIn)
	if err == nil && !visible {
		err = &checkpoint.Refusal{
			What:   fmt.Sprintf("a transaction has been running for %s, and records have no xid", runningTimeout),
			Remedy: "the audit tries again; look at pg_stat_activity and pg_prepared_xacts",
		}
	}
	return err
}

// awaitSnapshot reports whether the server's snapshot meets a condition in time.
func (p *auditPass) awaitSnapshot(ctx context.Context, timeout time.Duration, ok func(snapshot.MVCC) bool) (bool, error) {
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline); {
		if s, err := p.c.Database.Visible(ctx); err != nil || ok(s) {
			return err == nil, err
		}
		if err := p.c.pause(ctx); err != nil {
			return false, err
		}
	}
	return false, nil
}

// readOrder executes an order. It returns context.DeadlineExceeded if the server did not answer in time.
func (p *auditPass) readOrder(ctx context.Context, o *snapshot.Order) error {
	if err := p.pace(); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, rangeTimeout)
	defer cancel()
	return p.c.readOrder(limited, o, func() {})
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

func (p *auditPass) tooSlow() error {
	what := "is locked, or too slow to read in a short transaction"
	if p.c.table.Whole && !p.c.table.Outbox {
		what = "has no unique key to read it in ranges, and cannot be read whole in a short transaction"
	}
	return &checkpoint.Refusal{What: p.c.table.String() + " " + what, Remedy: "walrelay verify has no such limit"}
}

// readWhole reads the rows that meet a condition in one transaction.
func (p *auditPass) readWhole(ctx context.Context, where string) error {
	err := p.readOrder(ctx, &snapshot.Order{Kind: snapshot.OrderWhole, Where: where})
	if timedOut(ctx, err) {
		return p.tooSlow()
	}
	return err
}

// readRanges reads the rows after a key, or all of them.
func (p *auditPass) readRanges(ctx context.Context, after []string) error {
	for rows, failures := maxRangeRows, 0; ; {
		err := p.readOrder(ctx, &snapshot.Order{Kind: snapshot.OrderRange, Key: p.c.table.Key, After: after, Rows: rows})
		switch {
		case timedOut(ctx, err) && p.lastKey == nil && failures < rangeAttempts:
			rows, failures = max(rows/8, minRangeRows), failures+1
			continue
		case timedOut(ctx, err):
			return p.tooSlow()
		case err != nil, p.lastKey == nil:
			return err
		}
		after, p.lastKey = p.lastKey, nil
		rows, failures = min(rows+rows/4, maxRangeRows), 0
	}
}

// arrived checks that a chunk has the shape of the first, and notes where the next begins. The pass must be open.
func (p *auditPass) arrived(chunk *snapshot.Chunk) error {
	if p == nil {
		return nil
	}
	c, shape := p.c, &chunk.Shape
	var names []string
	for _, i := range shape.Key {
		names = append(names, shape.Relation.Columns[i].Name)
	}
	if !slices.Equal(names, c.table.Key) || shape.Whole != c.table.Whole ||
		shape.Relation != c.rel && fmt.Sprint(*shape.Relation) != c.shape {
		return errAltered
	}
	// The topic must have everything that any chunk sees.
	p.key, c.lsn = shape.Key, max(c.lsn, chunk.LSN)
	n := chunk.Rows.Len()
	if n == 0 {
		return nil
	}
	last := chunk.Rows.Tuple(n-1, nil)
	if !chunk.Last && chunk.Order.Kind == snapshot.OrderRange {
		p.lastKey = splitID(p.appendID(nil, last))
	}
	if p.sampleKey == nil && !c.table.Outbox && !c.keyless {
		if key, err := c.form.AppendKey(nil, last); err == nil { // otherwise the row is a dead letter
			p.sampleKey = key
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

// rowID returns the row.id with which a repair can read the row again, or nil.
func (p *auditPass) rowID(row replication.Tuple) []byte {
	if p == nil || p.c.digests || !p.task.Repair || p.c.table.Whole {
		return nil
	}
	return p.appendID(nil, row)
}

func splitID(id []byte) (key []string) {
	for len(id) > 0 {
		var text []byte
		text, id = fold.CutBytes(id)
		key = append(key, string(text))
	}
	return key
}

// partial reports whether the pass covers only some slots, and so lacks the previous keys of rows.
func (p *auditPass) partial() bool {
	return p != nil && p.task.To-p.task.From < audit.Slots && p.c.first() && !p.c.keyless
}

// outside reports whether a key belongs to another part of the round. Unlike the pass's hash, this one is the same in
// every process.
func (p *auditPass) outside(key []byte) bool {
	if !p.partial() {
		return false
	}
	slot := int(crc32.Checksum(key, crc32.MakeTable(crc32.Castagnoli)) % audit.Slots)
	return slot < p.task.From || slot >= p.task.To
}
