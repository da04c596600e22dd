package lineage

import (
	"cmp"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
)

// A table is in doubt if it is like a protected one, and would send something that the other does not. Only evidence
// ends the doubt:
//
//  1. The configuration decides about it.
//  2. It takes the name of a captured table that had the same columns.
//  3. Another captured table explains the likeness. Nothing explains the very name of a hidden column in a table that
//     may derive from the protected one.

// judge returns the first open doubt that a protected table casts on s, and that table.
func (t *Tracker) judge(f forest, s shape) (checkpoint.Doubt, original) {
	if f.likeness == nil || !t.rules.leavesOpen(s.table) {
		return checkpoint.Doubt{}, original{}
	}
	var names []string // one hidden name is enough to hold a new table: it may be a join
	if !f.wasCaptured(s.oid) {
		names = t.exposed(f, s, s.columns)
	}
	for _, o := range f.likeness.candidates(s, names) {
		if f.rootVouches(s, o) {
			continue
		}
		d := t.compare(f, s, o)
		if d.Why == "" || t.decided(f, s, d) {
			continue
		}
		if !t.harmless(f, s, o, d) {
			return d, o
		}
	}
	if len(f.likeness.byTopic) == 0 {
		return checkpoint.Doubt{}, original{}
	}
	for _, o := range f.likeness.byTopic[t.rules.Topic(s.table.Schema, s.table.Name)] {
		if o.oid != s.oid && t.lacksEntriesOf(f, s, o) {
			return checkpoint.Doubt{Why: SharesTopic, Of: o.table.String()}, o
		}
	}
	return checkpoint.Doubt{}, original{}
}

// rootVouches reports whether a child has only the columns of the root that it follows. The root is judged itself, so
// the child needs no decision of its own. A root says nothing about an entry that was written for another child.
func (f forest) rootVouches(s shape, o original) bool {
	root, follows := f.roots[s.oid]
	ofAnotherFamily := follows && f.roots[o.oid] != root
	return ofAnotherFamily && containsAll(f.shapes[root].columns, s.columns)
}

// leavesOpen reports whether nothing but a pattern of source.tables speaks for sending a table.
func (r Rules) leavesOpen(t checkpoint.BoundTable) bool {
	if t.Parent != 0 || waits(t) {
		return false
	}
	return r.matches(t) && !r.namesTable(t)
}

// lacksEntriesOf reports whether s would put rows or columns into o's topic that o keeps out of it.
func (t *Tracker) lacksEntriesOf(f forest, s shape, o original) bool {
	name, other := s.table.String(), o.table.String()
	if o.why == LikeFiltered && !coveredAlike(t.rules.Filtered, name, other) {
		if !t.inheritsAnswer(f, s, checkpoint.Doubt{Why: LikeFiltered, Of: other}) {
			return true
		}
	}
	return len(t.exposed(f, s, o.hidden)) > 0 && !coveredAlike(t.rules.Hidden, name, other)
}

// compare returns what s may send that o does not. Why is empty if there is nothing.
func (t *Tracker) compare(f forest, s shape, o original) checkpoint.Doubt {
	d := checkpoint.Doubt{Why: o.why, Of: o.table.String()}
	if o.table.Name == "" {
		d.Of = "a dropped table"
	}
	columns := t.exposed(f, s, common(s.columns, o.hidden))
	// An include list may leave out updated_at, which says nothing about other tables with that column.
	if slices.ContainsFunc(columns, bookkeeping.MatchString) && !s.isCopyOrExtractOf(o.shape) {
		columns = slices.DeleteFunc(columns, bookkeeping.MatchString)
	}
	if len(columns) > 0 {
		d.Columns = joinNames(columns)
		return d
	}
	if !s.isCopyOrExtractOf(o.shape) {
		return checkpoint.Doubt{}
	}
	switch o.why {
	case LikeFiltered:
		if s.table.Filter != "" && !glob.Any(t.rules.Filtered, s.table.String()) {
			return checkpoint.Doubt{} // it was renamed out of its own row filter, and waits for a new one anyway
		}
	case LikeHidden:
		// CREATE TABLE t AS SELECT id, name, ssn AS tax_id FROM users. With an include list, any further column counts.
		lacksHidden := len(common(without(o.columns, s.columns), o.hidden)) > 0 || slices.Contains(o.hidden, "")
		further := t.exposed(f, s, without(s.columns, o.columns))
		if !lacksHidden || len(further) == 0 {
			return checkpoint.Doubt{}
		}
		d.Why, d.Columns = LacksHidden, joinNames(further)
	}
	return d
}

