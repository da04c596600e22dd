package repair

import (
	"slices"

	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/snapshot"
)

// The stream sends the changes of a new table before its first read does. A ledger of those records has two uses. The
// read skips the rows that the topic has already. And it shows whether a row was deleted while the table was not
// published, before any poll could notice.

// maxLedgerRows limits all ledgers together, to about 30 MB.
const maxLedgerRows = 500_000

// firstReads holds the ledgers of the tables that are read for the first time.
type firstReads struct {
	tables   *tables
	report   *reporter
	schedule *snapshot.Schedule
	members  *tablestate.Store
	detector Detector

	ledgers    map[uint32]*ledger // by OID
	ledgerRows int                // in all of them
}

// leaveToRepair must be asked before a first read is scheduled. A whole read takes the place of the changes before
// it, and sends every row. That is right only for a topic without rows of the table. So a table that has records gets a
// mark, and the caller leaves the read to its repair. Records come first if the read did not seem to be needed:
//
//	BEGIN; CREATE TABLE a (v text); INSERT INTO a …; COMMIT, which waits for a synchronous standby
//	DROP TABLE a; CREATE TABLE a (v text); /* a poll */ ALTER TABLE a RENAME TO b; INSERT INTO b …
func (f *firstReads) leaveToRepair(t snapshot.Table) bool {
	if t.Outbox || !t.Whole {
		return false
	}
	if !f.members.HasWritten(t.OID) {
		return false
	}
	f.members.MarkDue(t, tablestate.Need{Cause: tablestate.CauseGap, Why: stale.WhyEarlyWholeRead})
	return true
}

// open begins the ledger of a table.
func (f *firstReads) open(t snapshot.Table) {
	if t.Outbox || t.Whole { // a whole read drops the changes instead
		return
	}
	f.closeLedger(t.OID)
	l := newLedger(func(rel *replication.Relation) []string {
		return f.tables.recordKey(rel.Schema+"."+rel.Name, lookup.KeyNames(rel))
	})
	l.partial = f.members.IsUnaccounted(t.OID)
	f.ledgers[t.OID] = l
}

func (f *firstReads) passing(c *replication.Change) {
	if l := f.ledgers[c.Relation.OID]; l != nil {
		before := len(l.rows)
		l.passing(c)
		f.ledgerRows += len(l.rows) - before
	}
}

func (f *firstReads) sent(c *replication.Change) {
	l := f.ledgers[c.Relation.OID]
	if l == nil || c.Txn == nil || len(c.New) == 0 {
		return
	}
	before, early := len(l.rows), f.detector.MarkIfEarly(c)
	l.sent(c, early, f.ledgerRows >= maxLedgerRows)
	f.ledgerRows += len(l.rows) - before
}

func (f *firstReads) repeats(c *replication.Change) bool {
	l := f.ledgers[c.Relation.OID]
	if l == nil {
		return false
	}
	before := len(l.rows)
	repeats := l.repeats(c)
	f.ledgerRows += len(l.rows) - before
	return repeats
}

// account judges the early records of a table whose first read has ended. It returns the need that remains.
func (f *firstReads) account(t snapshot.Table, n tablestate.Need) (_ tablestate.Need, remains bool) {
	switch l := f.ledgers[t.OID]; {
	case !f.schedule.Wanted(t), f.tables.selection.FirstRows(t) != "":
		f.report.warnOfEarlyRisk(t) // the topic is not meant to equal the table, so no comparison can tell
	case f.tables.keepsRows(): // the read has sent every row, and none is meant to be removed
	case f.tables.changing(t.OID):
		// DROP TABLE a_2025: the rows of a partition have their own rule, which goes first.
		f.members.MarkDue(t, n)
	case slices.ContainsFunc(f.members.Marks(t.String()), stale.IsLeftToOperator):
	case n.Why == stale.WhyEarlyUnequal:
		return tablestate.Need{Cause: tablestate.CauseGap, Why: stale.WhyEarlyUnequal}, true
	case l != nil && l.hasUnreadRows():
		return tablestate.Need{Cause: stale.InDoubt, Why: stale.WhyEarlyRowsGone}, true
	case l != nil && !l.partial:
	case f.tables.compares:
		return tablestate.Need{Cause: stale.InDoubt, Why: stale.WhyEarlyRecords}, true
	default:
		f.report.warnOfEarlyRisk(t)
	}
	return tablestate.Need{}, false
}

// closeLedgers discards the ledgers of the reads that have ended. A later read must send every row.
func (f *firstReads) closeLedgers() {
	for oid := range f.ledgers {
		if !f.schedule.Unfinished(oid) {
			f.closeLedger(oid)
		}
	}
}

func (f *firstReads) closeLedger(oid uint32) {
	if l := f.ledgers[oid]; l != nil {
		f.ledgerRows -= len(l.rows)
		delete(f.ledgers, oid)
	}
}
