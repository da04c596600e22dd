package bindings

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
)

// layout has the names of a table's columns by number, from 1, with "" for dropped ones. A dropped table has none.
type layout []string

func (l layout) live() []string {
	return slices.DeleteFunc(slices.Clone(l), func(name string) bool { return name == "" })
}

type column = checkpoint.OutboxColumn

// columns is the mapping of one table: its columns by number, and then those without one. It is immutable.
type columns []column

func latest(c column) string {
	if len(c.Names) == 0 {
		return ""
	}
	return c.Names[len(c.Names)-1]
}

// seenAs returns c with its present name, which is "" if it was dropped.
func seenAs(c column, name string) column {
	if c.Dropped = name == ""; !c.Dropped && name != latest(c) {
		c.Names = append(slices.Clip(c.Names), name)
	}
	return c
}

func firstColumns(l layout) (cs columns) {
	for i, name := range l {
		cs = append(cs, seenAs(column{Number: int16(i + 1)}, name))
	}
	return cs
}

func (cs columns) numbered() columns {
	if n := slices.IndexFunc(cs, func(c column) bool { return c.Number == 0 }); n >= 0 {
		return cs[:n]
	}
	return cs
}

// current returns the index of the existing column with a name, or -1.
func (cs columns) current(name string) int {
	return slices.IndexFunc(cs, func(c column) bool { return !c.Dropped && latest(c) == name })
}

// find is like current, but falls back to the newest column that has had the name.
func (cs columns) find(name string) int {
	if at := cs.current(name); at >= 0 {
		return at
	}
	found := -1
	for i, c := range cs {
		isBetter := found < 0 || !c.Dropped
		if isBetter && slices.Contains(c.Names, name) {
			found = i
		}
	}
	return found
}

// areExactly reports whether the existing columns have these names, in any order.
func (cs columns) areExactly(names []string) bool {
	existing := 0
	for _, c := range cs {
		if c.Dropped {
			continue
		}
		if existing++; !slices.Contains(names, latest(c)) {
			return false
		}
	}
	return existing == len(names)
}

// follow returns the mapping after ALTER TABLE.
func (cs columns) follow(l layout) (next columns) {
	known := cs.numbered()
	if len(l) == 0 {
		return cs
	}
	// A restored dump may have the same OID, but leaves out the dropped columns.
	isReused := func(c column) bool { return c.Dropped && l[c.Number-1] != "" }
	if len(known) == 0 || len(l) < len(known) || slices.ContainsFunc(known, isReused) {
		return cs.passTo(l)
	}
	for i, name := range l {
		c := column{Number: int16(i + 1), Late: true}
		if i < len(known) {
			c = known[i]
		}
		next = append(next, seenAs(c, name))
	}
	return append(next, cs[len(known):]...)
}

// passTo returns the mapping for another table (invariant 4).
func (cs columns) passTo(l layout) (next columns) {
	passed := map[int]bool{}
	for i, name := range l {
		c := column{Late: true}
		if at := cs.find(name); at >= 0 && !passed[at] && !keepsOtherName(cs[at], name, l) {
			c, passed[at] = cs[at], true
		}
		c.Number = int16(i + 1)
		next = append(next, seenAs(c, name))
	}
	for i, c := range cs {
		matters := !c.Late || len(c.Bound) > 0
		if matters && !passed[i] && len(c.Names) > 0 {
			c.Number, c.Dropped = 0, true
			next = append(next, c)
		}
	}
	return next
}

func keepsOtherName(c column, name string, l layout) bool {
	return latest(c) != name && slices.Contains(l, latest(c))
}
