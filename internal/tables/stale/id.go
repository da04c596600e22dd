package stale

import (
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
)

// repairPending names the kinds that together are the state of one repair. They are dismissed together too.
const repairPending problem.ID = "repair-pending"

var ids = [kindCount]problem.ID{
	Unknown:        "from-later-release",
	Doubt:          repairPending,
	RemovalDoubt:   repairPending,
	Found:          repairPending,
	Undecided:      repairPending,
	Approved:       repairPending,
	Paused:         repairPending,
	ReadWaits:      repairPending,
	DeletesWait:    repairPending,
	Events:         "events-missed",
	Lost:           "recovery-loss",
	Partition:      "partition-rows-differ",
	Child:          "child-rows-differ",
	Missed:         "changes-missed",
	Unswept:        "rows-not-deleted",
	Expired:        "keys-expired",
	Cancelled:      "snapshot-cancelled",
	Dropped:        "changes-dropped",
	UnsentTruncate: "truncate-not-sent",
	OtherKeys:      "keys-changed",
	Unfilled:       "topic-not-filled",
	Incomplete:     "large-values-missing",
	OldRecords:     "records-outdated",
	PartialRows:    "rows-not-whole",
	MarkedInserts:  "marked-inserts-skipped",
}

// ID returns the name under which walrelay dismiss knows the warnings of this kind. Due is no warning, and has none.
func (k Kind) ID() problem.ID { return ids[k] }

// Dismissal returns the command that ends a table's warnings of this kind, or everyone's if table is empty.
func (k Kind) Dismissal(table string) string { return advise.Dismiss(k.ID(), table) }
