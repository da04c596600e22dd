package bindings

import (
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/replication"
)

// The code in mapping*.go remembers which columns the events of an outbox table come from, so that a migration moves no
// event to another topic or key. It works once per version of a table, and never for a row.
//
// Invariants:
//
//  1. A mapping is made when an entry first fits its table. Only the columns of that time are recognised, by their
//     names of that time.
//  2. A name in the entry is bound to a column's number when it is first used, and until it leaves the entry.
//  3. A dropped column passes its part on to a column with its name.
//  4. A table that takes the name of an outbox takes its mapping, by the names of the columns. So does a restored
//     table, and a new table of a pattern that has the same columns as an older one.
//  5. The stream has no column numbers. They follow from the order of the columns, which never changes; see align.

// maxDropped is how many dropped tables keep their mappings, for the rows in the WAL and for their successors.
const maxDropped = 32

// Catalog reads the columns of tables. *lookup.Lookup implements it.
type Catalog interface {
	// Layouts returns the names of the columns by number, with "" for dropped ones. It leaves out dropped tables.
	Layouts(oids []uint32) (map[uint32][]string, error)
	WaitForDDL(table uint32, xid checkpoint.XID) (visible bool, err error)
}

type table struct {
	name    string
	columns columns
}

// Mappings holds the mappings of a connector for one session or command. It is safe for concurrent use.
type Mappings struct {
	changed atomic.Bool // since the last Bind

	mu        sync.Mutex
	tables    map[uint32]table
	layouts   map[uint32]layout // as last read
	notes     map[uint32][]string
	namesakes map[uint32][]Namesake
}

// Namesake is a pair of columns: events use the renamed one, and the other has taken its former name.
type Namesake struct{ Used, Other string }

// Mapper returns a function for router.Options.Mapper. entries lists the names and patterns of the outbox entries.
func (b *Mappings) Mapper(c Catalog, entries []string) func(extras.OutboxRows) (extras.Mapping, error) {
	entryOf := map[string]string{}
	for _, entry := range entries {
		entryOf[entry] = entry
	}
	return func(rows extras.OutboxRows) (extras.Mapping, error) {
		b.mu.Lock()
		defer b.mu.Unlock()
		if err := b.refresh(c, rows); err != nil {
			return nil, err
		}
		v := &view{book: b, rows: rows, named: map[string]int{}}
		v.columns, v.established = b.columnsOf(rows, entryOf)
		v.at = align(rows.Columns, v.columns.numbered())
		return v, nil
	}
}

// refresh reads the columns of all tables at first, and later those of a table whose rows have others.
func (b *Mappings) refresh(c Catalog, rows extras.OutboxRows) error {
	if slices.Equal(b.layouts[rows.OID].live(), rows.Columns) {
		return nil
	}
	if rows.XID != 0 { // after a timeout, align goes by the earlier names
		if _, err := c.WaitForDDL(rows.OID, checkpoint.XID(rows.XID)); err != nil {
			return err
		}
	}
	oids := []uint32{rows.OID}
	if len(b.layouts) == 0 {
		oids = slices.AppendSeq(oids, maps.Keys(b.tables))
	}
	found, err := c.Layouts(oids)
	if err != nil {
		return err
	}
	for _, oid := range oids {
		b.layouts[oid] = found[oid]
		if t, ok := b.tables[oid]; ok {
			b.set(oid, table{t.name, t.columns.follow(found[oid])})
		}
	}
	return nil
}

// columnsOf returns a table's own mapping, or that of its predecessor or of a like table, or else a new one.
func (b *Mappings) columnsOf(rows extras.OutboxRows, entryOf map[string]string) (_ columns, established bool) {
	if t, ok := b.tables[rows.OID]; ok {
		return t.columns, true
	}
	l := b.layouts[rows.OID]
	if len(l) == 0 {
		l = rows.Columns
	}
	var predecessor, sibling uint32
	entry, names := glob.Value(entryOf, rows.Table), l.live()
	for oid, t := range b.tables {
		if t.name == rows.Table {
			predecessor = max(predecessor, oid)
		}
		isOldest := sibling == 0 || oid < sibling
		if isOldest && t.columns.areExactly(names) && glob.Value(entryOf, t.name) == entry {
			sibling = oid
		}
	}
	for _, oid := range []uint32{predecessor, sibling} {
		if oid != 0 {
			return b.tables[oid].columns.passTo(l), true
		}
	}
	return firstColumns(l), false
}

func (b *Mappings) set(oid uint32, t table) {
	if !reflect.DeepEqual(b.tables[oid], t) {
		b.tables[oid] = t
		b.changed.Store(true)
	}
}

// Has reports whether a table has a mapping.
func (b *Mappings) Has(oid uint32) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, ok := b.tables[oid]
	return ok
}

// Forget removes a mapping that was made too early. The table must have had no event.
func (b *Mappings) Forget(oid uint32) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.tables, oid)
}

// Notes returns what an operator should know about the last version of a table that has fit its entry.
func (b *Mappings) Notes(oid uint32) []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.notes[oid]
}

// Namesakes returns those of the last version of a table that has fit its entry.
func (b *Mappings) Namesakes(oid uint32) []Namesake {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.namesakes[oid]
}

// Find returns the indexes of some columns in an earlier version of their table, or nil if that lacks one.
func (b *Mappings) Find(rel *replication.Relation, names []string) (indexes []int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var earlier []string
	for _, c := range rel.Columns {
		earlier = append(earlier, c.Name)
	}
	cs := b.tables[rel.OID].columns.numbered()
	aligned := align(earlier, cs)
	for _, name := range names {
		at := cs.find(name)
		i := slices.Index(aligned, at)
		if at < 0 || i < 0 {
			return nil
		}
		if cs.find(earlier[i]) >= 0 && !slices.Contains(cs[at].Names, earlier[i]) {
			return nil // a partition may have its columns in another order
		}
		indexes = append(indexes, i)
	}
	return indexes
}

// CurrentNames returns the latest names of some columns of a table.
func (b *Mappings) CurrentNames(oid uint32, names []string) []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	cs, current := b.tables[oid].columns, slices.Clone(names)
	for i, name := range names {
		if at := cs.find(name); at >= 0 {
			current[i] = latest(cs[at])
		}
	}
	return current
}
