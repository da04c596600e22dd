package membership

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/snapshot"
)

// This file compares each record with the earlier records under its name. DDL that is undone before the next poll, or
// that precedes a table's first poll, shows nowhere else.

// sentTable spares the records of one table a comparison each.
type sentTable struct {
	streamed, read *replication.Relation // the last definitions that have matched; nil after a member has changed
	commit         checkpoint.LSN        // of the last change
	table, topic   string                // see CompareTopic
	earlyWriter    uint32                // the 32-bit xid of the first early record, or 0
	beforePoll     bool                  // that record was sent before any poll had found the table
	otherSchema    otherSchema
}

func (m *Tracker) sentOf(oid uint32) *sentTable {
	sent := m.sent[oid]
	if sent == nil {
		sent = &sentTable{}
		m.sent[oid] = sent
	}
	return sent
}

func (s *sentTable) matched(c *replication.Change) **replication.Relation {
	if c.Txn == nil {
		return &s.read
	}
	return &s.streamed
}

// Sent must be called for each change and each snapshot row that has become a record, and for each truncate.
// The stream has sent everything up to received.
func (m *Tracker) Sent(c *replication.Change, received checkpoint.LSN) {
	rel, at := c.Relation, received
	sent := m.sentOf(rel.OID)
	if c.Txn != nil {
		sent.commit, at = c.Txn.CommitLSN, c.Txn.CommitLSN+1
	}
	if *sent.matched(c) == rel {
		return
	}
	if m.IsOutbox(rel) { // its events have their own topics and keys
		*sent.matched(c) = rel
		return
	}
	table := rel.Schema + "." + rel.Name
	m.state.Introduce(table, rel.OID)
	t := snapshot.Table{OID: rel.OID, Schema: rel.Schema, Name: rel.Name}
	m.CompareTopic(t)
	m.noteEarly(c, t)
	ownName := m.checkName(table, c, at)
	if c.Op == replication.OpTruncate { // it has no key
		return
	}
	m.compareWritten(table, m.writtenBy(table, c), at)
	m.noteUnpolledColumns(c, at)
	if m.hasBorrowedKey(rel) {
		m.state.MarkStreamed(table, rel.OID, stale.WhyKeyAltered, at)
	} else if ownName {
		*sent.matched(c) = rel
	}
}

// Withheld is for a change that was dropped because its name is Refiltered. The table may not keep that name.
func (m *Tracker) Withheld(c *replication.Change) {
	m.checkName(c.Relation.Schema+"."+c.Relation.Name, c, c.Txn.CommitLSN+1)
}

// NotSent must be called for each change that the router has made no record of. A captured table may have had a name
// whose rows are not sent, and its topic lacks the change then:
//
//	ALTER TABLE a RENAME TO unselected; DELETE FROM unselected; ALTER TABLE unselected RENAME TO a
func (m *Tracker) NotSent(c *replication.Change) {
	rel := c.Relation
	captured := m.state.NameOf(rel.OID)
	if captured == "" || captured == rel.Schema+"."+rel.Name {
		return
	}
	switch member := m.state.Member(captured); {
	case member.Outbox:
	case c.Txn.CommitLSN < member.Since && !m.mayHaveRecords(captured, rel.OID):
		// It was filled before it got the name, and is read under that.
	default:
		m.state.MarkStreamed(captured, rel.OID, stale.WhyWrittenRenamed, c.Txn.CommitLSN+1)
		m.compareSchema(captured, c)
	}
}

// mayHaveRecords reports whether a table has written to the topic of a name, or has had it under another one.
func (m *Tracker) mayHaveRecords(table string, oid uint32) bool {
	if last := m.state.Member(table).Wrote; last != nil && last.OID == oid {
		return true
	}
	return slices.ContainsFunc(m.state.AllNames(oid), func(name string) bool {
		return name != table && m.rules.sameTopic(name, table)
	})
}

// checkName reports whether a record has the name under which its table is captured. Otherwise it marks the topics
// that are affected.
func (m *Tracker) checkName(table string, c *replication.Change, at checkpoint.LSN) bool {
	oid := c.Relation.OID
	owner, captured := m.state.Member(table).OID, m.state.NameOf(oid)
	if owner != oid {
		// DROP TABLE a; CREATE TABLE a …: the topic has rows of two tables, whichever of them a poll has seen.
		m.state.MarkStreamed(table, owner, stale.WhyReplaced, at)
	}
	if captured == "" && owner != oid {
		// The same, followed by ALTER TABLE a RENAME TO b: no other name shows that b lacks this record.
		m.forgetRecords(m.state.NoteGuest(table, oid))
	}
	if captured == "" || captured == table {
		return owner == oid
	}
	// ALTER TABLE a RENAME TO b; INSERT INTO b …; ALTER TABLE b RENAME TO a: the topic of a lacks the row.
	switch {
	case c.Txn == nil:
		m.state.MarkStreamed(captured, oid, stale.WhyReadRenamed, at)
	case c.Txn.CommitLSN < m.state.Member(captured).Since && m.rules.recordsAlike(table, captured):
		// The stream has yet to reach a rename that changes neither the topic nor the keys.
	case m.rules.sameTopic(table, captured):
		m.state.MarkStreamed(captured, oid, stale.WhyAlias, at)
		m.compareSchema(captured, c)
	default:
		m.state.MarkStreamed(captured, oid, stale.WhyWrittenRenamed, at)
		m.compareSchema(captured, c)
	}
	return false
}

