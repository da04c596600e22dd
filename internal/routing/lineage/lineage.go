package lineage

import (
	"iter"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/base/wording"
)

// Rules is the part of the configuration that passes from a table to its partitions, later names and copies.
type Rules struct {
	// Match reports whether source.tables selects a name.
	Match func(schema, table string) bool
	// Explicit reports whether source.tables excludes a name, or lists it without a pattern. It may be nil.
	Explicit func(schema, table string) bool
	// Patterns lists what source.tables selects.
	Patterns []string
	// Hidden, Filtered and Outboxes list the entries of source.columns, source.rows and outbox.
	Hidden, Filtered, Outboxes []string
	// Wants returns the columns that an entry of Hidden excludes or masks, and does not list as gone.
	Wants func(entry string) []string
	// Hides reports whether source.columns hides a column of a schema.table. Both may be nil without Hidden.
	Hides func(table, column string) bool
	// Topic, if not nil, returns the topic of a table.
	Topic func(schema, table string) string
	// Publication is the name of an existing publication. It is empty for managed ones, which list only roots.
	Publication string
}

func (r Rules) explicit(schema, table string) bool {
	return r.Explicit != nil && r.Explicit(schema, table)
}

// names reports whether source.tables or an outbox entry says what happens to a table, whatever it holds.
func (r Rules) names(t checkpoint.BoundTable) bool {
	return r.explicit(t.Schema, t.Name) || glob.Any(r.Outboxes, t.String())
}

// lists reports whether any part of the configuration has a table's own name.
func (r Rules) lists(t checkpoint.BoundTable) bool {
	return r.names(t) || slices.Contains(r.Hidden, t.String()) || slices.Contains(r.Filtered, t.String())
}

// RefuseUndecided returns a refusal if one of the tables waits for a decision that the configuration still lacks. nil
// stands for all tables.
func (r Rules) RefuseUndecided(cp checkpoint.Checkpoint, tables []string, risk string) error {
	var names []string
	for _, t := range cp.Bindings.Clone().Tables {
		if t.Doubt.Why != "" && t.Dropped == 0 && r.Match(t.Schema, t.Name) && !r.lists(t) &&
			(tables == nil || slices.Contains(tables, t.String())) {
			names = append(names, t.String())
		}
	}
	if names == nil {
		return nil
	}
	slices.Sort(names)
	return &checkpoint.Refusal{
		What: "the rows of " + wording.List(names, 20) + " wait for a decision in the configuration", Risk: risk,
		Remedy: "add each name to source.tables, as " + quoting.Exclusion(names[0]) + " to leave it out or without " +
			"the ! to send it; walrelay check shows why it waits",
	}
}

func (r Rules) excludes(t checkpoint.BoundTable) bool {
	return r.explicit(t.Schema, t.Name) && !r.Match(t.Schema, t.Name)
}

// withholds reports whether no row of t, or of its partitions, may be sent.
func (r Rules) withholds(t checkpoint.BoundTable) bool { return r.excludes(t) || keptBack(t) }

// keptBack reports whether a table is withheld although the configuration does not exclude it. Removing the exclusion of
// a dropped table releases nothing: the file was only tidied up.
func keptBack(t checkpoint.BoundTable) bool { return t.Doubt.Why != "" || t.Excluded && t.Dropped != 0 }

// decides reports whether entries give a table all that they give to another, or something meant for it instead. An
// entry that covers both says nothing about what only the other has.
func decides(entries []string, table, other string) bool {
	covered, lacks := false, false
	for _, entry := range entries {
		own, theirs := glob.Covers(entry, table), glob.Covers(entry, other)
		if own && !theirs {
			return true
		}
		covered, lacks = covered || own, lacks || theirs && !own
	}
	return covered && !lacks
}

// protects reports whether any values of a table must not be sent, or not as plain rows.
func (t *Tracker) protects(f forest, oid uint32) bool {
	r, b := t.rules, f.tables[oid]
	return r.withholds(b) || f.hidden[oid] != nil || slices.Contains(r.Hidden, b.String()) ||
		b.Filter != "" || glob.Any(r.Filtered, b.String()) || glob.Any(r.Outboxes, b.String())
}

// Tracker follows the partition trees of a database. It is safe for concurrent use.
type Tracker struct {
	rules   Rules
	version atomic.Uint64
	// reading is held from a catalog query until its result is stored, so that no result replaces a newer one.
	reading sync.Mutex
	state   atomic.Pointer[forest] // replaced, never modified
}

