package stale

import (
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
)

// Mark is a checkpoint.StaleMark without its text. Kind, cause and subject identify it, so a member has them at most
// once. Most kinds have no cause or subject.
type Mark struct {
	Kind    Kind
	Cause   Cause
	Subject Subject
	Remedy  Remedy // empty if the operator need not act
}

// Kind is what a mark stands for. Its number is not stored.
type Kind uint8

// The kinds.
const (
	Unknown        Kind = iota // from a later release; the subject is its whole reason
	Due                        // something was found, and what follows is not decided yet
	Doubt                      // the table is to be compared with its topic, or an outbox with its events
	RemovalDoubt               // the table is to be compared, because partitions may have lost rows
	ReadWaits                  // for approval
	DeletesWait                // for approval
	Events                     // of an outbox may be missing
	Partition                  // rows have come or gone with partitions, and the topic does not show that
	Child                      // the same for INHERITS children
	Missed                     // a re-read is due, but the configuration does not allow it
	Unswept                    // a repair could not remove the rows that are gone
	Expired                    // a sweep could not see all records
	Cancelled                  // an operator has cancelled a read
	Dropped                    // changes were dropped while the table was set aside
	UnsentTruncate             // a truncate did not become a record
	OtherKeys                  // new records may not replace the earlier ones
	Unfilled                   // a new topic lacks the earlier rows
	Incomplete                 // rows have entered the row filter without their large values
	Lost                       // a gap has cost an outbox something that no repair brings back
	Found                      // the topic is wrong, and a comparison is to find the rows that differ
	Undecided                  // only a read of the whole table would make sure that the topic is right
	Approved                   // an operator has allowed the comparison, and what follows it
	Paused                     // an operator has paused the comparison or the sweep
	OldRecords                 // earlier records were written with other settings
	PartialRows                // single rows are dead letters, or lack a value; the subject lists them
	MarkedInserts              // outbox rows were no events because of marked-inserts: skip
	kindCount
)

// Is reports whether a stored mark is m.
func (m Mark) Is(stored checkpoint.StaleMark) bool { return stored.Reason == m.reason() }

// In reports whether a member has m.
func (m Mark) In(member checkpoint.Member) bool { return slices.ContainsFunc(member.Marks, m.Is) }

// Is reports whether a stored mark is of this kind.
func (k Kind) Is(stored checkpoint.StaleMark) bool {
	return strings.HasPrefix(stored.Reason, forms[k].prefix) && Parse(stored).Kind == k // the prefix rules out most
}

// Pending returns a member's marks of this kind that no repair is about to end, oldest first.
func (k Kind) Pending(member checkpoint.Member) (marks []Mark) {
	for _, stored := range member.Marks {
		if !stored.Repairing && k.Is(stored) {
			marks = append(marks, Parse(stored))
		}
	}
	return marks
}

// FirstPending returns the first of Pending.
func (k Kind) FirstPending(member checkpoint.Member) (m Mark, found bool) {
	if marks := k.Pending(member); len(marks) > 0 {
		return marks[0], true
	}
	return Mark{}, false
}

// IsPending reports whether Pending has any mark.
func (k Kind) IsPending(member checkpoint.Member) bool { return len(k.Pending(member)) > 0 }

// Warnings returns the marks that the status shows. The caller may append to the result, but not change its items.
func Warnings(marks []checkpoint.StaleMark) []checkpoint.StaleMark {
	if slices.ContainsFunc(marks, Due.Is) {
		return slices.DeleteFunc(slices.Clone(marks), Due.Is)
	}
	return slices.Clip(marks)
}

// IsLeftToOperator reports whether a mark explains a difference between a table and its topic that only an operator
// may have repaired: a cancelled read, work that waits for approval, or the rows of former partitions and children.
func IsLeftToOperator(stored checkpoint.StaleMark) bool {
	switch Parse(stored).Kind {
	case Cancelled, ReadWaits, DeletesWait, RemovalDoubt, Partition, Child, Undecided:
		return true
	}
	return false
}

// IsAboutTable reports whether a mark concerns a table as a whole. PartialRows comes and goes with ordinary writes, and
// may stay for good. So it neither holds up a repair, nor ends with one that sends only a difference. The same holds
// for MarkedInserts.
func IsAboutTable(stored checkpoint.StaleMark) bool {
	return !PartialRows.Is(stored) && !MarkedInserts.Is(stored)
}

// AsksComparison reports whether a mark stays until its table is compared with its topic.
func AsksComparison(stored checkpoint.StaleMark) bool {
	return Doubt.Is(stored) || RemovalDoubt.Is(stored) || Found.Is(stored)
}

// MayMeanExtraRows reports whether the topic of a table with this mark may have rows that the table has lost.
func MayMeanExtraRows(stored checkpoint.StaleMark) bool {
	switch m := Parse(stored); m.Kind {
	case Expired, Unfilled, Incomplete, PartialRows, Events, MarkedInserts, Approved, Paused:
		return false
	case OldRecords:
		return m.Subject == WhyKeySettings
	case Partition:
		return m.Cause != PartAttached
	}
	return true
}