// writtenBy describes the record that c has become.
func (m *Tracker) writtenBy(table string, c *replication.Change) checkpoint.Written {
	w := checkpoint.Written{OID: c.Relation.OID, Key: m.keyOf(table, c.Relation)}
	if m.ChosenKey == nil {
		return w
	}
	if chosen := slices.Sorted(slices.Values(m.ChosenKey(c))); chosen != nil && !slices.Equal(chosen, w.Key) {
		w.Key, w.Implied = chosen, true
	}
	return w
}

// keyOf returns the sorted key columns that a table's definition and source.keys give its records.
func (m *Tracker) keyOf(table string, rel *replication.Relation) []string {
	return slices.Sorted(slices.Values(lookup.RecordKey(glob.Value(m.rules.keys, table), nil, lookup.KeyNames(rel))))
}

// compareWritten compares a record with the last one under its name.
func (m *Tracker) compareWritten(table string, now checkpoint.Written, at checkpoint.LSN) {
	switch last := m.state.Member(table).Wrote; {
	case last == nil:
	case last.OID != now.OID:
		m.state.MarkStreamed(table, now.OID, stale.WhyReplaced, at)
	case !slices.Equal(last.Key, now.Key):
		m.state.MarkStreamed(table, now.OID, stale.WhyNewKey, at)
	case last.Implied == now.Implied:
		return
	}
	m.setWritten(table, new(now))
}

func (m *Tracker) setWritten(table string, w *checkpoint.Written) {
	m.compareAgain(table)
	m.state.Edit(table, func(member *checkpoint.Member) { member.Wrote = w })
}

// compareAgain must precede each change to a member that a record is compared with.
func (m *Tracker) compareAgain(table string) {
	member := m.state.Member(table)
	m.unmatch(member.OID)
	if member.Wrote != nil {
		m.unmatch(member.Wrote.OID)
	}
	m.unprobed[table] = agreeingProbes
}

func (m *Tracker) unmatch(oid uint32) {
	if sent := m.sent[oid]; sent != nil {
		sent.streamed, sent.read = nil, nil
	}
	delete(m.keyless, oid)
}

// CoverRecords records that a repair or a warning answers for all records that a name has so far. The next one is
// compared with none. The stream has sent everything up to received.
func (m *Tracker) CoverRecords(table string, received checkpoint.LSN) {
	last := m.state.Member(table).Wrote
	if last == nil {
		return
	}
	if sent := m.sent[last.OID]; sent != nil && sent.commit >= received {
		return // the records of the open transaction may reach the topic after a repair has noted its end
	}
	m.setWritten(table, nil)
}

// ProbeKeys compares the last record of each name with the one that a read would send. It finds a key that was changed
// after a table's only records, which no later record may ever show:
//
//	CREATE TABLE a (…); INSERT INTO a …; ALTER TABLE a ADD PRIMARY KEY (id)
//
// describe returns a table as a read would find it, or nil. The proof's key only spares that query. It never causes a
// repair, because it may differ from that of the records for good, as with a column list.
func (m *Tracker) ProbeKeys(received checkpoint.LSN, describe func(oid uint32) (*replication.Relation, error)) {
	for table := range m.unprobed {
		member := m.state.Member(table)
		if !needsProbe(member) {
			delete(m.unprobed, table)
			continue
		}
		if !m.state.IsCurrent(table, received) {
			continue
		}
		rel, err := describe(member.OID)
		if err != nil {
			m.log.Warn().Err(err).Str("table", table).Msg("cannot compare the table's key with its records; retrying")
			return
		}
		if rel == nil {
			continue // the next poll finds that it has left
		}
		differs := !slices.Equal(member.Wrote.Key, m.keyOf(table, rel))
		m.unprobed[table]--
		if differs || m.unprobed[table] == 0 {
			delete(m.unprobed, table)
		}
		if differs {
			m.state.MarkStreamed(table, member.OID, stale.WhyNewKey, received)
		}
	}
}

// agreeingProbes is how many probes must find the key of the records, each after a poll that has found another. One
// alone may fall between two statements that no poll sees:
//
//	ALTER TABLE a REPLICA IDENTITY USING INDEX i; INSERT INTO a …; /* a probe */ ALTER TABLE a REPLICA IDENTITY DEFAULT
const agreeingProbes = 2

func needsProbe(member checkpoint.Member) bool {
	if checkpoint.StateOf(member) != checkpoint.MemberProven || member.Outbox {
		return false
	}
	if member.Wrote == nil {
		return false
	}
	return !member.Wrote.Implied && !slices.Equal(member.Wrote.Key, slices.Sorted(slices.Values(member.Key)))
}

// AdoptRecords makes the records under a table's name its own. A repair by difference leaves most of them in place, so
// later records must still have their key.
func (m *Tracker) AdoptRecords(t snapshot.Table) {
	if last := m.state.Member(t.String()).Wrote; last != nil {
		adopted := *last
		adopted.OID = t.OID
		m.setWritten(t.String(), &adopted)
	}
}

// TypedKeys reports whether a key's bytes include its schema or the schema's id, which no comparison looks at.
func (m *Tracker) TypedKeys() bool { return m.rules.typedKeys }
