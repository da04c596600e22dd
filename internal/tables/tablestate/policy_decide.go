package tablestate

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// The code in policy*.go has the decisions about a table's repair, as pure functions: which state a table is in, what a
// need causes, and whether a key may be deleted. The connector, verify and check --migration all ask it.

// The causes of a repair. They are the values of the header repair and of the metric label reason.
const (
	CauseGap       = "gap"       // the stream lacks changes
	CauseReplaced  = "replaced"  // another table has the name
	CauseKey       = "key"       // the records have other keys
	CauseRewrite   = "rewrite"   // DDL has changed values
	CauseTopic     = "topic"     // the topic is new, or has records from before the first snapshot
	CauseTruncate  = "truncate"  // a truncate may not be sent
	CauseRequest   = "request"   // by an operator
	CausePartition = "partition" // rows have left with their partition, and source.dropped-partitions deletes them
	CauseCompacted = "compacted" // the topic has become compacted
)

// Causes returns all causes of a repair.
func Causes() []string {
	return []string{CauseGap, CauseReplaced, CauseKey, CauseRewrite, CauseTopic, CauseTruncate, CauseRequest, CausePartition, CauseCompacted}
}

// ChangesKeys reports whether the keys that a repair with this cause deletes may be former keys of rows that exist.
// Their text need not show that:
//
//	ALTER TABLE a ALTER email TYPE text USING lower(email) -- a consumer may compare keys without regard to case
func ChangesKeys(cause string) bool { return cause == CauseKey || cause == CauseRewrite }

// SendsDifference reports whether a repair with this cause can send only the rows that differ. After the others, no row
// has a record under its present key.
func SendsDifference(cause string) bool {
	return slices.Contains([]string{CauseGap, CauseReplaced, CauseRewrite, CausePartition}, cause)
}

// MostDiffer reports whether so many of a table's rows differ from their records that it is sent whole.
func MostDiffer(differing, rows int64) bool { return differing > rows/2 }

// Origin is how a need has come about.
type Origin uint8

// The origins. Only the first two can be refused or put off.
const (
	OriginDetected Origin = iota // the topic is wrong, or must be taken to be
	OriginDoubted                // the catalog does not show whether it is
	OriginAdmitted               // it was OriginDetected, and has passed the limit or was approved
	OriginRefill                 // the topic is new
	OriginReplace                // an operator has asked to replace the topic's rows
	// OriginUnswept means that the rows which are gone cannot be deleted one by one.
	OriginUnswept
	OriginAttached  // a partition has joined the table with rows
	OriginEntered   // a row has entered the row filter without its large values
	OriginTruncated // a truncate in the stream may not be sent
)

// OriginOf returns the origin of a stored request, and whether it is meant to repair the topic. truncates means that
// the table's reads begin with a truncate although its rows have keys. Such a read takes the place of the changes that
// it has seen, so without a repair their deletes could be lost.
func OriginOf(r *checkpoint.Request, truncates bool) (o Origin, repairs bool) {
	switch {
	case r == nil:
		return 0, false
	case RequesterOf(r) == ForTopic:
		return OriginRefill, true
	case r.Replace:
		return OriginReplace, true
	}
	return OriginAdmitted, truncates || IsAutomatic(r)
}

// Facts is what a decision depends on, besides the origin.
type Facts struct {
	Wanted     bool // the table may be read without a request
	Compares   bool // its topic is expected to equal it
	AboveLimit bool // of snapshot.reread-limit
	Keyed      bool // its records have keys
	KeepsRows  bool // source.skip has deletes or truncates
	// MayTruncate means that a truncate removes only this table's rows, and Truncates that it becomes a record.
	MayTruncate, Truncates bool
	// Partial means that some of its rows can be read, or swept, without the others.
	Partial bool
	// SkipsTruncates means that source.skip has truncates. It matters only for OriginTruncated.
	SkipsTruncates bool
}

// ComparesFirst reports whether the work for a need begins with a comparison, at once or after an approval.
func (f Facts) ComparesFirst(o Origin) bool {
	if !f.Wanted || !f.Compares {
		return false
	}
	byDifference := o == OriginDetected && f.Keyed && f.Partial
	return o == OriginDoubted || byDifference
}

// Plan is what a need causes.
type Plan uint8

// The plans. The first three leave a mark.
const (
	PlanMark Plan = iota
	PlanCompare
	PlanAskApproval
	PlanNothing
	PlanSweep
	PlanReadPart
	PlanRead
	PlanReadThenSweep
	PlanTruncateThenRead
)

func (p Plan) String() string {
	return [...]string{
		"warn", "compare", "wait for approval", "nothing", "sweep", "read those rows", "read", "read, then sweep",
		"truncate, then read",
	}[p]
}

// Reads reports whether the plan orders a read.
func (p Plan) Reads() bool { return p >= PlanReadPart }

// Decide returns what a need causes.
func Decide(o Origin, f Facts) Plan {
	mayEmpty := f.MayTruncate && !f.KeepsRows
	switch unasked := o == OriginDetected || o == OriginDoubted; {
	case unasked && !f.Wanted, o == OriginAttached && !f.Wanted:
		return PlanMark
	case o == OriginTruncated && f.SkipsTruncates:
		return PlanNothing
	case o == OriginTruncated && f.KeepsRows: // a sweep would also delete the keys whose deletes were skipped
		return PlanMark
	case o >= OriginAttached && !f.Partial:
		return PlanMark
	case o == OriginTruncated:
		return PlanSweep
	case o >= OriginAttached:
		return PlanReadPart
	case f.ComparesFirst(o) && !f.AboveLimit:
		return PlanCompare
	case o == OriginDoubted:
		return PlanAskApproval
	case o == OriginUnswept && mayEmpty && f.Truncates:
		return PlanTruncateThenRead
	case o == OriginUnswept, !f.Keyed && !mayEmpty && o != OriginRefill && o != OriginReplace:
		return PlanMark
	case unasked && f.AboveLimit:
		return PlanAskApproval
	case !f.Keyed, o == OriginReplace && f.MayTruncate && f.Truncates:
		return PlanTruncateThenRead
	case f.KeepsRows:
		return PlanRead
	}
	return PlanReadThenSweep
}

// AboveLimit returns the rows that count against snapshot.reread-limit, and whether they are above it. estimate is the
// planner's. The table's last read stands in for it until the table is analyzed.
func AboveLimit(estimate int64, last checkpoint.TableProgress, limit int64) (rows int64, above bool) {
	rows = estimate
	if rows <= 0 {
		rows = last.Rows
	}
	return rows, limit > 0 && rows > limit
}

// KeepsRows returns Facts.KeepsRows for source.skip.
func KeepsRows(skip []replication.Op) bool {
	return slices.Contains(skip, replication.OpTruncate) || slices.Contains(skip, replication.OpDelete)
}
