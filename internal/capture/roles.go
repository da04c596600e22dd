package capture

import (
	"context"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// roles ends a session in which a table would turn into an outbox:
//
//	ALTER TABLE next RENAME TO outbox
//
// This session has sent the table's earlier inserts as rows, or not at all, and may be reading it as an ordinary table.
// Only the next one can begin its backlog. A catalog poll, the stream or a read may be the first to show the new name.
type roles struct {
	o   *Options
	met map[uint32]role // nil if there is no outbox entry
}

// role is what a table was when the session first met it.
type role struct {
	outbox bool
	// schema and name are those of the last row or change that was checked.
	schema, name string
}

func (r role) covers(rel *replication.Relation) bool {
	return r.outbox || r.name == rel.Name && r.schema == rel.Schema
}

func newRoles(o *Options) roles {
	if len(o.Planner.Selection.Outboxes) == 0 {
		return roles{}
	}
	return roles{o: o, met: map[uint32]role{}}
}

// meet records the role of a table unless it has one. It reports whether the table has turned into an outbox.
func (r roles) meet(oid uint32, outbox bool) (turned bool) {
	first, known := r.met[oid]
	if !known && r.met != nil {
		r.met[oid] = role{outbox: outbox}
	}
	return known && outbox && !first.outbox
}

// checkPoll checks the tables that a catalog poll has found.
func (r roles) checkPoll(tables []snapshot.Table) error {
	for _, t := range tables {
		if r.meet(t.OID, t.Outbox) {
			return ErrNewOutbox
		}
	}
	return nil
}

// checkRow checks the table of a snapshot row.
func (r roles) checkRow(rel *replication.Relation) error {
	if r.met == nil || r.met[rel.OID].covers(rel) {
		return nil
	}
	if r.meet(rel.OID, r.o.Planner.Selection.IsOutbox(rel)) {
		return ErrNewOutbox
	}
	r.accept(rel)
	return nil
}

// checkChange checks the table of a change in transaction xid.
func (r roles) checkChange(ctx context.Context, rel *replication.Relation, xid checkpoint.XID) error {
	if r.checkRow(rel) == nil {
		return nil
	}
	// If the table has lost that name again, the next session would only come to the same change.
	if err := r.o.waitForDDL(rel, xid); err != nil {
		return err
	}
	current, err := r.o.Planner.describe(ctx, rel.OID)
	if err != nil {
		return err
	}
	if current != nil && r.o.Planner.Selection.IsOutbox(current) {
		return ErrNewOutbox
	}
	r.accept(rel)
	return nil
}

// accept spares further rows under the same name their check.
func (r roles) accept(rel *replication.Relation) {
	r.met[rel.OID] = role{outbox: r.met[rel.OID].outbox, schema: rel.Schema, name: rel.Name}
}

// waitForDDL waits until queries see what transaction xid has done to a table. The stream has its commit earlier.
func (o *Options) waitForDDL(rel *replication.Relation, xid checkpoint.XID) error {
	if o.Lineage == nil {
		return nil
	}
	return o.Lineage.WaitForDDL(rel, xid)
}
