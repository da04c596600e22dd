package bindings

import (
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/internal/base/extras"
)

// view implements extras.Mapping.
type view struct {
	book        *Mappings
	rows        extras.OutboxRows
	columns     columns
	at          []int // for each column of rows, its index in columns, or -1
	established bool
	named       map[string]int // the index in columns for each name that Named has found
	notes       []string
	namesakes   []Namesake
}

// Established implements extras.Mapping.
func (v *view) Established() bool { return v.established }

// Numbers implements extras.Mapping.
func (v *view) Numbers() (numbers []int16) {
	for _, at := range v.at {
		numbers = append(numbers, int16(at+1))
	}
	return numbers
}

// Recognised implements extras.Mapping.
func (v *view) Recognised(name string) (index int, known bool) {
	for at, c := range v.columns {
		if c.Late || len(c.Names) == 0 || c.Names[0] != name {
			continue
		}
		index = v.locate(at, name)
		// Rows from before the mapping was made, as in a replay, were sent without the columns that came later.
		rowsAreOlder := !c.Dropped && !slices.ContainsFunc(v.at, func(other int) bool { return other >= at })
		return index, index >= 0 || !rowsAreOlder
	}
	// Such rows can also have a name that was gone by then. If the column was renamed since, it may be a later one.
	if index = slices.Index(v.rows.Columns, name); index >= 0 && v.at[index] >= 0 {
		if c := v.columns[v.at[index]]; !c.Late && len(c.Names) <= 1 {
			return index, true
		}
	}
	return -1, false
}

// Named implements extras.Mapping.
func (v *view) Named(name string) (index int, known bool) {
	at := slices.IndexFunc(v.columns, func(c column) bool { return slices.Contains(c.Bound, name) })
	if at < 0 {
		at = v.columns.find(name)
	}
	if at < 0 {
		index = slices.Index(v.rows.Columns, name)
		return index, index >= 0
	}
	v.named[name] = at
	return v.locate(at, name), true
}

// locate returns the index in the rows of the column that name means, or of the one in its place, or -1.
func (v *view) locate(at int, name string) int {
	c := v.columns[at]
	own, namesake := slices.Index(v.at, at), slices.Index(v.rows.Columns, name)
	// ALTER TABLE outbox ADD next jsonb; …; ALTER TABLE outbox DROP payload; ALTER TABLE outbox RENAME next TO payload
	candidates := []int{own, namesake}
	if c.Dropped {
		candidates = []int{
			namesake, own, slices.Index(v.rows.Columns, latest(c)), slices.Index(v.at, v.columns.find(name)),
		}
	}
	for _, index := range candidates {
		if index >= 0 {
			return index
		}
	}
	return -1
}

// Note implements extras.Mapping.
func (v *view) Note(text string) {
	v.notes = append(v.notes, fmt.Sprintf("outbox table %s: %s", v.rows.Table, text))
}

// NoteNamesake implements extras.Mapping.
func (v *view) NoteNamesake(used, other string) {
	v.namesakes = append(v.namesakes, Namesake{used, other})
}

// Keep implements extras.Mapping.
func (v *view) Keep() {
	kept := slices.Clone(v.columns)
	for i := range kept {
		kept[i].Bound = nil
	}
	for _, name := range slices.Sorted(maps.Keys(v.named)) {
		c := &kept[v.named[name]]
		c.Bound = append(c.Bound, name)
	}
	v.book.mu.Lock()
	defer v.book.mu.Unlock()
	v.book.set(v.rows.OID, table{v.rows.Table, kept})
	v.book.notes[v.rows.OID], v.book.namesakes[v.rows.OID] = v.notes, v.namesakes
}
