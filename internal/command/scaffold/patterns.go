package scaffold

import (
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/tables/survey"
)

// This file writes one pattern for the equal tables of tenants, so that the next tenant needs no edit of the file.

// group is one table, or the tables that a pattern stands for.
type group struct {
	name      string // schema.table, or the pattern
	isPattern bool
	tables    []*Table
}

// key returns the key of the group in a mapping by table.
func (g group) key() string {
	if g.isPattern {
		return g.name
	}
	return survey.EntryKey(g.name)
}

// groupTenants puts each table into one group. Of the tables with one name, those with the most common shape get a
// pattern, if their schemas look like tenants.
func (d Draft) groupTenants(tables []*Table, shape func(*Table) string) (groups []group) {
	grouped := map[*Table]bool{}
	for _, namesakes := range wording.GroupBy(tables, func(t *Table) string { return t.Name }) {
		alike := slices.MaxFunc(wording.GroupBy(namesakes, shape), func(a, b []*Table) int { return len(a) - len(b) })
		schemas := d.schemaPattern(alike)
		if schemas == "" {
			continue
		}
		g := group{name: schemas + "." + survey.TablePattern(alike[0].Name), isPattern: true}
		for _, t := range alike {
			if glob.Covers(g.name, t.String()) {
				g.tables, grouped[t] = append(g.tables, t), true
			}
		}
		if g.tables != nil {
			groups = append(groups, g)
		}
	}
	for _, t := range tables {
		if !grouped[t] {
			groups = append(groups, group{name: t.String(), tables: []*Table{t}})
		}
	}
	return groups
}

// schemaPattern returns the pattern for the schemas of some tables, or "" if they do not look like tenants. It prefers
// a pattern that the user has written.
func (d Draft) schemaPattern(tables []*Table) string {
	var schemas []string
	for _, t := range tables {
		if t.Schema != "public" && !strings.Contains(t.Schema, "template") { // not named like the tenants
			schemas = append(schemas, t.Schema)
		}
	}
	if d.Exact || len(schemas) == 0 {
		return ""
	}
	for _, entry := range d.Tables {
		pattern, _, _ := strings.Cut(entry, ".")
		misses := func(schema string) bool { return !glob.Match(pattern, schema) }
		if pattern != "*" && glob.IsPattern(pattern) && !slices.ContainsFunc(schemas, misses) {
			return pattern
		}
	}
	slices.Sort(schemas)
	prefix := tenants{schemas: schemas}.prefix()
	isPair := len(schemas) == 2 && prefix != "" && !strings.HasPrefix(schemas[1], schemas[0]) // not app_1, app_1_old
	if len(schemas) < minTenants && !isPair {
		return ""
	}
	return survey.TablePattern(prefix) + "*"
}

// shape is equal for the outboxes that one entry fits.
func shape(t *Table) string {
	text := fmt.Sprintf("%q", t.Key)
	for _, c := range t.Columns {
		text += fmt.Sprintf(" %q %d %t", c.Name, c.Type, c.NotNull)
	}
	return text
}

// withPatterns replaces the names of tenants' outboxes with their pattern, unless that covers a table that names lacks.
func (d Draft) withPatterns(names []string) []group {
	return d.groupOnly(func(t *Table) bool { return slices.Contains(names, t.String()) }, shape)
}

// groupOnly is groupTenants for the chosen tables. It makes no pattern that covers a table that is not chosen.
func (d Draft) groupOnly(isChosen func(*Table) bool, shape func(*Table) string) (groups []group) {
	var chosen, others []*Table
	for _, t := range d.tables {
		if isChosen(t) {
			chosen = append(chosen, t)
		} else {
			others = append(others, t)
		}
	}
	for _, g := range d.groupTenants(chosen, shape) {
		if !g.isPattern || !slices.ContainsFunc(others, func(t *Table) bool { return glob.Covers(g.name, t.String()) }) {
			groups = append(groups, g)
			continue
		}
		for _, t := range g.tables {
			groups = append(groups, group{name: t.String(), tables: []*Table{t}})
		}
	}
	return groups
}

// SuggestedOutboxes returns Outbox, with patterns for tenants.
func (d Draft) SuggestedOutboxes() (names []string) {
	for _, g := range d.withPatterns(d.Outbox) {
		names = append(names, g.name)
	}
	return names
}

// tablesOf returns the tables whose outbox entry has this name or pattern.
func (d Draft) tablesOf(entry string) []*Table {
	return slices.DeleteFunc(slices.Clone(d.tables), func(t *Table) bool {
		hasOwnEntry := t.String() != entry && slices.Contains(d.Outbox, t.String())
		return hasOwnEntry || !glob.Covers(entry, t.String())
	})
}

// recognizePatterns makes the entry of each outbox pattern whose tables are alike, from the rows of them all.
func (d *Draft) recognizePatterns() {
	for _, pattern := range d.Outbox {
		tables := d.tablesOf(pattern)
		if d.entries[pattern] != nil || len(wording.GroupBy(tables, shape)) != 1 {
			continue
		}
		all := *tables[0]
		all.Rows, all.Columns = slices.Clone(all.Rows), slices.Clone(all.Columns)
		for _, t := range tables[1:] {
			all.Rows = append(all.Rows, t.Rows...)
			if t.Unread != "" {
				all.Unread = t.Unread
			}
			for i, c := range t.Columns {
				all.Columns[i].Found = slices.Concat(all.Columns[i].Found, c.Found) // values drops the repeated ones
			}
		}
		e := Recognize(&all, true)
		if e.skipsRows() { // that would also skip the first events of empty and later tables
			delete(e.keys, "snapshot")
		}
		e.pattern, d.entries[pattern] = pattern, e
	}
}
