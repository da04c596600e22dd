package audit

import (
	"slices"

	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/sweep"
)

// Search makes a Task find all that an automatic repair must send, in one pass if it can. It may list a row that is
// right, because that costs only a record.
type Search struct {
	// Missed means that the stream may lack changes. Otherwise a column that is in no record may have had any default.
	Missed bool
	// Lost means that rows may have left without a delete. Keys that may be kept, or another writer's, are then listed
	// too, and the gate decides about them.
	Lost bool
	// Incomplete means that last records in a compacted topic may lack large values. Each such row is then listed.
	Incomplete bool
	// Renamed means the same for any topic. After a rename is undone, an older record would hide what the last one lacks.
	Renamed bool
	// Memory limits Searched.Keys and Result.Gone, in bytes.
	Memory   int
	Progress *fold.Progress
}

// Searched is the part of a Result that only a Search has.
type Searched struct {
	// Forbidden and TooLarge explain Result.Problem: the topic may not be read, or Task.Limit is reached.
	Forbidden, TooLarge bool

	TableRows int64
	Keys      sweep.KeyList // in place of Result.Rows
	More      bool          // some differences did not fit in memory
	// Unfit means that single records cannot repair the topic: it does not exist, or has rows with other key columns.
	Unfit bool
	// AllOwn means that the topic has no truncate, and that each of its records was taken for the table's.
	AllOwn bool
	// Expired means that retention has removed records.
	Expired bool
	// Unproven counts the keys without a row that are not listed, because they may be another writer's.
	Unproven int64
}

// Batch returns the first of the due tables that can share a job: one large table, or several small ones. Each job
// reads the catalog of all tables, so it takes as many as have the rows of batchTables small tables.
func Batch[T any](due []T, estimate func(T) int64) []T {
	large := func(t T) bool { return estimate(t) >= smallTable }
	if len(due) > 0 && large(due[0]) {
		return due[:1]
	}
	due = slices.DeleteFunc(due, large)
	var rows int64
	for i, t := range due {
		if rows += max(estimate(t), leastRows); rows > batchTables*smallTable {
			return due[:i]
		}
	}
	return due
}
