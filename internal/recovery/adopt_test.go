package recovery

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

func restored(oid uint32, name string, columns ...string) replication.NumberedTable {
	t := replication.NumberedTable{OID: oid, Schema: "public", Name: name, Columns: map[int16]string{}}
	for i, c := range columns {
		t.Columns[int16(i+1)] = c
	}
	return t
}

// The restore gives orders the OID of the table with hidden columns, and closes the gap of a dropped column.
func TestARestoredClusterIsBoundByName(t *testing.T) {
	named := func(name string, parent uint32, dropped checkpoint.LSN) checkpoint.BoundTable {
		return checkpoint.BoundTable{Schema: "public", Name: name, Parent: parent, Dropped: dropped}
	}
	key, marks := []checkpoint.KeyColumn{{Name: "id", Type: 23}}, []checkpoint.StaleMark{{Reason: "gap", Text: "stale"}}
	cp := checkpoint.Checkpoint{
		Members: map[string]checkpoint.Member{
			"public.people": {OID: 101, Since: 9, ReadAt: 9, Layouts: []checkpoint.KeyLayout{{OID: 101, Columns: key}}},
			"public.orders": {OID: 102, Marks: marks, Topic: checkpoint.Topic{Name: "orders"}},
			"public.items":  {OID: 103, Repair: &checkpoint.Repair{}},
		},
		Bindings: &checkpoint.Bindings{
			Hidden: map[string][]checkpoint.HiddenTable{"public.users": {
				{
					OID: 101, Layout: []string{"id", "", "mail", "ssn"},
					Columns: map[string][]int16{"password": {2}, "email": {3}, "ssn": {4}},
					Names:   map[int16][]string{2: {"pw_old"}, 3: {"address", "mail"}},
				},
				{OID: 109, Columns: map[string][]int16{"email": {2}}}, // dropped
			}},
			Filtered: map[uint32]string{102: "public.orders"},
			Tables: map[uint32]checkpoint.BoundTable{
				104: named("salaries", 0, 7), 105: named("salaries_1", 104, 0), 106: named("salaries_2", 104, 7),
			},
		},
	}
	tables := []replication.NumberedTable{
		restored(101, "orders", "id", "status"), restored(102, "people", "id", "mail", "tax_id"),
		restored(103, "items", "id"), restored(104, "salaries_1", "id"),
	}
	before, promoted := cp.Bindings, cp
	if newAdoption(storedNames(cp), tables).apply(&promoted, true); promoted.Bindings != before {
		t.Errorf("another timeline of the same cluster changes the bindings to %+v", promoted.Bindings)
	}
	newAdoption(storedNames(cp), tables).apply(&cp, false)
	want := checkpoint.Checkpoint{
		Members: map[string]checkpoint.Member{
			"public.people": {OID: 102, Layouts: []checkpoint.KeyLayout{{OID: 102, Columns: key}}},
			"public.orders": {OID: 101, Marks: marks, Topic: checkpoint.Topic{Name: "orders"}},
			"public.items":  {OID: 103, Left: &checkpoint.CatalogPoll{}},
		},
		Bindings: &checkpoint.Bindings{
			// password stays known as dropped. ssn is unknown, so that the start refuses its entry.
			Hidden: map[string][]checkpoint.HiddenTable{"public.users": {{
				OID: 102, Layout: []string{"id", "mail", "tax_id"}, Columns: map[string][]int16{"password": {}, "email": {2}},
				Names: map[int16][]string{0: {"pw_old"}, 2: {"address", "mail"}},
			}}},
			Filtered: map[uint32]string{101: "public.orders"},
			Tables:   map[uint32]checkpoint.BoundTable{1: named("salaries", 0, 1), 104: named("salaries_1", 1, 0)},
		},
	}
	if diff := cmp.Diff(want, cp, cmpopts.EquateEmpty()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestARewindUndoesOnlyLaterReads(t *testing.T) {
	members := map[string]checkpoint.Member{
		"joined": {Since: 30}, "earlier": {ReadAt: 20}, "later": {ReadAt: 21}, "outbox": {ReadAt: 30, Outbox: true},
		"repairing": {ReadAt: 10, Repair: &checkpoint.Repair{}}, "left": {ReadAt: 30, Left: &checkpoint.CatalogPoll{}},
	}
	if got, want := checkpoint.UndoneReads(members, 20), []string{"later", "repairing"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestAMovedPositionRestartsAReadInPhysicalOrder(t *testing.T) {
	pages := []checkpoint.PageRange{{Leaf: 7, File: 8, From: 9 << 16, To: 10 << 16}}
	live := checkpoint.Checkpoint{Tables: map[uint32]checkpoint.TableProgress{
		7: {State: checkpoint.TableReading, Ranges: []checkpoint.Range{{}}, Pages: pages},
	}}
	if got := Rewind(live, 100).Tables[7].Pages; len(got) != 1 || got[0] != (checkpoint.PageRange{}) {
		t.Errorf("pages %v are left, want all", got)
	}
}

func TestARestoredClusterKeepsWhatDescribesTheTopics(t *testing.T) {
	left := &checkpoint.CatalogPoll{}
	members := func(orders, deselected uint32) map[string]checkpoint.Member {
		return map[string]checkpoint.Member{
			"public.orders":     {OID: orders, Placement: "tenant", KeyForm: "schema"},
			"public.purchases":  {OID: orders, Left: left}, // a former name
			"public.deselected": {OID: deselected, Left: left},
		}
	}
	cp := checkpoint.Checkpoint{Members: members(101, 102)}
	tables := []replication.NumberedTable{restored(201, "orders"), restored(202, "deselected"), restored(203, "purchases")}
	newAdoption(storedNames(cp), tables).apply(&cp, false)
	if diff := cmp.Diff(members(201, 202), cp.Members); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// They may have been renamed since the connector stopped. Their columns then make the new name wait for a decision.
func TestProtectedTablesThatARestoredClusterLacksStayKnown(t *testing.T) {
	bindings := func(pay, users uint32) *checkpoint.Bindings {
		return &checkpoint.Bindings{
			Hidden: map[string][]checkpoint.HiddenTable{
				"t*.users": {{OID: users, Layout: []string{"id", "ssn"}, Columns: map[string][]int16{"ssn": {2}}}},
			},
			Tables: map[uint32]checkpoint.BoundTable{
				pay:   {Schema: "public", Name: "pay", Excluded: true, Columns: "sum\x00who"},
				users: {Schema: "t1", Name: "users"},
			},
		}
	}
	cp := checkpoint.Checkpoint{Bindings: bindings(101, 102)}
	newAdoption(storedNames(cp), nil).apply(&cp, false)
	if diff := cmp.Diff(bindings(1, 2), cp.Bindings, cmpopts.EquateEmpty()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestARestoredClusterDoesNotTakeAMissingChildForADroppedOne(t *testing.T) {
	names := map[uint32]string{101: "public.root", 102: "public.here", 103: "public.renamed"}
	a := newAdoption(names, []replication.NumberedTable{restored(102, "root"), restored(101, "here")})
	got := a.bindings(&checkpoint.Bindings{Children: []checkpoint.Child{
		{Root: 101, OID: 102, Name: "public.here"}, {Root: 101, OID: 103, Name: "public.renamed"},
		{Root: 101, OID: 104, Name: "public.dropped", Departed: true},
	}})
	want := []checkpoint.Child{
		{Root: 102, OID: 101, Name: "public.here"}, {Root: 102, Name: "public.dropped", Departed: true},
	}
	if diff := cmp.Diff(want, got.Children); diff != "" {
		t.Error(diff)
	}
}
