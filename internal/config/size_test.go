package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestAFileCannotStandForUnlimitedMemory(t *testing.T) {
	list := func(item string, n int) string { return "[" + strings.Repeat(item+",", n) + "]" }
	for name, c := range map[string]struct{ text, want string }{
		"many values":   {"x-a: " + list("a", 1_000_000), "too many values"},
		"many comments": {strings.Repeat("#\n", 1_000_001), "too many values"},
		"a long value":  {"x-a: " + strings.Repeat("a", 16<<20), "larger than 16MiB"},
		"a long choice": {"log: {level: " + strings.Repeat("a", 2<<20) + "}", "longer than 1MiB"},
		"deep nesting":  {"x-a: " + strings.Repeat("[", 20_000), "max depth"},
		"many aliases":  {"x-a: &a " + list("a", 1000) + "\nx-b: " + list("*a", 1000), "too many values"},
		"a long alias":  {"x-a: &a " + strings.Repeat("a", 1<<16) + "\nx-b: " + list("*a", 1000), "too many values"},
		"a long key":    {"? x-" + strings.Repeat("a", 1<<16) + "\n: " + list("a", 1000), "too many values"},
		"a long list":   {"outbox: " + list("a", maxItems+1), "more than 100000 elements"},
		"many mistakes": {"outbox: " + list("a", 2*maxProblems), "further problems are not listed"},
	} {
		_, err := Parse([]byte(minimal(c.text)), lookup(nil), noFile)
		if got := fmt.Sprint(err); !strings.Contains(got, c.want) || strings.Count(got, "\n") > maxProblems {
			t.Errorf("%s: got %.200s, want %s", name, got, c.want)
		}
	}
}

func TestAFileCanListEveryColumnOf10000Tables(t *testing.T) {
	var columns, entries strings.Builder
	for i := range 50 {
		fmt.Fprintf(&columns, "column_number_%d, ", i)
	}
	for i := range 10_000 {
		fmt.Fprintf(&entries, "\n    public.table_%d: {include: [%s], exclude: [password]}", i, &columns)
	}
	if c := mustParse(t, withColumns(entries.String())); len(c.Source.Columns) != 10_000 {
		t.Errorf("the file has %d entries", len(c.Source.Columns))
	}
}

// listingEachTable returns a file in which every key that can name a table does so for n tables, beside n outboxes.
func listingEachTable(n int) string {
	each := func(format string) string {
		var lines strings.Builder
		for i := range n {
			fmt.Fprintf(&lines, "\n    "+format, i)
		}
		return lines.String()
	}
	return "name: shop\nkafka: {brokers: ['kafka:9092']}\nsource:\n  dsn: postgres://db/shop" +
		"\n  tables:" + each("- public.t%d") +
		"\n  columns:" + each("public.t%d: {exclude: [note], mask: {email: sha256}}") +
		"\n  keys:" + each("public.t%d: [id]") +
		"\n  rows:" + each("public.t%d: id > 0") +
		"\n  skip-unchanged:" + each("public.t%d: {ignore: [seen]}") +
		"\n  dropped-partitions:" + each("public.t%d: keep") +
		"\n  replica-identity:" + each("public.t%d: full") +
		"\nsnapshot:\n  exclude:" + each("- public.t%d") +
		"\n  rows:" + each("public.t%d: id > 0") +
		"\ntopics:\n  overrides:" + each("public.t%d: {partitions: 2}") +
		"\noutbox:" + each("- {table: tenant_%d.outbox, after: mark, topic: events}")
}

func BenchmarkParse(b *testing.B) {
	for _, tables := range []int{1000, 10_000} {
		b.Run(fmt.Sprint(tables), func(b *testing.B) {
			text := []byte(listingEachTable(tables))
			for b.Loop() {
				if _, err := Parse(text, lookup(nil), noFile); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
