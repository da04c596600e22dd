package lineage

import (
	"regexp"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
)

// The catalog does not show where a table's rows came from. Its name, its columns and its topic are all the evidence.
// There are three tests of the columns, from the narrowest to the widest. With users (id, name, ssn, city):
//
//	isNearCopyOf       CREATE TABLE t AS SELECT id, name, ssn FROM users
//	isCopyOrExtractOf  CREATE TABLE t AS SELECT id, name FROM users
//	mayDeriveFrom      CREATE TABLE users_visits (id, day, page)

// shape is a table as far as likeness goes.
type shape struct {
	oid     uint32
	table   checkpoint.BoundTable
	columns []string
}

// overlap compares the columns of two tables.
type overlap struct{ common, a, b int }

func overlapOf(a, b []string) overlap { return overlap{len(common(a, b)), len(a), len(b)} }

// share is the part of all column names that both tables have.
func (o overlap) share() float64 { return float64(o.common) / float64(max(o.a+o.b-o.common, 1)) }

// nested reports whether one table has all columns of the other.
func (o overlap) nested() bool { return o.common > 0 && o.common == min(o.a, o.b) }

// isNearCopyOf reports whether s has most of its columns in common with o, or is named after o and has half of them.
func (s shape) isNearCopyOf(o shape) bool {
	both := overlapOf(s.columns, o.columns)
	if s.namedAfter(o) {
		return both.share() >= 0.5 || both.nested()
	}
	return both.share() > 0.5
}

// isCopyOrExtractOf also accepts that one table has all of the other's columns, as after an extract or a join.
// But ids and timestamps alone make no copy.
func (s shape) isCopyOrExtractOf(o shape) bool {
	if !s.namedAfter(o) && !s.sharesContent(o) {
		return false
	}
	if both := overlapOf(s.columns, o.columns); both.nested() && both.common > 1 {
		return true
	}
	return s.isNearCopyOf(o)
}

var (
	// bookkeeping matches the columns that frameworks give to every table.
	bookkeeping = regexp.MustCompile(`(?i)^((uu)?id|timestamp|` +
		`(date_?|last_?)?(created?|inserted|updated?|modified|deleted)(_?(at|on|date|time))?)$`)
	// idOrTime matches the usual names of other ids and timestamps.
	idOrTime = regexp.MustCompile(`(_(id|uuid|at|on)|[a-z](Id|ID|At))$`)
)

// content returns the columns that say what a table is about.
func content(columns []string) []string {
	return slices.DeleteFunc(slices.Clone(columns), func(name string) bool {
		return bookkeeping.MatchString(name) || idOrTime.MatchString(name)
	})
}

// sharesContent reports whether two tables have equal columns, or are alike even without their ids and timestamps.
func (s shape) sharesContent(o shape) bool {
	all := overlapOf(s.columns, o.columns)
	if all.share() == 1 {
		return true
	}
	rest := overlapOf(content(s.columns), content(o.columns))
	if all.nested() {
		return rest.common > 0
	}
	return rest.common > 1 && rest.share() >= 0.5
}

// mayDeriveFrom reports whether s shares most column names with o, or all of one of them, or some and is named after o.
func (s shape) mayDeriveFrom(o shape, both overlap) bool {
	if both.common == 0 {
		return false
	}
	return both.share() > 0.5 || both.nested() || s.namedAfter(o)
}

// namedAfter reports whether a table's name contains another's as a word, as users_old and users2 contain users.
func (s shape) namedAfter(other shape) bool { return hasWord(s.table.Name, other.table.Name) }

func hasWord(name, word string) bool {
	before, after, found := strings.Cut(strings.ToLower(name), strings.ToLower(word))
	if !found || word == "" {
		return false
	}
	isLetter := func(c byte) bool { return 'a' <= c && c <= 'z' }
	startsWord := before == "" || !isLetter(before[len(before)-1])
	endsWord := after == "" || !isLetter(after[0])
	return startsWord && endsWord
}

