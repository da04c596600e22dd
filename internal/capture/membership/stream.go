package membership

import (
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/capture/policy"
	"github.com/walrelay/walrelay/replication"
)

// CheckChange notices a change that arrives with another name or key than its table's member has. If the DDL is undone
// before the next catalog poll, only the stream shows this. It also notices a deferrable key that two rows may have
// shared, so it must see all changes of a transaction, even those delivered before a restart. keys is source.keys.
//
// The membership ends in the checkpoint that covers the change. A later poll decides the rest: either the table is no
// longer captured under this name, or it is read again.
func (m *Tracker) CheckChange(c *replication.Change, keys map[string][]string) {
	oid := c.Relation.OID
	if m.emptyTopic[oid] && c.Relation.Key() == nil {
		delete(m.emptyTopic, oid) // the re-read repeats this row
	}
	shared := m.shared.observe(c)
	if c.Txn == nil || !shared && c.Leaf == nil && m.checked[oid] == c.Relation {
		return
	}
	f, ok := m.ongoing(oid)
	table, member := f.table, m.known[f.table]
	if table != "" && !member.Outbox && !hasName(c.Relation, table) { // also after the membership has ended
		m.nameStreamed(table, c.Relation)
	}
	if !ok || member.Outbox {
		return
	}
	older := c.Txn.CommitLSN < member.Since
	if older && (!m.keepsOlderKeys(member, c.Txn.CommitLSN) || !hasName(c.Relation, table)) {
		return
	}
	switch {
	case !hasName(c.Relation, table) && inDoubt(f.difference):
		f.difference = differenceAlteredRenamed
	case !hasName(c.Relation, table):
		f = f.because(replication.DifferenceRenamed)
	case c.Op == replication.OpTruncate: // it has no key
		return
	case len(glob.Value(keys, table)) == 0 && hasOtherKey(c.Relation, f.member, older), leafLacksKey(c.Leaf, f.member):
		f = f.because(replication.DifferenceKey)
	case shared && !older && member.Left == nil: // otherwise a re-read follows anyway, and must not be put off
		f.difference = replication.DifferenceSharedKey
	default:
		m.checked[oid] = c.Relation
		return
	}
	m.endAt(c.Txn.CommitLSN+1, f)
}

// CheckRead is CheckChange for a snapshot row of an ordinary table. The stream has sent everything up to received.
//
// A row under another name is missing from the member's topic, so it ends the membership. CheckRead returns false if
// the name is another table's by now. That table's sweep would keep the row, so the read must end before it.
func (m *Tracker) CheckRead(rel *replication.Relation, received checkpoint.LSN) bool {
	if m.checkedRead == rel {
		return true
	}
	m.Sent(rel)
	table, named := m.names[rel.OID]
	owner, known := m.known[rel.Schema+"."+rel.Name]
	taken := known && owner.Left == nil
	if f, ok := m.ongoing(rel.OID); ok && !hasName(rel, table) {
		m.nameStreamed(table, rel)
		m.endAt(max(received, f.member.Since), f.because(differenceReadRenamed))
	} else if taken && owner.OID == rel.OID {
		m.checkedRead = rel
	}
	return !named || !taken || owner.OID == rel.OID
}

// The reasons for the re-reads that only the stream and the reads show.
const (
	differenceAlteredRenamed replication.Difference = "it was altered, and then renamed"
	differenceReadRenamed    replication.Difference = "it was read while it had another name"
	differenceIncomplete     replication.Difference = "rows were sent without a column that may have been a hidden one"
)

// Incomplete ends the membership of a table because the record of a change lacks a column.
func (m *Tracker) Incomplete(c *replication.Change) {
	if f, ok := m.ongoing(c.Relation.OID); ok {
		m.endAt(c.Txn.CommitLSN+1, f.because(differenceIncomplete))
	}
}

// ongoing returns the change that waits for a table, or a blank one. ok is false if its membership is over.
func (m *Tracker) ongoing(oid uint32) (f change, ok bool) {
	table := m.names[oid]
	member := m.known[table]
	f, waiting := m.waiting[table]
	if !waiting {
		f = change{table: table, member: member, since: m.cleanPoll}
	}
	return f, member.OID == oid && (member.Left == nil || waiting)
}

