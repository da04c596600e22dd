package membership

import (
	"slices"
	"strconv"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
)

// A key column's new type can give a row's key another text, which no comparison of records recognizes:
//
//	ALTER TABLE a ALTER at TYPE timestamptz -- "…T00:00:00" becomes "…T00:00:00Z"
//
// The repair that deletes the former keys may come much later, and have any cause. So a member remembers the types
// that its key has had, until a sweep, a truncate or a comparison shows that those keys are gone.

// keyTypes describes the types of a proof's key columns. It is empty without a key, or if the types are unknown.
func (r Rules) keyTypes(m checkpoint.Member) string {
	if m.Types == "" || len(m.Key)+len(m.Implied) == 0 {
		return ""
	}
	var types []string
	inKey := keyColumns(m)
	for i, item := range strings.Split(m.Types, ",") {
		if item != "" && inKey(i) {
			types = append(types, r.keyType(item))
		}
	}
	slices.Sort(types) // a table that replaces another may order its columns differently
	return strings.Join(types, ",")
}

// keyType returns the part of an item of Member.Types that decides how a key's value is written.
func (r Rules) keyType(item string) string {
	item, _, _ = strings.Cut(item, "/") // the collation
	switch scale := scaleOf(item); {
	case item[0] == 'i' && !r.typedKeys: // otherwise the key's schema has the width
		return "i"
	case scale >= 0: // numeric(10,1) writes 1.0, and numeric(10,2) writes 1.00
		return numericPrefix + strconv.Itoa(scale)
	case r.debezium: // timestamp(3) is written in milliseconds, and timestamp(6) in microseconds
		return item
	}
	withoutModifier, _, _ := strings.Cut(item, ".")
	return withoutModifier
}

// formerKeyTypes returns Member.FormerKeyTypes for the proof that follows old.
func (r Rules) formerKeyTypes(old, proof checkpoint.Member) []string {
	var former []string
	now := r.keyTypes(proof)
	for _, types := range append(slices.Clone(old.FormerKeyTypes), r.keyTypes(old)) {
		if types != "" && types != now {
			former = append(former, types)
		}
	}
	return former
}

// keyTypesUnder returns the former key types that a renamed table has left in its topic under another name:
//
//	ALTER TABLE a1 ALTER id TYPE numeric(10,2); ALTER TABLE a1 RENAME TO a2 -- one route has both names
func (m *Tracker) keyTypesUnder(former string, f finding) []string {
	if renamed := former != "" && former != f.table; !renamed {
		return nil
	}
	if checkpoint.HasLeft(f.member) || m.rules.topicOf(former) != m.rules.topicOf(f.table) {
		return nil
	}
	return m.rules.formerKeyTypes(m.state.Member(former), f.member)
}

func (m *Tracker) addFormerKeyTypes(table string, types []string) {
	if len(types) == 0 {
		return
	}
	m.state.Edit(table, func(member *checkpoint.Member) {
		all := slices.Concat(member.FormerKeyTypes, types)
		slices.Sort(all)
		member.FormerKeyTypes = slices.Compact(all)
	})
}
