package lookup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lineage"
)

// Columns is the effective source.columns. It has both the configured and the current names of tables and columns.
type Columns struct {
	Options map[string]router.ColumnOptions
	// Bound is what the names refer to now, for the next checkpoint.
	Bound map[string][]checkpoint.HiddenTable
	// Retired is the next checkpoint's checkpoint.Bindings.Retired.
	Retired []checkpoint.HiddenTable
	// Names is a fingerprint of the current names of the hidden columns and their tables.
	Names string
	// Renamed describes the tables and columns whose names differ from the configuration.
	Renamed []string

	names    map[uint32]string               // the parts of Names, by table
	detached map[uint32]router.ColumnOptions // of former partitions, which Options lacks
	patterns map[string]router.ColumnOptions // the entries of Options that are patterns
	// optionKeys holds the keys of Options that apply to a table and its partitions.
	optionKeys map[uint32][]string
}

// ErrRebind ends a session that finds hidden columns under new names, or in new tables. The next session follows them.
var ErrRebind = errors.New("a hidden column or its table is new, or was renamed or dropped")

// BindColumns resolves the tables and columns of source.columns to their current names. known holds the previous
// bindings, and may be nil.
func BindColumns(
	ctx context.Context, conn *replication.Conn, configured map[string]router.ColumnOptions, known *checkpoint.Bindings,
) (Columns, error) {
	if known = known.Clone(); len(configured)+len(known.Hidden)+len(known.Retired) == 0 {
		return Columns{Options: configured}, nil
	}
	entries := slices.Collect(maps.Keys(configured))
	var oids []uint32
	var above map[uint32][]uint32
	err := postgres.Together(ctx, conn, func() (err error) {
		oids, err = candidateTables(ctx, conn, slices.DeleteFunc(slices.Clone(entries), isName), known.Tables)
		return err
	}, func() (err error) {
		above, err = lineage.ReadInheritance(ctx, conn, 0)
		return err
	})
	if err != nil {
		return Columns{}, err
	}
	for _, list := range known.Hidden {
		for _, t := range list {
			oids = append(oids, t.OID)
		}
	}
	tables, err := replication.NumberedColumns(ctx, conn, entries, slices.AppendSeq(oids, maps.Keys(above)))
	if err != nil {
		return Columns{}, err
	}
	addDetached(known, configured, tables)
	c := bindColumns(configured, known.Hidden, tables, above)
	c.Retired, err = retire(ctx, conn, known.Retired, c.removed(known.Hidden, tables))
	return c, err
}

func isName(entry string) bool { return !glob.IsPattern(entry) }

// Check returns ErrRebind if c is out of date for a table, or for one above it. Its cost does not grow with
// the catalog.
func (c Columns) Check(
	ctx context.Context, conn *replication.Conn, configured map[string]router.ColumnOptions, oid uint32,
) error {
	var oids []uint32 // the root comes first
	err := postgres.QueryRow(ctx, conn, `SELECT ARRAY[coalesce(pg_catalog.pg_partition_root($1::oid)::oid, $1::oid)] ||
  ARRAY(SELECT pg_catalog.pg_partition_ancestors($1::oid)::oid)`, oid).Scan(&oids)
	if err != nil {
		return fmt.Errorf("read the ancestors of table %d: %w", oid, err)
	}
	above, err := lineage.ReadInheritance(ctx, conn, oid)
	if err != nil {
		return err
	}
	oids = append(oids, above[oid]...)
	tables, err := replication.NumberedColumns(ctx, conn, nil, oids)
	if err != nil {
		return err
	}
	tables = slices.DeleteFunc(tables, func(t replication.NumberedTable) bool { // as in candidateTables
		_, named := configured[t.String()]
		isPartition := t.OID != oids[0] && !slices.Contains(above[oid], t.OID)
		return isPartition && !named && c.names[t.OID] == ""
	})
	known := map[string][]checkpoint.HiddenTable{}
	for entry, bound := range c.Bound {
		for _, t := range bound {
			if slices.Contains(oids, t.OID) {
				known[entry] = append(known[entry], t)
			}
		}
	}
	now := bindColumns(c.entriesFor(tables, configured, known), known, tables, above)
	if slices.ContainsFunc(oids, func(oid uint32) bool { return now.names[oid] != c.names[oid] }) {
		return ErrRebind
	}
	return nil
}

