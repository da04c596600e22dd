package check

import (
	"testing"

	"github.com/walrelay/walrelay/internal/base/problem"
)

func TestEachShortageOfSlotsAndWalsendersHasItsID(t *testing.T) {
	for i, c := range []struct {
		capacity
		slots, senders problem.ID
		raised         string
	}{
		{capacity{limit: 10, own: 2, others: 2, service: 4, replay: 2}, "slots-enough", "walsenders-enough", ""},
		{
			capacity{used: 1, limit: 10, own: 2, others: 2, service: 3, replay: 2},
			"slots-enough", "walsenders-enough", "",
		},
		{
			capacity{limit: 5, own: 2, others: 2, replay: 2},
			"slots-too-few-for-replay", "walsenders-too-few-for-replay", "6",
		},
		{capacity{limit: 5, own: 2, others: 2, service: 2, replay: 2}, "slots-too-few", "walsenders-too-few", "8"},
		{capacity{used: 1, limit: 2, own: 1}, "slots-enough", "walsenders-none-spare", ""},
		{capacity{own: 1}, "slots-exhausted", "walsenders-exhausted", "4"},
	} {
		var d database
		d.reportSlots(c.capacity, reserve{}, 1)
		d.reportSenders(c.capacity, reserve{}, 1)
		if f := d.found; f[0].ID != c.slots || f[1].ID != c.senders || f[0].change.Value != c.raised {
			t.Errorf("case %d: got %s and %s:\n%s", i, f[0].ID, f[1].ID, f)
		}
		if d.found.Count(Problem) > 0 && c.limit > 0 {
			t.Errorf("case %d changes the exit code:\n%s", i, d.found)
		}
	}
}

func TestOnlyOtherConnectorsOfTheSameServerAreAdded(t *testing.T) {
	tally, fresh := Tally{}, demand{slots: 2, senders: 1, replays: true}
	tally.add("one", "events", fresh)
	tally.add("two", "elsewhere", fresh)
	tally.add("one", "tables", fresh)
	if others, n := tally.add("one", "tables", fresh); others != fresh || n != 1 {
		t.Errorf("got %+v for %d files", others, n)
	}
}
