package capture

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// A table becomes an outbox when it gets an entry, or a name that has one. That takes effect at the start of a session.
// The progress of an ordinary read is discarded. The new member and the new progress are stored in the same checkpoint.

// past returns what an outbox table was before this session.
func (p *Planner) past(t snapshot.Table) tablestate.Past {
	return tablestate.PastOf(p.Checkpoint, t.String(), t.OID)
}

// progress returns a table's stored progress, or that with which it begins as an outbox.
func (p *Planner) progress(t snapshot.Table) checkpoint.TableProgress {
	switch {
	case p.skipsBacklog(t):
		return checkpoint.TableProgress{Table: t.String(), State: checkpoint.TableDone}
	case !t.Outbox || !p.past(t).IsOrdinary():
		return p.Checkpoint.Tables[t.OID]
	case !p.Selection.Wanted(t), p.mayRepeatEvents(t):
		return checkpoint.TableProgress{Table: t.String(), State: checkpoint.TableDone}
	}
	return checkpoint.TableProgress{}
}

// mayRepeatEvents reports whether the backlog of an ordinary table that becomes an outbox may have rows whose events
// were sent. The table may have sent them itself, or be a copy of the outbox whose name it takes.
func (p *Planner) mayRepeatEvents(t snapshot.Table) bool {
	hidesDeliveries := p.past(t) == tablestate.PastBoth && !p.marksShowDelivery(t)
	return hidesDeliveries || p.recreated(t.OID, t.String())
}

// BacklogHasStreamed reports whether an outbox has begun with snapshot: none, so that a backlog would now have the rows
// that it has streamed since. A backlog of only the pending rows does not, if they were always marked or deleted.
func BacklogHasStreamed(cp checkpoint.Checkpoint, table string, oid uint32, onlyPending bool) bool {
	member := cp.Members[table]
	hasBegun := member.Outbox && member.OID == oid && checkpoint.IsCaptured(member)
	if !hasBegun || cp.Tables[oid].State != "" {
		return false
	}
	if cp.After == nil || !onlyPending {
		return true
	}
	marks, wasMarked := cp.After.Tables[oid]
	return !wasMarked || marks.KeptBelow != 0
}

// skipsBacklog reports whether the file asks for a backlog that would repeat events.
func (p *Planner) skipsBacklog(t snapshot.Table) bool {
	if !t.Outbox || !p.Selection.Wanted(t) {
		return false
	}
	return BacklogHasStreamed(p.Checkpoint, t.String(), t.OID, p.onlyPending(p.Selection.Entry(t.OID, t.String())))
}

// beginOutbox records where the events of a table begin, if this session is its first as an outbox. It reports whether
// the stored progress is that of an ordinary table.
func (r *roster) beginOutbox(t snapshot.Table) (wasOrdinary bool) {
	p := r.o.Planner
	past := p.past(t)
	if past == tablestate.PastOutbox {
		return false
	}
	// This poll has found the table under its name. The stream may show that it had the name earlier; see beforeEvents.
	from := checkpoint.ChangeID{CommitLSN: r.members.LastPoll().LSN}
	if next := p.Checkpoint.Position.Next(); from.Before(next) {
		from = next
	}
	r.members.Outboxes.BeginEvents(t.OID, from)
	if !past.IsOrdinary() {
		return false
	}
	r.members.Outboxes.EndRows(t)
	inOtherSchema := func(name string) bool { return strings.HasSuffix(name, "."+t.Name) }
	wroteInOtherSchema := r.members.HasWritten(t.OID) &&
		slices.ContainsFunc(r.members.OtherNames(t.String(), t.OID), inOtherSchema)
	if p.KeepsSchemaName && wroteInOtherSchema {
		r.members.Outboxes.ReportFormerSchema(t)
	}
	hasUnreadRows := p.Selection.Wanted(t) && !r.wasEmpty(t.OID)
	mayHaveUnsentRows := hasUnreadRows || past == tablestate.PastBoth
	if p.mayRepeatEvents(t) && mayHaveUnsentRows {
		r.members.Outboxes.ReportRowsUnread(t)
	}
	return true
}

