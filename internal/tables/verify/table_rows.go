package verify

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// This file reads the table's side of a pass.

// chunkBytes is the size of the chunks in which the table is read, if memory allows. At most two are in use at a
// time. Those of a search grow with its ranges.
const chunkBytes = 2 << 20

// pingInterval is how often the connection is checked while the table is read.
const pingInterval = 10 * time.Second

func (v *run) closeReaders() {
	if v.readers != nil {
		v.readers.Close()
		v.readers = nil
	}
}

// readTable reads the table under one snapshot and spills its rows. It calls opened once the snapshot is known.
func (c *tablePass) readTable(ctx context.Context, opened func()) error {
	if c.audit != nil {
		return c.auditTable(ctx)
	}
	return c.readOrder(ctx, &snapshot.Order{Kind: snapshot.OrderWhole}, opened)
}

// readOrder completes an order for the table, executes it, and spills its rows.
func (c *tablePass) readOrder(ctx context.Context, o *snapshot.Order, opened func()) (err error) {
	if c.readers == nil { // the connection outlives this pass
		c.readers = c.NewReaders(context.WithoutCancel(ctx))
	}
	readers := c.readers
	defer func() {
		if err != nil { // the reader may be in the middle of the table
			c.closeReaders()
		}
	}()
	o.Table, o.Test, o.Bytes = c.table, c.rowTest(), min(chunkBytes, c.o.Memory/32)
	o.Bytes = o.Bytes * int64(max(o.Rows, maxRangeRows)) / maxRangeRows
	c.omitExcluded(o)
	readers.Do(o)
	if err := c.spillPostponed(ctx); err != nil {
		return err
	}
	tick := time.NewTicker(pingInterval)
	defer tick.Stop()
	for {
		var chunk *snapshot.Chunk
		select {
		case chunk = <-readers.Chunks():
		case <-tick.C:
			// The reader retries forever, so detect an unreachable server on our own connection.
			if err := c.Database.Ping(ctx); err != nil {
				return fmt.Errorf("ping PostgreSQL: %w", err)
			}
			continue
		case <-ctx.Done():
			return ctx.Err()
		}
		switch {
		case chunk.Err != nil:
			return chunk.Err
		case chunk.Broken && c.audit != nil:
			return c.tooSlow()
		case chunk.Gone, chunk.Broken:
			return errRetry
		}
		if c.form == nil {
			if err := c.open(ctx, chunk); err != nil {
				return err
			}
			c.openAudit()
			opened()
		}
		if err := c.auditChunk(chunk); err != nil {
			return err
		}
		if c.overlap != nil && c.audit.lastKey != nil {
			c.overlap.postponed = chunk
			return nil
		}
		isLast := chunk.Last || o.Kind != snapshot.OrderWhole
		if err := c.spillChunk(ctx, chunk); err != nil || isLast {
			return err
		}
	}
}

// spillChunk spills the rows of a chunk, and recycles it.
func (c *tablePass) spillChunk(ctx context.Context, chunk *snapshot.Chunk) error {
	var tuple replication.Tuple
	for i := range chunk.Rows.Len() {
		tuple, c.recent = chunk.Rows.Tuple(i, tuple), c.floor.XID != 0 && chunk.Passed[i]
		if err := c.row(ctx, tuple, c.firstRows != "" && !chunk.Passed[i]); err != nil {
			return err
		}
	}
	c.readers.Recycle(chunk)
	return nil
}

