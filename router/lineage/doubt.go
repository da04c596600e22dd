package lineage

import (
	"cmp"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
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
	WasOutbox    = "retired"  // it was an outbox, and has lost that name or its entry
	LikeOutbox   = "outbox"   // it looks like an outbox
	OthersOutbox = "foreign"  // it is an outbox of the connector that Of names
)

// review decides which tables wait for a decision, and which are captured. tables is nil if none is protected.
func (t *Tracker) review(old forest, tables []replication.NumberedTable) forest {
	start := *cmp.Or(old.resumed, &resumed{})
	f := t.withColumns(old, tables)
	if l := t.findOriginals(f, start.first || start.unknown); tables != nil || l.size() > 0 {
		f.likeness = l
	}
	byLeaf, lost := t.capturedByLeaf(f), t.unreleased(f, start.lost)
	outboxes := f.outboxShapes()
	for oid, b := range f.tables {
		if b.Dropped != 0 {
			continue
		}
		s := shape{oid, b, f.shapes[oid].columns}
		b.Doubt = t.openDoubt(f, s, cmp.Or(lost[oid], b.Doubt))
		if f.staysCleared(old, shape{oid, b, s.columns}) {
			f.cleared[oid] = true
			continue
		}
		isNew := !f.wasCaptured(oid) && !byLeaf[oid]
		switch doubt, of := t.judge(f, s); {
		case doubt.Why == "":
			f.cleared[oid] = true
		case isNew && start.letsWait(s, doubt, of):
			b.Doubt = doubt
		default:
			b.Columns = joinNames(s.columns) // for the table that replaces it
			if deservesWarning(s, doubt, of) {
				f.alike[oid], f.accepted[oid] = doubt, true
			}
		}
		if isNew {
			b.Doubt = t.doubtAsOutbox(f, shape{oid, b, s.columns}, outboxes, start)
		}
		if b.Excluded {
			b.Waited = false
		} else if waits(b) {
			b.Waited = true
		}
		f.tables[oid] = b
	}
	t.noteCaptured(f, tables != nil)
	return f
}

// withColumns returns f with the tables' current columns, and without the results of the last review.
func (t *Tracker) withColumns(f forest, tables []replication.NumberedTable) forest {
	f.hidden = t.hiddenNow(f, tables)
	f.likeness, f.resumed = nil, nil
	f.cleared, f.alike = map[uint32]bool{}, map[uint32]checkpoint.Doubt{}
	f.shapes = map[uint32]shape{}
	for _, table := range tables {
		f.shapes[table.OID] = shape{table.OID, f.tables[table.OID], columnNames(table)}
	}
	f.owners = map[string][]uint32{}
	for oid, names := range f.captured {
		for _, name := range names {
			f.owners[name] = append(f.owners[name], oid)
		}
	}
	return f
}

// capturedByLeaf returns the tables that are captured through their partitions. A partition with rules of its own does
// not vouch for the others.
func (t *Tracker) capturedByLeaf(f forest) map[uint32]bool {
	captured := map[uint32]bool{}
	for oid := range f.leaves() {
		if !f.wasCaptured(oid) || t.protects(f, oid) {
			continue
		}
		for at := range f.ancestors(oid) {
			captured[at] = true
		}
	}
	return captured
}

// openDoubt returns an earlier doubt, unless the configuration has answered it. A shared topic is judged anew each time.
func (t *Tracker) openDoubt(f forest, s shape, d checkpoint.Doubt) checkpoint.Doubt {
	if d.Why == "" || d.Why == SharesTopic || t.decided(f, s, d) {
		return checkpoint.Doubt{}
	}
	return d
}

// staysCleared reports whether a table need not be judged again. A captured table can only earn a warning, so it is
// judged only if it has changed, or the number of protected tables has.
func (f forest) staysCleared(old forest, s shape) bool {
	if !old.cleared[s.oid] || !f.wasCaptured(s.oid) {
		return false
	}
	was := old.shapes[s.oid]
	sameShape := was.table == s.table && slices.Equal(was.columns, s.columns)
	return sameShape && old.likeness.size() == f.likeness.size()
}

// letsWait reports whether a table that is not captured yet waits because of a doubt.
func (r resumed) letsWait(s shape, d checkpoint.Doubt, of original) bool {
	if r.unknown { // it may be captured
		return false
	}
	if !r.first {
		return true
	}
	// The operator wrote the configuration with this table in view, so only an obvious copy waits.
	switch d.Why {
	case SharesTopic:
		return false
	case LikeHidden:
		return s.namedAfter(of.shape) || overlapOf(s.columns, of.columns).share() == 1
	}
	return s.namedAfter(of.shape) && s.table.Name != of.table.Name
}

// deservesWarning reports whether a captured table may really hold what is protected in another.
func deservesWarning(s shape, d checkpoint.Doubt, of original) bool {
	switch {
	case d.Why == LikeHidden, d.Why == SharesTopic:
		return true
	case s.oid <= of.oid: // it is older than the protected table
		return false
	case !of.table.Sent:
		return true
	}
	// ALTER TABLE log RENAME TO log_old, which is excluded; CREATE TABLE log.
	ownArchive := of.namedAfter(s) || of.sameNameButDigits(s)
	return !ownArchive
}

// noteCaptured adds the current names of the selected tables to f.captured. compared means that the review had columns.
func (t *Tracker) noteCaptured(f forest, compared bool) {
	for oid, b := range f.tables {
		isDroppedOrAttached := b.Dropped != 0 || f.attached[oid]
		if isDroppedOrAttached || slices.Contains(f.captured[oid], b.String()) {
			continue
		}
		if _, judged := f.shapes[oid]; compared && !judged { // it has no columns, or was dropped between the queries
			continue
		}
		if selected, _ := t.decide(f, oid, b.Schema, b.Name); selected {
			f.captured[oid] = append(f.captured[oid], b.String())
			f.owners[b.String()] = append(f.owners[b.String()], oid)
		}
	}
}

// Doubt returns why a table waits for a decision. Why is empty if it does not.
func (t *Tracker) Doubt(oid uint32) checkpoint.Doubt { return t.load().tables[oid].Doubt }

// Alike returns why a captured table would wait for a decision if it were new. Why is empty if it would not.
func (t *Tracker) Alike(oid uint32) checkpoint.Doubt { return t.load().alike[oid] }

// Waited reports whether a table, or one above it, has waited for a decision and has not been read since.
func (t *Tracker) Waited(oid uint32) bool {
	line := slices.Concat([]uint32{oid}, t.Ancestors(oid), t.InheritsFrom(oid))
	return slices.ContainsFunc(line, func(at uint32) bool { return t.load().tables[at].Waited })
}
