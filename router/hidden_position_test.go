package router

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
)

// An attribute is its name, or "-" if dropped. Prefixes: "*" is hidden as pw, "?" is not sent. "~" means that it may
// have been altered after the row was written. "+repair" means that the table must be read again.
func TestHiddenColumnsAreFoundByPosition(t *testing.T) {
	for _, tt := range []struct {
		name, attributes, row, want string
		dropped                     bool // the table
	}{
		{name: "unchanged", attributes: "id - *pw v", row: "id pw v", want: "id v"},
		{name: "new table", attributes: "id~ *pw~ v~", row: "id pw v", want: "id v"},
		{name: "renamed, then dropped", attributes: "id v - *-~", row: "id v old", want: "id v"},
		{name: "renamed, then replaced", attributes: "id *-~ v *pw~", row: "id old v", want: "id v"},
		{name: "renamed, another dropped", attributes: "id *new~ -~", row: "id old fax", want: "id fax"},
		{name: "its name lent to a new column", attributes: "id v - *pw~ -~", row: "id v x pw", want: "id v"},
		{name: "its name lent to an old column", attributes: "id v~ *pw~", row: "id pw x", want: "id +repair"},
		{name: "swapped", attributes: "id - v~ *pw~ n~", row: "id pw v", want: "id +repair"},
		{name: "its other name reused", attributes: "id *-~ old~", row: "id old", want: "id +repair"},
		{name: "one of two dropped columns", attributes: "id *-~ -~", row: "id x", want: "id"},
		{name: "dropped, another added", attributes: "id *-~ extra~", row: "id extra", want: "id +repair"},
		{name: "dropped earlier, another added", attributes: "id *- extra~", row: "id extra", want: "id extra"},
		{name: "dropped while the writer waited", attributes: "id *-~ v", row: "id v", want: "id v"},
		{name: "others dropped and added", attributes: "id -~ -~ *pw x~ y~", row: "id a b pw", want: "id a b"},
		{name: "another renamed", attributes: "id - w~ *pw -~", row: "id v pw tmp", want: "id v tmp"},
		{name: "added later", attributes: "id v *pw~", row: "id v", want: "id v"},
		{name: "not published", attributes: "id *?pw v", row: "id v", want: "id v"},
		{name: "not published then", attributes: "id u *pw v", row: "id pw v", want: "id v"},
		{name: "after a generated column", attributes: "id ?g *pw v", row: "id pw v", want: "id v"},
		{name: "table dropped", attributes: "id v *pw w", row: "id pw w n", want: "id w n", dropped: true},
		{name: "renamed, table dropped", attributes: "id *pw w", row: "id x w", want: "id w", dropped: true},
		{name: "swapped, table dropped", attributes: "id v *pw", row: "id pw v", want: "", dropped: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bound := checkpoint.HiddenTable{OID: relUsers, Columns: map[string][]int16{}}
			var attributes []replication.Attribute
			for i, text := range strings.Fields(tt.attributes) {
				name := strings.Trim(text, "*?-~")
				if bound.Layout = append(bound.Layout, name); text[0] == '*' {
					bound.Columns["pw"] = append(bound.Columns["pw"], int16(i+1))
				}
				if !tt.dropped {
					attributes = append(attributes, replication.Attribute{
						Name: name, Dropped: name == "", Unsent: strings.Contains(text, "?"),
						Changed: map[byte]checkpoint.XID{'~': 99}[text[len(text)-1]],
					})
				}
			}
			o := testOptions()
			o.Columns = map[string]ColumnOptions{"public.users": {Exclude: []string{"pw"}, Gone: []string{"pw"}}}
			o.Bound = map[string][]checkpoint.HiddenTable{"public.users": {bound}}
			o.Attributes = func(*replication.Change) ([]replication.Attribute, error) { return attributes, nil }
			r := mustRouter(t, o, newFixedTopics())
			if err := r.Guard(); err != nil {
				t.Fatal(err)
			}
			rel := &replication.Relation{OID: relUsers, Schema: "public", Name: "renamed"}
			for name := range strings.FieldsSeq(tt.row) {
				rel.Columns = append(rel.Columns, replication.Column{Name: name})
			}
			change := &replication.Change{Relation: rel, Txn: &replication.Transaction{XID: 100}}
			_, _, refused := r.hidden(change)
			r.OnIncomplete = func(*replication.Change) {}
			rules, doubt, err := r.hidden(change)
			if err != nil || checkpoint.IsRefusal(refused) != (doubt != "") {
				t.Fatalf("%v; in doubt: %q; without a repair: %v", err, doubt, refused)
			}
			got := strings.Join(slices.DeleteFunc(columnNames(rel), rules.excludes), " ")
			if doubt != "" {
				got += " +repair"
			}
			if got != tt.want {
				t.Errorf("got %s, want %s", got, tt.want)
			}
		})
	}
}