// wasEmpty reports whether an ordinary table was read whole, and has had no row up to the checkpoint.
func (r *roster) wasEmpty(oid uint32) bool {
	p := r.o.Planner
	read := p.Checkpoint.Tables[oid]
	wasRead := read.State == checkpoint.TableDone && !read.Began.IsZero() && !read.Cancelled
	wasFiltered := glob.Condition(p.Selection.Conditions, read.Table) != "" ||
		glob.Condition(p.Selection.Filters, read.Table) != ""
	return wasRead && !wasFiltered && read.Rows == 0 && !r.members.HasWritten(oid)
}

// lostFirstEvents reports whether a new table of an outbox pattern, or one that replaces an outbox, may have had events
// that are neither in the stream nor in its backlog: those whose rows were deleted before the connector published it.
func (p *Planner) lostFirstEvents(ctx context.Context, t snapshot.Table) (deleted bool, err error) {
	_, begun := p.Checkpoint.Tables[t.OID]
	// With after: delete, the connector's own deletes in an earlier outbox that is now a partition would count.
	replaces := p.recreated(t.OID, t.String()) && p.After.Of(t.String()) != connector.AfterDelete
	if begun || p.Existing || p.Creation != nil ||
		slices.Contains(p.Selection.Outboxes, t.String()) && !replaces {
		return false, nil
	}
	return p.anyPartition(ctx, t, hadDeletes)
}

// Conditions for anyPartition. The statistics lag and can be reset, so a table with pages counts as written to.
const (
	hadDeletes = "pg_catalog.pg_stat_get_tuples_deleted(relid) > 0"
	hadInserts = "pg_catalog.pg_stat_get_tuples_inserted(relid) > 0 OR pg_catalog.pg_relation_size(relid) > 0"
)

// anyPartition reports whether a condition on relid holds for a table or one of its partitions.
func (p *Planner) anyPartition(ctx context.Context, t snapshot.Table, condition string) (holds bool, err error) {
	err = p.Conn.QueryRow(ctx, `
SELECT coalesce(bool_or(`+condition+`), false)
  FROM (SELECT $1::oid AS relid UNION SELECT relid::oid FROM `+replication.PartitionTreeSQL("$1::oid")+` t) r`,
		t.OID).Scan(&holds)
	if err != nil {
		return false, fmt.Errorf("read the statistics of %s: %w", t, err)
	}
	return holds, nil
}

// awaitOutboxes records the outbox tables that are set aside, so that a restart knows it too.
func (r *roster) awaitOutboxes() {
	for _, a := range r.o.State.SetAside.List() {
		if s := r.o.Planner.Selection; r.aside[a.OID()] && glob.Any(s.Outboxes, s.Entry(a.OID(), a.Table)) {
			r.members.Outboxes.AwaitOutbox(a.Table, a.OID())
			r.outboxes.add(a.OID())
		}
	}
}

// endAside decides whether an outbox table has lost events while it was set aside, before it was first published. Any
// insert may be lost, unless the backlog is read. That lacks only the rows that were deleted.
func (r *roster) endAside(ctx context.Context, t snapshot.Table) error {
	condition := hadInserts
	if r.o.Planner.Selection.Wanted(t) {
		condition = hadDeletes
	}
	lost, err := r.o.Planner.anyPartition(ctx, t, condition)
	if err == nil {
		r.members.Outboxes.EndAside(t, lost)
	}
	return err
}

// noteOutboxPartitions records the partitions of an outbox table. One that is detached may match an outbox pattern.
func (r *roster) noteOutboxPartitions(root uint32, tree checkpoint.Tree) {
	if t, captured := r.schedule.Table(root); !captured || !t.Outbox {
		return
	}
	for oid := range tree {
		if oid != root {
			r.members.History.NoteEvents(oid)
		}
	}
}
