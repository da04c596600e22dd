package lookup

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

func TestOnlyDroppedColumnsThatNoEntryHidesAreRetired(t *testing.T) {
	known := map[string][]checkpoint.HiddenTable{"a.users": {{OID: 1, Columns: map[string][]int16{"pw": {2}, "ssn": {3}}}}}
	table := func(name string, columns map[int16]string) []replication.NumberedTable {
		return []replication.NumberedTable{{OID: 1, Schema: "a", Name: name, Columns: columns}}
	}
	hide := func(columns ...string) router.ColumnOptions { return router.ColumnOptions{Exclude: columns} }
	type entries = map[string]router.ColumnOptions
	for _, c := range []struct {
		name    string
		tables  []replication.NumberedTable
		entries entries
		want    string
	}{
		{"released", table("users", map[int16]string{2: "pw", 3: "ssn"}), nil, ""},
		{"dropped, still listed", table("users", map[int16]string{2: "pw"}), entries{"a.users": hide("pw", "ssn")}, ""},
		{"dropped", table("users", map[int16]string{2: "pw"}), entries{"a.users": hide("pw")}, "map[ssn:[3]]"},
		{"replaced", table("users", map[int16]string{2: "pw", 4: "ssn"}), nil, "map[ssn:[3]]"},
		{
			"dropped, and only the entry of the former name has it", table("people", map[int16]string{2: "pw"}),
			entries{"a.users": hide("pw", "ssn"), "a.people": hide("pw")}, "map[ssn:[3]]",
		},
		{"table dropped, still listed", nil, entries{"a.users": hide("pw", "ssn")}, ""},
		{"table dropped, entry shortened", nil, entries{"a.users": hide("pw")}, "map[ssn:[3]]"},
		{"table dropped", nil, nil, "map[pw:[2] ssn:[3]]"},
	} {
		got := ""
		for _, part := range bindColumns(c.entries, known, c.tables, nil).removed(known, c.tables) {
			got += fmt.Sprint(part.Columns)
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

func TestARetiredBindingIsKeptUntilAllSlotsHavePassedIt(t *testing.T) {
	removed := []checkpoint.HiddenTable{{OID: 1, Columns: map[string][]int16{"ssn": {3}}}}
	kept := retireAt(retireAt(nil, removed, 100, 10), removed, 200, 100)
	if len(kept) != 1 || kept[0].Retired != 100 {
		t.Errorf("with a slot at its LSN: %+v", kept)
	}
	if kept = retireAt(kept, nil, 300, 101); len(kept) != 0 {
		t.Errorf("with all slots past it: %+v", kept)
	}
}

// Otherwise it would be retired again at every start, and make each new tenant look like a copy.
func TestADroppedTableKeepsOnlyWhatItsEntryStillHides(t *testing.T) {
	for name, c := range map[string]struct {
		included map[string]bool
		entry    router.ColumnOptions
		want     string
	}{
		"exclude":      {nil, router.ColumnOptions{Exclude: []string{"pw"}}, "[]"},
		"longer list":  {map[string]bool{"id": true}, router.ColumnOptions{Include: []string{"id", "ssn"}}, "[id ssn]"},
		"removed list": {map[string]bool{"id": true}, router.ColumnOptions{Exclude: []string{"pw"}}, "[]"},
	} {
		known := map[string][]checkpoint.HiddenTable{"t*.users": {{
			OID: 1, Columns: map[string][]int16{"pw": {2}, "ssn": {3}}, Included: c.included,
			Names: map[int16][]string{2: {"pass"}, 3: {"tax"}},
		}}}
		entries := map[string]router.ColumnOptions{"t*.users": c.entry}
		first := bindColumns(entries, known, nil, nil)
		if retired := first.removed(known, nil); len(retired) != 1 || fmt.Sprint(retired[0].Columns) != "map[ssn:[3]]" {
			t.Errorf("%s: retired %+v", name, retired)
		}
		kept := first.Bound["t*.users"][0]
		got := fmt.Sprint(kept.Columns, kept.Names, slices.Sorted(maps.Keys(kept.Included)))
		if want := "map[pw:[2]] map[2:[pass]] " + c.want; got != want {
			t.Errorf("%s: kept %s, want %s", name, got, want)
		}
		if again := bindColumns(entries, first.Bound, nil, nil).removed(first.Bound, nil); again != nil {
			t.Errorf("%s: retired again: %+v", name, again)
		}
	}
}
