package membership

import (
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
)

// This file has what a change or a row shows by itself.

// truncate is the transaction of a TRUNCATE.
type truncate struct {
	xid    uint32
	commit checkpoint.LSN
}

// Observe must see every change, even one that was delivered before a restart.
func (m *Tracker) Observe(c *replication.Change) {
	oid := c.Relation.OID
	m.state.NoteRow(c.Relation)
	if c.Txn == nil {
		return
	}
	if c.Op == replication.OpTruncate {
		m.truncated[oid] = truncate{xid: uint32(c.Txn.XID), commit: c.Txn.CommitLSN}
		return
	}
	if shared := m.shared.observe(c); shared || c.Leaf != nil {
		m.checkOldKey(c, shared)
	}
}

// checkOldKey marks a table whose updates and deletes may remove the wrong key, or none.
func (m *Tracker) checkOldKey(c *replication.Change, shared bool) {
	table, commit := m.state.NameOf(c.Relation.OID), c.Txn.CommitLSN
	switch member := m.state.Member(table); {
	case table == "", member.Outbox:
	case commit < member.ReadAt: // a restart has the change again, but the table was read since
	case leafLacksKey(c, member):
		m.state.MarkStreamed(table, member.OID, stale.WhyNewKey, commit+1)
	case !shared:
	case commit < member.Since && m.schedule.Unfinished(member.OID): // the first read sends the row
	case !slices.ContainsFunc(m.state.Needs(table), tablestate.Need.IsSharedKey):
		// A later one must not put the re-read off.
		m.state.MarkStreamed(table, member.OID, stale.WhySharedKey, commit+1)
	}
}

// leafLacksKey reports whether a partition's old rows are published without a column of its table's key:
//
//	ALTER TABLE orders_2026 REPLICA IDENTITY USING INDEX orders_2026_number_key
func leafLacksKey(c *replication.Change, member checkpoint.Member) bool {
	sendsOldRows := func(e checkpoint.Entry) bool { return strings.ContainsAny(e.Sends, "ud") }
	if c.Leaf == nil || !slices.ContainsFunc(member.Entries, sendsOldRows) {
		return false
	}
	if !slices.ContainsFunc(c.Leaf.Columns, func(c replication.Column) bool { return c.Identity }) {
		return false // without any replica identity, PostgreSQL rejects its updates and deletes
	}
	missing := func(c replication.Column) bool { return !c.Identity && slices.Contains(member.Key, c.Name) }
	return slices.ContainsFunc(c.Leaf.Columns, missing)
}

// Incomplete marks a table because the record of a change lacks a column.
func (m *Tracker) Incomplete(c *replication.Change) {
	rel := c.Relation
	m.state.MarkStreamed(rel.Schema+"."+rel.Name, rel.OID, stale.WhyColumnWithheld, c.Txn.CommitLSN+1)
}

// Replaced reports whether a row was read from a table whose name another table has taken since. That table's sweep
// would keep the row, so the read must end before it.
func (m *Tracker) Replaced(rel *replication.Relation, received checkpoint.LSN) bool {
	if sent := m.sent[rel.OID]; sent != nil && sent.read == rel {
		return false
	}
	owner, known := m.state.Lookup(rel.Schema + "." + rel.Name)
	nameIsFree := !known || checkpoint.HasLeft(owner)
	if nameIsFree || owner.OID == rel.OID {
		return false
	}
	if captured := m.state.NameOf(rel.OID); captured != "" {
		m.state.MarkStreamed(captured, rel.OID, stale.WhyReadRenamed, received)
	}
	return true
}
