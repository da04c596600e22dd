package membership

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tablestate/memberstate"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// A record is early if it is older than its table's first proof. No poll has watched the table in between:
//
//	CREATE TABLE a …; INSERT INTO a …;
//	ALTER PUBLICATION p DROP TABLE a; DELETE FROM a; ALTER PUBLICATION p ADD TABLE a

func (m *Tracker) isEarly(c *replication.Change) bool {
	table := m.nameOf(c.Relation.OID)
	if table == "" {
		return false // it is read again under whichever name a poll finds it
	}
	proof := m.view.proofs[table]
	return proof.Entries == nil || c.Txn.CommitLSN < proof.Since
}

// MarkIfEarly reports whether a change is early, and then marks its table stale.Unaccounted.
func (m *Tracker) MarkIfEarly(c *replication.Change) bool {
	early := m.isEarly(c)
	if oid := c.Relation.OID; early {
		m.markDue(m.nameOf(oid), oid, Need{stale.Unaccounted, stale.WhyEarlyRecords}, 0)
	}
	return early
}

// IsUnaccounted reports whether a table has the mark of MarkIfEarly.
func (m *Tracker) IsUnaccounted(oid uint32) bool {
	return slices.ContainsFunc(m.needs(m.nameOf(oid)), func(n Need) bool { return n.Cause == stale.Unaccounted })
}

// noteEarly remembers who wrote a table's first early record.
func (m *Tracker) noteEarly(c *replication.Change, t snapshot.Table) {
	sent := m.sent[t.OID]
	if c.Txn == nil || sent.earlyWriter != 0 || !m.isEarly(c) {
		return
	}
	if m.IsUnaccounted(t.OID) {
		return // an earlier session has sent the first one
	}
	sent.earlyWriter, sent.beforePoll = uint32(c.Txn.XID), m.known[m.nameOf(t.OID)].Entries == nil
	if !sent.beforePoll {
		m.markIfUnread(t.OID)
	}
}

// isFirstProofAfterRecords reports whether a table that only its records have shown gets a proof.
func isFirstProofAfterRecords(old, proof checkpoint.Member) bool {
	if old.OID != proof.OID || memberstate.HasLeft(proof) {
		return false
	}
	return memberstate.Of(old) == memberstate.Named && old.Wrote != nil
}

// markIfUnread is for a table that has both early records and a proof. It sets the mark that no first read will.
func (m *Tracker) markIfUnread(oid uint32) {
	t, published := m.schedule.Table(oid)
	if !published || t.Outbox || m.schedule.Wanted(t) {
		return
	}
	if m.sent[oid].rewrittenAfterRecords(m.known[m.nameOf(oid)].Rewriter) {
		m.markDue(m.nameOf(oid), oid, needFor(stale.WhyRewritten), 0)
	} else if m.EarlyRisk(oid) != "" {
		m.markDue(m.nameOf(oid), oid, Need{stale.Unaccounted, stale.WhyEarlyRecords}, 0)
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
	if !slices.ContainsFunc(m.known[m.nameOf(oid)].Entries, precedesWriter) {
		// A transaction that was running during the table's first ADD TABLE looks the same.
		return "it may have been published again after its first changes"
	}
	if sent.beforePoll && m.shared.columns[oid] != nil {
		return "it was written to before a catalog poll had seen that its key is deferrable"
	}
	return ""
}
