package membership

import (
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
)

// A key column's new type can give a row's key another text, which no comparison of records recognizes:
//
//	ALTER TABLE a ALTER at TYPE timestamptz -- "…T00:00:00" becomes "…T00:00:00Z"
//
// The repair that deletes the former keys may come much later, and have any cause. So a member remembers the types
// that its key has had, until a sweep has deleted those keys.

// keyTypes describes the types of a proof's key columns. It is empty without a key, or if the types are unknown.
func keyTypes(m checkpoint.Member) string {
	if m.Types == "" || len(m.Key)+len(m.Implied) == 0 {
		return ""
	}
	var types []string
	inKey := keyColumns(m)
	for i, item := range strings.Split(m.Types, ",") {
		if item == "" || !inKey(i) {
			continue
		}
		if !strings.Contains(item, ".") { // a modifier counts: numeric(10,1) writes 1.0, and numeric(10,2) writes 1.00
			item = kindOf(item)
		}
		types = append(types, item)
	}
	slices.Sort(types) // a table that replaces another may order its columns differently
	return strings.Join(types, ",")
}

// formerKeyTypes returns Member.FormerKeyTypes for the proof that follows old.
func formerKeyTypes(old, proof checkpoint.Member) []string {
	var former []string
	now := keyTypes(proof)
	for _, types := range append(slices.Clone(old.FormerKeyTypes), keyTypes(old)) {
		if types != "" && types != now {
			former = append(former, types)
		}
	}
	return former
}

// FormerKeysDeleted records that a name's topic has no key left that was written with these types.
func (m *Tracker) FormerKeysDeleted(table string, types []string) {
	if len(types) == 0 {
		return
	}
	m.edit(table, func(member *checkpoint.Member) {
		member.FormerKeyTypes = slices.DeleteFunc(slices.Clone(member.FormerKeyTypes), func(former string) bool {
			return slices.Contains(types, former)
		})
	})
}
