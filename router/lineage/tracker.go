package lineage

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
)

// Tracker follows the partition trees of a database. It is safe for concurrent use.
type Tracker struct {
	rules   Rules
	version atomic.Uint64
	// reading is held from a catalog query until its result is stored, so that no result replaces a newer one.
	reading sync.Mutex
	state   atomic.Pointer[forest] // replaced, never modified
	secrets Secrets
}

// forest is what a Tracker knows at one time.
type forest struct {
	tables      map[uint32]checkpoint.BoundTable // all tables that were seen, by OID
	attached    map[uint32]bool                  // the current partitions
	partitioned map[uint32]bool
	roots       map[uint32]uint32 // by child; see Families
	outboxes    map[uint32]string // the tables that are or were outboxes, with their names then
	senders     map[uint32]string // the outboxes of other connectors, with the name of the connector

	bound, hidden map[uint32]*hiddenTable // as set by Tracker.Hide, and with what the catalog shows since
	// captured holds the names under which each table is or was captured, and owners the reverse.
	captured map[uint32][]string
	owners   map[string][]uint32
	writers  *writers
	// unsent holds the former names of tables under which their rows in the stream are not sent.
	unsent map[namedTable]bool
	// alike holds the captured tables that would wait for a decision if they were new.
	alike map[uint32]checkpoint.Doubt
	// accepted holds the tables that were captured before this session, or in spite of their likeness.
	accepted map[uint32]bool
	cleared  map[uint32]bool  // the tables about which the last review had no doubt
	shapes   map[uint32]shape // as in the catalog
	likeness *likeness        // nil if no table is protected
	resumed  *resumed         // nil after the first Refresh
}

type namedTable struct {
	oid  uint32
	name string
}

// wasCaptured reports whether a table is or was captured under any name.
func (f forest) wasCaptured(oid uint32) bool { return f.captured[oid] != nil }

func (f forest) wasCapturedAs(oid uint32, name string) bool {
	return slices.Contains(f.captured[oid], name)
}

// New returns a Tracker that continues from a checkpoint. Call Refresh before anything else.
func New(rules Rules, cp checkpoint.Checkpoint) *Tracker {
	t := &Tracker{rules: rules}
	t.secrets.tables, t.secrets.rules, t.secrets.version = &t.state, &t.rules, &t.version
	t.Restore(cp)
	return t
}

// Restore replaces all knowledge with that of a checkpoint.
func (t *Tracker) Restore(cp checkpoint.Checkpoint) {
	t.reading.Lock()
	defer t.reading.Unlock()
	b := cp.Bindings.Clone()
	f := forest{
		tables: map[uint32]checkpoint.BoundTable{}, captured: map[uint32][]string{}, bound: hiddenTables(b.Hidden),
		resumed: newResumed(t.rules, cp), accepted: map[uint32]bool{}, unsent: map[namedTable]bool{},
		writers: storedWriters(cp.Members), outboxes: storedOutboxes(cp.Members),
	}
	add := func(oid uint32, name string) {
		f.tables[oid] = checkpoint.BoundTable{}
		if !b.Tables[oid].Waited {
			f.captured[oid] = append(f.captured[oid], name)
			f.accepted[oid] = true
		}
	}
	for oid, p := range cp.Tables {
		add(oid, p.Table)
	}
	for name, m := range cp.Members {
		add(m.OID, name)
	}
	f.restoreParents(cp.Trees)
	for oid, table := range b.Tables {
		if table.Waited && !waits(table) { // it was decided
			f.captured[oid] = []string{table.String()}
			table.Waited = cp.Tables[oid].State != checkpoint.TableDone
		}
		f.tables[oid] = table
	}
	t.secrets.restore(cp, f.bound)
	t.store(f)
}

// Hide sets the tables that have hidden columns, for the next Refresh.
func (t *Tracker) Hide(bound map[string][]checkpoint.HiddenTable) {
	t.reading.Lock()
	defer t.reading.Unlock()
	f := t.load()
	f.bound = hiddenTables(bound)
	t.store(f)
}

