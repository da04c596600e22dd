package content

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
)

// Cleanup is what Kafka removes from a table's topic. The zero value means that this is not known, as before format 1.12.
type Cleanup struct {
	State CleanupState `json:"state"`
	// From has, by partition, an offset that precedes all rows of the repair. It is only for Filling and Filled.
	From map[int32]int64 `json:"from,omitempty"`
}

// CleanupState is stored. capture sets the first three, and repair the last.
type CleanupState string

// The states. Retention leads from any of them to Expiring.
const (
	Expiring  CleanupState = "delete"
	Compacted CleanupState = "compact" // since the table's first record
	Filling   CleanupState = "filling" // it was compacted later, and the table must be sent again
	Filled    CleanupState = "filled"
)

// CleanupOf returns the Cleanup of a member. If the member has a warning about what retention has hidden, From is empty.
func CleanupOf(m checkpoint.Member) Cleanup {
	c, _ := Parse(m.Content) // capture reports and replaces an unreadable one, and the zero value claims nothing
	if slices.ContainsFunc(m.Marks, stale.Expired.Is) {
		c.Cleanup.From = nil
	}
	return c.Cleanup
}

// Late reports whether the topic has records from before its compaction.
func (c Cleanup) Late() bool { return c.State == Filling || c.State == Filled }

// Replaced returns the offsets below which a fold needs no records, because a repair has made up for them.
func (c Cleanup) Replaced() map[int32]int64 {
	if c.State != Filled {
		return nil
	}
	return c.From
}