// because gives c a difference, unless it has one that is sure to cause a re-read. DifferenceRenamed causes none if
// the table keeps the other name.
func (c change) because(d replication.Difference) change {
	if was := c.difference; was == replication.DifferenceNone || was == replication.DifferenceRenamed || inDoubt(was) {
		c.difference = d
	}
	return c
}

// endAt ends a membership with the next checkpoint. The first poll from lsn on decides about f.
func (m *Tracker) endAt(lsn checkpoint.LSN, f change) {
	table, member := f.table, m.known[f.table]
	f.rewrite, f.pollAfter = 0, lsn
	f.walEnd = max(f.walEnd, f.pollAfter)
	m.waiting[table] = f
	if member.Left == nil {
		member.Left = new(f.since)
		m.store(table, member)
	}
}

// keepsOlderKeys reports whether the key of a change from before a membership stays in the topic. Only a repair removes
// it, and a table whose snapshots are off has had none unasked.
func (m *Tracker) keepsOlderKeys(member checkpoint.Member, commit checkpoint.LSN) bool {
	if p, _ := m.schedule.Progress(member.OID); m.schedule.Unfinished(member.OID) {
		_, repairs := policy.OriginOf(p.Request, false)
		return !repairs && (!p.Whole || p.Request != nil) // a first whole read drops such a change
	}
	t, ok := m.schedule.Table(member.OID)
	return ok && !m.schedule.Wanted(t) && commit >= member.ReadAt
}

// keyNames returns the sorted columns of a relation's key. It is never nil, which would stand for an unknown key.
func keyNames(rel *replication.Relation) []string {
	names := []string{}
	for _, i := range rel.Key() {
		names = append(names, rel.Columns[i].Name)
	}
	slices.Sort(names)
	return names
}

// streamedOtherKey reports whether the stream has sent a table with another key than its first poll finds.
func (m *Tracker) streamedOtherKey(polled checkpoint.Member) bool {
	joined := m.known[m.names[polled.OID]]
	return joined.OID == polled.OID && joined.Entries == nil && joined.Key != nil && !polled.Outbox &&
		!slices.Equal(joined.Key, slices.Sorted(slices.Values(polled.Key)))
}

// hasName reports whether table is the relation's schema.name. It does not allocate.
func hasName(rel *replication.Relation, table string) bool {
	rest, ok := strings.CutPrefix(table, rel.Schema)
	return ok && rest != "" && rest[0] == '.' && rest[1:] == rel.Name
}

// hasOtherKey reports whether records of rel get another key than the member's.
//
// It must be false for a table that was not altered, or the re-reads would never end. So it ignores columns that are
// not published, and a primary key that only the catalog or only the stream accepts. The exception is a change that is
// older than the member: no poll shows that its key was dropped, and there are no more of them after a re-read.
func hasOtherKey(rel *replication.Relation, member checkpoint.Member, older bool) bool {
	key := rel.Key()
	switch {
	case member.Entries == nil: // not polled yet
		return member.Key != nil && !slices.Equal(member.Key, keyNames(rel))
	case rel.Identity == replication.IdentityIndex, older && key != nil:
	case member.Key == nil, key == nil && member.Constraint != 0 && rel.Identity != replication.IdentityDefault:
		return false
	}
	for i, c := range rel.Columns {
		if slices.Contains(key, i) != slices.Contains(member.Key, c.Name) {
			return true
		}
	}
	return false
}

// leafLacksKey reports whether a partition's old rows are published without a column of the member's key. A partition
// without any replica identity has no old rows, because PostgreSQL rejects its updates and deletes.
func leafLacksKey(leaf *replication.Relation, member checkpoint.Member) bool {
	sendsOldRows := func(e checkpoint.Entry) bool { return strings.ContainsAny(e.Sends, "ud") }
	logged := func(c replication.Column) bool { return c.Identity }
	missing := func(c replication.Column) bool { return !c.Identity && slices.Contains(member.Key, c.Name) }
	return leaf != nil && slices.ContainsFunc(member.Entries, sendsOldRows) &&
		slices.ContainsFunc(leaf.Columns, logged) && slices.ContainsFunc(leaf.Columns, missing)
}
