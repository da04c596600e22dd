package lookup

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/format"
)

// Hidden columns stay hidden under whichever names they and their tables have.
func TestHiddenColumnsAreFoundUnderTheirNamesOfToday(t *testing.T) {
	mask := format.Mask{Kind: format.MaskSHA256}
	configured := map[string]router.ColumnOptions{"public.users": {Exclude: []string{"pw"}, Masks: map[string]format.Mask{"email": mask}}}
	known := map[string][]checkpoint.HiddenTable{"public.users": {{OID: 1, Columns: map[string][]int16{"pw": {2}, "email": {3}}}}}
	table := func(oid uint32, name string, columns ...string) replication.NumberedTable {
		n := replication.NumberedTable{OID: oid, Schema: "public", Name: name, Columns: map[int16]string{}}
		for i, c := range columns {
			if c != "" {
				n.Columns[int16(i+1)] = c
			}
		}
		return n
	}
	for _, tt := range []struct {
		name   string
		tables []replication.NumberedTable
		want   map[string]string // by table: excluded; masked; gone
		says   string
	}{
		{"nothing changed", []replication.NumberedTable{table(1, "users", "id", "pw", "email")}, map[string]string{"public.users": "pw; email; "}, ""},
		{"a column renamed", []replication.NumberedTable{table(1, "users", "id", "pw", "mail")}, map[string]string{"public.users": "pw; email mail; email"}, `column "email" is "mail" now`},
		{"a column dropped", []replication.NumberedTable{table(1, "users", "id", "", "email")}, map[string]string{"public.users": "pw; email; pw"}, ""},
		{"another under the old name", []replication.NumberedTable{table(1, "users", "id", "pw", "mail", "email")}, map[string]string{"public.users": "pw; email mail; "}, "mail"},
		{"the table renamed", []replication.NumberedTable{table(1, "people", "id", "pw", "email")},
			map[string]string{"public.users": "pw; email; ", "public.people": "pw; email; "}, "the table is public.people now"},
		{"another table under the old name", []replication.NumberedTable{table(1, "users_old", "id", "pw", "email"), table(2, "users", "email", "pw")},
			map[string]string{"public.users": "pw; email; ", "public.users_old": "pw; email; "}, "public.users_old"},
		{"the table dropped", nil, map[string]string{"public.users": "pw; email; "}, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := bindColumns(configured, known, tt.tables, nil)
			got := map[string]string{}
			for name, o := range c.Options {
				got[name] = strings.Join([]string{strings.Join(o.Exclude, " "), strings.Join(slices.Sorted(maps.Keys(o.Masks)), " "), strings.Join(o.Gone, " ")}, "; ")
			}
			if !maps.Equal(got, tt.want) {
				t.Errorf("%v, want %v", got, tt.want)
			}
			if said := strings.Join(c.Renamed, "\n"); !strings.Contains(said, tt.says) || tt.says == "" && said != "" {
				t.Errorf("it says %q, want %q", said, tt.says)
			}
			again := bindColumns(configured, c.Bound, tt.tables, nil)
			if again.Names != c.Names {
				t.Errorf("the names are %s, and then %s", c.Names, again.Names)
			}
			if len(again.Bound["public.users"]) != len(c.Bound["public.users"]) || len(c.Bound["public.users"]) == 0 {
				t.Errorf("bound %v, then %v", c.Bound, again.Bound)
			}
		})
	}
	// The configuration was corrected. Values under the old name in the WAL remain hidden.
	corrected := map[string]router.ColumnOptions{"public.users": {Masks: map[string]format.Mask{"mail": mask}}}
	c := bindColumns(corrected, known, []replication.NumberedTable{table(1, "users", "id", "pw", "mail")}, nil)
	if o := c.Options["public.users"]; o.Masks["email"].Kind != mask.Kind || !slices.Equal(o.Gone, []string{"email"}) || len(o.Exclude) != 0 {
		t.Errorf("after the correction: %+v", o)
	}
}

