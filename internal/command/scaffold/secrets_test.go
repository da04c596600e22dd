package scaffold

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/tables/survey"
)

// The file alone must decide, because the checkpoint that knows which columns are new can be lost.
func TestATableWithASecretListsTheColumnsThatItSends(t *testing.T) {
	for _, tables := range [][]string{
		{"public.users id name password", "public.orders id note"},
		{"t_1.users id name password", "t_2.users id name password"},
		{"t_1.users id name password", "t_2.users id name phone password", "t_3.users id city"},
	} {
		d, columns := draftFor(ForTables), map[uint32][]survey.Column{}
		d.Tables = []string{"*.*"}
		for i, line := range tables {
			words := strings.Fields(line)
			schema, name, _ := strings.Cut(words[0], ".")
			d.tables = append(d.tables, &Table{Schema: schema, Name: name, oid: uint32(i)})
			for _, c := range words[1:] {
				columns[uint32(i)] = append(columns[uint32(i)], survey.Column{Name: c, Secret: c == "password"})
			}
		}
		d.hide(d.tables, columns)
		entries := parseFile(t, string(d.YAML())).Source.Columns
		for _, line := range tables {
			words := strings.Fields(line)
			for _, column := range append(words[1:], "later") {
				hidden := false
				for key, entry := range entries {
					hidden = hidden || glob.Covers(key, words[0]) && entry.Hides(column)
				}
				if want := column == "password" || column == "later" && strings.HasSuffix(line, "password"); hidden != want {
					t.Errorf("%s.%s is hidden: %t\n%s", words[0], column, hidden, d.YAML())
				}
			}
		}
	}
}
