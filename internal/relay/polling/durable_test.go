package polling

import (
	"maps"
	"slices"
	"testing"
)

func TestRowThatIsNotDurableHoldsBackOnlyLaterRowsOfItsKey(t *testing.T) {
	t.Parallel()
	at := func(ctid string, key int64) listedRow { return listedRow{row: row{ctid: ctid}, key: key} }
	before, late, after, other := at("(0,1)", 1), at("(0,2)", 1), at("(0,3)", 1), at("(0,4)", 2)
	d := durableRows{rows: map[row]bool{before.row: true, after.row: true, other.row: true}}
	ready, waiting := d.filter([]listedRow{before, late, after, other})
	if !slices.Equal(ready, []listedRow{before, other}) || !maps.Equal(waiting, map[int64]bool{1: true}) {
		t.Errorf("ready %v, waiting %v", ready, waiting)
	}
}
