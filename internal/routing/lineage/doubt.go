package lineage

import (
	"cmp"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/replication"
)

// The values of checkpoint.Doubt.Why.
const (
	WasExcluded  = "renamed"  // it was excluded under another name
	LostEntry    = "entry"    // it was renamed or detached, and its entry was removed or hides fewer columns
	LikeExcluded = "excluded" // it looks like a table that is excluded, or a partitioned outbox
	LikeFiltered = "filtered" // it looks like a table with a row filter
	LikeHidden   = "hidden"   // it looks like a table with hidden columns
	LacksHidden  = "lacks"    // the same, but it has other columns in their place
	SharesTopic  = "topic"    // it has the topic of a table with hidden columns or a row filter
)

// hiddenTable is what all entries of source.columns hide in a table.
type hiddenTable struct {
	checkpoint.HiddenTable
	// names holds every name that its hidden columns have had. The empty name stands for the columns that are yet to
	// come, which an include list hides.
	names []string
	// shared lists its entries that have been bound to other tables too.
	shared []string
}

func hiddenTables(bound map[string][]checkpoint.HiddenTable) map[uint32]*hiddenTable {
	all := map[uint32]*hiddenTable{}
	for _, entry := range slices.Sorted(maps.Keys(bound)) {
		for _, t := range bound[entry] {
			h := cmp.Or(all[t.OID], &hiddenTable{HiddenTable: t})
			if h.Retired != 0 { // a current binding has the current layout
				h.HiddenTable = t
			}
			h.names = slices.AppendSeq(h.names, maps.Keys(t.Columns))
			h.names = append(h.names, slices.Concat(slices.Collect(maps.Values(t.Names))...)...)
			if list := slices.Collect(maps.Keys(t.Included)); len(list) > 0 {
				listed := func(column string) bool { return glob.AnyColumn(list, column) }
				h.names = append(h.names, slices.DeleteFunc(append([]string{""}, t.Layout...), listed)...)
			}
			if len(bound[entry]) > 1 {
				h.shared = append(h.shared, entry)
			}
			slices.Sort(h.names)
			h.names, all[t.OID] = slices.Compact(h.names), h
		}
	}
	return all
}

// hiddenNow adds the names that hidden columns have got since they were bound. One migration may add or rename such a
// column and copy its table, and the stream shows the copy first.
func (t *Tracker) hiddenNow(f forest, tables []replication.NumberedTable) map[uint32]*hiddenTable {
	all := map[uint32]*hiddenTable{}
	maps.Copy(all, f.bound)
	for _, table := range tables {
		was := f.shapes[table.OID]
		unchanged := f.hidden[table.OID] == nil && was.table.String() == table.String() &&
			slices.Equal(was.columns, slices.Sorted(maps.Values(table.Columns)))
		if all[table.OID] == nil && (unchanged || !glob.Any(t.rules.Hidden, table.String())) {
			continue
		}
		h := *cmp.Or(all[table.OID], &hiddenTable{})
		for n, name := range table.Columns {
			former := ""
			if int(n) <= len(h.Layout) {
				former = h.Layout[n-1]
			}
			unlisted := len(h.Included) > 0 && !glob.AnyColumn(slices.Collect(maps.Keys(h.Included)), name)
			if name != former && !slices.Contains(h.names, name) && (unlisted ||
				former != "" && slices.Contains(h.names, former) || t.rules.Hides != nil && t.rules.Hides(table.String(), name)) {
				h.names, all[table.OID] = slices.Sorted(slices.Values(append(slices.Clip(h.names), name))), &h
			}
		}
	}
	return all
}

// resumed is what the first Refresh after a Restore needs from the checkpoint.
type resumed struct {
	first   bool // no table was captured yet
	unknown bool // the release that wrote it did not record the captured tables
	// lost holds the tables whose entry is no longer in the configuration, or no longer hides one of their columns.
	lost map[uint32]checkpoint.Doubt
}

func newResumed(rules Rules, cp checkpoint.Checkpoint) *resumed {
	r := &resumed{
		first:   len(cp.Members) == 0 && cp.LastPoll.LSN == 0 && len(cp.Tables) == 0,
		unknown: !cp.IsZero() && cp.Bindings == nil && len(cp.Members) == 0, lost: map[uint32]checkpoint.Doubt{},
	}
	b := cp.Bindings.Clone()
	for oid, entry := range b.Filtered {
		if !slices.Contains(rules.Filtered, entry) {
			r.lost[oid] = checkpoint.Doubt{Why: LostEntry, Of: entry}
		}
	}
	for entry, tables := range b.Hidden {
		for _, t := range tables {
			var names []string
			kept, exposed := slices.Contains(rules.Hidden, entry), false
			for name, numbers := range t.Columns {
				for _, n := range numbers {
					if int(n) <= len(t.Layout) && t.Layout[n-1] != "" {
						names = append(names, t.Layout[n-1])
						exposed = exposed || !kept || !rules.Hides(entry, name) && !rules.Hides(entry, t.Layout[n-1])
					}
				}
			}
			if slices.Sort(names); exposed {
				r.lost[t.OID] = checkpoint.Doubt{Why: LostEntry, Of: entry, Columns: joinNames(slices.Compact(names))}
			}
		}
	}
	return r
}

