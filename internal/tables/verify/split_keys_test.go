package verify

import (
	"testing"
	"time"
)

func TestWhichRowsAreLeftInAnotherPartition(t *testing.T) {
	in := func(partition int32, kind, flags byte) change {
		return change{order: order{partition: partition}, kind: kind, flags: flags}
	}
	for name, tt := range map[string]struct {
		records []change
		want    bool
	}{
		"no record":               {nil, false},
		"updated elsewhere":       {[]change{in(0, kindSet, 0), in(1, kindSet, 0)}, true},
		"deleted elsewhere":       {[]change{in(0, kindSet, 0), in(1, kindDelete, 0)}, true},
		"deleted before it moved": {[]change{in(0, kindSet, 0), in(0, kindDelete, 0), in(1, kindSet, 0)}, false},
		"another program's":       {[]change{in(0, kindSet, 0), in(1, kindTombstone, flagNoPosition)}, false},
	} {
		if _, got := leftBehind(tt.records); got != tt.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

// snapshot --replace sends a truncate to every partition, but Kafka keeps the rows before it.
func TestNeitherATruncateNorAnAcceptanceHidesAnErasedRowInAFormerPartition(t *testing.T) {
	in := func(partition int32, offset int64, kind byte) change {
		return change{order: order{partition: partition, offset: offset}, kind: kind}
	}
	c := &comparison{truncated: map[int32]order{0: {offset: 1}, 1: {partition: 1, offset: 1}}}
	c.accepted.at = time.Now()
	var w worker
	c.reportSplit(&w, []byte("updated"), []change{in(0, 0, kindSet), in(1, 2, kindSet)})
	c.reportSplit(&w, []byte("erased"), []change{in(0, 0, kindSet), in(1, 2, kindSet), in(1, 3, kindDelete)})
	if w.report.Accepted != 1 || w.report.Disordered != 1 {
		t.Errorf("%d keys are accepted and %d disordered, want one of each", w.report.Accepted, w.report.Disordered)
	}
}