func isDigit(r rune) bool { return '0' <= r && r <= '9' }

// sameNameButDigits compares the names of two tables without their schemas. It accepts log_2025 and log_2026.
func (s shape) sameNameButDigits(other shape) bool {
	zero := func(r rune) rune {
		if isDigit(r) {
			return '0'
		}
		return r
	}
	return strings.Map(zero, s.table.Name) == strings.Map(zero, other.table.Name)
}

// numberedAlike reports whether two schemas have the same name but for its numbers, as tenant_9 and tenant_10 have.
func numberedAlike(a, b string) bool {
	return slices.Equal(strings.FieldsFunc(a+" ", isDigit), strings.FieldsFunc(b+" ", isDigit))
}

// schemaEntries returns the schemas and patterns other than "*" by which the configuration refers to a schema.
func (r Rules) schemaEntries(schema string) (found []string) {
	for _, entry := range slices.Concat(r.Patterns, r.Hidden, r.Filtered) {
		if schemas, _, _ := strings.Cut(entry, "."); schemas != "*" && glob.Match(schemas, schema) {
			found = append(found, schemas)
		}
	}
	return found
}

// excludesSchema reports whether source.tables has an exclusion such as "!template.*".
func (r Rules) excludesSchema(schema string) bool { return r.explicit(schema, "") }

// inOneSeries reports whether s is the same table as sent, for another tenant or month.
func (r Rules) inOneSeries(s, sent, protected shape) bool {
	if !s.sameNameButDigits(sent) {
		return false
	}
	mine, theirs, source := s.table.Schema, sent.table.Schema, protected.table.Schema
	if mine == theirs { // CREATE TABLE log_2027, where log_2026 is sent and log_2020 is excluded
		return s.sameNameButDigits(protected)
	}
	template := !r.Match(source, s.table.Name) && r.excludesSchema(source)
	if !template && !s.sameNameButDigits(protected) {
		return false
	}
	// CREATE TABLE backup.users AS TABLE tenant_1.users has an equal name too. So the schemas must be numbered alike, or
	// share a pattern. A pattern that also matches the protected schema cannot tell a tenant from a backup.
	sourceFits := template || numberedAlike(mine, source)
	if sourceFits && numberedAlike(mine, theirs) {
		return true
	}
	return !containsAll(r.schemaEntries(source), common(r.schemaEntries(mine), r.schemaEntries(theirs)))
}

// sentElsewhere reports whether a captured table has the columns that s shares with o, and shows that they mean nothing.
// That it is sent is no proof, because it may be an earlier copy of o.
func (l *likeness) sentElsewhere(r Rules, s, o shape, shared []string, unprotected func(shape) bool) bool {
	named, nearCopy, nested := s.namedAfter(o), s.isNearCopyOf(o), overlapOf(s.columns, o.columns).nested()
	for _, twins := range l.sent {
		if !containsAll(twins[0].columns, shared) {
			continue
		}
		bothDiffer := !nested && !overlapOf(twins[0].columns, o.columns).nested() // each lacks and adds a column
		for _, sent := range twins {
			switch {
			case sent.oid == s.oid, sent.oid == o.oid, !unprotected(sent):
			case r.inOneSeries(s, sent, o):
				return true
			case named, sent.namedAfter(o): // users_old vouches for no table, and none vouches for it
			case !nearCopy, bothDiffer, s.namedAfter(sent):
				return true
			}
		}
	}
	return false
}

func without(names, others []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(others, name) })
}

func common(names, others []string) []string { return without(names, without(names, others)) }

func containsAll(names, wanted []string) bool { return len(without(wanted, names)) == 0 }

// PostgreSQL allows every character in a name but NUL.
func joinNames(names []string) string { return strings.Join(names, "\x00") }

// SplitNames returns the names in checkpoint.Doubt.Columns.
func SplitNames(names string) []string {
	return strings.FieldsFunc(names, func(r rune) bool { return r == 0 })
}
