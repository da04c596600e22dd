package lineage

import (
	"cmp"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
)

// The catalog does not show where a table's rows came from. Its name, its columns and its topic are all the evidence.

// shape is a table as far as likeness goes.
type shape struct {
	oid     uint32
	table   checkpoint.BoundTable
	columns []string
}

// original is a protected table.
type original struct {
	shape
	why    string   // LikeExcluded, LikeFiltered or LikeHidden
	hidden []string // all names of its hidden columns; see hiddenTable
}

// likeness holds the tables that others are compared with.
type likeness struct {
	originals []original
	byColumn  map[string][]int // indexes of originals
	byTopic   map[string][]original
	sent      map[string][]shape  // captured tables, by their columns
	kinds     map[string][]string // the names of the originals that are equal in all else
	rows      map[string]bool     // the names of all excluded and filtered tables
}

// size is the number of originals. l may be nil.
func (l *likeness) size() int { return len(cmp.Or(l, &likeness{}).originals) }

// maxEqual limits the originals that differ only in their name. Thousands of tenants have the same tables.
const maxEqual = 8

// add reports whether o is a new kind of original.
func (l *likeness) add(o original) bool {
	kind := joinNames([]string{o.why, joinNames(o.columns), "", joinNames(o.hidden)})
	if names := l.kinds[kind]; len(names) == maxEqual || slices.Contains(names, o.table.Name) {
		return false
	}
	for _, column := range o.columns {
		l.byColumn[column] = append(l.byColumn[column], len(l.originals))
	}
	l.originals, l.kinds[kind] = append(l.originals, o), append(l.kinds[kind], o.table.Name)
	return true
}

// overlap compares the columns of two tables.
type overlap struct{ common, a, b int }

func overlapOf(a, b []string) overlap { return overlap{len(common(a, b)), len(a), len(b)} }

// share is the part of all column names that both tables have.
func (o overlap) share() float64 { return float64(o.common) / float64(max(o.a+o.b-o.common, 1)) }

// nested reports whether one table has all columns of the other.
func (o overlap) nested() bool { return o.common > 0 && o.common == min(o.a, o.b) }

// namedAfter reports whether a table's name contains another's as a word, as users_old and users2 contain users.
func (s shape) namedAfter(other shape) bool { return hasWord(s.table.Name, other.table.Name) }

func hasWord(name, word string) bool {
	before, after, found := strings.Cut(strings.ToLower(name), strings.ToLower(word))
	isLetter := func(c byte) bool { return 'a' <= c && c <= 'z' }
	return found && word != "" && (before == "" || !isLetter(before[len(before)-1])) &&
		(after == "" || !isLetter(after[0]))
}

// sibling reports whether two tables have the same name but for its digits, as those of two tenants or months do.
func (s shape) sibling(other shape) bool {
	zero := func(r rune) rune {
		if '0' <= r && r <= '9' {
			return '0'
		}
		return r
	}
	return strings.Map(zero, s.table.Name) == strings.Map(zero, other.table.Name)
}

// akin reports whether s shares most column names with o, or all of one of them, or some and is named after o.
func (s shape) akin(o shape, both overlap) bool {
	return both.share() > 0.5 || both.nested() || both.common > 0 && s.namedAfter(o)
}

// related returns the originals to which s is akin, or which hide a column with one of the names.
func (l *likeness) related(s shape, names []string) (found []original) {
	counts := make([]int, len(l.originals))
	for _, column := range s.columns {
		for _, i := range l.byColumn[column] {
			counts[i]++
		}
	}
	for i, n := range counts {
		o := &l.originals[i]
		hides := slices.ContainsFunc(o.hidden, func(name string) bool { return slices.Contains(names, name) })
		if o.oid != s.oid && (hides || s.akin(o.shape, overlap{n, len(s.columns), len(o.columns)})) {
			found = append(found, *o)
		}
	}
	return found
}

// resembles reports whether s is close to o, or one of them has all of the other's columns, as an extract or a join has.
func (s shape) resembles(o shape) bool {
	both := overlapOf(s.columns, o.columns)
	return s.closeTo(o) || both.nested() && both.common > 1
}

// closeTo reports whether s has most of its columns in common with o, or is named after o and has half of them.
func (s shape) closeTo(o shape) bool {
	both := overlapOf(s.columns, o.columns)
	return both.share() > 0.5 || s.namedAfter(o) && (both.share() >= 0.5 || both.nested())
}

// numbered reports whether two schemas have the same name but for its numbers.
func numbered(a, b string) bool {
	isDigit := func(r rune) bool { return '0' <= r && r <= '9' }
	return slices.Equal(strings.FieldsFunc(a+" ", isDigit), strings.FieldsFunc(b+" ", isDigit))
}

// families returns the schemas and patterns other than "*" by which the configuration refers to a schema.
func (r Rules) families(schema string) (found []string) {
	for _, entry := range slices.Concat(r.Patterns, r.Hidden, r.Filtered) {
		if schemas, _, _ := strings.Cut(entry, "."); schemas != "*" && glob.Match(schemas, schema) {
			found = append(found, schemas)
		}
	}
	return found
}

// peers reports whether s is the same table as u for another tenant or month. An equal name is no evidence, because a
// copy of o in another schema has it too. Their schemas must be numbered alike, or share a pattern that o's does not
// match: one that it does match cannot tell a tenant from a backup of o.
func (r Rules) peers(s, u, o shape) bool {
	mine, theirs, protected := s.table.Schema, u.table.Schema, o.table.Schema
	template := !r.Match(protected, s.table.Name) && r.explicit(protected, "") // all of it is excluded
	if mine == theirs || !s.sibling(u) || !s.sibling(o) && !template {
		return s.sibling(u) && s.sibling(o)
	}
	return numbered(mine, theirs) && (template || numbered(mine, protected)) ||
		len(without(common(r.families(mine), r.families(theirs)), r.families(protected))) > 0
}

// explains reports whether a captured table has the columns that s shares with o, and shows that they mean nothing.
// That it is sent is no proof: it may be an earlier copy of o. So either it is a peer of s, or neither of the two is
// named after o and: s is named after the captured one, is not close to o, or both differ from o in both directions.
func (l *likeness) explains(r Rules, s, o shape, shared []string, unprotected func(shape) bool) bool {
	named, distant, nested := s.namedAfter(o), !s.closeTo(o), overlapOf(s.columns, o.columns).nested()
	for _, twins := range l.sent {
		if len(without(shared, twins[0].columns)) > 0 {
			continue
		}
		differ := distant || !nested && !overlapOf(twins[0].columns, o.columns).nested()
		if slices.ContainsFunc(twins, func(u shape) bool {
			return u.oid != s.oid && u.oid != o.oid &&
				(!named && (differ || s.namedAfter(u)) && !u.namedAfter(o) || r.peers(s, u, o)) && unprotected(u)
		}) {
			return true
		}
	}
	return false
}

func without(names, others []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(others, name) })
}

func common(names, others []string) []string { return without(names, without(names, others)) }

// PostgreSQL allows every character in a name but NUL.
func joinNames(names []string) string { return strings.Join(names, "\x00") }

// SplitNames returns the names in checkpoint.Doubt.Columns.
func SplitNames(names string) []string {
	return strings.FieldsFunc(names, func(r rune) bool { return r == 0 })
}
