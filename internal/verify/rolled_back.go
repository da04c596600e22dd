package verify

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
)

// rollbacks is the evidence that an event without a row was rolled back, and not deleted. The zero value has none.
//
// All of this must hold:
//  1. The table is the connector's only source of events, and each of its rows is one.
//  2. No row has ever left it: the statistics count no delete, and it still has its first file.
//  3. The statistics count at least as many rolled-back inserts as there are such events. So they are old enough, and a
//     delete that they do not count yet, or another writer's events, cannot explain them.
type rollbacks struct {
	inserts int64          // rolled back
	below   checkpoint.LSN // the snapshot sees every commit below it
}

// rollbacksSQL returns no row for a partitioned table, which can lose rows with a partition.
const rollbacksSQL = `
SELECT s.n_tup_ins - s.n_live_tup FROM pg_catalog.pg_stat_all_tables s JOIN pg_catalog.pg_class c ON c.oid = s.relid
 WHERE c.oid = $1 AND c.relkind = 'r' AND c.relfilenode = c.oid AND s.n_tup_del = 0`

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
	e.rollbacks.below = c.before.lsn
	err := c.conn.QueryRow(ctx, rollbacksSQL, c.table.OID).Scan(&e.rollbacks.inserts)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return fmt.Errorf("read the table's statistics: %w", err)
	}
	return nil
}

// suspects reports whether an event without a row may have been rolled back. x may be nil.
func (r rollbacks) suspects(x *change) bool {
	return r.inserts > 0 && x != nil && x.flags&flagNoPosition == 0 && x.order.commit < r.below
}

// judge explains the suspects in a finished report, or removes them if there are too many for the evidence.
func (r rollbacks) judge(report *TableReport, note func(string, ...any)) {
	if report.Extra > r.inserts {
		report.Extra = 0
		report.Found = slices.DeleteFunc(report.Found, func(d Difference) bool { return d.Kind == kindExtra })
	}
	if report.Extra == 0 {
		note("events whose rows are gone from the table are only checked for duplicates")
		return
	}
	note("%d events have no row, although no row was ever deleted: their inserts were rolled back, unless another "+
		"connector writes to these topics; once consumers have undone them, accept them with "+
		"walrelay verify --accept-duplicates", report.Extra)
}
