package membership

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// A repair that sends only the difference leaves records with the values of a dropped column.
func TestARepairDoesNotHideTheLaterReuseOfAName(t *testing.T) {
	gap := finding{difference: replication.DifferencePublished, member: checkpoint.Member{Key: []string{"id"}}}
	if !gap.leavesRecords() {
		t.Error("the names are forgotten after a gap")
	}
	swapped := mergeColumns("aaaa,bbbb,cccc", "bbbb,aaaa,")
	for now, want := range map[string]bool{"bbbb,aaaa,": false, "aaaa,bbbb,": true, "bbbb,aaaa,,cccc": true} {
		if _, reused := replication.MergeColumns(swapped, now); reused != want {
			t.Errorf("from %s to %s: reused is %t, want %t", swapped, now, reused, want)
		}
	}
}