// row spills one row.
func (c *tablePass) row(ctx context.Context, tuple replication.Tuple, leftOut bool) (err error) {
	if c.noTopic != nil && c.audit.search() == nil {
		return c.noTopic
	}
	c.report.Rows++
	if c.table.Outbox {
		return c.events.row(ctx, c, tuple, leftOut)
	}
	if c.form.NeedsLimit(tuple) {
		if err := c.limitValues(ctx); err != nil {
			return err
		}
	}
	if c.keyless {
		if c.value, err = c.form.AppendRow(c.value[:0], tuple); err != nil {
			return c.unencodable(err)
		}
		whole := c.spelling.row(&c.spelled, c.value)
		hash := c.hash(whole)
		if !c.sample.offer(hash) || !c.only.has(hash) {
			return nil
		}
		c.countUnfit(leftOut)
		return c.put(hash, row{key: whole, recent: c.recent})
	}
	if c.value, err = c.form.AppendKey(c.value[:0], tuple); err != nil {
		return c.unencodable(err)
	}
	n := len(c.value)
	hash := c.hash(c.value)
	if !c.sample.offer(hash) || !c.only.has(hash) || c.audit.outside(c.value) {
		return nil
	}
	r := row{key: c.value, id: c.rowID(tuple), leftOut: leftOut, recent: c.recent}
	if c.value, err = c.form.AppendRow(c.value, tuple); err == nil {
		c.countUnfit(leftOut)
		value := withTrimmed(c.value[n:], c.form.Trimmed())
		r.value = c.digest(&c.hashed, c.auditRow(c.spelling.row(&c.spelled, value)))
	} else if err := c.unencodable(err); err != nil || c.audit == nil { // an audit must not take its key for extra
		return err
	}
	return c.put(hash, r)
}

// countUnfit counts the row that was encoded last, if its record has null in place of a value.
func (c *tablePass) countUnfit(leftOut bool) {
	if c.form.Unfit() && !leftOut {
		c.report.unfit++
	}
}

// limitValues keeps the values that can never fit the topic from being encoded, which takes many times their size.
func (c *tablePass) limitValues(ctx context.Context) error {
	config, err := c.TopicConfig(ctx, c.form.Topic())
	// verify needs only Read, and a search also runs before the topic exists.
	if err != nil && !errors.Is(err, kerr.TopicAuthorizationFailed) && c.noTopic == nil {
		return err
	}
	limit, err := strconv.ParseInt(config["max.message.bytes"], 10, 32)
	if err != nil || limit <= 0 { // not known, so every value may fit
		limit = math.MaxInt32
	}
	c.form.SetLimit(int32(limit))
	return nil
}

// put spills a row. In the first pass, hash replaces the key.
func (c *tablePass) put(hash uint64, r row) error {
	if c.digests {
		c.entry = appendRow(c.entry[:0], hash, r)
	} else {
		c.entry = r.append(c.entry[:0])
	}
	return c.rows.Add(hash, c.entry)
}

// unencodable counts a row that cannot be encoded and is therefore a dead letter.
func (c *tablePass) unencodable(err error) error {
	var fault *router.RouteError
	if !errors.As(err, &fault) {
		return err
	}
	if c.first() {
		c.report.deadLetters++
	}
	return nil
}

// firstRowsOf returns the table's condition in snapshot.rows, or "" if every row must be in the topic.
func (c *tablePass) firstRowsOf(cp checkpoint.Checkpoint) string {
	if p := cp.Tables[c.table.OID]; p.Whole || p.Request != nil && p.Request.Where == "" && !p.Cancelled {
		return "" // the last read had all rows
	}
	return (&snapshot.Selection{PlanOptions: c.o.Snapshot, Lineage: c.lineage}).FirstRows(c.table)
}

// excuseLeftOut reports whether a key has no record because the first snapshot left it out, and counts it if so.
func (w *worker) excuseLeftOut(changes []change, rows []row) bool {
	if len(changes) > 0 || len(rows) != 1 || !rows[0].leftOut {
		return false
	}
	w.report.leftOut++
	return true
}

// omitExcluded keeps an order from fetching the columns that no record has.
func (v *run) omitExcluded(o *snapshot.Order) {
	if o.Table.Outbox || len(v.columns.Options) == 0 {
		return
	}
	o.Omits = func(rel *replication.Relation) []int {
		return v.columns.Omitted(rel, v.lineage.Ancestors(rel.OID))
	}
}
