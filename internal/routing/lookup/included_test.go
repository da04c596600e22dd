package lookup

import (
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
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
