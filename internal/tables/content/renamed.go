package content

import (
	"slices"

	"github.com/walrelay/walrelay/replication"
)

// index returns the attnum - 1 of a column, or -1.
func (l Layout) index(name string) int {
	return slices.IndexFunc(l.Columns, func(c Column) bool { return c.Name == name })
}

// Misses reports whether a change with these columns lacks one that l has.
func (l Layout) Misses(columns []replication.Column) bool {
	return slices.ContainsFunc(l.Columns, func(have Column) bool {
		named := func(c replication.Column) bool { return c.Name == have.Name }
		return have.Name != "" && !slices.ContainsFunc(columns, named)
	})
}

// ShowsRename reports whether a column that is sent has had another name than in polled: in a change with these
// columns, or in current, which was read after that change.
func (c Content) ShowsRename(polled, current Layout, columns []replication.Column) bool {
	for i, now := range current.Columns {
		isKnown := i < len(polled.Columns) && polled.Columns[i].Name != ""
		switch {
		case len(columns) == 0: // the others were added later
			return false
		case now.Name == "":
			if current.index(columns[0].Name) >= 0 {
				continue // it was dropped before the change
			}
		case c.Rules[i+1] == omitted:
		case now.Name != columns[0].Name, isKnown && now.Name != polled.Columns[i].Name:
			return true
		}
		columns = columns[1:]
	}
	return false
}