func (t *Tracker) load() forest { return *t.state.Load() }

func (t *Tracker) store(f forest) {
	if old := t.state.Swap(&f); old == nil || !old.selectsLike(f) {
		t.version.Add(1)
	}
}

func (f forest) selectsLike(other forest) bool {
	sameTrees := maps.Equal(f.tables, other.tables) && maps.Equal(f.attached, other.attached)
	return sameTrees && maps.Equal(f.unsent, other.unsent)
}

// Version changes whenever the result of Selects or Bind may change.
func (t *Tracker) Version() uint64 { return t.version.Load() }

// Bind returns b with what a later start must know, or b itself if it has that already.
func (t *Tracker) Bind(b *checkpoint.Bindings) *checkpoint.Bindings {
	f, next := t.load(), b.Clone()
	kept, retired := map[uint32]checkpoint.BoundTable{}, map[uint32]bool{}
	keep := func(oid uint32, table checkpoint.BoundTable) {
		if _, listed := kept[oid]; !listed {
			kept[oid] = table
		}
		maps.Insert(kept, f.ancestors(oid))
		for _, at := range f.everInheritedFrom(oid) {
			kept[at] = f.tables[at]
		}
	}
	for _, h := range next.Retired {
		retired[h.OID] = true
	}
	for oid, table := range f.tables {
		switch {
		case hasOwnHistory(table), t.ignoresDetached(f, oid):
		case !t.dependsOnAncestor(f, oid, retired):
			continue
		case f.attached[oid]: // the catalog has its name, and a table may have thousands of partitions
			table.Schema, table.Name = "", ""
		}
		keep(oid, table)
	}
	// A restore into another cluster changes all OIDs. The other bindings then need the names.
	bound := slices.Collect(maps.Keys(next.Filtered))
	for _, tables := range next.Hidden {
		for _, h := range tables {
			bound = append(bound, h.OID)
		}
	}
	for _, oid := range bound {
		if f.tables[oid].Name != "" {
			keep(oid, f.tables[oid])
		}
	}
	if changed := t.secrets.bind(next); !changed && maps.Equal(kept, next.Tables) {
		return b
	}
	next.Tables = kept
	return next
}

// hasOwnHistory reports whether something is known about a table itself that the catalog will not show later.
func hasOwnHistory(t checkpoint.BoundTable) bool {
	protected := t.Excluded || t.Filter != ""
	doubted := t.Waited || waits(t)
	hasStoredColumns := t.Columns != "" // by which its copies are known after a DROP
	return protected || doubted || hasStoredColumns || t.RenamedFrom != ""
}

// dependsOnAncestor reports whether a rule of an ancestor applies to a table. retired holds the tables of
// checkpoint.Bindings.Retired.
func (t *Tracker) dependsOnAncestor(f forest, oid uint32, retired map[uint32]bool) bool {
	b := f.tables[oid]
	for at := range f.ancestors(oid) {
		if t.protects(f, at) || retired[at] {
			return true
		}
		if b.OwnName && !t.rules.matches(b) { // only an ancestor can select it
			return true
		}
	}
	if _, follows := f.roots[oid]; follows {
		return true
	}
	return slices.ContainsFunc(f.everInheritedFrom(oid), func(at uint32) bool { return t.protects(f, at) })
}

// protects reports whether any values of a table must not be sent, or not as plain rows.
func (t *Tracker) protects(f forest, oid uint32) bool {
	r, b := t.rules, f.tables[oid]
	if r.withholds(b) {
		return true
	}
	if f.hidden[oid] != nil || slices.Contains(r.Hidden, b.String()) {
		return true
	}
	if b.Filter != "" || glob.Any(r.Filtered, b.String()) {
		return true
	}
	return glob.Any(r.Outboxes, b.String())
}