func TestAllMatchingEntriesApplyAndTheStricterWins(t *testing.T) {
	short, hash := format.Mask{Kind: format.MaskTruncate, Length: 2}, format.Mask{Kind: format.MaskSHA256}
	long := format.Mask{Kind: format.MaskTruncate, Length: 9}
	o := testOptions()
	o.Columns = map[string]ColumnOptions{
		"*.*":          {Exclude: []string{"*password*", "absent"}, Masks: map[string]format.Mask{"note": short}},
		"pub*.users":   {Include: []string{"id", "*mail", "note", "old_password", "city"}, Masks: map[string]format.Mask{"*mail": hash}},
		"public.users": {Masks: map[string]format.Mask{"email": long, "note": long, "old_password": hash}},
		"other.*":      {Exclude: []string{"city"}},
	}
	r, rel := mustRouter(t, o, newFixedTopics()), shapeOf(t, "users", "id email note old_password city phone")
	if err := r.Guard(); err != nil {
		t.Fatal(err)
	}
	rules, _, err := r.hidden(insertOf(rel, "1", "2", "3", "4", "5", "6"))
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []rule{{}, {mask: &hash}, {mask: &short}, {omit: true}, {}, {omit: true}} {
		if got := rules.rule(rel.Columns[i].Name); !got.equal(want) {
			t.Errorf("%s: %+v, want %+v", rel.Columns[i].Name, got, want)
		}
	}
}

func TestPgrollsCopiesOfAColumnHaveItsRule(t *testing.T) {
	hash := format.Mask{Kind: format.MaskSHA256}
	o := ColumnOptions{Exclude: []string{"pw"}, Masks: map[string]format.Mask{"mail": hash}}
	for column, want := range map[string]rule{
		"_pgroll_new_pw": {omit: true}, "_pgroll_del_pw": {omit: true}, "_pgroll_dup_mail": {mask: &hash}, "_pgroll_new_id": {},
	} {
		if got := o.rule(column); !got.equal(want) {
			t.Errorf("%s: %+v, want %+v", column, got, want)
		}
	}
}

// The numbers of a table's hidden columns are not those of its partitions. So any dropped column may be the hidden one.
func TestAPartitionSendsNoDroppedColumnIfItsRootHasDroppedAHiddenOne(t *testing.T) {
	g := newGuard(ColumnOptions{Exclude: []string{"pw"}, Gone: []string{"pw"}}, nil)
	g.dropped = true
	rel, attributes := shapeOf(t, "users_1", "id old"), []replication.Attribute{{Name: "id"}, {Dropped: true, Changed: 99}}
	if rules, _ := g.hideByPosition(rel, attributes, g.candidates(rel, attributes)); rules.Hides("id") || !rules.Hides("old") {
		t.Errorf("excluded: %q, want old", rules.Exclude)
	}
}

