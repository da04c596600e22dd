package lookup

import (
	"context"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lineage"
)

// Removing a column from source.columns releases it only if it exists. If it was dropped, the file was only tidied up,
// and the WAL still has its values. Its binding is then retired: it applies to the changes that were committed until
// then, and is kept until no slot can send those.

// BoundFrom returns Bound with the retired bindings that apply to any change from an LSN on, under the key "".
func (c Columns) BoundFrom(lsn checkpoint.LSN) map[string][]checkpoint.HiddenTable {
	bound := maps.Clone(c.Bound)
	for _, t := range c.Retired {
		if t.Retired > lsn {
			bound[""] = append(bound[""], t)
		}
	}
	return bound
}

// retire returns known, without what has expired and with what is newly removed.
func retire(
	ctx context.Context, conn *replication.Conn, known, removed []checkpoint.HiddenTable,
) ([]checkpoint.HiddenTable, error) {
	if len(known)+len(removed) == 0 {
		return nil, nil
	}
	walEnd, oldestSlot, err := lineage.ReadWAL(ctx, conn) // after the catalog, so that walEnd follows the drops
	if err != nil {
		return nil, err
	}
	return retireAt(known, removed, walEnd, oldestSlot), nil
}

func retireAt(known, removed []checkpoint.HiddenTable, walEnd, oldestSlot checkpoint.LSN) []checkpoint.HiddenTable {
	all := slices.DeleteFunc(slices.Clone(known), func(t checkpoint.HiddenTable) bool { return t.Retired < oldestSlot })
	for _, t := range removed {
		if !slices.ContainsFunc(all, func(old checkpoint.HiddenTable) bool { // its entry still lists the table
			return old.OID == t.OID && maps.EqualFunc(old.Columns, t.Columns, slices.Equal) &&
				maps.Equal(old.Included, t.Included)
		}) {
			t.Retired = walEnd
			all = append(all, t)
		}
	}
	return all
}

// removed returns the parts of known that were dropped, and that c does not hide.
func (c Columns) removed(
	known map[string][]checkpoint.HiddenTable, tables []replication.NumberedTable,
) (all []checkpoint.HiddenTable) {
	type column struct {
		oid    uint32
		name   string
		number int16
	}
	bound, current := map[column]bool{}, map[uint32]replication.NumberedTable{}
	for _, t := range slices.Concat(slices.Collect(maps.Values(c.Bound))...) {
		for name, numbers := range t.Columns {
			for _, n := range numbers {
				bound[column{t.OID, name, n}] = true
			}
		}
	}
	for _, t := range tables {
		current[t.OID] = t
	}
	for _, entry := range slices.Sorted(maps.Keys(known)) {
		for _, was := range known[entry] {
			t, exists := current[was.OID]
			rules := c.Options[entry]
			if exists {
				rules = c.Options[t.String()].Merge(c.detached[t.OID])
			}
			part := checkpoint.HiddenTable{OID: was.OID, Columns: map[string][]int16{}, Names: was.Names, Layout: was.Layout}
			for name, numbers := range was.Columns {
				for _, n := range numbers {
					stillHidden := rules.Hides(name) && (!exists || bound[column{t.OID, name, n}])
					if t.Columns[n] == "" && !stillHidden {
						part.Columns[name] = append(part.Columns[name], n)
					}
				}
			}
			if part.Included = removedList(was, rules, t); len(part.Columns)+len(part.Included) > 0 {
				all = append(all, part)
			}
		}
	}
	return all
}

// withoutRetired returns the binding of a dropped table without what its entry no longer hides. That part is retired, so
// it ends with the table's WAL.
func withoutRetired(t checkpoint.HiddenTable, now router.ColumnOptions) checkpoint.HiddenTable {
	t.Columns, t.Names = maps.Clone(t.Columns), maps.Clone(t.Names)
	maps.DeleteFunc(t.Columns, func(name string, _ []int16) bool { return !now.Hides(name) })
	kept := slices.Concat(slices.Collect(maps.Values(t.Columns))...)
	maps.DeleteFunc(t.Names, func(n int16, _ []string) bool { return n != 0 && !slices.Contains(kept, n) })
	if was := t.Included; was != nil {
		t.Included = map[string]bool{}
		for _, name := range now.Include {
			t.Included[name] = was[name]
		}
	}
	return t
}

// removedList returns the include list that a table has lost, with the columns that this has released, or nil. It stands
// for the dropped columns that were newer than the list, which have no binding.
func removedList(was checkpoint.HiddenTable, now router.ColumnOptions, t replication.NumberedTable) map[string]bool {
	_, hadAll := was.Included["*"]
	if len(was.Included) == 0 || hadAll || now.Include != nil && !slices.Contains(now.Include, "*") {
		return nil
	}
	list := maps.Clone(was.Included)
	for _, name := range t.Columns {
		list[name] = true
	}
	return list
}