// forest is what a Tracker knows at one time.
type forest struct {
	tables      map[uint32]checkpoint.BoundTable // all tables that were seen, by OID
	attached    map[uint32]bool                  // the current partitions
	partitioned map[uint32]bool

	bound, hidden map[uint32]*hiddenTable // as set by Tracker.Hide, and with what the catalog shows since
	// captured holds the names under which each table is or was captured, and owners the reverse.
	captured map[uint32][]string
	owners   map[string][]uint32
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

// New returns a Tracker that continues from a checkpoint. Call Refresh before anything else.
func New(rules Rules, cp checkpoint.Checkpoint) *Tracker {
	t := &Tracker{rules: rules}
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
	}
	add := func(oid uint32, name string) {
		if f.tables[oid] = (checkpoint.BoundTable{}); !b.Tables[oid].Waited {
			f.captured[oid], f.accepted[oid] = append(f.captured[oid], name), true
		}
	}
	for oid, p := range cp.Tables {
		add(oid, p.Table)
	}
	for name, m := range cp.Members {
		add(m.OID, name)
	}
	for oid, table := range b.Tables {
		if table.Waited && table.Doubt.Why == "" { // it was decided
			f.captured[oid] = []string{table.String()}
			table.Waited = cp.Tables[oid].State != checkpoint.TableDone
		}
		f.tables[oid] = table
	}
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
	if old := t.state.Swap(&f); old == nil || !maps.Equal(old.tables, f.tables) ||
		!maps.Equal(old.attached, f.attached) || !maps.Equal(old.unsent, f.unsent) {
		t.version.Add(1)
	}
}

// Version changes whenever the result of Selects or Bind may change.
func (t *Tracker) Version() uint64 { return t.version.Load() }

// ancestors yields the tables that a table is or was a partition of, nearest first.
func (f forest) ancestors(oid uint32) iter.Seq2[uint32, checkpoint.BoundTable] {
	return func(yield func(uint32, checkpoint.BoundTable) bool) {
		seen := []uint32{0, oid} // a former parent may have become a partition of its child
		for at := f.tables[oid].Parent; !slices.Contains(seen, at); at = f.tables[at].Parent {
			if seen = append(seen, at); !yield(at, f.tables[at]) {
				return
			}
		}
	}
}

// Selects reports whether source.tables captures a table under the given name.
func (t *Tracker) Selects(oid uint32, schema, table string) bool {
	selected, _ := t.decide(t.load(), oid, schema, table)
	return selected
}

// decide is Selects. excludedBy is the ancestor whose exclusion applies, or 0.
func (t *Tracker) decide(f forest, oid uint32, schema, table string) (selected bool, excludedBy uint32) {
	selected = t.rules.Match(schema, table)
	if t.rules.explicit(schema, table) {
		return selected, 0
	}
	if f.withholds(oid, schema+"."+table) {
		return false, 0
	}
	sent := selected && f.captured[oid] != nil
	for at, above := range f.ancestors(oid) {
		if sent && f.explains(oid, above) {
			above.Doubt = checkpoint.Doubt{}
		}
		// The rows of an outbox were sent as events.
		if t.rules.withholds(above) || !f.attached[oid] && f.captured[oid] == nil && !f.tables[oid].OwnName &&
			glob.Any(t.rules.Outboxes, above.String()) {
			return false, at
		}
		selected = selected || f.tables[oid].OwnName && t.rules.Match(above.Schema, above.Name)
		if t.rules.explicit(above.Schema, above.Name) {
			break
		}
	}
	return selected, 0
}

// explains reports whether a parent waits because it lacks the entries of a partition, which still has them. A dropped
// parent is not judged again, so its doubt may have a former name of that table. The protection itself counts then.
func (f forest) explains(oid uint32, parent checkpoint.BoundTable) bool {
	d, b, h := parent.Doubt, f.tables[oid], f.bound[oid]
	alike := d.Why == LikeFiltered && b.Filter != "" ||
		d.Why == LikeHidden && h != nil && len(without(SplitNames(d.Columns), h.names)) == 0
	return d.Of == b.String() && (d.Why == LikeHidden || d.Why == LikeFiltered) || parent.Dropped != 0 && alike
}

// withholds reports whether a table's own history keeps its rows under a name from being sent.
func (f forest) withholds(oid uint32, name string) bool {
	b := f.tables[oid]
	switch {
	case b.Name == "" || b.String() == name:
		return keptBack(b)
	case slices.Contains(f.captured[oid], name):
		return false
	}
	rotated := b.Late && f.owners[name] != nil // it had a captured name between two polls, and was then archived
	return b.Doubt.Why != "" || f.unsent[namedTable{oid, name}] || !rotated && (b.Excluded && !b.Sent || f.replaces(oid))
}

// replaces reports whether a table has taken the name of another captured table. Its rows are read under that name.
func (f forest) replaces(oid uint32) bool {
	return slices.ContainsFunc(f.owners[f.tables[oid].String()], func(other uint32) bool { return other != oid })
}

// SelectsName is Selects for the existing table with a name. Without such a table, only the name counts.
func (t *Tracker) SelectsName(schema, table string) bool {
	for oid, b := range t.load().tables {
		if b.Schema == schema && b.Name == table && b.Dropped == 0 {
			return t.Selects(oid, schema, table)
		}
	}
	return t.rules.Match(schema, table)
}

