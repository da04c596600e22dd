package replay

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lineage"
)

// shownTables is how many tables a message lists.
const shownTables = 8

// tableFilter selects the changes of some tables. An empty filter selects everything.
type tableFilter struct {
	seen map[string]bool // by schema.table: whether it had a change
	last *replication.Relation
	pass bool // the result for last
}

func newTableFilter(tables []string) tableFilter {
	if len(tables) == 0 {
		return tableFilter{}
	}
	f := tableFilter{seen: map[string]bool{}}
	for _, t := range tables {
		f.seen[t] = false
	}
	return f
}

// wants reports whether a change passes; rel is nil for a message.
func (f *tableFilter) wants(rel *replication.Relation) bool {
	if f.seen == nil {
		return true
	}
	if rel == nil {
		return false
	}
	if rel != f.last {
		name := rel.Schema + "." + rel.Name
		f.last = rel
		if _, f.pass = f.seen[name]; f.pass {
			f.seen[name] = true
		}
	}
	return f.pass
}

// omits reports whether the filter leaves out a table.
func (f *tableFilter) omits(table string) bool {
	_, chosen := f.seen[table]
	return f.seen != nil && !chosen
}

// unseen returns the tables that had no change.
func (f *tableFilter) unseen() (list []string) {
	for t, seen := range f.seen {
		if !seen {
			list = append(list, t)
		}
	}
	slices.Sort(list)
	return list
}

// selectTables sets the filter for --table. As in snapshot and verify, a partitioned table stands for its partitions
// if those are published. A name that matches nothing is an error before anything is written.
func (s *session) selectTables(ctx context.Context) error {
	if len(s.o.Tables) == 0 {
		return nil
	}
	captured, err := s.Published(ctx)
	if err != nil {
		return err
	}
	trees := lineage.New(s.o.Lineage(), s.Live)
	if err := trees.Refresh(ctx, s.Conn); err != nil {
		return err
	}
	var names, unknown []string
	for _, name := range s.o.Tables {
		leaves := append(trees.Leaves(name), trees.Followers(name)...)
		names = append(names, name)
		names = append(names, leaves...)
		if len(leaves) == 0 && !captured[name] {
			unknown = append(unknown, name)
		}
	}
	s.tables = newTableFilter(names)
	if len(unknown) == 0 || s.o.Resume {
		return nil
	}
	if unknown, err = s.withoutChanges(ctx, unknown); err != nil || len(unknown) == 0 {
		return err
	}
	return connector.Usagef("--table %s matches neither a captured table nor a change in the range; write "+
		"schema.table as in the catalog, and name a partition by its root; the captured tables are %s",
		strings.Join(unknown, ", "), wording.List(slices.Sorted(maps.Keys(captured)), shownTables))
}

// withoutChanges returns the names that no change in the range has. The others were dropped or renamed since.
func (s *session) withoutChanges(ctx context.Context, names []string) ([]string, error) {
	stream, err := s.Open(ctx, s.from)
	if err != nil {
		return nil, err
	}
	defer stream.Abort()
	for filter := newTableFilter(names); len(names) > 0; {
		ev, err := stream.Next(ctx)
		switch {
		case err != nil:
			return nil, err
		case ev.Kind == replication.KindBegin && ev.Txn.CommitLSN >= s.to,
			ev.Kind == replication.KindProgress && ev.LSN >= s.to:
			return names, nil
		case ev.Kind == replication.KindChange && ev.Change.Txn != nil:
			if ev.Change.Txn.CommitLSN >= s.from && filter.wants(ev.Change.Relation) {
				names = filter.unseen()
			}
		}
	}
	return nil, nil
}
