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
//     is akin to the protected one.

// judge returns the first open doubt that a protected table casts on s, and that table.
func (t *Tracker) judge(f forest, s shape) (checkpoint.Doubt, original) {
	r, l, name := t.rules, f.likeness, s.table.String()
	if l == nil || s.table.Parent != 0 || s.table.Doubt.Why != "" || !r.Match(s.table.Schema, s.table.Name) ||
		r.names(s.table) {
		return checkpoint.Doubt{}, original{}
	}
	var names []string // one hidden name is enough to hold a new table: it may be a join
	if f.captured[s.oid] == nil {
		names = t.exposed(f, s, s.columns)
	}
	for _, o := range l.related(s, names) {
		if d := t.compare(f, s, o); d.Why != "" && !t.decided(f, s, d) && !t.harmless(f, s, o, d) {
			return d, o
		}
	}
	if len(l.byTopic) > 0 {
		for _, o := range l.byTopic[r.Topic(s.table.Schema, s.table.Name)] {
			if o.oid != s.oid && (o.why == LikeFiltered && !decides(r.Filtered, name, o.table.String()) ||
				len(t.exposed(f, s, o.hidden)) > 0 && !decides(r.Hidden, name, o.table.String())) {
				return checkpoint.Doubt{Why: SharesTopic, Of: o.table.String()}, o
			}
		}
	}
	return checkpoint.Doubt{}, original{}
}

// compare returns what s may send that the related table o does not. Why is empty if there is nothing.
func (t *Tracker) compare(f forest, s shape, o original) checkpoint.Doubt {
	d := checkpoint.Doubt{Why: o.why, Of: o.table.String()}
	if o.table.Name == "" {
		d.Of = "a dropped table"
	}
	if columns := t.exposed(f, s, common(s.columns, o.hidden)); len(columns) > 0 {
		d.Columns = joinNames(columns)
		return d
	}
	// A column that o lacks may be a hidden one that s lacks, under another name, or one that o's list leaves out.
	if len(common(append(without(o.columns, s.columns), ""), o.hidden)) > 0 {
		d.Why, d.Columns = LacksHidden, joinNames(t.exposed(f, s, without(s.columns, o.columns)))
	}
	// A table that has left its row filter waits for a new one anyway.
	unfiltered := s.table.Filter != "" && !glob.Any(t.rules.Filtered, s.table.String())
	if !s.resembles(o.shape) || o.why == LikeHidden && d.Columns == "" || o.why == LikeFiltered && unfiltered {
		return checkpoint.Doubt{}
	}
	return d
}

// exposed returns those of the columns that s would send in clear.
func (t *Tracker) exposed(f forest, s shape, columns []string) []string {
	if own := f.hidden[s.oid]; own != nil {
		if columns = without(columns, own.names); slices.Contains(own.names, "") {
			columns = common(columns, own.Layout) // its include list leaves out the others
		}
	}
	return slices.DeleteFunc(slices.Clone(columns), func(column string) bool {
		return t.rules.Hides != nil && t.rules.Hides(s.table.String(), column)
	})
}

// decided reports whether the configuration answers a doubt about a table.
func (t *Tracker) decided(f forest, s shape, d checkpoint.Doubt) bool {
	r, name, columns := t.rules, s.table.String(), SplitNames(d.Columns)
	// A column pattern that matches nothing was meant for columns that have other names here.
	known, inherited := s.columns, false // an entry that was written for another table releases no column of this one
	if own := f.hidden[s.oid]; own != nil {
		known, inherited = slices.Concat(known, own.names), d.Why == LostEntry && slices.Contains(own.shared, name)
	}
	hidden := !inherited && slices.Contains(r.Hidden, name) && !slices.ContainsFunc(r.Wants(name), func(want string) bool {
		return glob.IsPattern(want) && !slices.ContainsFunc(known, func(c string) bool { return glob.Match(want, c) })
	})
	switch filtered := slices.Contains(r.Filtered, name); {
	case r.names(s.table), (d.Why == LikeExcluded || d.Why == LikeFiltered) && t.ofOtherTenant(f, s, d.Of):
		return true
	case d.Why == WasExcluded, d.Why == LikeExcluded:
		return hidden || filtered
	case len(columns) == 0:
		return filtered || decides(r.Filtered, name, d.Of)
	}
	// Any other entry answers only for columns that still have their names.
	return hidden || r.Hides != nil && !slices.ContainsFunc(columns, func(column string) bool {
		return !r.Hides(name, column) || !slices.Contains(s.columns, column)
	})
}

// ofOtherTenant reports whether s is in a schema that is listed beside a pattern for tenants, and the protected table is
// only another tenant's or a template's. That table stands for its namesakes too, and s may copy the one beside it.
func (t *Tracker) ofOtherTenant(f forest, s shape, protected string) bool {
	r, mine := t.rules, s.table.Schema
	theirs, table, _ := strings.Cut(protected, ".")
	return slices.Contains(r.Patterns, mine+".*") && mine != theirs &&
		!cmp.Or(f.likeness, &likeness{}).rows[mine+"."+table] &&
		slices.ContainsFunc(r.families(mine), func(family string) bool {
			return glob.IsPattern(family) && (glob.Match(family, theirs) || r.explicit(theirs, ""))
		})
}

// harmless reports whether a table without o's kind of protection accounts for the likeness of s.
func (t *Tracker) harmless(f forest, s shape, o original, d checkpoint.Doubt) bool {
	name, shared := s.table.String(), common(s.columns, slices.Concat(o.columns, o.hidden))
	akin, columns := s.akin(o.shape, overlapOf(s.columns, o.columns)), SplitNames(d.Columns)
	unprotected := func(u shape) bool {
		if o.why == LikeHidden {
			return f.hidden[u.oid] == nil || !akin && len(t.exposed(f, u, columns)) == len(columns)
		}
		return o.why == LikeExcluded || u.table.Filter == "" || decides(t.rules.Filtered, name, u.table.String())
	}
	continues := f.captured[s.oid] == nil && slices.ContainsFunc(f.owners[name], func(former uint32) bool {
		u := f.shapeOf(former)
		return unprotected(u) && len(without(shared, u.columns)) == 0
	})
	return continues || (d.Why != LikeHidden || !akin) && f.likeness.explains(t.rules, s, o.shape, shared, unprotected)
}