// entriesFor leaves out the entries that can bind none of the tables: the names that they do not have, and are not
// known by.
func (c Columns) entriesFor(
	tables []replication.NumberedTable, configured map[string]router.ColumnOptions,
	known map[string][]checkpoint.HiddenTable,
) map[string]router.ColumnOptions {
	wanted := slices.AppendSeq(slices.Collect(maps.Keys(known)), maps.Keys(c.patterns))
	for _, t := range tables {
		wanted = append(wanted, t.String())
	}
	entries := map[string]router.ColumnOptions{}
	for _, entry := range wanted {
		if o, ok := configured[entry]; ok {
			entries[entry] = o
		}
	}
	return entries
}

// covering is glob.All of Options. Its cost does not grow with the entries that are names.
func (c Columns) covering(table string) (rules []router.ColumnOptions) {
	if o, ok := c.Options[table]; ok && isName(table) {
		rules = append(rules, o)
	}
	return append(rules, glob.All(c.patterns, table)...)
}

// Of returns the rules for a table, with its columns by name.
func (c Columns) Of(oid uint32, table string, columns []string) router.ColumnOptions {
	o := c.detached[oid]
	for _, other := range c.covering(table) {
		o = o.Merge(other)
	}
	return o.Expand(columns)
}

// Bind applies the bindings in a connector's checkpoint to o. It is for jobs that route changes outside the
// connector. from is where they begin to read the WAL, or the highest LSN if they read only tables.
func Bind(
	ctx context.Context, conn *replication.Conn, o *router.Options, b *checkpoint.Bindings, from checkpoint.LSN,
) (Columns, error) {
	o.TableTopic = router.KeepTopics(o.TableTopic, b.Clone().Topics)
	columns, err := BindColumns(ctx, conn, o.Columns, b)
	o.Columns, o.Bound = columns.Options, columns.BoundFrom(from)
	return columns, err
}

// bindColumns is the pure part of BindColumns. above is the result of lineage.ReadInheritance.
func bindColumns(
	configured map[string]router.ColumnOptions, known map[string][]checkpoint.HiddenTable,
	tables []replication.NumberedTable, above map[uint32][]uint32,
) Columns {
	tables = parentsFirst(tables, above)
	c := Columns{
		Options: map[string]router.ColumnOptions{}, Bound: map[string][]checkpoint.HiddenTable{},
		names: map[uint32]string{}, detached: map[uint32]router.ColumnOptions{}, optionKeys: map[uint32][]string{},
	}
	index := newTableIndex(tables, above)
	names := index.names
	former := slices.DeleteFunc(slices.Sorted(maps.Keys(known)), func(entry string) bool {
		_, kept := configured[entry]
		return kept
	})
	entries := slices.Collect(maps.Keys(configured))
	sort.Slice(entries, func(i, j int) bool { return glob.Precedes(entries[i], entries[j]) })
	configured = withNamed(configured)
	unheld := maps.Clone(configured) // for changes in the WAL under a name that no table has
	for _, entry := range entries {
		before := knownAs(entry, former, known, index)
		byOID := make(map[uint32]checkpoint.HiddenTable, len(before))
		for _, t := range slices.Backward(before) {
			byOID[t.OID] = t
		}
		for _, i := range index.candidates(entry, before) {
			t := tables[i]
			was, isKnown := byOID[t.OID]
			if parent, inherits := c.boundParent(entry, above[t.OID]); inherits {
				c.addChild(entry, configured[entry], was, parent, t)
				continue
			}
			if covers := glob.Covers(entry, names[i]); isKnown || covers {
				_, own := configured[names[i]]
				// An entry that was written for another table releases no column of this one.
				own = own && !covers && (was.Detached ||
					!slices.ContainsFunc(known[names[i]], func(h checkpoint.HiddenTable) bool { return h.OID != t.OID }))
				if !isKnown && isName(entry) && configured[entry].Include == nil {
					was = asSuccessor(t, before)
				}
				if o, applies := c.add(entry, configured[entry], was, t, own); applies && isName(entry) {
					unheld[entry] = o
				}
			}
		}
		dropped := slices.DeleteFunc(slices.Clone(before), func(t checkpoint.HiddenTable) bool { return index.has(t.OID) })
		if len(dropped) > 0 { // the WAL may still have their rows, under any name
			c.Bound[entry] = append(c.Bound[entry], dropped[:min(len(dropped), maxDropped)]...)
		}
	}
	maps.Copy(unheld, c.Options)
	for entry, o := range unheld {
		_, isEntry := configured[entry]
		o.Awaited = isEntry && len(c.Bound[entry]) == 0
		unheld[entry] = o
	}
	c.Options, c.patterns = unheld, maps.Clone(unheld)
	maps.DeleteFunc(c.patterns, func(entry string, _ router.ColumnOptions) bool { return isName(entry) })
	for entry, bound := range c.Bound {
		for i, t := range bound {
			if !index.has(t.OID) {
				bound[i] = withoutRetired(t, c.Options[entry])
			}
		}
	}
	var all strings.Builder
	for _, t := range tables {
		all.WriteString(c.names[t.OID])
	}
	c.Names = all.String()
	return c
}

