package membership

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// A migration may write to a table between two primary keys:
//
//	ALTER TABLE a DROP CONSTRAINT a_pkey; INSERT INTO a …; ALTER TABLE a ADD PRIMARY KEY (id)
//
// Only a truncate could remove a record without a key, and that would empty the consumers' copies. So such a change
// borrows the key of the records before it. Nothing has kept that key unique, so the table is in doubt afterwards.

// keylessPolls is how many further polls must find a table without its key, before it counts as one that has none. That
// is the migration's time, so early polls do not count.
const keylessPolls = 4

// keylessRelation is the last definition without a key that the stream has sent for a table.
type keylessRelation struct {
	streamed *replication.Relation
	routed   *replication.Relation // the same, or a copy with a borrowed key
}

// LendKey gives a change of an ordinary table the key of the earlier records, if its table has none at the moment.
func (m *Tracker) LendKey(c *replication.Change) {
	rel := c.Relation
	if c.Txn == nil || hasKey(rel) {
		return
	}
	last := m.keyless[rel.OID]
	if last.streamed != rel {
		last = keylessRelation{rel, withKey(rel, m.keyToLend(rel, c.Txn.CommitLSN))}
		m.keyless[rel.OID] = last
	}
	if last.routed == rel {
		return
	}
	// ALTER TABLE a DROP id, ADD id uuid; UPDATE a SET id = …: only the column's name is that of the key.
	if key := last.routed.Key(); hasNull(c.Old, key) || hasNull(c.New, key) {
		return
	}
	c.Relation, m.borrower = last.routed, last.routed
}

func hasNull(row replication.Tuple, columns []int) bool {
	return len(row) > 0 && slices.ContainsFunc(columns, func(i int) bool { return row[i].Kind == replication.ValueNull })
}

func (m *Tracker) hasBorrowedKey(rel *replication.Relation) bool { return rel == m.borrower }

// hasKey is rel.Key() != nil, without an allocation.
func hasKey(rel *replication.Relation) bool {
	if keyIsLookedUp(rel) {
		return rel.PrimaryKey != nil
	}
	return slices.ContainsFunc(rel.Columns, func(c replication.Column) bool { return c.Identity })
}

func keyIsLookedUp(rel *replication.Relation) bool {
	return rel.Identity == replication.IdentityFull || rel.Identity == replication.IdentityNothing
}

// keyToLend returns the key of the earlier records of a table, or nil if a change without a key stays as it is.
func (m *Tracker) keyToLend(rel *replication.Relation, commit checkpoint.LSN) []string {
	t := snapshot.Table{OID: rel.OID, Schema: rel.Schema, Name: rel.Name}
	table := t.String()
	member := m.state.Member(table)
	proven := member.OID == rel.OID && member.Entries != nil
	last := member.Wrote
	wroteLastRecord := last != nil && last.OID == rel.OID
	followsProof := proven && commit >= member.Since
	switch {
	case member.Outbox, len(glob.Value(m.rules.keys, table)) > 0:
		return nil
	case rel.Identity == replication.IdentityFull && !m.schedule.Wanted(t):
		// DELETE of a duplicate would remove the key of the row that stays, and no re-read would bring it back.
		return nil
	case proven && len(member.Key) == 0: // it has lost its key for good
		return nil
	case wroteLastRecord && !last.Implied:
		return last.Key
	case last == nil && followsProof: // no record since the last repair, or since an upgrade
		return member.Key
	}
	return nil
}

// withKey returns a copy of rel with these key columns. It returns rel if there are none, or if it lacks one.
func withKey(rel *replication.Relation, key []string) *replication.Relation {
	var at []int
	for i, c := range rel.Columns {
		if slices.Contains(key, c.Name) {
			at = append(at, i)
		}
	}
	if len(key) == 0 || len(at) < len(key) {
		return rel
	}
	keyed := *rel
	if keyIsLookedUp(rel) {
		keyed.PrimaryKey = at
		return &keyed
	}
	keyed.Columns = slices.Clone(rel.Columns)
	for _, i := range at {
		keyed.Columns[i].Identity = true
	}
	return &keyed
}

// losesKey reports whether a finding is about a table that had a key, and has none.
func (f finding) losesKey() bool {
	return f.difference == replication.DifferenceKey && len(f.member.Key)+len(f.member.Implied) == 0
}

// mayRegainKey reports whether a finding waits for the next primary key.
func (f finding) mayRegainKey() bool { return f.losesKey() && f.repeated < keylessPolls }