// A hidden column can take the name and the place of a dropped one, and a new column its own.
func TestAnUnchangedRelationIsArrangedAgain(t *testing.T) {
	rel := shapeOf(t, "users", "id n pw")
	attributes := []replication.Attribute{{Name: "id"}, {Name: "n"}, {Name: "pw"}}
	o := testOptions()
	o.Columns = map[string]ColumnOptions{"public.users": {Exclude: []string{"pw"}}}
	o.Bound = map[string][]checkpoint.HiddenTable{"public.users": {{OID: rel.OID, Columns: map[string][]int16{"pw": {3}}}}}
	o.Attributes = func(*replication.Change) ([]replication.Attribute, error) { return attributes, nil }
	r, b := mustRouter(t, o, newFixedTopics()), NewBatch(Limits{Bytes: 1 << 20, Records: 10})
	err := errors.Join(r.Guard(rel), r.Route(insertOf(rel, "1", "plain", "hush"), b))
	attributes = []replication.Attribute{{Name: "id"}, {Dropped: true}, {Name: "n"}, {Name: "pw"}}
	r.Invalidate(rel.OID)
	err = errors.Join(err, r.Route(insertOf(rel, "2", "hush", "hush"), b))
	if text := string(b.arena); err != nil || b.Records() != 2 || strings.Contains(text, "hush") {
		t.Errorf("%v: %s", err, text)
	}
}

// The catalog never showed the column as password, so only the first row tells that pw is hidden.
func TestAColumnStaysHiddenThatOnlyTheStreamShowsUnderItsName(t *testing.T) {
	o := testOptions()
	o.Columns = map[string]ColumnOptions{"*.*": {Exclude: []string{"*password*"}}}
	o.Attributes = func(*replication.Change) ([]replication.Attribute, error) {
		return []replication.Attribute{{Name: "id"}, {Name: "pw", Changed: 99}}, nil
	}
	r, b := mustRouter(t, o, newFixedTopics()), NewBatch(Limits{Bytes: 1 << 20, Records: 10})
	var bound []string
	r.OnIncomplete = func(*replication.Change) { t.Error("the table is read again") }
	r.OnRenamed = func(_ *replication.Relation, name string, attributes []replication.Attribute, index int) bool {
		bound = append(bound, name, attributes[index].Name)
		return true
	}
	err := errors.Join(r.Guard(), r.Route(insertOf(shapeOf(t, "users", "id password"), "1", "hush"), b),
		r.Route(insertOf(shapeOf(t, "users", "id pw"), "2", "hush"), b))
	text := string(b.arena)
	if err != nil || b.Records() != 2 || strings.Contains(text, "hush") || !slices.Equal(bound, []string{"password", "pw"}) {
		t.Errorf("%v; bound %q: %s", err, bound, text)
	}
}

// The table was replaced by one that calls the column tax, and the entry was corrected.
func TestARetiredBindingLocatesTheColumnsOfADroppedTable(t *testing.T) {
	rel, o := shapeOf(t, "users", "id ssn"), testOptions()
	kept := checkpoint.HiddenTable{OID: rel.OID, Layout: []string{"id", "ssn"}}
	retired := kept
	retired.Columns, retired.Retired = map[string][]int16{"ssn": {2}}, 1<<60
	o.Columns = map[string]ColumnOptions{"public.users": {Exclude: []string{"tax"}}}
	o.Bound = map[string][]checkpoint.HiddenTable{"public.users": {kept}, "": {retired}}
	o.Attributes = func(*replication.Change) ([]replication.Attribute, error) { return nil, nil }
	r, b := mustRouter(t, o, newFixedTopics()), NewBatch(Limits{Bytes: 1 << 20, Records: 10})
	err := errors.Join(r.Guard(), r.Route(insertOf(rel, "1", "hush"), b))
	if text := string(b.arena); err != nil || b.Records() != 1 || strings.Contains(text, "hush") {
		t.Errorf("%v: %s", err, text)
	}
}
