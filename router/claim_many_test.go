package router

import (
	"fmt"
	"strings"
	"testing"
)

func TestTablesOfOneTopicAreComparedOnlyIfTheyMayConflict(t *testing.T) {
	r := &Router{claimed: newClaims(), o: Options{TableTopic: func(schema, _ string) string { return strings.ToLower(schema) }}}
	for i := range uint32(100) {
		if err := r.ClaimTopic(i, "s", fmt.Sprint("t", i), []string{fmt.Sprint("id", i)}); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range r.claimed.byTopic["s"] {
		if n := len(r.claimed.rivals("s", c)); n > 0 {
			t.Fatalf("%s is compared with %d tables", c, n)
		}
	}
	for _, step := range []struct {
		oid                         uint32
		schema, table, key, refusal string
	}{
		{100, "s", "new", "id7", "s.t7 and s.new share"},
		{100, "S", "new", "other", "both map to"},
		{8, "s", "t8", "id7", "s.t7 and s.t8 share"},
		{7, "s", "renamed", "a b", ""},
		{8, "s", "t8", "id7", ""}, // the key is free now
		{100, "s", "new", "b a", "s.renamed and s.new share"},
		{101, "s", "t9", "id9", ""}, // recreated
		{9, "s", "old", "id9", "s.t9 and s.old share"},
		{102, "s", "keyless", "", ""},
		{103, "s", "keyless2", "", ""},
	} {
		err := r.ClaimTopic(step.oid, step.schema, step.table, strings.Fields(step.key))
		if (err == nil) != (step.refusal == "") || !strings.Contains(fmt.Sprint(err), step.refusal) {
			t.Errorf("%+v: error %v", step, err)
		}
	}
}
