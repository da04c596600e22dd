package partitions

import (
	"slices"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// A tree of a root, 1: a leaf, 2, and a partitioned table, 3, with a leaf, 4.
func treeOf(change func(parts map[uint32]*replication.Part)) replication.PartitionTree {
	parts := map[uint32]*replication.Part{
		2: {OID: 2, Parent: 1, Name: "leaf", Link: 10, File: 2, Leaf: true},
		3: {OID: 3, Parent: 1, Name: "mid", Link: 10},
		4: {OID: 4, Parent: 3, Name: "below", Link: 10, File: 4, Leaf: true},
	}
	if change != nil {
		change(parts)
	}
	t := replication.PartitionTree{Root: 1}
	for _, oid := range []uint32{2, 3, 4, 5} {
		if p := parts[oid]; p != nil {
			t.Parts = append(t.Parts, *p)
		}
	}
	return t
}

func TestWhatDiffersBetweenTwoLooksAtPartitions(t *testing.T) {
	known := diffTree(nil, treeOf(nil)).tree
	type parts = map[uint32]*replication.Part
	for what, c := range map[string]struct {
		change                       func(parts)
		attached, gone, again, files []string
	}{
		"nothing":                      {},
		"a leaf attached":              {change: func(p parts) { p[5] = &replication.Part{OID: 5, Parent: 1, Name: "new", Link: 11, File: 5, Leaf: true} }, attached: []string{"new"}},
		"a leaf attached further down": {change: func(p parts) { p[5] = &replication.Part{OID: 5, Parent: 3, Name: "new", Link: 11, File: 5, Leaf: true} }, attached: []string{"new"}},
		"a leaf created": {change: func(p parts) {
			p[5] = &replication.Part{OID: 5, Parent: 3, Name: "new", Link: 11, File: 5, Leaf: true, CreatedAsPartition: true}
		}},
		"a leaf attached anew": {change: func(p parts) { p[2].Link = 11 }, attached: []string{"leaf"}, again: []string{"leaf"}},
		"a tree attached anew": {change: func(p parts) { p[3].Link = 11 }, attached: []string{"below"}, again: []string{"mid"}},
		"created while its parent was off": {change: func(p parts) {
			p[3].Link = 11
			p[5] = &replication.Part{OID: 5, Parent: 3, Name: "new", Link: 11, File: 5, Leaf: true, CreatedAsPartition: true}
		}, attached: []string{"below", "new"}, again: []string{"mid"}},
		"a leaf gone":  {change: func(p parts) { delete(p, 2) }, gone: []string{"leaf"}},
		"a tree gone":  {change: func(p parts) { delete(p, 3); delete(p, 4) }, gone: []string{"below"}},
		"another file": {change: func(p parts) { p[4].File = 9 }, files: []string{"below"}},
		"another file of a leaf that is read": {change: func(p parts) { p[2].Link, p[2].File = 11, 9 },
			attached: []string{"leaf"}, again: []string{"leaf"}},
	} {
		d := diffTree(known, treeOf(c.change))
		names := func(list []replication.Part) (out []string) {
			for _, p := range list {
				out = append(out, p.Name)
			}
			return out
		}
		var gone []string
		for _, name := range d.gone {
			gone = append(gone, name)
		}
		if !slices.Equal(names(d.attached), c.attached) || !slices.Equal(gone, c.gone) || !slices.Equal(d.reattached, c.again) || !slices.Equal(names(d.files), c.files) {
			t.Errorf("%s: %+v", what, d)
		}
		if sameTree(known, d.tree) != (c.change == nil) {
			t.Errorf("%s: the trees are the same: %t", what, c.change != nil)
		}
	}
}

// A truncate of the root is remembered until the files were looked at, and no longer.
func TestATreeKeepsATruncateUntilItsFilesWereSeen(t *testing.T) {
	p := NewTracker(checkpoint.Checkpoint{Trees: map[uint32]checkpoint.Tree{1: {2: {Name: "a", File: 2, Truncated: 77}, 3: {Name: "b", File: 3, Truncated: 77}}}}, nil, nil, zerolog.Nop())
	p.store(1, checkpoint.Tree{2: {Name: "a", File: 2}, 3: {Name: "b", File: 9}})
	if got := p.known[1]; got[2].Truncated != 77 || got[3].Truncated != 0 {
		t.Errorf("%+v", got)
	}
	var cp checkpoint.Checkpoint
	if p.Checkpoint(&cp); len(cp.Trees) != 1 || !p.Finished() {
		t.Errorf("%+v, %+v", cp.Trees, p)
	}
}

// The table's condition repeats source.rows, in case somebody removes the filter from the publication.
func TestTheReadOfAPartitionKeepsTheRowFilter(t *testing.T) {
	filtered := snapshot.Table{Where: "tenant = 1"}
	table, r := newRequest(filtered, map[uint32]attachedPart{7: {condition: "a"}, 8: {condition: "b"}}, time.Now())
	if table.Where != filtered.Where || r.Where != "tableoid IN (7, 8) AND ((a) OR (b))" {
		t.Errorf("the table has the condition %q, and the request %q", table.Where, r.Where)
	}
}

func TestThePartitionsOfARequestAreFoundInIt(t *testing.T) {
	_, asked := newRequest(snapshot.Table{}, map[uint32]attachedPart{7: {}, 4294967295: {}}, time.Now())
	asked.Where = "1 = 1"
	if got := requestedParts(&asked); !slices.Equal(got, []uint32{7, 4294967295}) {
		t.Errorf("%+v: %v", asked, got)
	}
	for _, r := range []*checkpoint.Request{nil, {ID: "20261202", Where: "id = 1"}} {
		if got := requestedParts(r); got != nil {
			t.Errorf("%+v: %v", r, got)
		}
	}
	conditions := map[uint32]string{1: "a", 2: "b"}
	of := func(oid uint32) string { return conditions[oid] }
	if got := within([]uint32{1, 3}, of); got != "tableoid IN (1, 3)" {
		t.Error(got)
	}
}