// Inherits reports whether match accepts a table that oid is or was a partition of.
func (t *Tracker) Inherits(oid uint32, match func(schema, table string) bool) bool {
	for _, above := range t.load().ancestors(oid) {
		if match(above.Schema, above.Name) {
			return true
		}
	}
	return false
}

// Attached reports whether a table is a partition now.
func (t *Tracker) Attached(oid uint32) bool { return t.load().attached[oid] }

// leaves yields the attached partitions that hold rows and are published under their own name.
func (f forest) leaves() iter.Seq2[uint32, checkpoint.BoundTable] {
	return func(yield func(uint32, checkpoint.BoundTable) bool) {
		parents := map[uint32]bool{}
		for oid := range f.attached {
			parents[f.tables[oid].Parent] = true
		}
		for oid := range f.attached {
			if b := f.tables[oid]; b.OwnName && !parents[oid] && !yield(oid, b) {
				return
			}
		}
	}
}

// ByLeaf returns the tables whose partitions are published under their own names, and how many of those are selected.
func (t *Tracker) ByLeaf() map[uint32]int {
	f, roots := t.load(), map[uint32]int{}
	for oid, b := range f.leaves() {
		n := 0
		if selected, _ := t.decide(f, oid, b.Schema, b.Name); selected {
			n = 1
		}
		for at := range f.ancestors(oid) {
			roots[at] += n
		}
	}
	return roots
}

// Leaves returns the names of the selected partitions of root that are published under their own name.
func (t *Tracker) Leaves(root string) (names []string) {
	isRoot := func(schema, table string) bool { return schema+"."+table == root }
	for oid, b := range t.load().leaves() {
		if t.Inherits(oid, isRoot) && t.Selects(oid, b.Schema, b.Name) {
			names = append(names, b.String())
		}
	}
	slices.Sort(names)
	return names
}

// Withheld returns the detached partitions that only an inherited exclusion keeps from being captured, by the name of
// the excluded table.
func (t *Tracker) Withheld() map[string][]string {
	f, byRoot := t.load(), map[string][]string{}
	for _, oid := range slices.Sorted(maps.Keys(f.tables)) {
		b := f.tables[oid]
		if b.Parent == 0 || b.Dropped != 0 || f.attached[oid] || !t.rules.Match(b.Schema, b.Name) {
			continue
		}
		if _, at := t.decide(f, oid, b.Schema, b.Name); at != 0 {
			byRoot[f.tables[at].String()] = append(byRoot[f.tables[at].String()], b.String())
		}
	}
	return byRoot
}

// Ancestors returns the tables that a table is or was a partition of.
func (t *Tracker) Ancestors(oid uint32) (above []uint32) {
	for at := range t.load().ancestors(oid) {
		above = append(above, at)
	}
	return above
}

// Bind returns b with what a later start must know, or b itself if it has that already.
func (t *Tracker) Bind(b *checkpoint.Bindings) *checkpoint.Bindings {
	f, next := t.load(), b.Clone()
	kept, retired := map[uint32]checkpoint.BoundTable{}, map[uint32]bool{}
	for _, h := range next.Retired {
		retired[h.OID] = true
	}
	for oid, table := range f.tables {
		own := table.Excluded || table.Waited || table.Doubt.Why != "" || table.Filter+table.Columns != ""
		if !own && !t.inheritsAny(f, oid, retired) {
			continue
		}
		if f.attached[oid] && !own { // the catalog has its name, and a table may have thousands of partitions
			table.Schema, table.Name = "", ""
		}
		if _, named := kept[oid]; !named {
			kept[oid] = table
		}
		maps.Insert(kept, f.ancestors(oid))
	}
	// A restore into another cluster changes all OIDs. The other bindings then need the names.
	bound := slices.Collect(maps.Keys(next.Filtered))
	for _, tables := range next.Hidden {
		for _, h := range tables {
			bound = append(bound, h.OID)
		}
	}
	for _, oid := range bound {
		if _, listed := kept[oid]; !listed && f.tables[oid].Name != "" {
			kept[oid] = f.tables[oid]
			maps.Insert(kept, f.ancestors(oid))
		}
	}
	if maps.Equal(kept, next.Tables) {
		return b
	}
	next.Tables = kept
	return next
}

// inheritsAny reports whether a rule of an ancestor applies to a table. retired holds the tables of
// checkpoint.Bindings.Retired.
func (t *Tracker) inheritsAny(f forest, oid uint32, retired map[uint32]bool) bool {
	b := f.tables[oid]
	for at := range f.ancestors(oid) {
		if t.protects(f, at) || retired[at] || b.OwnName && !t.rules.Match(b.Schema, b.Name) {
			return true
		}
	}
	return false
}
