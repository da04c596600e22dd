package verify

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/verify/audit"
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
func (p *auditPass) readOutbox(ctx context.Context) error {
	c, w, e := p.c, &p.outbox, p.task.Events
	now, err := p.readMark(ctx)
	if err != nil {
		return err
	}
	w.serial, w.loss = now.Serial != "", map[string]topicLoss{}
	var floor audit.Mark
	hasFloor := !e.Floor.At.IsZero() && now.XID-e.Floor.XID < maxXIDs && w.serial == (e.Floor.Serial != "")
	if hasFloor && e.Floor.At.Before(e.Full) { // so the floor stays behind a difference, and all rows must wait
		floor, w.since = e.Floor, e.Floor.At.Add(-clockMargin)
	} else if c.digests && !hasFloor {
		ended := func(s snapshot.MVCC) bool { return s.Xmin >= now.XID }
		if _, err := p.awaitSnapshot(ctx, settleTimeout, ended); err != nil {
			return err
		}
	}
	if err := p.readAfter(ctx, floor); err != nil || !c.digests {
		return err
	}
	// A mark can be the floor once a pass has seen every transaction that was running at it.
	switch {
	case hasFloor && floor.At.IsZero(): // among all rows the new ones are not known, and retention may have excused one
	case c.mvcc.Xmin >= now.XID:
		e.Floor, e.Next = now, audit.Mark{}
	case e.Next.At.IsZero() || e.Next.XID > now.XID:
		e.Next = now
	case c.mvcc.Xmin >= e.Next.XID:
		e.Floor, e.Next = e.Next, now
	}
	p.result.Events = e
	return nil
}

// readMark describes the table's present.
func (p *auditPass) readMark(ctx context.Context) (audit.Mark, error) {
	c, m, last := p.c, audit.Mark{At: time.Now().UTC().Truncate(time.Millisecond)}, "''"
	table := pgx.Identifier{c.table.Schema, c.table.Name}.Sanitize()
	var err error
	if key := c.table.Key; len(key) == 1 && !c.table.Whole && !p.task.Table.HiddenKey {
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
func (p *auditPass) readAfter(ctx context.Context, floor audit.Mark) error {
	recent := ""
	switch {
	case p.outbox.serial && floor.At.IsZero():
		return p.readRanges(ctx, nil)
	case p.outbox.serial:
		return p.readRanges(ctx, []string{floor.Serial})
	case !floor.At.IsZero():
		recent = fmt.Sprintf(" AND pg_catalog.age(xmin) BETWEEN 0 AND pg_catalog.age('%d'::pg_catalog.xid)",
			uint32(floor.XID))
	}
	var pages, files int64
	err := p.c.conn.QueryRow(ctx, `
SELECT coalesce(max(pg_catalog.pg_relation_size(relid)), 0) / pg_catalog.current_setting('block_size')::int, count(*)
  FROM (SELECT $1::oid AS relid UNION SELECT relid::oid FROM `+replication.PartitionTreeSQL("$1::oid")+` t) r`,
		p.c.table.OID).Scan(&pages, &files)
	if err != nil {
		return fmt.Errorf("read the size of %s: %w", p.c.table, err)
	}
	for from, step := int64(0), max(pagesPerRead/files, 1); from <= pages && err == nil; from += step {
		where := fmt.Sprintf("ctid >= '(%d,0)'", from)
		if from+step <= pages {
			where += fmt.Sprintf(" AND ctid < '(%d,0)'", from+step)
		}
		err = p.readWhole(ctx, where+recent)
	}
	return err
}

// isNew reports whether a row was inserted after the floor. A new xmin may also come from a mark, or from a frozen row
// of an earlier epoch.
func (p *auditPass) isNew(tuple replication.Tuple) bool {
	c, e := p.c, &p.c.events
	switch {
	case p.outbox.since.IsZero():
		return false
	case p.outbox.serial:
		return true
	case e.mark >= 0 && tuple[e.mark].Kind == replication.ValueText &&
		(e.table.Values == nil || e.table.IsPublished(string(tuple[e.mark].Text))):
		return false
	}
	return c.mvcc.Xmax < 1<<32 || c.o.After.Of(c.table.String()) != outbox.Keep
}

// mayLackEvent reports whether a row needs no event in its topic. older is the verdict of verify.
func (p *auditPass) mayLackEvent(topic string, tuple replication.Tuple, older bool) (bool, error) {
	if p == nil {
		return older, nil
	}
	l, known := p.outbox.loss[topic]
	if !known {
		var err error
		if l, err = p.c.paced.loss(p.ctx, topic, p.outbox.since); err != nil {
			return false, err
		}
		p.outbox.loss[topic] = l
	}
	// With snapshot: none, only its key shows that a row is not an old one that was updated.
	if p.isNew(tuple) {
		return l.compacted || l.recent || older && !p.outbox.serial, nil
	}
	return l.compacted || l.expired || older, nil
}

// scheduleFull sets the time of the next comparison of all rows, if this was one.
func (p *auditPass) scheduleFull(total *TableReport) {
	if p.outbox.since.IsZero() {
		wait := time.Duration(total.Rows+total.Records) * fullEvery
		p.result.Events.Full = time.Now().Add(wait).UTC().Truncate(time.Second)
	}
}
