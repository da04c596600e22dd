package router

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// DescribeColumns returns a description of each column of a change's relation.
type DescribeColumns func(c *replication.Change) ([]replication.ColumnDescription, error)

// announcement is the shape that a schema-change record has described.
type announcement struct {
	table   string
	columns []checkpoint.SchemaColumn
	at      time.Time // when its row was committed or read; zero before this session
}

type schemaChange struct {
	Position string         `json:"position"`
	Table    string         `json:"table"`
	Columns  []schemaColumn `json:"columns"`
	Added    []string       `json:"added"`
	Dropped  []string       `json:"dropped"`
	Altered  []string       `json:"altered"`
	// AddedValues must stay last; see schemaChangeType.
	AddedValues []addedValue `json:"added_values,omitempty"`
}

// addedValue is PostgreSQL's text for an added column in the rows that predate it.
type addedValue struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

type schemaColumn struct {
	Name     string `json:"name"`
	Type     string `json:"type"`
	Nullable bool   `json:"nullable"`
	Key      bool   `json:"key"`
}

// announce inserts a schema-change record at an index of b, if the row c has a new shape.
func (n *Notices) announce(c *replication.Change, b *Batch, index int) error {
	p, err := n.router.plan(c)
	if err != nil || p.announced || p.outbox != nil {
		return err
	}
	last, known := n.schemas[p.label]
	next := announcement{table: p.label}
	if c.Read == nil {
		next.at = c.Txn.CommitTime
	} else if next.at = c.Read.Time; next.at.Before(last.at) {
		return nil // the chunk was read before the last DDL, and would seem to undo it
	}
	described, err := n.describe(c)
	if err != nil {
		return fmt.Errorf("describe the columns of %s: %w", p.label, err)
	}
	if next.columns = p.schemaColumns(described, last.columns); !known || !slices.Equal(last.columns, next.columns) {
		value := compareSchemas(last.columns, next.columns)
		value.Position, value.Table = string(appendPosition(nil, c)), p.label
		value.AddedValues = p.addedValues(described, value.Added)
		hidden := n.router.o.Columns[p.label]
		value.Dropped = slices.DeleteFunc(value.Dropped, func(name string) bool { // excluded since the last record
			return hasColumn(p.rel, name) || hidden.omits(name)
		})
		if err := n.insert(b, index, n.o.SchemaChanges, []byte(p.label), value, c); err != nil {
			return err
		}
		n.schemas[p.label], n.pending = next, append(n.pending, next)
	}
	p.announced = true
	return nil
}

// schemaColumns returns the columns as records have them. last supplies what the catalog no longer shows.
func (p *tablePlan) schemaColumns(
	described []replication.ColumnDescription, last []checkpoint.SchemaColumn,
) (columns []checkpoint.SchemaColumn) {
	for i, d := range described {
		if p.columns[i].excluded {
			continue
		}
		name := p.rel.Columns[i].Name
		was, known := findColumn(last, name)
		c := checkpoint.SchemaColumn{
			Name: name, Type: cmp.Or(d.Type, was.Type, "unknown"), Key: slices.Contains(p.key, i),
		}
		c.Nullable = d.Nullable || d.Newer && (!known || was.Nullable)
		if p.columns[i].mask != nil {
			c.Type, c.Nullable = "text", true
		}
		if c.Key && slices.Contains(p.rel.Key(), i) {
			c.Nullable = false
		}
		columns = append(columns, c)
	}
	return columns
}

// addedValues leaves out masked columns. added has no excluded one.
func (p *tablePlan) addedValues(described []replication.ColumnDescription, added []string) (values []addedValue) {
	for i, d := range described {
		if name := p.rel.Columns[i].Name; d.Added != nil && p.columns[i].mask == nil && slices.Contains(added, name) {
			values = append(values, addedValue{Name: name, Value: *d.Added})
		}
	}
	return values
}

func compareSchemas(last, next []checkpoint.SchemaColumn) schemaChange {
	s := schemaChange{Columns: []schemaColumn{}, Added: []string{}, Dropped: []string{}, Altered: []string{}}
	for _, c := range next {
		s.Columns = append(s.Columns, schemaColumn(c))
		if was, known := findColumn(last, c.Name); !known {
			s.Added = append(s.Added, c.Name)
		} else if was != c {
			s.Altered = append(s.Altered, c.Name)
		}
	}
	for _, c := range last {
		if _, kept := findColumn(next, c.Name); !kept {
			s.Dropped = append(s.Dropped, c.Name)
		}
	}
	return s
}

func findColumn(columns []checkpoint.SchemaColumn, name string) (checkpoint.SchemaColumn, bool) {
	for _, c := range columns {
		if c.Name == name {
			return c, true
		}
	}
	return checkpoint.SchemaColumn{}, false
}