// review decides which tables wait for a decision, and which are captured. tables is nil if none is protected.
func (t *Tracker) review(f forest, tables []replication.NumberedTable) forest {
	old := f
	f.hidden, f.cleared, f.likeness = t.hiddenNow(f, tables), map[uint32]bool{}, nil
	f.owners, f.alike, f.shapes = map[string][]uint32{}, map[uint32]checkpoint.Doubt{}, map[uint32]shape{}
	for _, table := range tables {
		f.shapes[table.OID] = shape{table.OID, f.tables[table.OID], slices.Sorted(maps.Values(table.Columns))}
	}
	for oid, names := range f.captured {
		for _, name := range names {
			f.owners[name] = append(f.owners[name], oid)
		}
	}
	start := *cmp.Or(f.resumed, &resumed{})
	if l := t.findOriginals(f, start.first || start.unknown); tables != nil || len(l.originals) > 0 {
		f.likeness = l
	}
	byLeaf := map[uint32]bool{} // captured through partitions; one with rules of its own does not vouch for the others
	for oid := range f.leaves() {
		for at := range f.ancestors(oid) {
			byLeaf[at] = byLeaf[at] || f.captured[oid] != nil && !t.protects(f, oid)
		}
	}
	lost := t.unreleased(f, start.lost)
	for oid, b := range f.tables {
		if b.Dropped != 0 {
			continue
		}
		s := shape{oid, b, f.shapes[oid].columns}
		b.Doubt = cmp.Or(lost[oid], b.Doubt)
		if b.Doubt.Why == SharesTopic || b.Doubt.Why != "" && t.decided(f, s, b.Doubt) { // a topic is judged again
			b.Doubt = checkpoint.Doubt{}
		}
		// A captured table can only earn a warning, so it is not judged at every poll.
		was := old.shapes[oid]
		same := old.cleared[oid] && f.captured[oid] != nil && was.table == b && slices.Equal(was.columns, s.columns)
		if f.cleared[oid] = same && old.likeness.size() == f.likeness.size(); f.cleared[oid] {
			continue
		}
		switch doubt, of := t.judge(f, s); {
		case doubt.Why == "":
			f.cleared[oid] = true
		case f.captured[oid] == nil && !byLeaf[oid] && !start.unknown && (!start.first || obvious(s, doubt, of)):
			b.Doubt = doubt
		default:
			b.Columns = joinNames(s.columns) // for the table that replaces it
			if mayBeCopy(s, doubt, of) {
				f.alike[oid], f.accepted[oid] = doubt, true
			}
		}
		b.Waited = (b.Waited || b.Doubt.Why != "") && !b.Excluded
		f.tables[oid] = b
	}
	for oid, b := range f.tables {
		_, judged := f.shapes[oid]
		if b.Dropped == 0 && !f.attached[oid] && (judged || tables == nil) &&
			!slices.Contains(f.captured[oid], b.String()) {
			if selected, _ := t.decide(f, oid, b.Schema, b.Name); selected {
				f.captured[oid] = append(f.captured[oid], b.String())
				f.owners[b.String()] = append(f.owners[b.String()], oid)
			}
		}
	}
	f.resumed = nil
	return f
}

// obvious reports whether a table waits even at the first start, although the operator wrote the configuration with
// that table in view.
func obvious(s shape, d checkpoint.Doubt, of original) bool {
	if d.Why == LikeHidden {
		return s.namedAfter(of.shape) || overlapOf(s.columns, of.columns).share() == 1
	}
	return d.Why != SharesTopic && s.namedAfter(of.shape) && s.table.Name != of.table.Name
}

// mayBeCopy reports whether a captured table deserves a warning. One that is older than the protected table does not
// have its rows, and neither does one whose own archive that is.
func mayBeCopy(s shape, d checkpoint.Doubt, of original) bool {
	return d.Why == LikeHidden || d.Why == SharesTopic ||
		s.oid > of.oid && (!of.table.Sent || !of.namedAfter(s) && !of.sibling(s))
}

