package survey

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/replication"
)

func TestAPreviewRepeatsNoStepAndLosesNone(t *testing.T) {
	refusal := advise.With(&checkpoint.Refusal{What: "first"}, problem.Run("GRANT a TO app2"), "or wait")
	first, _ := FromRefusal(1, "public.t", refusal)
	for sql, want := range map[string]string{
		"GRANT a TO app2": "GRANT a TO app2; or wait",
		"GRANT a TO app":  "GRANT a TO app2; or wait; GRANT a TO app",
	} {
		got := combine([]SetAside{first, SetAside{Table: "public.t"}.fixedBy(Statement{SQL: sql})})
		if len(got) != 1 || got[0].Remedy != want {
			t.Errorf("with %s: got %v, want %s", sql, got, want)
		}
	}
}

func TestAPartitionsRemedySetsFullUnlessAnIndexFits(t *testing.T) {
	for column, want := range map[string]bool{"key": false, "other": true} {
		leaf := replication.LeafIdentity{
			Root: 1, Identity: replication.IdentityIndex, Columns: []string{"a"},
			Indexes: []replication.LeafIndex{{Name: "i", Columns: []string{column}}},
		}
		refused := replication.CheckPartitionIdentities([]replication.LeafIdentity{leaf}, map[uint32][]string{1: {"key"}})
		if a, ok := FromRefusal(1, "public.t", refused[1]); !ok || a.setsFull() != want {
			t.Errorf("with an index on %s, %q sets FULL: %v", column, a.Remedy, a.setsFull())
		}
	}
}
