package verify

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/pgsession"
	"github.com/walrelay/walrelay/internal/tablestate/gapstate"
)

// rollbacks is the evidence that an event without a row was rolled back, and not deleted. The zero value has none.
//
// All of this must hold:
//  1. The table has been the connector's only source of events, and each of its rows is one.
//  2. The statistics are older than the event.
//  3. No row has left the table since: they count no delete, and the table still has its first file.
//  4. They count at least as many rolled-back inserts as there are such events. So a delete that they do not count yet,
//     or the many events of another writer, cannot pass for a rollback.
type rollbacks struct {
	inserts int64          // rolled back
	below   checkpoint.LSN // the snapshot sees every commit below it
	since   time.Time      // the statistics began then at the latest
	older   checkpoint.LSN // the last commit with an event from before that
}

// rollbacksSQL returns no row for a partitioned table, which can lose rows with a partition.
// A crash resets the statistics of the background writer too. A standby counts nothing until it is promoted, so
// $3 is the last commit that the server has replayed.
const rollbacksSQL = `
SELECT s.n_tup_ins - s.n_live_tup,
       greatest(pg_catalog.pg_stat_get_db_stat_reset_time(d.oid), pg_catalog.pg_stat_get_bgwriter_stat_reset_time(),
         $3::timestamptz, CASE WHEN $2 THEN pg_catalog.pg_postmaster_start_time() END, 'epoch')
  FROM pg_catalog.pg_stat_all_tables s JOIN pg_catalog.pg_class c ON c.oid = s.relid, pg_catalog.pg_database d
 WHERE c.oid = $1 AND c.relkind = 'r' AND c.relfilenode = c.oid AND s.n_tup_del = 0
   AND d.datname = pg_catalog.current_database()`

// seeksRollbacks reports whether the pass may be able to find rolled-back events. It must see all rows and events.
func (c *tablePass) seeksRollbacks() bool {
	entries := c.o.Router.Outbox
	return c.table.Outbox && c.audit == nil && c.o.Sample == 0 && len(entries) == 1 && entries[0].Table != "" &&
		!glob.IsPattern(entries[0].Schema+"."+entries[0].Table)
}

// readRollbacks must be called after the snapshot was taken.
func (e *events) readRollbacks(ctx context.Context, c *tablePass) error {
	if !c.seeksRollbacks() || e.table.Where != "" || !c.before.visibleIn(c.mvcc) {
		return nil
	}
	cp, err := c.checkpoint(ctx)
	if err != nil {
		return err
	}
	for _, m := range cp.Members {
		if m.OID != c.table.OID && (m.Outbox || m.WasOutbox) {
			return nil // the topics may have events of a former outbox
		}
	}
	r, promoted := &e.rollbacks, cp.Source.Timeline > 1
	replay, err := pgsession.ReadReplay(ctx, c.conn)
	if err != nil {
		return err
	}
	if promoted && !replay.Known {
		return nil // nothing shows when the statistics began
	}
	r.below = c.before.lsn
	args := []any{c.table.OID, promoted || !replay.Known, replay.Commit}
	if _, err := pgsession.Optional(ctx, c.conn, rollbacksSQL, args, &r.inserts, &r.since); err != nil {
		return fmt.Errorf("read the table's statistics: %w", err)
	}
	if r.inserts > 0 { // no row may be left that leads to the topic of such an event
		for _, topic := range gapstate.EventTopics(cp, c.o.Router) {
			c.eventTopics[topic] = true
		}
	}
	return nil
}

// observe must see each event before suspects is called.
func (r *rollbacks) observe(commit checkpoint.LSN, sent time.Time) {
	if !sent.After(r.since) {
		r.older = max(r.older, commit)
	}
}

// suspects reports whether an event without a row may have been rolled back. x may be nil.
func (r *rollbacks) suspects(x *change) bool {
	return r.inserts > 0 && x != nil && x.flags&flagNoPosition == 0 && x.order.seq != snapshotSeq &&
		x.order.commit > r.older && x.order.commit < r.below
}

// judge explains the suspects in a finished report, or removes them if there are too many for the evidence.
func (r *rollbacks) judge(report *TableReport, note func(string, ...any)) {
	if report.Extra > r.inserts {
		report.Extra = 0
		report.Found = slices.DeleteFunc(report.Found, func(d Difference) bool { return d.Kind == kindExtra })
	}
	if report.Extra == 0 {
		note("events whose rows are gone from the table are only checked for duplicates; " +
			"if rows choose their topic, only in the topics of the remaining rows")
		return
	}
	note("%d events have no row, although no row was ever deleted: their inserts were rolled back, unless another "+
		"connector writes to these topics; once consumers have undone them, accept them with "+
		"walrelay verify --accept-duplicates", report.Extra)
}
