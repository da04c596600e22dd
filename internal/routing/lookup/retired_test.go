package lookup

import (
	"fmt"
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
		for _, part := range bindColumns(c.entries, known, c.tables).removed(known, c.tables) {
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
