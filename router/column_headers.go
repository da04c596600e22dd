package router

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/memlimit"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
)

// Headers and partitions are derived from a column's JSON, never from PostgreSQL's text. So they show no more than the
// record does (invariant 9), and a repair can derive them from a key in the topic.

// maxHeaderValue is the size of the largest value that is copied into a header. A tombstone must fit its topic.
const maxHeaderValue = 4096

// tableExtras is the part of a tablePlan for Options.Extras.
type tableExtras struct {
	version int64 // of the record that is being written; 0 without format.version
	headers []columnHeader
	partitionPlan
}

type columnHeader struct {
	name, from string
	column     int // -1 if this version of the table lacks the column, or if it is excluded
}

// planExtras needs the table's columns and key.
func (r *Router) planExtras(p *tablePlan, first *replication.Change, types []*format.Type) error {
	if r.o.Overrides == nil {
		return nil
	}
	o := r.o.Overrides(p.rel.Schema, p.rel.Name)
	for _, name := range slices.Sorted(maps.Keys(o.Headers)) {
		p.headers = append(p.headers, columnHeader{name, o.Headers[name], p.sentColumn(o.Headers[name])})
	}
	return p.planPartition(r.placement(p, first, o), types)
}

// sentColumn returns the index of a column that is not excluded, or -1.
func (p *tablePlan) sentColumn(name string) int {
	for i, c := range p.rel.Columns {
		if c.Name == name && !p.columns[i].excluded {
			return i
		}
	}
	return -1
}

// checkHeaders is for the current version of a table. Older rows may lack a column that was added since.
func (p *tablePlan) checkHeaders() error {
	for _, h := range p.headers {
		if h.column < 0 {
			return &checkpoint.Refusal{
				What:   fmt.Sprintf("header %s of %s is from column %q, which is missing or excluded", h.name, p.label, h.from),
				Risk:   "consumers that filter by the header would miss its records",
				Remedy: "name another column under headers in topics.overrides, or remove the header",
			}
		}
	}
	return nil
}

// known returns what the record shows of a column: the old value in a delete, and otherwise the new one. It returns nil
// if that is not known.
func (w *rowRecord) known(p *tablePlan, column int) *replication.Value {
	var v *replication.Value
	switch {
	case w.op != replication.OpDelete:
		if v = &w.after[column]; unchanged(*v) && len(w.fill) > 0 {
			v = &w.fill[column]
		}
	case len(w.before) > 0 && (!w.beforeIsKey || p.rel.Columns[column].Identity):
		v = &w.before[column]
	}
	if v == nil || unchanged(*v) {
		return nil
	}
	return v
}

// putColumnHeaders appends the headers from the columns of w, and returns their number.
func (r *Router) putColumnHeaders(p *tablePlan, b *Batch, w *rowRecord) (n int, err error) {
	for _, h := range p.headers {
		if h.column < 0 {
			continue
		}
		v := w.known(p, h.column)
		if v == nil || len(v.Text) > maxHeaderValue && p.columns[h.column].mask == nil {
			continue
		}
		if r.visible, err = p.appendValue(r.visible[:0], h.column, v); err != nil {
			return 0, err
		}
		b.headers, n = append(b.headers, header{name: h.name, value: b.put(quoting.ScalarText(r.visible))}), n+1
	}
	return n, nil
}

// putKeyHeaders is putColumnHeaders for a key from the topic.
func (p *tablePlan) putKeyHeaders(b *Batch, key []byte) (n int) {
	if p.headers == nil {
		return 0
	}
	members, _ := p.keyMembers(key) // nil for a key of another version of the table, whose columns are not known
	for _, h := range p.headers {
		if value := members[h.from]; value != nil && h.column >= 0 && len(value) <= maxHeaderValue {
			b.headers, n = append(b.headers, header{name: h.name, value: b.put(quoting.ScalarText(value))}), n+1
		}
	}
	return n
}

// putChanged appends the header that lists the changed columns of an update, if the whole old row is known. It returns
// the number of new headers.
func (r *Router) putChanged(p *tablePlan, c *replication.Change, b *Batch) int {
	if c.OldIsKey || len(c.Old) == 0 {
		return 0
	}
	r.listed = r.listed[:0]
	for i, before := range c.Old {
		switch after := c.New[i]; {
		case p.columns[i].excluded, unchanged(after):
		case unchanged(before):
			return 0 // a partition did not log the old value
		case before.Kind == after.Kind && bytes.Equal(before.Text, after.Text):
		case !r.hidesChange(p, i, before, after):
			r.listed = append(r.listed, i)
		}
	}
	return p.putColumnList(b, extras.HeaderChanged, r.listed)
}

// hidesChange reports whether hiding makes two different values of a column look the same.
func (r *Router) hidesChange(p *tablePlan, column int, before, after replication.Value) bool {
	c := &p.columns[column]
	if c.mask == nil && c.redacted == nil {
		return false
	}
	if c.showsValue() && (memlimit.IsCut(before.Text) || memlimit.IsCut(after.Text)) {
		return false // it is trimmed, so nothing shows that it is the same
	}
	old, errOld := p.appendValue(r.visible[:0], column, &before)
	both, errNew := p.appendValue(old, column, &after)
	r.visible = both
	return errOld == nil && errNew == nil && bytes.Equal(both[:len(old)], both[len(old):])
}

// putColumnList appends a header with a JSON array of column names, and returns 1.
func (p *tablePlan) putColumnList(b *Batch, name string, columns []int) int {
	at := len(b.arena)
	b.arena = append(b.arena, '[')
	for n, i := range columns {
		if n > 0 {
			b.arena = append(b.arena, ',')
		}
		b.arena = append(b.arena, bytes.TrimSuffix(p.columns[i].name, []byte(":"))...)
	}
	b.arena = append(b.arena, ']')
	b.headers = append(b.headers, header{name: name, value: b.spanFrom(at)})
	return 1
}
