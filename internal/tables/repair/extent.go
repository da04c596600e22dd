package repair

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// This file answers one question: does a repair send the difference, or the whole table?

// extent is how much of a table a repair sends.
type extent uint8

const (
	theDifference extent = iota // deletes for the extra keys, and the rows that differ
	resend                      // every row; no row is gone, so nothing follows
	wholeRepair                 // every row, with the sweep or the truncate that tablestate.Decide chooses
)

// verdict is an extent, and the reason if that is the whole table.
type verdict struct {
	extent extent
	why    string
}

// The reasons for sending a table whole.
const (
	whyAllDiffer   = "the catalog shows that every row differs"
	whyNeed        = "a comparison cannot find what is wrong"
	whyBeingRead   = "it is being read or swept already"
	whyForbidden   = string(sweep.Forbidden)
	whyMostDiffer  = "most rows differ"
	whyOtherKeys   = "its keys may have changed"
	whyNotOneByOne = "its rows cannot be sent one by one"
)

// extentFacts is what decideExtent depends on.
type extentFacts struct {
	question
	result *audit.Result // nil before the comparison
	marks  []checkpoint.StaleMark

	wanted, compares bool // see tablestate.Facts
	keyed            bool // its records have keys
	readsByKey       bool // it has an index by which single rows can be read
	beingRead        bool // see wholeReads.isRead
	typedKeys        bool // the bytes of a key include its schema, or the schema's id
	formerKeyTypes   bool // the topic may have keys of a type that a key column has had
	formerName       bool // the topic has records under a former name of the table
	lookAlikes       bool // the topic has records of other tables that look like its own
}

// decideExtent returns how much is sent of a table whose topic differs from it. It is asked before a comparison, and
// again with the result. Whether the work may begin at all is for tablestate.Decide.
func decideExtent(f extentFacts) verdict {
	if f.result == nil {
		return f.beforeComparison()
	}
	return f.afterComparison()
}

func (f extentFacts) beforeComparison() verdict {
	replacesRead := f.beingRead && !f.waitsForRead()
	switch {
	case replacesRead:
		return verdict{wholeRepair, whyBeingRead}
	case f.allRowsDiffer() && f.rowsReplaceRecords():
		return verdict{resend, whyAllDiffer}
	case slices.ContainsFunc(f.needs, f.escapesComparison):
		return verdict{wholeRepair, whyNeed}
	case !f.singleRecordsFit():
		return verdict{wholeRepair, whyNotOneByOne}
	}
	return verdict{extent: theDifference}
}

func (f extentFacts) afterComparison() verdict {
	r, whole := f.result, wholeRepair
	fits := f.singleRecordsFit() && !f.beingRead
	if fits && f.provesNoRowGone() {
		whole = resend
	}
	rows, unsent := r.TableRows, r.Differences[missing]+r.Differences[differing]
	if f.has(tablestate.CauseRewrite) { // DDL treats the rows without a record like the others
		rows -= r.Unchecked
	}
	listsNone := unsent > 0 && len(r.Keys)+len(r.Gone) == 0
	switch {
	case r.Forbidden:
		return verdict{wholeRepair, whyForbidden}
	case tablestate.MostDiffer(unsent, rows):
		return verdict{whole, whyMostDiffer}
	case r.Unfit, f.mayHaveFormerKeys():
		return verdict{whole, whyOtherKeys}
	case !fits, listsNone:
		return verdict{whole, whyNotOneByOne}
	}
	return verdict{extent: theDifference}
}

// waitsForRead reports whether the needs leave a running read alone, and are acted on after it. Mere doubts do. So do
// removed partitions, because the rows that the read has sent stay right:
//
//	ALTER TABLE a ATTACH PARTITION a_new …; DROP TABLE a_old
func (q question) waitsForRead() bool {
	onlyDoubts := !slices.ContainsFunc(q.needs, tablestate.Need.Certain)
	onlyPartitions := !slices.ContainsFunc(q.needs, func(n tablestate.Need) bool { return n.Cause != tablestate.CausePartition })
	if len(q.needs) == 0 {
		return false
	}
	return onlyDoubts || onlyPartitions
}

