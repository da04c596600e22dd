package verify

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

const (
	// fullEvery is the time between two comparisons of a whole outbox, for each row and record in it. It makes their
	// share of the cost constant.
	fullEvery = 10 * time.Millisecond
	// clockMargin is how much earlier than the floor topics are read. It covers the marks of the last events before it,
	// and the clocks of two instances.
	clockMargin = 3 * time.Second
	// settleTimeout is how long a comparison of all rows waits for running transactions, to spare the next one.
	settleTimeout = 2 * time.Second
	// pagesPerRead is how much of a table one transaction scans.
	pagesPerRead = 1000
	// maxXIDs is far less than the distance at which a 32-bit xmin is ambiguous.
	maxXIDs = 1 << 30
)

// outboxWindow selects the rows of an outbox table that are new since the last audit.
type outboxWindow struct {
	since  time.Time // their events are not older; zero if all rows are compared
	serial bool      // they are selected by key
	loss   map[string]topicLoss
}

// readOutbox spills the rows after the floor, or all rows.
func (c *tablePass) readOutbox(ctx context.Context) error {
	w, e := &c.audit.outbox, c.audit.task.Events
	now, err := c.readMark(ctx)
	if err != nil {
		return err
	}
	w.serial, w.loss = now.Serial != "", map[string]topicLoss{}
	var floor tablestate.AuditMark
	hasFloor := !e.Floor.At.IsZero() && now.XID-e.Floor.XID < maxXIDs && w.serial == (e.Floor.Serial != "")
	// An unasked audit may have excused the rows of a gap, and moved the floor past them.
	gap := c.events.expiry.gap.From
	hidesGap := !gap.IsZero() && e.Floor.At.After(gap)
	if hasFloor && !hidesGap && e.Floor.At.Before(e.Full) { // so the floor stays behind a difference, and all rows wait
		floor, w.since = e.Floor, e.Floor.At.Add(-clockMargin)
	} else if c.digests && !hasFloor {
		ended := func(s snapshot.MVCC) bool { return s.Xmin >= now.XID }
		if _, err := c.awaitSnapshot(ctx, settleTimeout, ended); err != nil {
			return err
		}
	}
	if err := c.readAfter(ctx, floor); err != nil || !c.digests {
		return err
	}
	// A mark can be the floor once a pass has seen every transaction that was running at it.
	switch {
	case hasFloor && floor.At.IsZero(): // among all rows the new ones are not known, and retention may have excused one
	case c.mvcc.Xmin >= now.XID:
		e.Floor, e.Next = now, tablestate.AuditMark{}
	case e.Next.At.IsZero() || e.Next.XID > now.XID:
		e.Next = now
	case c.mvcc.Xmin >= e.Next.XID:
		e.Floor, e.Next = e.Next, now
	}
	c.audit.result.Events = e
	return nil
}

// readMark describes the table's present.
func (c *tablePass) readMark(ctx context.Context) (tablestate.AuditMark, error) {
	m, last := tablestate.AuditMark{At: time.Now().UTC().Truncate(time.Millisecond)}, "''"
	table := pgx.Identifier{c.table.Schema, c.table.Name}.Sanitize()
	var err error
	if key := c.table.Key; len(key) == 1 && !c.table.Whole && !c.audit.task.Table.HiddenKey {
		// A larger cache or increment hands out keys long before their rows are inserted.
		var ascending bool
		err = c.conn.QueryRow(ctx, `
SELECT EXISTS (
  SELECT FROM pg_catalog.pg_sequence s, pg_catalog.pg_attribute a
   WHERE s.seqrelid = pg_catalog.pg_get_serial_sequence($1, $2)::pg_catalog.regclass AND s.seqincrement = 1
     AND s.seqcache = 1 AND NOT s.seqcycle AND a.attrelid = $3 AND a.attname = $2 AND a.atttypid = s.seqtypid)`,
			table, key[0], c.table.OID).Scan(&ascending)
		if ascending {
			last = "(SELECT coalesce(pg_catalog.max(" + pgx.Identifier{key[0]}.Sanitize() + "), 0)::text FROM " + table + ")"
		}
	}
	var text string
	if err == nil {
		err = c.conn.QueryRow(ctx, "SELECT pg_catalog.pg_current_snapshot()::text, "+last).Scan(&text, &m.Serial)
	}
	if err != nil {
		return m, fmt.Errorf("find the last row of %s: %w", c.table, err)
	}
	s, err := snapshot.ParseMVCC(text)
	m.XID = s.Xmax
	return m, err
}

