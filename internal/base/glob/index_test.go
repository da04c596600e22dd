package glob

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestAnIndexKeepsEveryEntryThatCanCoverATable(t *testing.T) {
	entries := []string{"a.b", "a.*", "*.b", "?.b", "a*.b", "a.b.c", `a.b\*`, `a\*.b`, `a\\.b`, `\!a.b`, "!a.b", "!a.?", "!*.*"}
	index := NewIndex(entries)
	for _, table := range []string{"a.b", "a.c", "ab.b", "a.b.c", "a.b*", "a*.b", `a\.b`, "!a.b", "z.z"} {
		for _, entry := range entries {
			covers := Covers(entry, table) || Match(strings.TrimPrefix(entry, "!"), table)
			if covers && !slices.Contains(index.For(table), entry) {
				t.Errorf("%s is not among the entries for %s", entry, table)
			}
		}
	}
}

func TestAnIndexLeavesOutOtherTablesAndSchemas(t *testing.T) {
	index := NewIndex([]string{"*.log"})
	for i := range 1000 {
		index.Add(fmt.Sprintf("public.t%d", i))
		index.Add(fmt.Sprintf("!tenant_%d.*", i))
	}
	for table, want := range map[string][]string{"public.t7": {"public.t7", "*.log"}, "tenant_7.a": {"!tenant_7.*", "*.log"}} {
		if got := index.For(table); !slices.Equal(got, want) {
			t.Errorf("the entries for %s are %q, want %q", table, got, want)
		}
	}
}