func TestAHiddenColumnKeepsEveryNameThatItHasHad(t *testing.T) {
	for _, entry := range []string{"public.users", "*.*"} {
		configured := map[string]router.ColumnOptions{entry: {Exclude: []string{"ss?"}}}
		var c Columns
		bind := func(oid uint32, columns map[int16]string) router.ColumnOptions {
			c = bindColumns(configured, c.Bound, []replication.NumberedTable{{OID: oid, Schema: "public", Name: "users", Columns: columns}}, nil)
			return c.Options["public.users"]
		}
		for _, name := range []string{"ssn", "old", "older"} {
			bind(1, map[int16]string{1: "id", 2: name})
		}
		bind(1, map[int16]string{1: "id"})
		o := bind(1, map[int16]string{1: "id", 3: "old", 4: "nickname"})
		if !o.Hides("old") || !o.Hides("older") || o.Hides("nickname") || !strings.Contains(strings.Join(c.Renamed, ""), `["*", "old"]`) {
			t.Errorf("%s: %+v; warnings: %q", entry, o, c.Renamed)
		}
		if before := c; entry != "*.*" {
			if o := bind(2, map[int16]string{1: "older"}); !o.Hides("older") {
				t.Errorf("the table that has replaced it: %+v", o)
			}
			c = before
		}
		configured[entry] = router.ColumnOptions{Exclude: []string{"ss?"}, Include: []string{"*", "old"}}
		if o := bind(1, map[int16]string{1: "id", 3: "old", 4: "nickname"}); o.Hides("old") || o.Hides("nickname") || !o.Hides("older") {
			t.Errorf("%s, after the remedy: %+v", entry, o)
		}
	}
}

// A restore leaves no number for a dropped column.
func TestTheFormerNamesOfAColumnWithoutANumberStayHidden(t *testing.T) {
	configured := map[string]router.ColumnOptions{"public.users": {Exclude: []string{"pw"}}}
	known := map[string][]checkpoint.HiddenTable{"public.users": {
		{OID: 1, Columns: map[string][]int16{"pw": {}}, Names: map[int16][]string{0: {"pw_old"}}},
	}}
	for _, column := range []string{"name", "pw", "pw_old"} {
		table := replication.NumberedTable{OID: 1, Schema: "public", Name: "users", Columns: map[int16]string{1: "id", 2: column}}
		c := bindColumns(configured, known, []replication.NumberedTable{table}, nil)
		if known = c.Bound; !c.Options["public.users"].Hides("pw_old") {
			t.Errorf("beside %s, the former name is not hidden: %+v", column, c.Options)
		}
	}
}

// The entry of the name that a table takes was written for the table that it replaces.
func TestAReplacementKeepsItsOwnHiddenColumns(t *testing.T) {
	configured := map[string]router.ColumnOptions{"a.users": {Exclude: []string{"ssn"}}, "a.next": {Exclude: []string{"dob"}}}
	c := Columns{Bound: map[string][]checkpoint.HiddenTable{
		"a.users": {{OID: 1, Columns: map[string][]int16{"ssn": {1}}}}, "a.next": {{OID: 2, Columns: map[string][]int16{"dob": {2}}}},
	}}
	tables := []replication.NumberedTable{{OID: 2, Schema: "a", Name: "users", Columns: map[int16]string{1: "ssn", 2: "dob"}}}
	for range 2 {
		if c = bindColumns(configured, c.Bound, tables, nil); !c.Options["a.users"].Hides("dob") {
			t.Errorf("dob is sent: %+v", c.Options)
		}
	}
}

// A partition's rows may have a column that was added and dropped since. Only the rules of its root hide it.
func TestAPatternBindsAPartitionedTableWithoutSuchAColumn(t *testing.T) {
	c := bindColumns(map[string]router.ColumnOptions{"*.users": {Exclude: []string{"*token*"}}}, nil, []replication.NumberedTable{{OID: 1, Schema: "a", Name: "users", Columns: map[int16]string{1: "id"}, Partitioned: true}}, nil)

	if !c.Options["a.users"].Hides("token") {
		t.Errorf("it has no rules: %+v", c.Options)
	}
}
