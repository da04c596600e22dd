package outbox

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

// This file applies the stored mapping to the mark, the order and the key of a table's rows.

// ErrNoMark matches the refusal for a table that lacks the mark which its entry needs, or the rights to set it.
var ErrNoMark = errors.New("an outbox table has no usable mark")

type noMarkError struct{ error }

func (e noMarkError) Unwrap() error { return e.error }

// Is matches ErrNoMark.
func (noMarkError) Is(target error) bool { return target == ErrNoMark }

// NoMark makes a refusal match ErrNoMark.
func NoMark(refusal error) error { return noMarkError{refusal} }

// mapped is a table as the catalog has it now, with its mapping. That is nil if columns are found by their names.
type mapped struct {
	rel     *replication.Relation
	mapping extras.Mapping
}

func mappedBy(r *router.Router, rel *replication.Relation) (mapped, error) {
	m, err := r.Mapping(&replication.Change{Relation: rel})
	return mapped{rel, m}, err
}

// entry returns o with the current names under columns and published.
func (m mapped) entry(o *outbox.Options) *outbox.Options {
	if m.mapping == nil {
		return o
	}
	current := func(name string) string {
		if at, _ := m.mapping.Named(name); at >= 0 {
			return m.rel.Columns[at].Name
		}
		return name
	}
	now := *o
	now.Columns, now.Published.Column = maps.Clone(o.Columns), current(o.Published.Column)
	for field, name := range o.Columns {
		now.Columns[field] = current(name)
	}
	return &now
}

// usualNames maps the current names of columns to those by which Router.Backlog must know them.
func (m mapped) usualNames() map[string]string {
	usual := map[string]string{}
	for _, c := range m.rel.Columns {
		usual[c.Name] = c.Name
	}
	if m.mapping == nil {
		return usual
	}
	status, _ := m.mapping.Recognised("status")
	for _, name := range []string{"published_at", "status", "sequence_num", "id", "created_at", "occurred_at"} {
		at, _ := m.mapping.Recognised(name)
		// A later column may give a table the mark or the order that it lacks, but must not replace its mark.
		if replacesMark := name == "published_at" && status >= 0; at < 0 && !replacesMark {
			at, _ = m.mapping.Named(name)
		}
		if usual[name] == name {
			usual[name] = "\x00" + name // no column can have this name
		}
		if at >= 0 {
			usual[m.rel.Columns[at].Name] = name
		}
	}
	return usual
}

// backlog is Router.Backlog for a table whose columns may have been renamed. The result has their current names.
func (m mapped) backlog(r *router.Router, facts replication.ColumnFacts) (outbox.Backlog, error) {
	usual, current, rel := m.usualNames(), map[string]string{}, *m.rel
	rel.Columns = slices.Clone(rel.Columns)
	for i, c := range m.rel.Columns {
		rel.Columns[i].Name, current[usual[c.Name]] = usual[c.Name], c.Name
	}
	facts.NotNull, facts.Filled = renamed(facts.NotNull, usual), renamed(facts.Filled, usual)
	facts.Required = renamed(facts.Required, usual)
	b, err := r.Backlog(&rel, "", facts)
	b.Pending = strings.Replace(b.Pending, `"`+b.Mark+`"`, pgx.Identifier{current[b.Mark]}.Sanitize(), 1)
	b.Mark, b.Primary, b.Order = current[b.Mark], renamed(b.Primary, current), renamed(b.Order, current)
	return b, err
}

// had reports whether the table has, or has had, a column with one of the names.
func (m mapped) had(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool {
		if m.mapping == nil {
			return slices.ContainsFunc(m.rel.Columns, func(c replication.Column) bool { return c.Name == name })
		}
		_, known := m.mapping.Named(name)
		return known
	})
}

func renamed(names []string, to map[string]string) (out []string) {
	for _, name := range names {
		out = append(out, to[name])
	}
	return out
}

// columnNumbers returns a function for Table.numbers.
func columnNumbers(r *router.Router) func(*replication.Relation) ([]int16, error) {
	return func(rel *replication.Relation) ([]int16, error) {
		m, err := mappedBy(r, rel)
		if err != nil || m.mapping == nil {
			return nil, err
		}
		return m.mapping.Numbers(), nil
	}
}
