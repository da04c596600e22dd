package audit

import (
	"context"
	"time"

	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

// Compare compares tables with their topics, and returns a Result for each task, in the same order. It needs the stream
// to continue meanwhile.
type Compare func(ctx context.Context, tasks []Task, m *Meter) ([]Result, error)

// Task is one comparison of a table.
type Task struct {
	Table snapshot.Table
	// From and To select the slots of the keys; see Round.
	From, To int
	// Events is the progress of an outbox table.
	Events tablestate.AuditEvents
	// Unread means that the configuration gives the table no snapshot, so rows without a record are in order.
	Unread bool
	// Strict counts what retention, compaction or Unread explain as differences too, like verify.
	Strict bool
	// Repair asks for Result.Rows and Result.Gone.
	Repair bool
	// Limit, if not 0, is after how many rows, or events of an outbox, a pass ends with Result.TooLarge.
	Limit int64
	// Cost, if not nil, is filled in, also by a comparison that fails.
	Cost *Cost
	// Search is nil unless the comparison is that of an automatic repair.
	Search *Search
}

// Result is the outcome of a Task.
type Result struct {
	// Problem is why the table was not compared. The other fields are then empty.
	Problem string
	// Began precedes the first snapshot. The result covers everything that was committed before.
	Began time.Time
	// Unchecked counts the rows that have no record for a good reason.
	Unchecked int64
	// Kept counts the extra keys that State.Kept covers, and Skipped the rows whose changes are left out on purpose.
	Kept, Skipped int64
	// Gap is why the table is not known to equal its topic even if there are no differences.
	Gap fold.Gap

	Differences map[string]int64 // by kind
	Examples    []Example
	// Events replaces Task.Events if there are no differences.
	Events tablestate.AuditEvents
	// Floor replaces State.Floor likewise.
	Floor tablestate.AuditFloor

	// Rows has the values of the columns Key for each row that is missing or differs. Gone has the extra keys. Both
	// leave out what a repair cannot cure, and end at a limit of memory.
	Key  []string
	Rows [][]string
	Gone fold.Places
	// Read is how far the topic was read. Below it, each key in Gone has only records from before the table was read.
	Read fold.Offsets
	// topicID is the ID of the topic to which Gone and Read apply, or "" if it has none. The Auditor sets it.
	topicID string

	Searched
}

// Cost is what a comparison has read.
type Cost struct {
	Records int64 // in all passes
	// Recent counts the table's own records after Since.
	Recent int64
	Since  time.Time
}

// Example is one difference. It has nothing that source.columns hides.
type Example struct {
	Kind string `json:"kind"`
	// Key is the record's key, or its place in the topic if the key may be hidden.
	Key     string   `json:"key"`
	Columns []string `json:"columns,omitempty"` // that differ
}

// kinds returns the kinds of differences whose counters begin at 0. The last is for outbox tables only.
func kinds(outbox bool) []string {
	all := []string{"missing", "extra", "differing", "doubled"}
	if outbox {
		return all
	}
	return all[:3]
}

func sum(differences map[string]int64) (n int64) {
	for _, count := range differences {
		n += count
	}
	return n
}
