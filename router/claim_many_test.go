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

func TestAForgottenTableFreesItsKeyAndNoOther(t *testing.T) {
	for tables := uint32(1); tables <= 3; tables++ {
		for gone := range tables {
			r := &Router{claimed: newClaims(), o: Options{TableTopic: func(_, _ string) string { return "t" }}}
			claim := func(oid, key uint32) error {
				return r.ClaimTopic(oid, "s", fmt.Sprint("t", oid), []string{fmt.Sprint("id", key)})
			}
			for oid := range tables {
				if err := claim(oid, oid); err != nil {
					t.Fatal(err)
				}
			}
			r.ForgetKey(gone)
			for key := range tables {
				if err := claim(100+key, key); (err == nil) != (key == gone) {
					t.Errorf("%d tables without %d: the claim of key %d has the error %v", tables, gone, key, err)
				}
			}
		}
	}
}
