package snapshot_test

import (
	"slices"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// withLookups is a Merger in a relay that looks up unchanged large values.
type withLookups struct{ *snapshot.Merger }

// lookUp completes two of three changes that lack a value, and reports whether it has completed this one.
func (m withLookups) lookUp(c *modelChange, wire *replication.Change) bool {
	at := slices.IndexFunc(wire.New, func(v replication.Value) bool { return v.Kind == replication.ValueUnchanged })
	if at < 0 || c.stamp%3 == 0 {
		return false
	}
	wire.New[at] = replication.Value{Kind: replication.ValueText, Text: []byte(c.made.column("big"))}
	m.Completed(wire)
	return true
}

func TestMergerAgainstModelWithLookups(t *testing.T) {
	runSeeds(t, func(o snapshot.Options, since checkpoint.LSN) merger {
		return withLookups{snapshot.NewMerger(o, since)}
	})
}
