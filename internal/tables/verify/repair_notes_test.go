package verify

import (
	"slices"
	"testing"
)

func TestOnlyTheNotesOfARepairOutlastTheNextComparison(t *testing.T) {
	outbox := func(missing int64, notes ...string) *Report {
		return &Report{Tables: []TableReport{{Table: "public.outbox", Kind: KindOutbox, Missing: missing, Notes: notes}}}
	}
	r := outbox(2)
	r.Repaired(outbox(0, "repaired_at is not compared"))
	want := r.Tables[0].Notes[1:]
	r.Sent(outbox(0))
	if got := r.Tables[0].Notes; len(want) != 2 || !slices.Equal(got, want) {
		t.Errorf("the notes are %q, want %q", got, want)
	}
}
