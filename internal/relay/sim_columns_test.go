package relay

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/tables/content"
	"github.com/walrelay/walrelay/replication"
)

// With the defaults, the last record of a row must have each value under its column's name. So a and b have extra
// columns there: one with a large value, and those that migrations add.

const (
	largeColumn = 3       // its index in a row; it is the first extra column
	extraValue  = "extra" // of each extra column in each row
	schemaTopic = "schema-changes"
)

type extraColumn struct {
	name    string
	addedIn uint32 // the file whose rows may predate the column; 0 if it is as old as the table
}

// columnEvents lists what can happen only with the defaults.
var columnEvents = []simEvent{
	{"omit-large", 12, true, (*sim).omitLargeValue},
	{"add-column", 1, true, (*sim).addColumn},
	{"rename-column", 2, false, (*sim).renameColumn},
}

// omitLargeValue updates a row, and leaves its large value unchanged. Only a compacted topic must get that value again.
func (s *sim) omitLargeValue(t *simTable) {
	if !s.topic(t).Compacted || len(t.rows) == 0 {
		return
	}
	at := s.r.IntN(len(t.rows))
	t.rows = slices.Clone(t.rows)
	t.rows[at] = s.db.update(t.rows[at], 0, false)
	row := s.db.tuple(t, t.rows[at])
	row[largeColumn] = replication.Value{Kind: replication.ValueUnchanged}
	s.logf("%d: u %s %s, without its large value", s.db.end, t.rel.Name, t.rows[at].word)
	s.db.commit([]replication.Change{{Op: replication.OpUpdate, Relation: t.rel, New: row}})
}

// lookUp implements router.ToastOptions.Read. It fails if the row or the table has changed again. The server also
// refuses it for every other version.
func (d *simDatabase) lookUp(c *replication.Change, _ []int, _ bool) (replication.Tuple, error) {
	t := d.byOID(c.Relation.OID)
	if t == nil || t.rel != c.Relation {
		return nil, nil
	}
	at, exists := t.find(string(c.New[0].Text))
	if !exists || t.rows[at].version%2 == 0 || d.versions[t.rows[at].version].at.CommitLSN != c.Txn.CommitLSN {
		return nil, nil
	}
	return d.tuple(t, t.rows[at]), nil
}

// addColumn is ADD COLUMN with a default.
func (s *sim) addColumn(t *simTable) {
	if t.extra != nil {
		s.alterColumns(t, append(slices.Clone(t.extra), extraColumn{s.db.newColumnName(), t.file}))
	}
}

// renameColumn gives the large column a new name, or its first name back.
func (s *sim) renameColumn(t *simTable) {
	if t.extra == nil {
		return
	}
	extra := slices.Clone(t.extra)
	extra[0].name = "large"
	if t.extra[0].name == "large" {
		extra[0].name = s.db.newColumnName()
	}
	s.alterColumns(t, extra)
}

func (d *simDatabase) newColumnName() string {
	d.columnNames++
	return fmt.Sprint("c", d.columnNames)
}

func (s *sim) alterColumns(t *simTable, extra []extraColumn) {
	s.happened("alter", t)
	t.extra = extra
	t.define(t.rel.OID, t.rel.Name)
	s.logf("%d: %s has the extra columns %v", s.db.end, t, extra)
	s.db.commit(nil)
}

// withExtraValues completes a row of t.
func (t *simTable) withExtraValues(values ...string) replication.Tuple {
	for range t.extra {
		values = append(values, extraValue)
	}
	return textTuple(values...)
}

// layout follows content.ReadLayouts.
func (t *simTable) layout() content.Layout {
	l := content.Layout{Columns: make([]content.Column, len(t.rel.Columns))}
	if t.file != t.rel.OID {
		l.Files = int64(t.file)
	}
	for i, c := range t.rel.Columns {
		l.Columns[i] = content.Column{Name: c.Name, Type: c.TypeOID, Category: "S"}
	}
	for i, extra := range t.extra {
		c := &l.Columns[largeColumn+i]
		c.Filled = extra.addedIn != 0
		if extra.addedIn == t.file {
			c.HasValue, c.Value = true, extraValue
		}
	}
	return l
}

// describeColumns implements router.DescribeColumns.
func describeColumns(c *replication.Change) ([]replication.ColumnDescription, error) {
	return slices.Repeat([]replication.ColumnDescription{{Type: "text"}}, len(c.Relation.Columns)), nil
}

// isWhole reports whether a record has the value of each extra column of t.
func (t *simTable) isWhole(r *kgo.Record) bool {
	return !slices.ContainsFunc(t.extra, func(c extraColumn) bool {
		return textAfter(r.Value, `"`+c.name+`":"`) != extraValue
	})
}

// countCompletion counts a row that is read because its last record lacks a value.
func (s *sim) countCompletion(r simRecord) {
	k, t := s.keys[r.keyID], tableOf(s.db.tables, r.table)
	if !r.read || k == nil || k.version != r.after || t.isWhole(&k.lastRow) {
		return
	}
	if slices.ContainsFunc(k.lastRow.Headers, func(h kgo.RecordHeader) bool { return h.Key == "toast-missing" }) {
		s.checked["completed rows"]++
	} else {
		s.checked["repaired old records"]++
	}
}

// checkSchemaChange fails if a schema-change record has a wrong value for an added column.
func (s *sim) checkSchemaChange(r *kgo.Record) {
	_, added, found := bytes.Cut(r.Value, []byte(`"added_values":[{`))
	if !found {
		return
	}
	s.checked["added values"]++
	if textAfter(added, `"value":"`) != extraValue {
		s.fail("a schema change has a wrong value: %s", r.Value)
	}
}
