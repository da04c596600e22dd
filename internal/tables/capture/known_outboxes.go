package capture

import (
	"context"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// knownOutboxes ends the session when another table becomes an outbox, because it is created with a name that has an
// entry, or is renamed to one. Only the start of a session records where a table's events begin, and replaces an
// ordinary read with that of the backlog. A catalog poll, the stream or a read may be the first to show the name.
type knownOutboxes struct {
	parts
	tables map[uint32]checkedTable // nil if there is no outbox entry
}

// checkedTable spares the rows of a table a check each.
type checkedTable struct {
	known        bool
	schema, name string // of the last row that has passed although its table is not a known outbox
}

func (t checkedTable) covers(rel *replication.Relation) bool {
	return t.known || t.name == rel.Name && t.schema == rel.Schema
}

func newKnownOutboxes(p parts) knownOutboxes {
	selection := p.o.Planner.Selection
	if len(selection.Outboxes) == 0 {
		return knownOutboxes{}
	}
	k := knownOutboxes{parts: p, tables: map[uint32]checkedTable{}}
	for oid := range selection.Entries {
		k.add(oid)
	}
	return k
}

// add is for an outbox that the start has found, or that is set aside.
func (k *knownOutboxes) add(oid uint32) { k.tables[oid] = checkedTable{known: true} }

// checkPoll checks the tables that a catalog poll has found.
func (k *knownOutboxes) checkPoll(tables []snapshot.Table) error {
	for _, t := range tables {
		if t.Outbox && !k.tables[t.OID].known {
			return k.endSession(t.String())
		}
	}
	return nil
}

// checkRow checks the table of a snapshot row.
func (k *knownOutboxes) checkRow(rel *replication.Relation) error {
	if k.isNew(rel) {
		return k.endSession(rel.Schema + "." + rel.Name)
	}
	return nil
}

// checkChange checks the table of a change in transaction xid.
func (k *knownOutboxes) checkChange(ctx context.Context, rel *replication.Relation, xid checkpoint.XID) error {
	if !k.isNew(rel) {
		return nil
	}
	k.o.Planner.Unfinished.Streamed(rel.OID)
	if k.o.Lineage != nil { // the stream has a commit before queries see it
		if err := k.o.Lineage.WaitForDDL(rel, xid); err != nil {
			return err
		}
	}
	current, err := k.o.Planner.describe(ctx, rel.OID)
	if err != nil {
		return err
	}
	if current != nil && k.o.Planner.Selection.IsOutbox(current) {
		return k.endSession(current.Schema + "." + current.Name)
	}
	// The table is gone, or has lost that name again. The next session would only come to the same change.
	k.members.History.NoteEvents(rel.OID)
	k.pass(rel)
	return nil
}

// isNew reports whether a relation has the name of an outbox, and is not known as one.
func (k *knownOutboxes) isNew(rel *replication.Relation) bool {
	if k.tables == nil || k.tables[rel.OID].covers(rel) {
		return false
	}
	if k.o.Planner.Selection.IsOutbox(rel) {
		return true
	}
	k.pass(rel)
	return false
}

func (k *knownOutboxes) pass(rel *replication.Relation) {
	k.tables[rel.OID] = checkedTable{schema: rel.Schema, name: rel.Name}
}

func (k *knownOutboxes) endSession(table string) error {
	k.o.Logger.Info().Str("table", table).Msg(logmsg.OutboxTableNew)
	return ErrNewOutbox
}
