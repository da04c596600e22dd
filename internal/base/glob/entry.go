package glob

import (
	"slices"
	"sort"
	"strings"
)

// IsPattern reports whether an entry has a wildcard. Any other entry is a table's name as it stands.
func IsPattern(entry string) bool {
	return strings.Contains(entry, "*") || strings.Contains(entry, "?") // several times as fast as ContainsAny
}

// Covers reports whether an entry names or matches a table, given as schema.table. A wildcard never crosses the first
// dot.
func Covers(entry, table string) bool {
	if entry == table || !IsPattern(entry) {
		return entry == table
	}
	schemaPattern, namePattern, _ := strings.Cut(entry, ".")
	schema, name, _ := strings.Cut(table, ".")
	return Match(schemaPattern, schema) && Match(namePattern, name)
}

// Any reports whether one of the entries covers a table.
func Any(entries []string, table string) bool {
	return slices.ContainsFunc(entries, func(entry string) bool { return Covers(entry, table) })
}

// Precedes reports whether entry a wins over b for a table that both cover. A name wins over a pattern, and a longer
// pattern over a shorter one. The order of the entries does not matter, so that maps can hold them.
func Precedes(a, b string) bool {
	switch {
	case IsPattern(a) != IsPattern(b):
		return IsPattern(b)
	case len(a) != len(b):
		return len(a) > len(b)
	}
	return a < b
}

// Lookup returns the value of the entry that applies to a table.
func Lookup[V any](entries map[string]V, table string) (value V, ok bool) {
	if value, ok := entries[table]; ok && !IsPattern(table) {
		return value, true
	}
	best := ""
	for entry, v := range entries {
		if Covers(entry, table) && (!ok || Precedes(entry, best)) {
			best, value, ok = entry, v, true
		}
	}
	return value, ok
}

// Covering returns the entries that cover a table, the most specific first.
func Covering[V any](entries map[string]V, table string) (keys []string) {
	for entry := range entries {
		if Covers(entry, table) {
			keys = append(keys, entry)
		}
	}
	sort.Slice(keys, func(i, j int) bool { return Precedes(keys[i], keys[j]) })
	return keys
}

// All returns the values of the entries that Covering returns.
func All[V any](entries map[string]V, table string) (values []V) {
	for _, key := range Covering(entries, table) {
		values = append(values, entries[key])
	}
	return values
}

// Value is Lookup for values that are not zero.
func Value[V any](entries map[string]V, table string) V {
	value, _ := Lookup(entries, table)
	return value
}

// Condition returns the SQL condition that holds if those of all entries for a table do, or "".
func Condition(entries map[string]string, table string) string { return And(All(entries, table)) }

// And joins SQL conditions.
func And(all []string) string {
	if len(all) < 2 {
		return strings.Join(all, "")
	}
	return "(" + strings.Join(all, "\n) AND (") + "\n)" // the newline ends a comment
}

// CoversColumn reports whether an entry names or matches a column.
func CoversColumn(entry, column string) bool {
	return entry == column || IsPattern(entry) && Match(entry, column)
}

// AnyColumn reports whether one of the entries covers a column.
func AnyColumn(entries []string, column string) bool {
	return slices.ContainsFunc(entries, func(entry string) bool { return CoversColumn(entry, column) })
}

// ColumnEntry returns the entry that covers only this column.
func ColumnEntry(column string) string {
	if !IsPattern(column) {
		return column
	}
	return strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`).Replace(column)
}

// Qualify returns a table's name from a command line as schema.table. A name without a schema is in public.
func Qualify(name string) string {
	if strings.Contains(name, ".") {
		return name
	}
	return "public." + name
}
