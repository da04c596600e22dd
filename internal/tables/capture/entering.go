package capture

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// An update that makes a row match a row filter arrives as an insert, but without its unchanged TOAST values. Consumers
// have no earlier value to keep. The Merger re-reads such a key while it reads the table. So a table that is done
// returns to that last phase of a read, in which only keys are left.
//
// The read need not wait for running transactions. The Merger tracks the insert, and a snapshot that sees it also sees
// every earlier change of the row.

// enteringRows has such rows read.
type enteringRows struct {
	parts
	resumed checkpoint.Position

	unreadable *replication.Relation // the last table that got the mark
	// quietUntil delays the progress report, so that the read of a few keys is not logged as a snapshot.
	quietUntil time.Time
}

// complete prepares the Merger for an insert that lacks a value. Call it before Merger.Change.
func (e *enteringRows) complete(ctx context.Context, c *replication.Change, now time.Time) error {
	oid := c.Relation.OID
	if c.Op != replication.OpCreate || !e.lacksValue(c) || e.unreadable == c.Relation ||
		slices.Contains(e.o.Skip, c.Op) ||
		e.resumed.HasTransaction(c.Txn.CommitLSN) || c.Seq < e.resumed.Skip(c.Txn.CommitLSN) {
		return nil
	}
	t, captured := e.schedule.Table(oid)
	if !captured || t.Outbox {
		return nil
	}
	p, known := e.schedule.Progress(oid)
	if known && p.State != checkpoint.TableDone {
		// With one more key, the Merger reads the table again instead, but under the same condition.
		if e.merger.ListFull(oid) && e.hasCondition(t, p.Request) {
			e.markEntered(t, "too many of them waited for a read")
		}
		return nil
	}
	readable, err := e.o.Planner.readsKeys(ctx, t)
	if err != nil {
		return err
	}
	if !tablestate.Decide(tablestate.OriginEntered, tablestate.Facts{Partial: readable}).Reads() {
		e.unreadable = c.Relation
		e.markEntered(t, "cannot be read; set REPLICA IDENTITY FULL, or allow snapshots of the table")
		return nil
	}
	e.reopen(t, p, now)
	return nil
}

// reopen returns a table that is done to the last phase of a read.
func (e *enteringRows) reopen(t snapshot.Table, p checkpoint.TableProgress, now time.Time) {
	if !e.merger.Active() {
		e.quietUntil = now.Add(time.Second)
	}
	e.repairs.Yield(t)
	e.schedule.Set(t, checkpoint.TableProgress{State: checkpoint.TableReading, Key: t.Key, Rows: p.Rows, Began: now})
}

func (e *enteringRows) hasCondition(t snapshot.Table, r *checkpoint.Request) bool {
	if r != nil {
		return r.Where != ""
	}
	return e.o.Planner.Selection.FirstRows(t) != ""
}

// markEntered records that entering rows stay without their large values.
func (p *parts) markEntered(t snapshot.Table, why string) {
	p.members.MarkStale(t.String(), t.OID, stale.Mark{Kind: stale.Incomplete, Remedy: stale.Resend},
		fmt.Sprintf("rows of %s entered its row filter without their large values, and %s", t, why))
}

// lacksValue reports whether the new row lacks a value that its record would have.
func (p *parts) lacksValue(c *replication.Change) bool {
	for i := range c.New {
		if c.New[i].Kind == replication.ValueUnchanged && !slices.Contains(p.o.omitted(c.Relation), i) {
			return true
		}
	}
	return false
}

// readsKeys reports whether single rows of a table can be read. Without snapshots, the role may lack the right.
func (p *Planner) readsKeys(ctx context.Context, t snapshot.Table) (bool, error) {
	lacksPrimary := p.Standby && p.Selection.PrimaryDSN == ""
	if t.Whole || lacksPrimary {
		return false, nil
	}
	ctx, cancel := queryContext(ctx)
	defer cancel()
	access, err := replication.ReadAccess(ctx, p.Conn, []uint32{t.OID})
	a, exists := access[t.OID] // the reader finds out that a table was dropped
	readable := a.Select && !a.RowSecurity
	return !exists || readable, err
}