// exposed returns those of the columns that s would send in clear.
func (t *Tracker) exposed(f forest, s shape, columns []string) []string {
	for _, oid := range append(f.inheritsFrom(s.oid), s.oid) {
		h := cmp.Or(f.hidden[oid], &hiddenTable{})
		columns = without(columns, h.names)
		if slices.Contains(h.names, "") {
			columns = common(columns, h.Layout) // its include list leaves out the others
		}
	}
	hidden := func(column string) bool { return t.rules.hides(s.table.String(), column) }
	return slices.DeleteFunc(slices.Clone(columns), hidden)
}

// decided reports whether the configuration answers a doubt about a table.
func (t *Tracker) decided(f forest, s shape, d checkpoint.Doubt) bool {
	r, name, columns := t.rules, s.table.String(), SplitNames(d.Columns)
	aboutRows := d.Why == LikeExcluded || d.Why == LikeFiltered
	hasOwnFilter := slices.Contains(r.Filtered, name)
	switch {
	case r.namesTable(s.table), t.inheritsAnswer(f, s, d):
		return true
	case isAboutOutbox(d):
		return d.Why == LikeOutbox && f.succeedsTable(s)
	case aboutRows && t.isListedTenant(f, s, d.Of):
		return true
	case d.Why == WasExcluded, d.Why == LikeExcluded:
		return hasOwnFilter || t.hasOwnColumnsEntry(f, s, d)
	case len(columns) == 0:
		return hasOwnFilter || coveredAlike(r.Filtered, name, d.Of)
	case t.hasOwnColumnsEntry(f, s, d):
		return true
	}
	// A pattern answers only for columns that still have their names.
	sent := func(column string) bool { return !r.hides(name, column) }
	return containsAll(s.columns, columns) && !slices.ContainsFunc(columns, sent)
}

// hasOwnColumnsEntry reports whether source.columns has an entry that was written for this very table.
func (t *Tracker) hasOwnColumnsEntry(f forest, s shape, d checkpoint.Doubt) bool {
	name := s.table.String()
	if !slices.Contains(t.rules.Hidden, name) {
		return false
	}
	own := cmp.Or(f.hidden[s.oid], &hiddenTable{})
	// DROP TABLE users; ALTER TABLE staff RENAME TO users: the entry of users releases no column of staff.
	if d.Why == LostEntry && slices.Contains(own.shared, name) {
		return false
	}
	known := slices.Concat(s.columns, own.names)
	for _, want := range t.rules.Wants(name) {
		matches := func(column string) bool { return glob.Match(want, column) }
		if glob.IsPattern(want) && !slices.ContainsFunc(known, matches) {
			return false // the pattern was meant for columns that have other names here
		}
	}
	return true
}

// isListedTenant reports whether s is in a schema that is listed beside a pattern for tenants, and the protected table
// is only another tenant's or a template's.
func (t *Tracker) isListedTenant(f forest, s shape, protected string) bool {
	r, mine := t.rules, s.table.Schema
	theirs, table, _ := strings.Cut(protected, ".")
	if mine == theirs || !slices.Contains(r.Patterns, mine+".*") {
		return false
	}
	// An original stands for its namesakes in all schemas, and s may copy the one beside it.
	if f.likeness != nil && f.likeness.rows[mine+"."+table] {
		return false
	}
	return slices.ContainsFunc(r.schemaEntries(mine), func(entry string) bool {
		tenantOrTemplate := glob.Match(entry, theirs) || r.excludesSchema(theirs)
		return glob.IsPattern(entry) && tenantOrTemplate
	})
}

// harmless reports whether a table without o's kind of protection accounts for the likeness of s.
func (t *Tracker) harmless(f forest, s shape, o original, d checkpoint.Doubt) bool {
	name, shared := s.table.String(), common(s.columns, slices.Concat(o.columns, o.hidden))
	derived, columns := s.mayDeriveFrom(o.shape, overlapOf(s.columns, o.columns)), SplitNames(d.Columns)
	unprotected := func(sent shape) bool {
		switch {
		case o.why == LikeExcluded:
			return true
		case o.why == LikeFiltered:
			return sent.table.Filter == "" || coveredAlike(t.rules.Filtered, name, sent.table.String())
		case f.hidden[sent.oid] == nil:
			return true
		}
		return !derived && len(t.exposed(f, sent, columns)) == len(columns)
	}
	if !f.wasCaptured(s.oid) { // DROP TABLE items; CREATE TABLE items, with the same columns
		for _, oid := range f.owners[name] {
			if former := f.shapeOf(oid); unprotected(former) && containsAll(former.columns, shared) {
				return true
			}
		}
	}
	if d.Why == LikeHidden && derived {
		return false
	}
	return f.likeness.sentElsewhere(t.rules, s, o.shape, shared, unprotected)
}
