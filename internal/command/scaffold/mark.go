package scaffold

import (
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/internal/base/naming"
)

// mark is a column that shows which rows are published.
type mark struct {
	column *Column
	values []string // that mean published; none for a timestamp or a boolean
}

// inUse reports whether a row that was read has the mark.
func (m mark) inUse() bool {
	return slices.ContainsFunc(m.column.Found, func(v string) bool {
		return v == "true" || slices.Contains(m.values, v)
	})
}

// findMark sets the key published, and returns notes about it. Only a name shows what a value means. So the number in
// a status column is never guessed: 1 is "published", "scheduled" or "failed", depending on the framework.
func (r *recognition) findMark() (notes []string) {
	marks := r.marks()
	if len(marks) == 0 {
		for i := range r.table.Columns {
			if c := &r.table.Columns[i]; r.markAdvice(c) != "" {
				r.rivals = append(r.rivals, c.Name)
				notes = append(notes, fmt.Sprintf("If %s shows which rows are sent, %s", c.Name, r.markAdvice(c)))
			}
		}
		return notes
	}
	// An application may set only one of several.
	m := marks[max(slices.IndexFunc(marks, mark.inUse), 0)]
	r.mark, r.markInUse = m.column, m.inUse()
	text := "{column: " + scalar(m.column.Name)
	if len(m.values) > 0 {
		text += ", value: " + scalar(m.values[0])
	}
	if len(m.values) > 1 {
		text += ", also: " + sequence(m.values[1:])
	}
	r.keys["published"] = text + "}"
	for _, v := range m.column.values() {
		if m.column.isText() && !slices.Contains(m.values, v) && !strings.HasPrefix(m.column.Default, "'"+v+"'") {
			r.unsure = append(r.unsure, v)
		}
	}
	for i := range r.table.Columns {
		if c := &r.table.Columns[i]; c != m.column && c.showsProgress() && r.markLine(c) != "" {
			r.rivals = append(r.rivals, c.Name)
			notes = append(notes, fmt.Sprintf("For %s, write %s", c.Name, r.markLine(c)))
		}
	}
	return notes
}

// markAdvice returns what to do if c is the mark, or "" if nothing suggests that it is.
func (r *recognition) markAdvice(c *Column) string {
	switch line := r.markLine(c); {
	case line != "" && r.table.Key == nil:
		return "add a primary key, and write " + line
	case line != "":
		return "write " + line
	case c.showsProgress() && !c.isTime() && !r.taken[c.Name]:
		return "add a timestamp or boolean for published: its type cannot be a mark."
	}
	return ""
}

// markLine returns the line that makes c the mark, or "" if it cannot be one. A timestamp, a flag or a set of labels
// can be the mark under any name, in any language.
func (r *recognition) markLine(c *Column) string {
	line := "published: {column: " + scalar(c.Name)
	switch {
	case r.taken[c.Name] && !c.showsProgress(), c == r.topic, naming.DelayColumns.Has(c.Name):
		return ""
	case c.is(pgtype.BoolOID) &&
		(c.Default == "true" || c.Default != "false" && naming.PendingColumn.MatchString(naming.Fold(c.Name))):
		return line + ", value: false}"
	case c.startsNull(), c.is(pgtype.BoolOID):
		return line + "}"
	case (c.isText() || c.isInteger()) && (c.showsProgress() || len(c.Labels) > 0):
		return fmt.Sprintf("%s, value: VALUE}. Values found: %.40q.", line, c.values())
	}
	return ""
}

// marks returns the columns that can be the mark, the most reliable first.
func (r *recognition) marks() (marks []mark) {
	for _, c := range r.find(naming.MarkTimeColumns, (*Column).startsNull) {
		marks = append(marks, mark{column: c})
	}
	for _, c := range r.find(naming.MarkFlagColumns, func(*Column) bool { return true }) {
		switch {
		case c.is(pgtype.BoolOID) && c.Default != "true":
			marks = append(marks, mark{column: c})
		case c.isInteger() && c.Default != "1" &&
			!slices.ContainsFunc(c.Found, func(v string) bool { return v != "0" && v != "1" }):
			marks = append(marks, mark{c, []string{"1"}})
		}
	}
	for _, c := range r.find(naming.StatusColumns, (*Column).isText) {
		published := slices.DeleteFunc(c.values(), func(v string) bool {
			return !naming.PublishedValues.Has(v) || strings.HasPrefix(c.Default, "'"+v+"'")
		})
		if len(published) > 0 {
			marks = append(marks, mark{c, published})
		}
	}
	for i := range r.table.Columns {
		c := &r.table.Columns[i]
		if naming.SentColumn.MatchString(naming.Fold(c.Name)) && !r.taken[c.Name] &&
			(c.startsNull() || c.is(pgtype.BoolOID) && c.Default != "true") {
			marks = append(marks, mark{column: c})
		}
	}
	return marks
}

// values returns a column's labels and the values found in it.
func (c *Column) values() (values []string) {
	for _, v := range slices.Concat(c.Labels, c.Found) {
		if !slices.Contains(values, v) {
			values = append(values, v)
		}
	}
	return values
}
