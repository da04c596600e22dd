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
	names []string // every name that its hidden columns have had
}

func hiddenTables(bound map[string][]checkpoint.HiddenTable) map[uint32]*hiddenTable {
	all := map[uint32]*hiddenTable{}
	for _, entry := range slices.Sorted(maps.Keys(bound)) {
		for _, t := range bound[entry] {
			h := cmp.Or(all[t.OID], &hiddenTable{HiddenTable: t})
			for name, numbers := range t.Columns {
				h.names = append(h.names, name)
				for _, n := range numbers {
					h.names = append(h.names, t.Names[n]...)
				}
			}
			slices.Sort(h.names)
			h.names, all[t.OID] = slices.Compact(h.names), h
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
	shapes := map[uint32]shape{}
	for _, table := range tables {
		shapes[table.OID] = shape{table.OID, f.tables[table.OID], slices.Sorted(maps.Values(table.Columns))}
	}
	f.owners, f.alike, f.shapes = map[string][]uint32{}, map[uint32]checkpoint.Doubt{}, shapes
	for oid, names := range f.captured {
		for _, name := range names {
			f.owners[name] = append(f.owners[name], oid)
		}
	}
	t.findOriginals(&f, tables, shapes)
	start := *cmp.Or(f.resumed, &resumed{})
	byLeaf := map[uint32]bool{} // captured through partitions; one with rules of its own does not vouch for the others
	for oid := range f.leaves() {
		if f.captured[oid] != nil && !t.protects(f, oid) {
			for at := range f.ancestors(oid) {
				byLeaf[at] = true
			}
		}
	}
	for oid, b := range f.tables {
		if b.Dropped != 0 {
			continue
		}
		s := shape{oid, b, shapes[oid].columns}
		if lost, ok := start.lost[oid]; ok && !glob.Covers(lost.Of, b.String()) && !f.followsParent(s, lost, shapes) {
			b.Doubt = lost
		}
		if t.decided(s, b.Doubt) {
			b.Doubt = checkpoint.Doubt{}
		}
		if b.Doubt.Why == "" && b.Parent == 0 {
			doubt, of := t.judge(f, s)
			// The operator has written the configuration with the tables of the first start in view.
			named := namedAfter(b.Name, of.table.Name)
			plain := doubt.Why == LikeHidden && (named || overlapOf(s.columns, of.columns).share() == 1) ||
				named && b.Name != of.table.Name && doubt.Why != SharesTopic
			if f.captured[oid] == nil && !byLeaf[oid] && !start.unknown && (!start.first || plain) {
				b.Doubt = doubt
			} else if doubt.Why != "" && (oid > of.oid || doubt.Why == LikeHidden || doubt.Why == SharesTopic) {
				f.alike[oid], f.accepted[oid] = doubt, true
			}
		}
		b.Waited = (b.Waited || b.Doubt.Why != "") && !b.Excluded
		f.tables[oid] = b
	}
	for oid, b := range f.tables {
		_, judged := shapes[oid]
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

// followsParent reports whether the loss of an entry is meant for a current or former partition too. It is not if the
// partitioned table lacks a column in question: the entry was then only tidied up.
func (f forest) followsParent(s shape, lost checkpoint.Doubt, shapes map[uint32]shape) bool {
	columns := SplitNames(lost.Columns)
	for at := range f.ancestors(s.oid) {
		columns = without(columns, shapes[at].columns)
	}
	return f.attached[s.oid] || s.table.Parent != 0 && len(columns) == 0
}

// findOriginals sets f.likeness, and stores the columns by which the copies of a dropped table are known.
func (t *Tracker) findOriginals(f *forest, tables []replication.NumberedTable, shapes map[uint32]shape) {
	l := &likeness{
		byColumn: map[string][]int{}, byTopic: map[string][]original{}, sent: map[string][]shape{},
		kinds: map[string][]string{},
	}
	partitioned := map[uint32]bool{}
	for _, table := range tables {
		partitioned[table.OID] = table.Partitioned
	}
	for _, oid := range slices.Sorted(maps.Keys(f.tables)) {
		b := f.tables[oid]
		s, exists := shapes[oid]
		if !exists {
			s = shape{oid, b, SplitNames(b.Columns)}
		}
		o, topic := original{shape: s, partitioned: partitioned[oid]}, ""
		switch {
		case b.Excluded && !b.Sent, b.Doubt.Why == WasExcluded, o.partitioned && glob.Any(t.rules.Outboxes, b.String()):
			o.why = LikeExcluded
		case b.Filter != "":
			o.why = LikeFiltered
		}
		h := f.hidden[oid]
		if t.rules.Topic != nil && exists && o.why != LikeExcluded && (h != nil || o.why != "") {
			topic = t.rules.Topic(b.Schema, b.Name)
		}
		if b.Columns = ""; o.why != "" && len(s.columns) > 0 && l.add(o, topic) {
			b.Columns = joinNames(s.columns)
		}
		f.tables[oid] = b
		if h != nil {
			if o.why, o.hidden, o.partitioned = LikeHidden, h.names, h.Partitioned; !exists {
				o.columns = SplitNames(joinNames(h.Layout))
			}
			l.add(o, topic)
		}
		if exists && f.captured[oid] != nil && !t.rules.withholds(b) {
			l.sent[joinNames(s.columns)] = append(l.sent[joinNames(s.columns)], s)
		}
	}
	if tables != nil || len(l.originals) > 0 {
		f.likeness = l
	}
}

// decided reports whether the configuration answers a doubt about a table.
func (t *Tracker) decided(s shape, d checkpoint.Doubt) bool {
	r, name := t.rules, s.table.String()
	hidden, filtered := slices.Contains(r.Hidden, name), slices.Contains(r.Filtered, name)
	switch {
	case r.explicit(s.table.Schema, s.table.Name), glob.Any(r.Outboxes, name), d.Why == SharesTopic: // judge asks again
		return true
	case d.Why == WasExcluded, d.Why == LikeExcluded:
		return hidden || filtered
	case d.Why == LikeFiltered, d.Why == LostEntry && d.Columns == "":
		return filtered || decides(r.Filtered, name, d.Of)
	}
	// A pattern answers only for columns that still have their names.
	return hidden || d.Columns != "" && !slices.ContainsFunc(SplitNames(d.Columns), func(column string) bool {
		return r.Hides == nil || !r.Hides(name, column) || !slices.Contains(s.columns, column)
	})
}

// judge returns the first open doubt that a protected table casts on s, and that table.
func (t *Tracker) judge(f forest, s shape) (checkpoint.Doubt, original) {
	r, l, name := t.rules, f.likeness, s.table.String()
	if l == nil || !r.Match(s.table.Schema, s.table.Name) || r.explicit(s.table.Schema, s.table.Name) ||
		glob.Any(r.Outboxes, name) {
		return checkpoint.Doubt{}, original{}
	}
	own := cmp.Or(f.hidden[s.oid], &hiddenTable{})
	exposed := func(columns []string) []string {
		return slices.DeleteFunc(slices.Clone(columns), func(column string) bool {
			return slices.Contains(own.names, column) || own.Included != nil || r.Hides != nil && r.Hides(name, column)
		})
	}
	for _, o := range l.related(s) {
		d := checkpoint.Doubt{Why: o.why, Of: o.table.String()}
		if o.table.Name == "" {
			d.Of = "a dropped table"
		}
		alike := false
		if o.why == LikeHidden {
			var columns []string
			d.Why, columns = f.suspects(s, o, exposed)
			d.Columns, alike = joinNames(columns), len(columns) > 0
		} else { // a table that continues an unfiltered one is like that one
			unfiltered := func(u checkpoint.BoundTable) bool { return u.Filter == "" || decides(r.Filtered, name, u.String()) }
			continues := func(other uint32) bool { return other != s.oid && unfiltered(f.tables[other]) }
			renamed := f.tables[s.oid].Filter != "" && !glob.Any(r.Filtered, name) // it waits for a filter already
			alike = !slices.ContainsFunc(f.owners[name], continues) &&
				(o.why != LikeFiltered || !renamed && !t.decided(s, d)) &&
				l.resembles(s, o, func(u shape) bool { return o.why != LikeFiltered || unfiltered(u.table) })
		}
		if alike && o.oid != s.oid && !t.decided(s, d) {
			return d, o
		}
	}
	if len(l.byTopic) > 0 {
		for _, o := range l.byTopic[r.Topic(s.table.Schema, s.table.Name)] {
			if o.oid != s.oid && (o.why == LikeFiltered && !decides(r.Filtered, name, o.table.String()) ||
				len(exposed(o.hidden)) > 0 && !decides(r.Hidden, name, o.table.String())) {
				return checkpoint.Doubt{Why: SharesTopic, Of: o.table.String()}, o
			}
		}
	}
	return checkpoint.Doubt{}, original{}
}

// suspects returns the columns of s that may be hidden ones of o. exposed removes those that s hides itself.
func (f forest) suspects(s shape, o original, exposed func([]string) []string) (why string, columns []string) {
	both := overlapOf(s.columns, o.columns)
	if both.share() > 0.5 || both.nested() || namedAfter(s.table.Name, o.table.Name) {
		if columns = exposed(without(o.hidden, without(o.hidden, s.columns))); len(columns) > 0 {
			return LikeHidden, columns
		}
	}
	// A column that o lacks may be a hidden one that s lacks, under another name.
	if missing := without(o.columns, s.columns); len(without(missing, o.hidden)) < len(missing) &&
		f.likeness.resembles(s, o, func(u shape) bool { return f.hidden[u.oid] == nil }) {
		columns = exposed(without(s.columns, o.columns))
	}
	return LacksHidden, columns
}

func without(names, others []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(others, name) })
}

// doubtAbout judges a table as the stream describes it. A captured table is in doubt only if its rows have a hidden
// column's name and the catalog no longer shows that.
func (t *Tracker) doubtAbout(f forest, rel *replication.Relation) (checkpoint.Doubt, original) {
	b := f.tables[rel.OID]
	if b.Parent != 0 || b.Doubt.Why != "" || f.alike[rel.OID].Why != "" {
		return checkpoint.Doubt{}, original{}
	}
	s := shape{oid: rel.OID, table: checkpoint.BoundTable{Schema: rel.Schema, Name: rel.Name}}
	for _, c := range rel.Columns {
		s.columns = append(s.columns, c.Name)
	}
	doubt, of := t.judge(f, s)
	if (f.captured[rel.OID] != nil || b.Sent) && (doubt.Why != LikeHidden || b.Dropped != 0 || b.Sent) {
		return checkpoint.Doubt{}, original{}
	}
	if f.accepted[rel.OID] && len(without(SplitNames(doubt.Columns), f.shapes[rel.OID].columns)) == 0 {
		return checkpoint.Doubt{}, original{} // it sends those columns anyway
	}
	return doubt, of
}

// Doubt returns why a table waits for a decision. Why is empty if it does not.
func (t *Tracker) Doubt(oid uint32) checkpoint.Doubt { return t.load().tables[oid].Doubt }

// Alike returns why a captured table would wait for a decision if it were new. Why is empty if it would not.
func (t *Tracker) Alike(oid uint32) checkpoint.Doubt { return t.load().alike[oid] }

// Waited reports whether a table has waited for a decision, and has not been read since.
func (t *Tracker) Waited(oid uint32) bool { return t.load().tables[oid].Waited }
