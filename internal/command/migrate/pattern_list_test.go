package migrate

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func FuzzAListMatchesAsItsExpressionsDo(f *testing.F) {
	for _, expr := range []string{
		`public.users.ssn`, `public\.users\.ssn`, `public_users.ssn`, `.*\.ssn`, `.*s.*s.*n`, `public.users.(ssn|pin)`,
		`public.users.ssn?`, `public.users.ss`, `a)|(b`, `a)|(?:^b`, ``, `(?s)a.b`, `a.b`, `K`, `[kK]`, `é`, `(?-i:é)`, `a$`,
	} {
		for _, name := range []string{
			"public.users.ssn", "PUBLIC.Users.SSN", "public_users.ssn", "public.users.ss", "a", "ab", "cb", "", "a\nb",
			"aéb", "\u212a", "k", "é", "É", "\xff",
		} {
			f.Add(expr, name)
		}
	}
	f.Fuzz(func(t *testing.T, expr, name string) {
		list := []string{expr, ignoreCase(expr), ignoreASCIICase(expr), ".*", expr + ".", "public.users.ssn"}
		var want []int
		for i, expr := range list {
			if _, err := parseWhole(expr); err == nil && regexp.MustCompile(whole(expr)).MatchString(name) {
				want = append(want, i)
			}
		}
		if got := newPatterns(list).matching(name); !slices.Equal(got, want) {
			t.Errorf("%q matches the expressions %v of %q, want %v", name, got, list, want)
		}
	})
}

// manyTables returns a connector with every option that can name each table, and its tables of ten columns.
func manyTables(n int) Input {
	in := Input{Connector: Connector{
		"topic.prefix": "shop", "database.hostname": "db", "key.converter": "JsonConverter", "value.converter": "JsonConverter",
	}}
	each := func(option, format, separator string) {
		var list []string
		for _, table := range in.Tables {
			list = append(list, fmt.Sprintf(format, table))
		}
		in.Connector[option] = strings.Join(list, separator)
	}
	for i := range n {
		table := Table{Schema: "public", Name: fmt.Sprint("table_", i), Published: true, Key: []string{"id"}}
		for name := range strings.FieldsSeq("id region note email phone a b c d e") {
			table.Columns = append(table.Columns, Column{Name: name, Text: true})
		}
		in.Tables = append(in.Tables, table)
		in.Connector["snapshot.select.statement.overrides."+table.String()] = "SELECT * FROM " + table.Name + " WHERE a > 0"
	}
	each("table.include.list", "%s", ",")
	each("snapshot.include.collection.list", "%s", ",")
	each("snapshot.select.statement.overrides", "%s", ",")
	each("column.exclude.list", "%s.note", ",")
	each("column.mask.with.3.chars", "%s.(email|phone)", ",")
	each("message.key.columns", "%s:region,id", ";")
	each("replica.identity.autoset.values", "%s:FULL", ",")
	return in
}

// Matching each expression with each name allocates the names again, and so does a translation for each option.
func TestTenTimesTheTablesNeedTenTimesTheWork(t *testing.T) {
	allocations := func(tables int) float64 {
		in := manyTables(tables)
		return testing.AllocsPerRun(1, func() {
			tr, err := Translate(in)
			must(t, err)
			if got := strings.Count(string(tr.YAML), "- region\n      - id\n"); got != tables {
				t.Fatalf("%d of %d tables have their key in\n%s", got, tables, tr.YAML)
			}
		})
	}
	if few, many := allocations(10), allocations(100); many > 12*few {
		t.Errorf("%v allocations for 10 tables, and %v for 100", few, many)
	}
}

func BenchmarkTranslate(b *testing.B) {
	for _, tables := range []int{100, 1000, 10_000} {
		b.Run(fmt.Sprint(tables), func(b *testing.B) {
			in := manyTables(tables)
			for b.Loop() {
				if _, err := Translate(in); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
