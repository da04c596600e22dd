package verify

import "testing"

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
		if _, _, got := leftBehind(tt.records); got != tt.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
