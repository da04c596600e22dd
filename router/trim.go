package router

import (
	"cmp"
	"errors"
	"slices"
	"sort"

	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/memlimit"
	"github.com/walrelay/walrelay/replication"
)

// oversize returns the error of a record that is too large, or nil for any other result.
func oversize(err error) *RouteError {
	if fault, ok := errors.AsType[*RouteError](err); ok && fault.Reason == ReasonOversize {
		return fault
	}
	return nil
}

// isAboutValues reports whether a record with fewer values might not have this error.
func isAboutValues(err error) bool {
	fault, ok := errors.AsType[*RouteError](err)
	if !ok {
		return false
	}
	return fault.Reason == ReasonOversize || fault.Reason == ReasonEncode
}

// mayTrim reports whether a record has values that it can do without. Consumers find a row without a key by all of them.
func (r *Router) mayTrim(p *tablePlan, op replication.Op) bool {
	if p.key == nil {
		return false
	}
	return r.o.Trim || op == replication.OpDelete || len(r.toast.filled) > 0
}

// bareRow appends a delete with only its key, or another record without any looked-up value. It returns cause if w has
// nothing to leave out.
func (r *Router) bareRow(p *tablePlan, c *replication.Change, b *Batch, w rowRecord, cause error) error {
	if w.op != replication.OpDelete {
		w.after, w.trimmed = without(w.after, r.toast.filled), r.toast.filled
	} else if p.key != nil {
		w.before, w.trimmed = p.onlyKey(w.before)
	}
	if len(w.trimmed) == 0 {
		return cause
	}
	if err := r.putRow(p, c, b, &w); err != nil {
		return err
	}
	r.lostValue = w.op != replication.OpDelete
	b.tally(p.topicName, outcomeTrimmed)
	return nil
}

// onlyKey returns a copy of row without the values beside its key, and their columns.
func (p *tablePlan) onlyKey(row replication.Tuple) (_ replication.Tuple, removed []int) {
	row = slices.Clone(row)
	for i := range row {
		if !p.columns[i].showsValue() || slices.Contains(p.key, i) {
			continue
		}
		row[i], removed = replication.Value{Kind: replication.ValueUnchanged}, append(removed, i)
		if p.columns[i].unavailable != nil { // a number's schema has no room for a placeholder
			row[i].Kind = replication.ValueNull
		}
	}
	return row, removed
}

// trimRow appends the record w without as few of its largest values as possible. A copy is built from new rows, so the
// new row loses a value only if it would not fit without the old row's. It returns an oversize error if nothing helps.
func (r *Router) trimRow(p *tablePlan, c *replication.Change, b *Batch, w rowRecord) error {
	w.after = slices.Clone(w.after)
	for i := range w.after {
		if unchanged(w.after[i]) && len(w.fill) > 0 {
			w.after[i] = w.fill[i]
		}
	}
	w.fill = nil // it would replace a trimmed value with the old one
	inBefore, inAfter := p.trimmable(w.before), p.trimmable(w.after)
	if !r.o.Trim && w.op != replication.OpDelete { // the change keeps all that the WAL has
		inBefore = nil
		inAfter = slices.DeleteFunc(inAfter, func(i int) bool { return !slices.Contains(r.toast.filled, i) })
	}
	start := b.mark()
	try := func(nBefore, nAfter int) error {
		b.truncate(start)
		t := w
		t.before, t.after = without(w.before, inBefore[:nBefore]), without(w.after, inAfter[:nAfter])
		t.trimmed = slices.Compact(slices.Sorted(slices.Values(slices.Concat(inBefore[:nBefore], inAfter[:nAfter]))))
		return r.putRow(p, c, b, &t)
	}
	nAfter := sort.Search(len(inAfter), func(n int) bool { return oversize(try(len(inBefore), n)) == nil })
	nBefore := sort.Search(len(inBefore), func(n int) bool { return oversize(try(n, nAfter)) == nil })
	if err := try(nBefore, nAfter); err != nil {
		return err
	}
	r.lostValue = r.lostValue || nAfter > 0
	b.tally(p.topicName, outcomeTrimmed)
	return nil
}

// trimmable returns the columns of row that may be trimmed, largest first.
func (p *tablePlan) trimmable(row replication.Tuple) (columns []int) {
	sizes := make([]int, len(row))
	for i, v := range row {
		switch c := &p.columns[i]; {
		case !c.showsValue() || slices.Contains(p.key, i):
		case memlimit.IsCut(v.Text):
			sizes[i] = memlimit.ParseCut(v.Text).Size
		case c.mask != nil && v.Kind == replication.ValueText: // the size of the hidden value must not show
			masked, _ := c.mask.AppendText(nil, v.Text)
			sizes[i] = len(masked)
		default:
			sizes[i] = len(v.Text)
		}
		if sizes[i] >= extras.MinTrimmed {
			columns = append(columns, i)
		}
	}
	slices.SortStableFunc(columns, func(a, b int) int { return cmp.Compare(sizes[b], sizes[a]) })
	return columns
}

// without returns a copy of row in which the columns are unchanged TOAST values.
func without(row replication.Tuple, columns []int) replication.Tuple {
	row = slices.Clone(row)
	for _, i := range columns {
		row[i] = replication.Value{Kind: replication.ValueUnchanged}
	}
	return row
}
