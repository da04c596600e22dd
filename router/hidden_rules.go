package router

import (
	"cmp"
	"maps"
	"reflect"
	"slices"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/router/format"
)

// ColumnOptions lists the masked and excluded columns of a table. A name with * or ? is a pattern.
type ColumnOptions struct {
	// Include, if not nil, lists the only names under which a column is sent. Exclude and Masks still apply.
	Include []string
	Exclude []string
	Masks   map[string]format.Mask
	// Gone lists the columns that were dropped or renamed. The WAL may still have rows with them.
	Gone []string
	// Named means that an entry has the name of the table, and not only a pattern that matches it. Awaited means that no
	// table has been bound to the entry yet. lookup.BindColumns sets both.
	Named, Awaited bool
}

// rule is what happens to a column. The zero value sends it.
type rule struct {
	omit bool
	mask *format.Mask
}

func (r rule) equal(other rule) bool {
	return r.omit == other.omit && (r.omit || reflect.DeepEqual(r.mask, other.mask))
}

// and returns the stricter of two rules, or r if they are equally strict.
func (r rule) and(other rule) rule {
	if other.omit || !r.omit && other.mask != nil && (r.mask == nil || reveals(*other.mask) < reveals(*r.mask)) {
		return other
	}
	return r
}

// reveals orders masks by how much of a value they show.
func reveals(m format.Mask) int {
	order := []format.MaskKind{format.MaskNull, format.MaskFixed, format.MaskHMAC, format.MaskSHA256, format.MaskTruncate}
	return slices.Index(order, m.Kind) + m.Length
}

func (o *ColumnOptions) rule(column string) rule {
	if m, masked := o.mask(column); masked && !o.omits(column) {
		return rule{mask: &m}
	}
	return rule{omit: o.omits(column)}
}

// with returns options that also apply r to a column.
func (o ColumnOptions) with(column string, r rule) ColumnOptions {
	switch {
	case r.omit:
		return o.Merge(ColumnOptions{Exclude: []string{column}})
	case r.mask != nil:
		return o.Merge(ColumnOptions{Masks: map[string]format.Mask{column: *r.mask}})
	}
	return o
}

func (o *ColumnOptions) excludes(column string) bool {
	return o != nil && (glob.AnyColumn(o.Exclude, column) || glob.AnyColumn(o.Exclude, glob.OriginalColumn(column)))
}

// unlisted reports whether Include leaves out a name.
func (o *ColumnOptions) unlisted(column string) bool {
	return o != nil && o.Include != nil && !glob.AnyColumn(o.Include, column)
}

// omits reports whether records lack a column.
func (o *ColumnOptions) omits(column string) bool { return o.unlisted(column) || o.excludes(column) }

// mask returns the strictest mask for a column. Among equals, it is that of the most specific entry.
func (o *ColumnOptions) mask(column string) (best format.Mask, ok bool) {
	if o == nil {
		return best, false
	}
	by := ""
	for entry, m := range o.Masks {
		if !glob.CoversColumn(entry, column) && !glob.CoversColumn(entry, glob.OriginalColumn(column)) {
			continue
		}
		if order := cmp.Compare(reveals(m), reveals(best)); !ok || order < 0 || order == 0 && glob.Precedes(entry, by) {
			best, by, ok = m, entry, true
		}
	}
	return best, ok
}

// Hides reports whether a column is masked, excluded, or not included.
func (o ColumnOptions) Hides(column string) bool { return o.unlisted(column) || o.follows(column) }

// follows reports whether a column is masked or excluded. Such a column stays hidden under any name.
func (o *ColumnOptions) follows(column string) bool {
	_, masked := o.mask(column)
	return masked || o.excludes(column)
}

// names lists the masked and excluded columns and those in more, unless they are gone or patterns.
func (o *ColumnOptions) names(more ...string) []string {
	list := slices.Concat(o.Exclude, slices.Collect(maps.Keys(o.Masks)), more)
	list = slices.DeleteFunc(list, func(name string) bool {
		return slices.Contains(o.Gone, name) || glob.IsPattern(name)
	})
	slices.Sort(list)
	return list
}

// Expand returns a copy of o that has each of the columns that it masks or excludes by name, in either Masks or Exclude.
func (o ColumnOptions) Expand(columns []string) ColumnOptions {
	named := o.Merge(ColumnOptions{})
	for _, column := range columns {
		if m, masked := o.mask(column); o.excludes(column) {
			named.Exclude = union(named.Exclude, []string{column})
			delete(named.Masks, column)
		} else if masked {
			named.Masks[column] = m
		}
	}
	return named
}

// Merge returns options that hide what either o or other hides. If both mask a column, the stricter mask wins, or else
// that of o.
func (o ColumnOptions) Merge(other ColumnOptions) ColumnOptions {
	masks := map[string]format.Mask{}
	maps.Copy(masks, other.Masks)
	for column, m := range o.Masks {
		if rival, both := masks[column]; !both || reveals(m) <= reveals(rival) {
			masks[column] = m
		}
	}
	include := other.Include
	if o.Include != nil { // a pattern stays only if the other list has all that it can match
		include = slices.DeleteFunc(append(slices.Clone(o.Include), other.Include...), func(name string) bool {
			return !o.includesAll(name) || !other.includesAll(name)
		}) // empty, but never nil
	}
	return ColumnOptions{
		Include: slices.Compact(include), Exclude: union(o.Exclude, other.Exclude), Masks: masks,
		Gone: union(o.Gone, other.Gone), Named: o.Named || other.Named,
	}
}

func (o *ColumnOptions) includesAll(entry string) bool {
	if !glob.IsPattern(entry) {
		return !o.unlisted(entry)
	}
	return o.Include == nil || slices.Contains(o.Include, entry) || slices.Contains(o.Include, "*")
}

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// followPatterns finds the patterns among Options.Columns. Their tables need not have all of their columns.
func (r *Router) followPatterns() {
	r.o.Columns, r.patterns = maps.Clone(r.o.Columns), map[string]ColumnOptions{}
	r.awaited = Awaited(r.o.Columns)
	for entry, o := range r.o.Columns {
		if glob.IsPattern(entry) {
			o.Gone = union(o.Gone, o.names(o.Include...))
			r.o.Columns[entry], r.patterns[entry] = o, o
		}
	}
}

// entryOf returns the rules of all entries of Options.Columns that cover a table.
func (r *Router) entryOf(table string) (ColumnOptions, bool) {
	o, ok := r.o.Columns[table]
	for _, other := range glob.All(r.patterns, table) {
		o, ok = o.Merge(other), true
	}
	return o, ok
}
