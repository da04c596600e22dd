package capture

import (
	"context"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// unreadablePause keeps a table that may not be read from causing a query for each of its updates.
const unreadablePause = 5 * time.Second

// CompleteRow has the row of the current change read, like one that enters a row filter. Its record lacks a large
// value, and compaction will remove the record that has it. The key, or else a mark, commits with the record.
func (g *Coordinator) CompleteRow(ctx context.Context, c *replication.Change, now time.Time) error {
	t, captured := g.schedule.Table(c.Relation.OID)
	if !captured {
		return nil // its first read is still to come
	}
	if p, known := g.schedule.Progress(t.OID); !known || p.State == checkpoint.TableDone {
		if now.Before(g.PartialRows.unreadable[t.OID]) {
			g.markIncomplete(t, c)
			return nil
		}
		readable, err := g.o.Planner.readsKeys(ctx, t)
		if err != nil {
			return err
		}
		if !readable {
			g.PartialRows.unreadable[t.OID] = now.Add(unreadablePause)
			g.markIncomplete(t, c)
			return nil
		}
		g.entering.reopen(t, p, now)
		g.merger.Change(c) // it has ignored the change, because the table was done
	}
	if !g.merger.Reread(c) {
		g.markIncomplete(t, c)
	}
	return g.merger.Err()
}

// RowCompleted cancels the read of the current change's row, because a lookup has given its record every value.
func (g *Coordinator) RowCompleted(c *replication.Change) { g.merger.Completed(c) }

// replaceLostKeys returns the progress of a table with tablestate.LostKeys. A comparison finds the rows whose last
// record lacks a value. It may overlook one that has entered a row filter, so that takes the whole read.
func (r *roster) replaceLostKeys(t snapshot.Table, p checkpoint.TableProgress) checkpoint.TableProgress {
	findable := r.settings.WholeRows && r.o.Compare != nil && t.Where == "" && !t.Outbox
	repair := r.members.Member(t.String()).Repair
	inRepair := repair != nil && repair.Reading
	if !findable || inRepair || p.Paused {
		p.Key, p.Rows = nil, 0
		return p
	}
	r.members.MarkDue(t, tablestate.Need{Cause: stale.InDoubt, Why: stale.WhyKeysLost})
	return checkpoint.TableProgress{Table: t.String(), State: checkpoint.TableDone, Rows: p.Rows}
}

// markIncomplete is for a row that is not read by its key. One repair finds all such rows, once the stream has caught up.
func (g *Coordinator) markIncomplete(t snapshot.Table, c *replication.Change) {
	if g.schedule.Wanted(t) && !t.Whole {
		need := tablestate.Need{Cause: stale.InDoubt, Why: stale.WhyLookupsMissed}
		g.members.MarkDueAfterPoll(t, need, max(c.Txn.CommitLSN, g.members.LastPoll().LSN))
		return
	}
	g.audit.ValueLost(t.String())
	g.members.MarkStale(t.String(), t.OID, stale.Mark{Kind: stale.Incomplete, Remedy: stale.Resend}, fmt.Sprintf(
		"updates of %s were sent without their large values, which compaction will remove; the rows are too many or "+
			"cannot be read one by one; REPLICA IDENTITY FULL prevents this", t))
}
