package lookup

import (
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/format"
)

// Each step is a start with the bindings of the one before.
func TestTheOperatorChangesAnIncludeList(t *testing.T) {
	var c Columns
	for _, step := range []struct{ name, include, gone, columns, sent, warns string }{
		{"first start", "id name", "", "id name pw city", "id name", ""},
		{"a hidden column takes a listed name", "id name", "", "id old name city", "id", `left out as "pw"`},
		{"another column is listed", "id name city", "", "id old name city", "id city", `left out as "pw"`},
		{"the operator agrees", "id name city pw", "pw", "id old name city", "id name city", ""},
		{"a listed column is renamed", "id name city", "", "id old name town", "id name", `"city" was dropped or renamed`},
		{"the list is corrected", "id name town", "", "id old name town", "id name town", ""},
		{"a renamed hidden column is listed", "id name town new", "", "id new name town", "id new name town", ""},
	} {
		table := replication.NumberedTable{OID: 1, Schema: "public", Name: "users", Columns: map[int16]string{}}
		columns := strings.Fields(step.columns)
		for i, name := range columns {
			table.Columns[int16(i+1)] = name
		}
		o := router.ColumnOptions{Include: strings.Fields(step.include), Gone: strings.Fields(step.gone)}
		c = bindColumns(map[string]router.ColumnOptions{modelTable: o}, c.Bound, []replication.NumberedTable{table}, nil)
		sent := strings.Join(slices.DeleteFunc(columns, c.Options[modelTable].Hides), " ")
		warned := strings.Join(c.Renamed, "\n")
		if sent != step.sent || !strings.Contains(warned, step.warns) || step.warns == "" && warned != "" {
			t.Errorf("%s: sends %q and warns %q; want %q and %q", step.name, sent, warned, step.sent, step.warns)
		}
	}
}

// The router refuses a name to hide that is neither a column nor gone.
func TestAnIncludeListExcusesNoMisspelledNameToHide(t *testing.T) {
	users := replication.NumberedTable{
		OID: 1, Schema: "public", Name: "users", Columns: map[int16]string{1: "id", 2: "phone"},
	}
	hash := map[string]format.Mask{"phoen": {Kind: format.MaskSHA256}}
	for _, c := range []struct {
		entry router.ColumnOptions
		gone  bool
	}{
		{router.ColumnOptions{Include: []string{"id", "phone"}, Exclude: []string{"phoen"}}, false},
		{router.ColumnOptions{Include: []string{"*"}, Exclude: []string{"phoen"}}, false},
		{router.ColumnOptions{Include: []string{"id", "phone", "phoen"}, Masks: hash}, false},
		{router.ColumnOptions{Include: []string{"id"}, Exclude: []string{"phoen"}, Gone: []string{"phoen"}}, true},
		{router.ColumnOptions{Include: []string{"id", "phoen"}}, true},
	} {
		configured := map[string]router.ColumnOptions{modelTable: c.entry}
		var bound Columns
		for start := range 2 {
			bound = bindColumns(configured, bound.Bound, []replication.NumberedTable{users}, nil)
			if gone := bound.Options[modelTable].Gone; slices.Contains(gone, "phoen") != c.gone {
				t.Errorf("%+v: start %d does without %q", c.entry, start+1, gone)
			}
		}
	}
}
