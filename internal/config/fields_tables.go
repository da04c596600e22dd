package config

import (
	"reflect"
	"slices"
)

// TableSyntax is the way in which a key names tables.
type TableSyntax int

// The zero TableSyntax is that of a key that names no table.
const (
	TableNames   TableSyntax = iota + 1 // schema.table as the catalog spells it, or a pattern
	TableGlobs                          // as in Globs
	TableRegexps                        // as in Route.Match
)

// tableRule declares that a key names tables, in its value or as the keys of its mapping.
type tableRule struct {
	syntax TableSyntax
	rank   int // its place in TableKeys, and so in the output of check; a new key takes the next number
	// ifOutbox, if set, allows only patterns and captured tables other than outboxes. It is the remedy for an outbox.
	ifOutbox string
	check    func(v *validator, c Config, path, table string) // validates one entry; may be nil
}

// TableKey is a key that names tables, with the names or patterns that the file gives it.
type TableKey struct {
	Path    string
	Syntax  TableSyntax
	Entries []string
}

// TableKeys returns the keys whose entries should each match a table of the database.
func (c Config) TableKeys() (keys []TableKey) {
	all := slices.DeleteFunc(specs(), func(s spec) bool { return s.tables.syntax == 0 })
	slices.SortFunc(all, func(a, b spec) int { return a.tables.rank - b.tables.rank })
	for _, s := range all {
		keys = append(keys, TableKey{s.path, s.tables.syntax, tablesIn(c.field(s.path))})
	}
	return keys
}

// tablesIn returns the names and patterns in the field of a key that has a tableRule.
func tablesIn(field reflect.Value) (tables []string) {
	switch value := field.Interface().(type) {
	case Globs:
		return value
	case string:
		if value != "" {
			return []string{value}
		}
	case []Route:
		for _, r := range value {
			tables = append(tables, r.Match)
		}
	default:
		for _, key := range field.MapKeys() {
			tables = append(tables, key.String())
		}
		slices.Sort(tables)
	}
	return tables
}

// tableRules validates each entry of the keys that name tables.
func (v *validator) tableRules(c Config) {
	for _, s := range specs() {
		if s.tables.syntax == 0 {
			continue
		}
		field := c.field(s.path)
		for _, table := range tablesIn(field) {
			path := s.path
			if field.Kind() == reflect.Map {
				path = join(path, table)
			}
			if s.tables.ifOutbox != "" {
				v.plainTable(c, path, table, s.tables.ifOutbox)
			}
			if s.tables.check != nil {
				s.tables.check(v, c, path, table)
			}
		}
	}
}