// readAfter reads the rows after a mark. Without ascending keys no index finds them. The server then scans the table's
// pages, and sends only those rows. One that an update moves meanwhile is new in the next audit too.
func (c *tablePass) readAfter(ctx context.Context, floor tablestate.AuditMark) error {
	recent := ""
	switch {
	case c.audit.outbox.serial && floor.At.IsZero():
		return c.readRanges(ctx, nil)
	case c.audit.outbox.serial:
		return c.readRanges(ctx, []string{floor.Serial})
	case !floor.At.IsZero():
		recent = fmt.Sprintf(" AND pg_catalog.age(xmin) BETWEEN 0 AND pg_catalog.age('%d'::pg_catalog.xid)",
			uint32(floor.XID))
	}
	var pages, files int64
	err := c.conn.QueryRow(ctx, `
SELECT coalesce(max(pg_catalog.pg_relation_size(relid)), 0) / pg_catalog.current_setting('block_size')::int, count(*)
  FROM (SELECT $1::oid AS relid UNION SELECT relid::oid FROM `+replication.PartitionTreeSQL("$1::oid")+` t) r`,
		c.table.OID).Scan(&pages, &files)
	if err != nil {
		return fmt.Errorf("read the size of %s: %w", c.table, err)
	}
	for from, step := int64(0), max(pagesPerRead/files, 1); from <= pages && err == nil; from += step {
		where := fmt.Sprintf("ctid >= '(%d,0)'", from)
		if from+step <= pages {
			where += fmt.Sprintf(" AND ctid < '(%d,0)'", from+step)
		}
		err = c.readWhole(ctx, where+recent)
	}
	return err
}

// isNew reports whether a row was inserted after the floor. A new xmin may also come from a mark, or from a frozen row
// of an earlier epoch. An update or a rewrite causes one too, so it is enough for a report but not for sending an event.
func (c *tablePass) isNew(tuple replication.Tuple) bool {
	e := &c.events
	switch {
	case c.audit.outbox.since.IsZero():
		return false
	case c.audit.outbox.serial:
		return true
	case c.audit.task.Repair:
		return false
	case e.mark >= 0 && tuple[e.mark].Kind == replication.ValueText &&
		(e.table.Values == nil || e.table.IsPublished(string(tuple[e.mark].Text))):
		return false
	}
	return c.mvcc.Xmax < 1<<32 || c.o.After.Of(c.table.String()) != connector.AfterKeep
}

// mayLackEvent reports whether a row needs no event in its topic. older is the verdict of verify.
func (c *tablePass) mayLackEvent(topic string, tuple replication.Tuple, older bool) (bool, error) {
	if c.audit == nil {
		return older, nil
	}
	l, known := c.audit.outbox.loss[topic]
	if !known {
		var err error
		if l, err = c.paced.loss(c.audit.ctx, topic, c.audit.outbox.since); err != nil {
			return false, err
		}
		began, err := completeFrom(c.audit.ctx, c, topic)
		if err != nil {
			return false, err
		}
		l.cut, l.recent = l.cut || !began.IsZero(), l.recent || began.After(c.audit.outbox.since)
		c.audit.outbox.loss[topic] = l
	}
	// With snapshot: none, only its key shows that a row is not an old one that was updated.
	if c.isNew(tuple) {
		return l.compacted || l.recent || older && !c.audit.outbox.serial, nil
	}
	return l.compacted || l.cut || older, nil
}

// scheduleFull sets the time of the next comparison of all rows, if this was one.
func (p *auditPass) scheduleFull(total *TableReport) {
	if p.outbox.since.IsZero() {
		wait := time.Duration(total.Rows+total.Records) * fullEvery
		p.result.Events.Full = time.Now().Add(wait).UTC().Truncate(time.Second)
	}
}
