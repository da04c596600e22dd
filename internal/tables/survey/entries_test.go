package survey

import (
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/replication"
)

// entryOfText makes an entry as the configuration does, with path.Match for the globs.
func entryOfText(text string) Entry {
	e := Entry{Path: EntryTables}
	e.Pattern, e.Excludes = strings.CutPrefix(text, "!")
	if !strings.ContainsAny(e.Pattern, "*?") {
		e.Exact = e.Pattern
	}
	e.Match = func(schema, table string) bool {
		ps, pt, _ := strings.Cut(e.Pattern, ".")
		s, _ := path.Match(ps, schema)
		t, _ := path.Match(pt, table)
		return s && t
	}
	return e
}

func TestEntriesWithoutEffectAreNamedWithTheNearestMatch(t *testing.T) {
	tables := []replication.Table{
		{Schema: "public", Name: "orders"}, {Schema: "public", Name: "order_items"}, {Schema: "public", Name: "customers"}, {Schema: "sales", Name: "Leads"},
	}
	others := []replication.OtherRelation{{Schema: "public", Name: "carts", Kind: replication.KindUnlogged}}
	for entry, want := range map[string]string{
		"public.orders":   "",
		"public.*":        "",
		"!public.order_*": "",
		"public.carts":    "",
		"public.ordres":   `no table matches "public.ordres" of source.tables; did you mean public.orders?`,
		"publik.*":        `no table matches "publik.*" of source.tables; did you mean public.*?`,
		"public.ordre_*":  `no table matches "public.ordre_*" of source.tables; did you mean public.order_items?`,
		"!public.custmer": `no table matches "!public.custmer" of source.tables; did you mean public.customers?`,
		"sales.leads":     `no table matches "sales.leads" of source.tables; did you mean sales.Leads?`,
		"audit.*":         `no table matches "audit.*" of source.tables`,
		"!public.old_*":   `no table matches "!public.old_*" of source.tables`,
		"public.invoices": `no table matches "public.invoices" of source.tables`,
	} {
		var texts []string
		for _, m := range unmatched([]Entry{entryOfText(entry)}, tables, others, nil) {
			texts = append(texts, m.text())
		}
		if got := strings.Join(texts, "\n"); got != want {
			t.Errorf("%s: %q, want %q", entry, got, want)
		}
	}
}

func TestOnlyExactNamesOfTablesAreRefused(t *testing.T) {
	var entries []Entry
	for _, text := range []string{"public.a", "public.b*", "!public.c"} {
		entries = append(entries, entryOfText(text))
	}
	keys := entryOfText("public.d")
	keys.Path = "source.keys"
	missing := unmatched(append(entries, keys), nil, nil, nil)
	if len(missing) != 4 {
		t.Fatalf("without effect: %v", missing)
	}
	problems := refuseUnmatched(missing)
	if len(problems) != 1 || !strings.Contains(problems[0].Error(), `"public.a"`) {
		t.Errorf("refused: %v", problems)
	}
}

func TestDistance(t *testing.T) {
	for _, tt := range []struct {
		pattern, name string
		want          int
	}{{"a", "a", 0}, {"", "ab", 2}, {"ab", "ba", 1}, {"kitten", "sitting", 3}, {"*", "anything", 0}, {"o?d*", "order", 0}, {"x*z", "abz", 1}, {"ORDERS", "orders", 1}} {
		if got := distance(tt.pattern, tt.name, true); got != tt.want {
			t.Errorf("%s, %s: %d, want %d", tt.pattern, tt.name, got, tt.want)
		}
	}
	if !slices.Equal([]int{distance("*", "a", false)}, []int{1}) {
		t.Error("an exact name has no globs")
	}
}
