package membership

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// A record is early if it is older than its table's first proof. No poll has watched the table in between:
//
//	CREATE TABLE a …; INSERT INTO a …;
//	ALTER PUBLICATION p DROP TABLE a; DELETE FROM a; ALTER PUBLICATION p ADD TABLE a

var earlyRecords = tablestate.Need{Cause: stale.Unaccounted, Why: stale.WhyEarlyRecords}

func (m *Tracker) isEarly(c *replication.Change) bool {
	table := m.state.NameOf(c.Relation.OID)
	if table == "" {
		return false // it is read again under whichever name a poll finds it
	}
	proof := m.state.Proof(table)
	return proof.Entries == nil || c.Txn.CommitLSN < proof.Since
}

// MarkIfEarly reports whether a change is early, and then marks its table stale.Unaccounted.
func (m *Tracker) MarkIfEarly(c *replication.Change) bool {
	early := m.isEarly(c)
	if oid := c.Relation.OID; early {
		m.state.MarkDueAt(m.state.NameOf(oid), oid, earlyRecords, 0)
	}
	return early
}

// noteEarly remembers who wrote a table's first early record.
func (m *Tracker) noteEarly(c *replication.Change, t snapshot.Table) {
	sent := m.sent[t.OID]
	if c.Txn == nil || sent.earlyWriter != 0 || !m.isEarly(c) {
		return
	}
	if m.state.IsUnaccounted(t.OID) {
		return // an earlier session has sent the first one
	}
	sent.earlyWriter, sent.beforePoll = uint32(c.Txn.XID), m.state.Member(m.state.NameOf(t.OID)).Entries == nil
	if !sent.beforePoll {
		m.markIfUnread(t.OID)
	}
}

// isFirstProofAfterRecords reports whether a table that only its records have shown gets a proof.
func isFirstProofAfterRecords(old, proof checkpoint.Member) bool {
	if old.OID != proof.OID || checkpoint.HasLeft(proof) {
		return false
	}
	return checkpoint.StateOf(old) == checkpoint.MemberNamed && old.Wrote != nil
}

// markIfUnread is for a table that has both early records and a proof. It sets the mark that no first read will.
func (m *Tracker) markIfUnread(oid uint32) {
	t, published := m.schedule.Table(oid)
	if !published || t.Outbox || m.schedule.Wanted(t) {
		return
	}
	if m.sent[oid].rewrittenAfterRecords(m.state.Member(m.state.NameOf(oid)).Rewriter) {
		m.state.MarkDueAt(m.state.NameOf(oid), oid, tablestate.NeedFor(stale.WhyRewritten), 0)
	} else if m.EarlyRisk(oid) != "" {
		m.state.MarkDueAt(m.state.NameOf(oid), oid, earlyRecords, 0)
	}
}

// EarlyRisk returns why changes after a table's early records may be missing, or "" if its proof shows no reason.
func (m *Tracker) EarlyRisk(oid uint32) string {
	sent := m.sent[oid]
	if sent == nil || sent.earlyWriter == 0 {
		return stale.WhyEarlyRecords.String()
	}
	precedesWriter := func(e checkpoint.Entry) bool {
		isLater := func(xid uint32) bool { return xid != 0 && int32(xid-sent.earlyWriter) > 0 }
		return !isLater(e.Options) && !isLater(e.Added) && !isLater(e.Moved)
	}
	if !slices.ContainsFunc(m.state.Member(m.state.NameOf(oid)).Entries, precedesWriter) {
		// A transaction that was running during the table's first ADD TABLE looks the same.
		return "it may have been published again after its first changes"
	}
	if sent.beforePoll && m.shared.columns[oid] != nil {
		return "it was written to before a catalog poll had seen that its key is deferrable"
	}
	return ""
}