// allRowsDiffer reports whether the catalog has answered the question: every row differs, and none is gone.
func (q question) allRowsDiffer() bool {
	return len(q.needs) > 0 && len(q.removals) == 0 && q.onlyAbout(stale.WhyValueAdded, stale.WhyColumnExcluded)
}

// rowsReplaceRecords reports whether the table may be read, and each row would replace its earlier records.
func (f extentFacts) rowsReplaceRecords() bool {
	return f.wanted && f.keyed && f.readsByKey && !f.formerKeyTypes
}

// singleRecordsFit reports whether single records can repair the topic. A comparison sees the columns of keys, but
// neither their other bytes nor the table that a record names.
func (f extentFacts) singleRecordsFit() bool {
	if !f.compares || !f.rowsReplaceRecords() || f.lookAlikes || f.formerName {
		return false
	}
	return !slices.ContainsFunc(f.marks, f.standsForWholeRead)
}

// escapesComparison reports whether a need takes a read of the whole table. Ordinary writes can share a deferrable key
// at any rate, and would keep a comparison from ever ending.
func (f extentFacts) escapesComparison(n tablestate.Need) bool {
	if n.Why == stale.WhySharedKey || n.Why == stale.WhyColumnWithheld || n.Why == stale.WhyColumnExcluded {
		return true
	}
	return n.Certain() && !f.keepsKeyBytes(n.Cause)
}

// keepsKeyBytes reports whether the rows can still have records under their present keys after a cause.
func (f extentFacts) keepsKeyBytes(cause stale.Cause) bool {
	mayHaveOtherKeySchema := cause == tablestate.CauseReplaced && f.typedKeys
	return tablestate.SendsDifference(string(cause)) && !mayHaveOtherKeySchema
}

// standsForWholeRead reports whether a mark may stand for a read of the whole table that was put off or not finished.
func (f extentFacts) standsForWholeRead(stored checkpoint.StaleMark) bool {
	switch m := stale.Parse(stored); m.Kind {
	case stale.ReadWaits:
		return !holdsComparison(stored)
	case stale.OldRecords: // a comparison sees only the columns that are sent
		return m.Subject != stale.WhyColumnRules
	case stale.DeletesWait:
		return !f.keepsKeyBytes(m.Cause) || tablestate.ChangesKeys(string(m.Cause))
	case stale.Undecided:
		return !f.keepsKeyBytes(m.Cause) && f.typedKeys
	case stale.Unswept, stale.Cancelled, stale.Missed, stale.OtherKeys, stale.Unknown:
		return f.typedKeys
	}
	return false
}

// mayHaveFormerKeys reports whether keys without a row may be former keys of rows that exist; see
// tablestate.ChangesKeys. The former key of a missing row may also be among those that the comparison has not listed.
func (f extentFacts) mayHaveFormerKeys() bool {
	if !f.has(tablestate.CauseRewrite) && !f.has(tablestate.CauseKey) {
		return false
	}
	r := f.result
	hidesFormerKeys := r.Differences[missing] > 0 && r.Kept+r.Unproven > 0
	return r.Differences[extra] > 0 || hidesFormerKeys
}

// provesNoRowGone reports whether the comparison has shown that a sweep would have nothing to delete.
func (f extentFacts) provesNoRowGone() bool {
	switch r := f.result; {
	case r.Unfit, f.lost:
		return false
	case f.lacksOnlyLargeValues():
		return true
	case f.need().Cause != tablestate.CauseRewrite:
		return false
	case r.Differences[extra]+r.Differences[missing] > 0: // a missing row may have had another key
		return false
	case r.Expired: // ALTER TABLE … USING may have changed keys that only consumers still have
		return f.onlyAbout(stale.WhyValueAdded, stale.WhyValueLacking, stale.WhyColumnRules)
	}
	return true
}
