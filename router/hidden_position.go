package router

import (
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// A hidden column may have had any name when a row was written, even that of another column. The rule:
//
//  1. A column that has not been altered since before the row was written is in it under its current name.
//  2. The others keep their order, and can only have been dropped, or added at the end.
//  3. An incoming column is sent only if no arrangement that fits 1 and 2 makes it a hidden one.

// guardBound registers the tables of Options.Bound, including dropped tables and former partitions. rels are the
// current definitions of the tables that have an entry.
func (r *Router) guardBound(rels []*replication.Relation) {
	byName := make(map[string]*replication.Relation, len(rels))
	for _, rel := range rels {
		byName[rel.Schema+"."+rel.Name] = rel
	}
	for _, entry := range slices.Sorted(maps.Keys(r.o.Bound)) {
		for _, t := range r.o.Bound[entry] {
			g := r.guards[t.OID]
			if g == nil {
				g = newGuard(r.o.Columns[entry], byName[entry])
				r.guards[t.OID] = g
			} else if t.Detached || g.catalog == nil {
				g.hidden = g.hidden.Merge(r.o.Columns[entry])
			}
			g.bind(t)
		}
	}
}

// bind adds the numbers of the table's hidden columns.
func (g *guard) bind(t checkpoint.HiddenTable) {
	g.layout = t.Layout
	for _, name := range slices.Sorted(maps.Keys(t.Columns)) {
		for _, n := range t.Columns[name] {
			g.numbered[int(n)-1] = append(g.numbered[int(n)-1], name)
			g.dropped = g.dropped || int(n) > len(t.Layout) || t.Layout[n-1] == ""
		}
	}
}

// ruleAt returns the rule for the attribute at an index. current is its name in the catalog.
func (g *guard) ruleAt(index int, current string) (r rule) {
	if current != "" && g.hidden.follows(current) {
		r = g.hidden.rule(current)
	}
	for _, name := range g.numbered[index] {
		r = r.and(g.hidden.rule(name))
	}
	return r
}

// locates reports whether every hidden column is among the attributes, by its number or its name.
func (g *guard) locates(attributes []replication.Attribute) bool {
	return len(g.numbered) > 0 || len(attributes) > 0 && !slices.ContainsFunc(g.hidden.names(), func(name string) bool {
		return !slices.ContainsFunc(attributes, func(a replication.Attribute) bool { return a.Name == name })
	})
}

// bindRenamed follows the columns that were added under a hidden name and renamed before the catalog was read. Only the
// stream shows that name. A column that has merely borrowed the name of a hidden one is not followed.
func (r *Router) bindRenamed(
	g *guard, rel *replication.Relation, attributes []replication.Attribute, candidates [][]int,
) {
	exists := func(at int) bool { return at < len(attributes) && !attributes[at].Dropped }
	for i, found := range candidates {
		name := rel.Columns[i].Name
		if len(found) != 1 || !exists(found[0]) || !g.hidden.follows(name) {
			continue
		}
		at, borrowed := found[0], false
		for other, names := range g.numbered {
			borrowed = borrowed || exists(other) && slices.Contains(names, name)
		}
		if !borrowed && g.ruleAt(at, attributes[at].Name).equal(rule{}) && r.OnRenamed(rel, name, attributes, at) {
			g.numbered[at] = append(g.numbered[at], name)
			delete(r.readPlans, rel.OID)
		}
	}
}

// hideByPosition returns the rules for a relation, which include the hidden columns that have another name there.
// doubt is a column that they withhold although it may be one that consumers need, or "".
func (g *guard) hideByPosition(
	rel *replication.Relation, attributes []replication.Attribute, byColumn [][]int,
) (rules ColumnOptions, doubt string) {
	rules = g.hidden
	for i, candidates := range byColumn {
		name := rel.Columns[i].Name
		byName := g.hidden.rule(name)
		applied := byName
		for _, at := range candidates {
			switch {
			case at >= len(attributes):
				applied = applied.and(g.ruleAt(at, ""))
			case attributes[at].Dropped && g.dropped && len(g.numbered) == 0: // a partition has numbers of its own
				applied.omit = true
			default:
				applied = applied.and(g.ruleAt(at, attributes[at].Name))
			}
		}
		needed := func(at int) bool {
			if at >= len(attributes) || attributes[at].Dropped {
				return false
			}
			due := g.ruleAt(at, attributes[at].Name).and(g.hidden.rule(attributes[at].Name))
			return !due.omit && !due.equal(applied) && !applied.equal(rule{})
		}
		if !applied.equal(byName) {
			if len(candidates) > 1 && applied.mask != nil {
				applied = rule{omit: true} // the mask of a wrong column would look like a value
			}
			rules = rules.with(name, applied)
		} else if len(candidates) > 1 || g.hidden.unlisted(name) {
			continue
		}
		if slices.ContainsFunc(candidates, needed) {
			doubt = name
		}
	}
	return rules, doubt
}

// candidates returns, for each column of rel, the indexes of the attributes that it may be.
//
// The catalog does not explain the row if the table was dropped, or its column list has changed. The last known names
// are then trusted as far as the row has them in the same order, and otherwise only the order is.
func (g *guard) candidates(rel *replication.Relation, attributes []replication.Attribute) [][]int {
	if found := arrange(rel.Columns, attributes); found != nil {
		return found
	}
	names := g.layout
	if len(attributes) > 0 {
		names = nil
		for _, a := range attributes {
			names = append(names, a.Name)
		}
	}
	unknown := slices.Repeat([]replication.Attribute{{Unsent: true, Changed: 1}}, len(names)+len(rel.Columns))
	named := slices.Clone(unknown)
	for i, name := range names {
		if hasColumn(rel, name) {
			named[i] = replication.Attribute{Name: name}
		}
	}
	if found := arrange(rel.Columns, named); found != nil {
		return found
	}
	return arrange(rel.Columns, unknown)
}

// arrange returns, for each column, the attributes that it is in any arrangement that fits. It is nil if none does.
func arrange(columns []replication.Column, attributes []replication.Attribute) [][]int {
	n, spare := len(columns), len(attributes)-len(columns)
	if spare < 0 {
		return nil
	}
	// fits[i][k] reports whether columns[i:] can be arranged if k attributes were left out before them.
	fits := make([][]bool, n+1)
	use := func(i, k int) bool {
		return i < n && fits[i+1][k] && (attributes[i+k].Changed != 0 || attributes[i+k].Name == columns[i].Name)
	}
	skip := func(i, k int) bool {
		return k < spare && fits[i][k+1] &&
			(attributes[i+k].Dropped || attributes[i+k].Unsent || i == n && attributes[i+k].Changed != 0)
	}
	for i := n; i >= 0; i-- {
		fits[i] = make([]bool, spare+1)
		for k := spare; k >= 0; k-- {
			fits[i][k] = i == n && k == spare || use(i, k) || skip(i, k)
		}
	}
	if !fits[0][0] {
		return nil
	}
	candidates, reached := make([][]int, n), make([]bool, spare+2) // by k, for column i
	reached[0] = true
	for i := range n {
		for k := range spare + 1 {
			reached[k+1] = reached[k+1] || reached[k] && skip(i, k)
			if reached[k] = reached[k] && use(i, k); reached[k] {
				candidates[i] = append(candidates[i], i+k)
			}
		}
	}
	return candidates
}

func refusePosition(rel *replication.Relation, column string) error {
	return &checkpoint.Refusal{
		What: fmt.Sprintf("column %q in incoming rows of %s.%s cannot be told from a column "+
			"that source.columns hides", column, rel.Schema, rel.Name),
		Risk: "hidden values would be sent in clear text, or others would be missing",
		Remedy: "wait: the connector re-reads the table once it has passed these rows; " +
			"for a replay, choose another range or leave the table out with --table",
	}
}
