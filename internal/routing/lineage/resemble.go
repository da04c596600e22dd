package lineage

import (
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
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
	why         string   // LikeExcluded, LikeFiltered or LikeHidden
	hidden      []string // all names of its hidden columns
	partitioned bool
}

// likeness holds the tables that others are compared with.
type likeness struct {
	originals []original
	byColumn  map[string][]int // indexes of originals
	byTopic   map[string][]original
	sent      map[string][]shape  // captured tables, by their columns
	kinds     map[string][]string // the names of the originals that are equal in all else
}

// maxEqual limits the originals that differ only in their name. Thousands of tenants have the same tables.
const maxEqual = 8

// add reports whether o is a new kind of original. topic is empty if it sends nothing.
func (l *likeness) add(o original, topic string) bool {
	if topic != "" && len(l.byTopic[topic]) < maxEqual {
		l.byTopic[topic] = append(l.byTopic[topic], o)
	}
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

func overlapOf(a, b []string) overlap {
	o := overlap{a: len(a), b: len(b)}
	for _, name := range a {
		if slices.Contains(b, name) {
			o.common++
		}
	}
	return o
}

// share is the part of all column names that both tables have.
func (o overlap) share() float64 { return float64(o.common) / float64(max(o.a+o.b-o.common, 1)) }

// nested reports whether one table has all columns of the other.
func (o overlap) nested() bool { return o.common > 0 && o.common == min(o.a, o.b) }

// namedAfter reports whether a table's name contains another's as a word, as users_old and users2 contain users.
func namedAfter(name, other string) bool {
	before, after, found := strings.Cut(strings.ToLower(name), strings.ToLower(other))
	isLetter := func(c byte) bool { return 'a' <= c && c <= 'z' }
	return found && other != "" && (before == "" || !isLetter(before[len(before)-1])) &&
		(after == "" || !isLetter(after[0]))
}

// related returns the originals that are worth a closer look.
func (l *likeness) related(s shape) (found []original) {
	common := make([]int, len(l.originals))
	for _, column := range s.columns {
		for _, i := range l.byColumn[column] {
			common[i]++
		}
	}
	for i, n := range common {
		if o := &l.originals[i]; n > 0 && (2*n >= min(len(s.columns), len(o.columns)) ||
			o.why == LikeHidden && namedAfter(s.table.Name, o.table.Name)) {
			found = append(found, *o)
		}
	}
	return found
}

// resembles reports whether s has most of its columns in common with o, or is named after o and has half of them. A
// captured table for which harmless is true explains that, if it is as much like s.
func (l *likeness) resembles(s shape, o original, harmless func(shape) bool) bool {
	both, named := overlapOf(s.columns, o.columns), namedAfter(s.table.Name, o.table.Name)
	if named && both.share() < 0.5 && !both.nested() || !named && (both.share() <= 0.5 || both.common < 2) {
		return false
	}
	for _, twins := range l.sent {
		if overlapOf(s.columns, twins[0].columns).share() < both.share() {
			continue
		}
		if slices.ContainsFunc(twins, func(u shape) bool {
			isCopy := u.table.Name != o.table.Name && namedAfter(u.table.Name, o.table.Name)
			return u.oid != s.oid && u.oid != o.oid && (!named || u.table.Name == s.table.Name) && !isCopy && harmless(u)
		}) {
			return false
		}
	}
	return true
}

// PostgreSQL allows every character in a name but NUL.
func joinNames(names []string) string { return strings.Join(names, "\x00") }

// SplitNames returns the names in checkpoint.Doubt.Columns.
func SplitNames(names string) []string {
	return strings.FieldsFunc(names, func(r rune) bool { return r == 0 })
}
