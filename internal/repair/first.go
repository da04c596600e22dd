package repair

import (
	"slices"

	"github.com/walrelay/walrelay/internal/tablestate"
	"github.com/walrelay/walrelay/internal/tablestate/policy"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// The stream sends the changes of a new table before its first read does. A ledger of those records has two uses. The
// read skips the rows that the topic has already. And it shows whether a row was deleted while the table was not
// published, before any poll could notice.

// maxLedgerRows limits all ledgers together, to about 30 MB.
const maxLedgerRows = 500_000

// ReplacesFirstRead must be asked before a first read is scheduled. A whole read takes the place of the changes before
// it, and sends every row. That is right only for a topic without rows of the table. So a table that has records gets a
// mark, and the caller leaves the read to its repair. Records come first if the read did not seem to be needed:
//
//	BEGIN; CREATE TABLE a (v text); INSERT INTO a …; COMMIT, which waits for a synchronous standby
//	DROP TABLE a; CREATE TABLE a (v text); /* a poll */ ALTER TABLE a RENAME TO b; INSERT INTO b …
func (s *Set) ReplacesFirstRead(t snapshot.Table) bool {
	if t.Outbox || !t.Whole {
		return false
	}
	if !s.members.HasWritten(t.OID) {
		return false
	}
	s.members.MarkDue(t, tablestate.Need{Cause: policy.Gap, Why: stale.WhyEarlyWholeRead})
	return true
}

// FirstRead must be called when a table's first read is scheduled or resumed, unless the slot's snapshot covers it.
func (s *Set) FirstRead(t snapshot.Table) {
	if t.Outbox || t.Whole { // a whole read drops the changes instead
		return
	}
	s.closeLedger(t.OID)
	l := newLedger(func(rel *replication.Relation) []string {
		return s.recordKey(rel.Schema+"."+rel.Name, keyColumns(rel))
	})
	l.partial = s.members.IsUnaccounted(t.OID)
	s.ledgers[t.OID] = l
}

func keyColumns(rel *replication.Relation) (names []string) {
	for _, i := range rel.Key() {
		names = append(names, rel.Columns[i].Name)
	}
	return names
}

// Passing must see every change of the stream, and the truncate of a read.
func (s *Set) Passing(c *replication.Change) {
	if l := s.ledgers[c.Relation.OID]; l != nil {
		before := len(l.rows)
		l.passing(c)
		s.ledgerRows += len(l.rows) - before
	}
}

// Sent must follow Passing if the change has become a record of its table.
func (s *Set) Sent(c *replication.Change) {
	s.unsent = s.unsent || c.Read != nil
	l := s.ledgers[c.Relation.OID]
	if l == nil || c.Txn == nil || len(c.New) == 0 {
		return
	}
	before, early := len(l.rows), s.o.Detector.MarkIfEarly(c)
	l.sent(c, early, s.ledgerRows >= maxLedgerRows)
	s.ledgerRows += len(l.rows) - before
}

// Repeats must see every row of a read. It reports whether a row is skipped, because the topic has it.
func (s *Set) Repeats(c *replication.Change) bool {
	l := s.ledgers[c.Relation.OID]
	if l == nil {
		return false
	}
	before := len(l.rows)
	repeats := l.repeats(c)
	s.ledgerRows += len(l.rows) - before
	return repeats
}

// accountForFirstRead decides about the early records of a table whose first read has ended.
func (s *Set) accountForFirstRead(t snapshot.Table, n tablestate.Need) {
	switch l := s.ledgers[t.OID]; {
	case !s.schedule.Wanted(t), s.o.Selection.FirstRows(t) != "":
		s.warnOfEarlyRisk(t) // the topic is not meant to equal the table, so no comparison can tell
	case s.keepsRows(): // the read has sent every row, and none is meant to be removed
	case s.o.Changing(t.OID):
		// DROP TABLE a_2025: the rows of a partition have their own rule, which goes first.
		s.members.MarkDue(t, n)
	case slices.ContainsFunc(s.members.Marks(t.String()), stale.IsLeftToOperator):
	case n.Why == stale.WhyEarlyUnequal:
		s.decide(t, tablestate.Need{Cause: policy.Gap, Why: stale.WhyEarlyUnequal})
	case l != nil && l.hasUnreadRows():
		s.decide(t, tablestate.Need{Cause: stale.InDoubt, Why: stale.WhyEarlyRowsGone})
	case l != nil && !l.partial:
	case s.o.Compare != nil:
		s.decide(t, tablestate.Need{Cause: stale.InDoubt, Why: stale.WhyEarlyRecords})
	default:
		s.warnOfEarlyRisk(t)
	}
}

// warnOfEarlyRisk is for early records that neither a read nor a comparison accounts for. It sets no stale mark,
// because a busy table that is published for the first time looks the same.
func (s *Set) warnOfEarlyRisk(t snapshot.Table) {
	if why := s.o.Detector.EarlyRisk(t.OID); why != "" {
		s.o.Logger.Warn().Stringer("table", t).Str("why", why).Str("hint", plan.VerifyCommand(t)).
			Msg("cannot confirm that the stream has all changes of this new table")
	}
}

// closeLedgers discards the ledgers of the reads that have ended. A later read must send every row.
func (s *Set) closeLedgers() {
	for oid := range s.ledgers {
		if !s.schedule.Unfinished(oid) {
			s.closeLedger(oid)
		}
	}
}

func (s *Set) closeLedger(oid uint32) {
	if l := s.ledgers[oid]; l != nil {
		s.ledgerRows -= len(l.rows)
		delete(s.ledgers, oid)
	}
}
