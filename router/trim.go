package router

import (
	"cmp"
	"errors"
	"slices"
	"sort"

	"github.com/walrelay/walrelay/internal/base/bigrow"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/replication"
)

// oversize returns the error of a record that is too large, or nil for any other result.
func oversize(err error) *RouteError {
	if fault, ok := errors.AsType[*RouteError](err); ok && fault.Reason == ReasonOversize {
		return fault
	}
	return nil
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
	b.tally(p.topicName, outcomeTrimmed)
	return nil
}

// trimmable returns the columns of row that may be trimmed, largest first.
func (p *tablePlan) trimmable(row replication.Tuple) (columns []int) {
	sizes := make([]int, len(row))
	for i, v := range row {
		switch c := &p.columns[i]; {
		case !c.showsValue() || slices.Contains(p.key, i):
		case bigrow.IsCut(v.Text):
			sizes[i] = bigrow.Parse(v.Text).Size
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