// unreleased returns those of the lost tables for which the change of their entry was not meant:
//
//  1. The entry does not cover the table's name. A former partition goes with its partitioned table, unless that lacks
//     a column in question: the entry was then only tidied up.
//  2. The entry is a pattern, and was corrected for a rename or a drop that has reached only some of its tables.
func (t *Tracker) unreleased(f forest, lost map[uint32]checkpoint.Doubt) map[uint32]checkpoint.Doubt {
	if len(lost) == 0 {
		return nil
	}
	moved, former := map[string]bool{}, map[string]bool{} // the entries that a table has left, and names of columns
	formerOf := func(oid uint32) []string {
		return without(cmp.Or(f.hidden[oid], &hiddenTable{}).names, f.shapes[oid].columns)
	}
	for oid, s := range f.shapes {
		if d, ok := lost[oid]; ok && s.table.Parent == 0 && !glob.Covers(d.Of, s.table.String()) && !t.rules.lists(s.table) {
			moved[d.Of] = true
		}
		for _, column := range formerOf(oid) {
			former[column] = true
		}
	}
	kept := map[uint32]checkpoint.Doubt{}
	for oid, d := range lost {
		name, columns := f.tables[oid].String(), SplitNames(d.Columns)
		if glob.Covers(d.Of, name) {
			behind := slices.ContainsFunc(without(columns, formerOf(oid)), func(c string) bool {
				return former[c] && !t.rules.Hides(name, c)
			})
			if glob.IsPattern(d.Of) && (moved[d.Of] || behind) {
				kept[oid] = d
			}
			continue
		}
		for at := range f.ancestors(oid) {
			columns = without(columns, f.shapes[at].columns)
		}
		if !f.attached[oid] && (f.tables[oid].Parent == 0 || len(columns) > 0) {
			kept[oid] = d
		}
	}
	return kept
}

// findOriginals returns the protected tables, and stores the columns by which their copies are known after a DROP.
// allSent means that every table that source.tables selects counts as captured.
func (t *Tracker) findOriginals(f forest, allSent bool) *likeness {
	l := &likeness{
		byColumn: map[string][]int{}, byTopic: map[string][]original{}, sent: map[string][]shape{},
		kinds: map[string][]string{}, rows: map[string]bool{},
	}
	for _, oid := range slices.Sorted(maps.Keys(f.tables)) {
		b, h, o := f.tables[oid], f.hidden[oid], original{shape: f.shapeOf(oid)}
		_, exists := f.shapes[oid]
		switch {
		case b.Excluded, b.Doubt.Why == WasExcluded, f.partitioned[oid] && glob.Any(t.rules.Outboxes, b.String()):
			o.why = LikeExcluded
		case b.Filter != "":
			o.why = LikeFiltered
		}
		if o.why != "" {
			l.rows[b.String()] = true
		}
		if o.why != "" && len(o.columns) > 0 && l.add(o) {
			b.Columns = joinNames(o.columns)
		} else if b.Dropped == 0 {
			b.Columns = ""
		}
		if f.tables[oid] = b; h != nil {
			if o.hidden = h.names; !exists {
				o.columns = SplitNames(joinNames(h.Layout))
			}
			l.add(original{o.shape, LikeHidden, h.names})
		}
		if !exists || o.why == LikeExcluded {
			continue
		}
		if t.rules.Topic != nil && (h != nil || o.why != "") {
			if topic := t.rules.Topic(b.Schema, b.Name); len(l.byTopic[topic]) < maxEqual {
				l.byTopic[topic] = append(l.byTopic[topic], o)
			}
		}
		if b.Doubt.Why == "" && (f.captured[oid] != nil || allSent && t.rules.Match(b.Schema, b.Name)) {
			l.sent[joinNames(o.columns)] = append(l.sent[joinNames(o.columns)], o.shape)
		}
	}
	return l
}

// shapeOf returns a table with its columns. Those of a dropped table are known only if they were stored.
func (f forest) shapeOf(oid uint32) shape {
	if s, exists := f.shapes[oid]; exists {
		return s
	}
	return shape{oid, f.tables[oid], SplitNames(f.tables[oid].Columns)}
}

// doubtAbout judges a table as the stream describes it. A captured table is in doubt only if its rows have a hidden
// column's name and the catalog no longer shows that.
func (t *Tracker) doubtAbout(f forest, rel *replication.Relation) (checkpoint.Doubt, original) {
	s := shape{oid: rel.OID, table: f.tables[rel.OID]}
	s.table.Schema, s.table.Name = rel.Schema, rel.Name
	for _, c := range rel.Columns {
		s.columns = append(s.columns, c.Name)
	}
	doubt, of := t.judge(f, s)
	sendsAnyway := f.accepted[rel.OID] && len(without(SplitNames(doubt.Columns), f.shapes[rel.OID].columns)) == 0
	if sendsAnyway || s.table.Sent || f.alike[rel.OID].Why != "" ||
		f.captured[rel.OID] != nil && (doubt.Why != LikeHidden || s.table.Dropped != 0) {
		return checkpoint.Doubt{}, original{}
	}
	return doubt, of
}

// Doubt returns why a table waits for a decision. Why is empty if it does not.
func (t *Tracker) Doubt(oid uint32) checkpoint.Doubt { return t.load().tables[oid].Doubt }

// Alike returns why a captured table would wait for a decision if it were new. Why is empty if it would not.
func (t *Tracker) Alike(oid uint32) checkpoint.Doubt { return t.load().alike[oid] }

// Waited reports whether a table, or one that it is or was a partition of, has waited for a decision and has not been
// read since.
func (t *Tracker) Waited(oid uint32) bool {
	return slices.ContainsFunc(append(t.Ancestors(oid), oid), func(at uint32) bool { return t.load().tables[at].Waited })
}
