package migrate

import (
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/glob"
)

// includeColumns translates column.include.list. It returns the tables that need no exclusions.
func (t *translator) includeColumns() (done map[string]bool) {
	const option = "column.include.list"
	done = map[string]bool{}
	if t.get(option) == "" {
		return done
	}
	globs, exact := t.globs(option)
	exact = exact && !t.includesLaterColumns(globs)
	for _, table := range t.captured {
		var names []string
		for _, c := range table.Columns {
			if t.visible(table.String() + "." + c.Name) {
				names = append(names, c.Name)
			}
		}
		switch whole := len(names) == len(table.Columns) && t.visible(table.String()+".\x00"); {
		case whole:
		case names == nil:
			t.unsafe(option, "it has no column of "+table.String()+"; columns that are added to it later are SENT")
			continue
		default:
			t.at("source", "columns", table.String())["include"] = names
			if !exact {
				t.unsafe(option, "the columns that match now are included by name; add later ones to source.columns")
			}
		}
		done[table.String()] = true
	}
	if t.selectsNewTables() {
		t.unsafe(option, "tables that are added later are SENT whole; list the tables by name, or accept this")
	}
	return done
}

// includeSecrets keeps sending the secrets that Debezium sends. Without a line in the file, walrelay withholds them.
func (t *translator) includeSecrets() {
	var names []string
	for _, table := range t.captured {
		for _, c := range table.Columns {
			if !c.Secret || t.hides(table, c.Name) {
				continue
			}
			if c.Unknown && !t.enabled("include.unknown.datatypes", false) {
				continue // Debezium omits it
			}
			entry := t.at("source", "columns", table.String())
			if entry["include"] == nil {
				entry["include"] = []string{"*"}
			}
			if list, _ := entry["include"].([]string); list[0] == "*" { // otherwise it names the column already
				appendTo(entry, "include", glob.ColumnEntry(c.Name))
			}
			names = append(names, table.String()+"."+c.Name)
		}
	}
	if names != nil {
		t.note("secrets", "Debezium sends these columns in clear, so source.columns includes them; after the switch, "+
			"exclude those that consumers do not need: "+strings.Join(names, ", "))
	}
}

// includesLaterColumns reports whether globs over schema.table.column can match a new column of a table whose columns
// are listed by name.
func (t *translator) includesLaterColumns(globs []string) bool {
	columns := map[string][]string{} // by the glob for their tables
	for _, g := range globs {
		tables, column := "", g
		if dot := strings.LastIndex(g, "."); dot >= 0 {
			tables, column = strings.ToLower(g[:dot]), g[dot+1:]
		}
		switch {
		case column == "*", column == "?*": // those tables are sent whole
		case glob.IsPattern(column):
			return true
		default:
			columns[tables] = append(columns[tables], column)
		}
	}
	index := glob.NewIndex(slices.Collect(maps.Keys(columns)))
	for _, table := range t.captured {
		name := strings.ToLower(table.String())
		for _, tables := range index.For(name) {
			if glob.Match(tables, name) && slices.ContainsFunc(columns[tables], table.lacks) {
				return true
			}
		}
	}
	return false
}
