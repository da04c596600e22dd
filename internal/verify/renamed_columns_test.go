package verify

import (
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/replication"
)

// hashed returns a checkpoint.Member.Columns. Spaces separate the names of one column.
func hashed(columns ...string) string {
	for i, names := range columns {
		columns[i] = ""
		for name := range strings.FieldsSeq(names) {
			columns[i] += nameHash(name)
		}
	}
	return strings.Join(columns, ",")
}

func TestARenamedColumnIsComparedUnderItsFormerNames(t *testing.T) {
	b := newBed(t, 1<<20, onlyLook())
	var err error
	b.c.former, err = newFormerNames(hashed("id", "dropped", "a b"), hashed("id", "", "c"),
		[]replication.Column{{Name: "id"}, {Name: "c"}})
	if err != nil {
		t.Fatal(err)
	}
	for key, record := range map[string]string{
		"first name": `{"id":1,"dropped":0,"a":7}`, "second name": `{"id":1,"b":7}`, "wrong": `{"id":1,"a":8}`,
		"unseen name": `{"id":1,"x":7}`, "unseen and wrong": `{"id":1,"y":8}`, "copied": `{"id":1,"dropped":7}`,
		"beside it": `{"id":1,"y":7,"c":8}`,
	} {
		b.record("10-0", key, value("c", record, 50))
		b.row(key, `{"id":1,"c":7}`)
	}
	b.want("differing wrong c", "differing unseen and wrong c", "differing copied c", "differing beside it c")
	want := []string{`"a" was renamed to "c"`, `"b" was renamed to "c"`, `"x" was renamed to "c"`}
	if got := slices.Sorted(slices.Values(b.c.former.renames())); !slices.Equal(got, want) {
		t.Errorf("renames: %q", got)
	}
}