// withNamed returns a copy of the entries in which router.ColumnOptions.Named is set.
func withNamed(configured map[string]router.ColumnOptions) map[string]router.ColumnOptions {
	entries := make(map[string]router.ColumnOptions, len(configured))
	for entry, o := range configured {
		o.Named = isName(entry)
		entries[entry] = o
	}
	return entries
}

// add binds a table to an entry. replaced means that the table has left the entry, and has one for its new name.
func (c *Columns) add(
	entry string, o router.ColumnOptions, was checkpoint.HiddenTable, t replication.NumberedTable, replaced bool,
) (_ router.ColumnOptions, applies bool) {
	name, moved := t.String(), !glob.Covers(entry, t.String())
	o, bound, renamed := bindTable(o, was, t)
	bound.Detached = was.Detached && moved
	// A partitioned table is bound even without such a column: the WAL may have one, under the name of a partition.
	unused := !isName(entry) && len(bound.Columns) == 0 && o.Include == nil && (!t.Partitioned || entry == "*.*")
	if bound.Detached && replaced || unused {
		return o, false
	}
	c.Bound[entry] = append(c.Bound[entry], bound)
	c.names[t.OID] += namesOf(bound, t)
	if bound.Detached { // the router finds it by OID
		c.detached[t.OID] = c.detached[t.OID].Merge(o)
		c.optionKeys[t.OID] = append(c.optionKeys[t.OID], entry)
	}
	if replaced || bound.Detached {
		return o, false
	}
	if !isName(entry) { // the tables of a pattern need not have all of its columns
		o.Gone = append(o.Gone, missingColumns(o, bound)...)
	}
	c.Options[name] = c.Options[name].Merge(o)
	c.optionKeys[t.OID] = append(c.optionKeys[t.OID], name)
	if moved {
		// The old name must stay in the file if another table has it, or will.
		renamed = append(renamed, "the table is "+name+" now, and its columns stay hidden; add an entry for that name")
	}
	for _, text := range renamed {
		if text = fmt.Sprintf("source.columns.%s: %s", entry, text); !slices.Contains(c.Renamed, text) {
			c.Renamed = append(c.Renamed, text)
		}
	}
	return o, true
}

// missingColumns returns the columns that o names and a table lacks.
func missingColumns(o router.ColumnOptions, t checkpoint.HiddenTable) []string {
	named := slices.Concat(o.Include, o.Exclude, slices.Collect(maps.Keys(o.Masks)))
	return slices.DeleteFunc(named, func(column string) bool { return slices.Contains(t.Layout, column) })
}

// knownAs returns the previous bindings of an entry. If it was corrected, they are stored under one of former,
// the entries that have left the file.
func knownAs(
	entry string, former []string, known map[string][]checkpoint.HiddenTable, tables tableIndex,
) []checkpoint.HiddenTable {
	before := known[entry]
	isCovered := func(t checkpoint.HiddenTable) bool {
		i, exists := tables.byOID[t.OID]
		return exists && glob.Covers(entry, tables.names[i])
	}
	for _, old := range former {
		if isName(old) && slices.ContainsFunc(known[old], isCovered) { // with its former tables and partitions
			before = slices.Concat(before, known[old])
			continue
		}
		for _, t := range known[old] {
			if isCovered(t) {
				before = append(slices.Clip(before), t)
			}
		}
	}
	return before
}

// maxDropped limits how many dropped tables an entry remembers, in case a job replaces its table regularly.
const maxDropped = 32

// Layout returns checkpoint.HiddenTable.Layout.
func Layout(t replication.NumberedTable) (layout []string) {
	for n, name := range t.Columns {
		layout = append(layout, make([]string, max(int(n)-len(layout), 0))...)
		layout[n-1] = name
	}
	return layout
}

// namesOf returns the part of Columns.Names for one table.
func namesOf(bound checkpoint.HiddenTable, t replication.NumberedTable) string {
	names := fmt.Sprintf("%d %q:", t.OID, t)
	for _, column := range slices.Sorted(maps.Keys(bound.Columns)) {
		for _, n := range bound.Columns[column] {
			names += fmt.Sprintf(" %d %q", n, t.Columns[n])
		}
	}
	return names + "\n"
}

