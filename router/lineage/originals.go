package lineage

import (
	"cmp"
	"maps"
	"slices"
)

// This file collects the protected tables, with which all others are compared.

// original is a protected table.
type original struct {
	shape
	why    string   // LikeExcluded, LikeFiltered or LikeHidden
	hidden []string // all names of its hidden columns; see hiddenTable
}

// likeness holds the tables that others are compared with.
type likeness struct {
	originals []original
	byColumn  map[string][]int // indexes of originals
	byTopic   map[string][]original
	sent      map[string][]shape  // captured tables, by their columns
	kinds     map[string][]string // the names of the originals that are equal in all else
	rows      map[string]bool     // the names of all excluded and filtered tables
}

// size is the number of originals. l may be nil.
func (l *likeness) size() int { return len(cmp.Or(l, &likeness{}).originals) }

// maxEqual limits the originals that differ only in their name. Thousands of tenants have the same tables.
const maxEqual = 8

// add reports whether o is a new kind of original.
func (l *likeness) add(o original) bool {
	kind := joinNames([]string{o.why, joinNames(o.columns), "", joinNames(o.hidden)})
	if names := l.kinds[kind]; len(names) == maxEqual || slices.Contains(names, o.table.Name) {
		return false
	}
	for _, column := range o.columns {
		l.byColumn[column] = append(l.byColumn[column], len(l.originals))
	}
	l.originals, l.kinds[kind] = append(l.originals, o), append(l.kinds[kind], o.table.Name)
	return true
}

// findOriginals returns the protected tables, and stores the columns by which their copies are known after a DROP.
// allSent means that every table that source.tables selects counts as captured.
func (t *Tracker) findOriginals(f forest, allSent bool) *likeness {
	l := &likeness{
		byColumn: map[string][]int{}, byTopic: map[string][]original{}, sent: map[string][]shape{},
		kinds: map[string][]string{}, rows: map[string]bool{},
	}
	for _, oid := range slices.Sorted(maps.Keys(f.tables)) {
		b, h := f.tables[oid], f.hidden[oid]
		o := original{shape: f.shapeOf(oid), why: t.rowProtection(f, oid)}
		_, exists := f.shapes[oid]
		if b.Dropped == 0 {
			b.Columns = ""
		}
		if o.why != "" {
			l.rows[b.String()] = true
			if len(o.columns) > 0 && l.add(o) {
				b.Columns = joinNames(o.columns)
			}
		}
		f.tables[oid] = b
		if h != nil {
			o.hidden = h.names
			if !exists {
				o.columns = without(h.Layout, []string{""})
			}
			l.add(original{o.shape, LikeHidden, h.names})
		}
		if !exists || o.why == LikeExcluded {
			continue // it sends nothing
		}
		if protected := h != nil || o.why != ""; protected {
			l.addToTopic(t.rules, o)
		}
		sent := f.wasCaptured(oid)
		if allSent && t.rules.matches(b) {
			sent = true
		}
		if sent && !waits(b) {
			l.sent[joinNames(o.columns)] = append(l.sent[joinNames(o.columns)], o.shape)
		}
	}
	return l
}

// rowProtection returns LikeExcluded or LikeFiltered if rows of a table must not be sent as they are, and otherwise "".
func (t *Tracker) rowProtection(f forest, oid uint32) string {
	switch b := f.tables[oid]; {
	case b.Excluded, b.Doubt.Why == WasExcluded:
		return LikeExcluded
	case f.partitioned[oid] && t.rules.isOutbox(b):
		// ALTER TABLE outbox DETACH PARTITION …: a table with its columns may be a former partition.
		return LikeExcluded
	case b.Filter != "":
		return LikeFiltered
	}
	return ""
}

func (l *likeness) addToTopic(r Rules, o original) {
	if r.Topic == nil {
		return
	}
	if topic := r.Topic(o.table.Schema, o.table.Name); len(l.byTopic[topic]) < maxEqual {
		l.byTopic[topic] = append(l.byTopic[topic], o)
	}
}

// candidates returns the originals that s is worth comparing with, or which hide a column with one of the names.
func (l *likeness) candidates(s shape, names []string) (found []original) {
	counts := make([]int, len(l.originals)) // of the columns that each has in common with s
	for _, column := range s.columns {
		for _, i := range l.byColumn[column] {
			counts[i]++
		}
	}
	for i, n := range counts {
		o := &l.originals[i]
		if o.oid == s.oid {
			continue
		}
		hides := slices.ContainsFunc(o.hidden, func(name string) bool { return slices.Contains(names, name) })
		if hides || s.mayDeriveFrom(o.shape, overlap{n, len(s.columns), len(o.columns)}) {
			found = append(found, *o)
		}
	}
	return found
}

// shapeOf returns a table with its columns. Those of a dropped table are known only if they were stored.
func (f forest) shapeOf(oid uint32) shape {
	if s, exists := f.shapes[oid]; exists {
		return s
	}
	return shape{oid, f.tables[oid], SplitNames(f.tables[oid].Columns)}
}
