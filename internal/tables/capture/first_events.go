package capture

import (
	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// The router takes each insert into an outbox table for an event, by the table's OID. But the stream may still have
// inserts from before the table was an outbox. Their rows belong to the backlog, where marks show which are copies:
//
//	INSERT INTO next SELECT * FROM outbox; ALTER TABLE outbox RENAME TO old; ALTER TABLE next RENAME TO outbox

// beforeEvents decides about an insert into an outbox table whose events have not begun. The Merger must not see such
// an insert, because it would drop the row from the backlog. decided is false for every other change.
func (r *roster) beforeEvents(c *replication.Change) (verdict snapshot.Verdict, decided bool) {
	if c.Op != replication.OpCreate {
		return snapshot.Emit, false
	}
	p, rel := r.o.Planner, c.Relation
	id := checkpoint.ChangeID{CommitLSN: c.Txn.CommitLSN, Seq: c.Seq}
	awaited := r.aside[rel.OID] && !r.members.Outboxes.HasBegunAsOutbox(rel.OID)
	isEarly := awaited || r.members.Outboxes.PrecedesEvents(rel.OID, id)
	if !isEarly || !p.Selection.IsOutbox(rel) {
		return snapshot.Emit, false
	}
	t := snapshot.Table{OID: rel.OID, Schema: rel.Schema, Name: rel.Name, Outbox: true}
	resent := id.Before(p.Checkpoint.Position.Next())
	switch {
	case !r.isOutboxName(t.String()):
		if !resent {
			r.warnIfUnread(rel)
		}
		return snapshot.Unsent, true
	case resent: // it is not sent again, and the outbox's marks know where they begin
		return snapshot.Emit, true
	case !awaited:
		r.members.Outboxes.BeginEvents(rel.OID, id)
	case p.Selection.Wanted(t):
		// An existing publication sends the table although it is set aside. The application may delete the row before
		// any read, so the event is sent now, and the backlog must not repeat it.
		r.members.History.NoteEvents(t.OID)
	}
	return snapshot.Emit, false
}

// isOutboxName reports whether a name has an outbox entry, or had one when a table was last captured under it.
func (r *roster) isOutboxName(table string) bool {
	return glob.Any(r.o.Planner.Selection.Outboxes, table) || r.members.Member(table).Outbox
}

// warnIfUnread is for an insert under another name than that of its outbox. It warns if the insert may have been meant
// as an event, and no read may find its row.
func (r *roster) warnIfUnread(rel *replication.Relation) {
	p := r.o.Planner
	t, captured := r.schedule.Table(rel.OID)
	switch {
	case !captured:
	case p.KeepsSchemaName && rel.Name == t.Name:
		r.members.Outboxes.ReportFormerSchema(t)
	case p.Selection.Wanted(t) && !r.schedule.Unfinished(t.OID):
		r.members.Outboxes.ReportRowsUnread(t)
	}
}
