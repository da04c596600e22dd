package tablestate

import (
	"fmt"
	"slices"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
)

func TestMarksOfOneKindAreLimitedAndOnlyOlderOnesEndWithARepair(t *testing.T) {
	var status Warnings
	cp := checkpoint.Checkpoint{Members: map[string]checkpoint.Member{"s.a": {OID: 1, Marks: []checkpoint.StaleMark{{Reason: "missed", Text: "stored"}}}}}
	m := New(cp, Options{Warnings: &status})
	for i := range stale.MaxAlike + 2 {
		m.MarkStale("s.a", 1, stale.Mark{Kind: stale.Partition, Cause: stale.PartDropped, Subject: stale.Subject(fmt.Sprint(i))}, fmt.Sprint(i))
	}
	if got, want := status.List(), []string{"stored", "2", "3", "4", "5", "6"}; !slices.Equal(got, want) {
		t.Errorf("the status has %q, want %q", got, want)
	}
	for _, p := range status.Problems() {
		if !slices.Equal(p.Tables, []string{"s.a"}) {
			t.Errorf("warning %q is about %q, want s.a", p.Text, p.Tables)
		}
	}
	m.BeginRepair("s.a")
	m.MarkStale("s.a", 1, stale.Mark{Kind: stale.Unknown, Subject: "later"}, "later")
	m.RepairDone("s.a")
	if got := status.List(); !slices.Equal(got, []string{"later"}) || !HasDoubt(m.Member("s.a")) {
		t.Errorf("after the repair the status has %q, and the member is %+v", got, m.Member("s.a"))
	}
}
