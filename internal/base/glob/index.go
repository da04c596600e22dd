package glob

import (
	"slices"
	"strings"
)

// Index narrows a long list of entries down to the few that can cover a table. It files a name under itself, a
// pattern under its schema, and a pattern for several schemas under "". A leading '!' is ignored.
type Index map[string][]string

// NewIndex returns the index of the entries.
func NewIndex(entries []string) Index {
	x := Index{}
	for _, entry := range entries {
		x.Add(entry)
	}
	return x
}

// Add adds an entry.
func (x Index) Add(entry string) {
	const special = `*?\`
	key := strings.TrimLeft(entry, "!")
	if strings.ContainsAny(key, special) {
		key, _, _ = strings.Cut(key, ".")
	}
	if strings.ContainsAny(key, special) {
		key = ""
	}
	x[key] = append(x[key], entry)
}

// For returns, in no particular order, all entries that cover a table and perhaps some others.
func (x Index) For(table string) []string {
	table = strings.TrimLeft(table, "!")
	schema, _, _ := strings.Cut(table, ".")
	return slices.Concat(x[table], x[schema], x[""])
}

// Any reports whether one of the entries covers a table.
func (x Index) Any(table string) bool { return Any(x.For(table), table) }