// bindTable returns a table's options with both the current and the former column names.
func bindTable(
	o router.ColumnOptions, was checkpoint.HiddenTable, t replication.NumberedTable,
) (router.ColumnOptions, checkpoint.HiddenTable, []string) {
	o = o.Expand(slices.AppendSeq(slices.Collect(maps.Values(t.Columns)), maps.Keys(was.Columns)))
	if o.Include != nil {
		return bindIncluded(o, was, t)
	}
	return bindHidden(o, was, t)
}

// bindHidden follows the masked and excluded columns. It also returns warnings about renamed ones.
func bindHidden(
	o router.ColumnOptions, was checkpoint.HiddenTable, t replication.NumberedTable,
) (router.ColumnOptions, checkpoint.HiddenTable, []string) {
	now := checkpoint.HiddenTable{OID: t.OID, Columns: map[string][]int16{}, Layout: Layout(t)}
	now.Partitioned, now.Names = t.Partitioned, map[int16][]string{}
	o.Exclude, o.Masks, o.Gone = slices.Clone(o.Exclude), maps.Clone(o.Masks), slices.Clone(o.Gone)
	var renamed []string
	hides := func(name string) bool { _, masked := o.Masks[name]; return masked || slices.Contains(o.Exclude, name) }
	// hideLike hides a column in the same way as another.
	hideLike := func(name, other string) {
		if m, masked := o.Masks[other]; masked {
			o.Masks[name] = m
		} else {
			o.Exclude = append(o.Exclude, name)
		}
	}
	configured := slices.Concat(o.Exclude, slices.Collect(maps.Keys(o.Masks)))
	slices.Sort(configured)
	for _, name := range configured {
		bound := slices.DeleteFunc(slices.Clone(was.Columns[name]), func(n int16) bool { return t.Columns[n] == "" })
		for n, column := range t.Columns {
			if column == name && !slices.Contains(bound, n) {
				bound = append(bound, n)
			}
		}
		slices.Sort(bound)
		exists := false
		for _, n := range bound {
			column := t.Columns[n]
			exists = exists || column == name
			if !hides(column) {
				hideLike(column, name)
				renamed = append(renamed, fmt.Sprintf("column %q is %q now, and stays hidden; add the new name", name, column))
			}
		}
		_, existed := was.Columns[name] // without numbers if it was dropped before a restore
		if existed && !exists && !slices.Contains(o.Gone, name) {
			o.Gone = append(o.Gone, name) // rows still in the WAL keep their mask
		}
		// Keep the numbers of dropped columns. The WAL may have them under any name.
		if all := slices.Concat(bound, was.Columns[name]); len(all) > 0 {
			slices.Sort(all)
			now.Columns[name] = slices.Compact(all)
			now.Layout = append(now.Layout, make([]string, max(int(slices.Max(all))-len(now.Layout), 0))...)
		} else if existed {
			now.Columns[name] = []int16{}
		}
	}
	// A hidden column keeps every name that it has had, unless the include list has that very name.
	numbers := map[string][]int16{"": {0}} // see checkpoint.HiddenTable.Names
	maps.Copy(numbers, now.Columns)
	for _, name := range append(configured, "") {
		for _, n := range numbers[name] {
			for _, former := range formerNames(was, n, t.Columns[n]) {
				if former != name && !slices.Contains(now.Names[n], former) {
					now.Names[n] = append(now.Names[n], former)
				}
				if hides(former) || slices.Contains(o.Include, former) {
					continue
				}
				if slices.Contains(now.Layout, former) && !o.Hides(former) {
					renamed = append(renamed, fmt.Sprintf("column %q has a former name of a hidden one, and is hidden too; "+
						"to send it, list it under include, as in [\"*\", %[1]q]", former))
				}
				hideLike(former, name)
				o.Gone = append(o.Gone, former)
			}
		}
	}
	if len(now.Names) == 0 {
		now.Names = nil
	}
	slices.Sort(o.Gone)
	return o, now, renamed
}

// formerNames returns the names that column n is known to have had. current is empty if it was dropped.
func formerNames(was checkpoint.HiddenTable, n int16, current string) []string {
	names := append([]string{current}, was.Names[n]...)
	for name, numbers := range was.Columns {
		if slices.Contains(numbers, n) {
			if names = append(names, name); int(n) <= len(was.Layout) {
				names = append(names, was.Layout[n-1])
			}
		}
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == "" })
}
